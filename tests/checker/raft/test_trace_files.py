"""``check-trace`` reads what crashes and other languages leave in a file."""

import gzip

import pytest

from model_check import check_trace
from model_check.raft.trace_checking.lines import Reader

LINE = '{"node": "é😀", "term": 1, "from": 1, "entries": [[1, 1.5e3]]}\r\n'
FILES = {
    "gzip": gzip.compress(3 * LINE.encode()),
    "appended gzip": 3 * gzip.compress(LINE.encode()),
    "UTF-16": (3 * LINE).encode("utf-16"),
    "big-endian UTF-16": ("\ufeff" + 3 * LINE).encode("utf-16-be"),
    "both": gzip.compress((3 * LINE).encode("utf-16")),
}


@pytest.mark.parametrize("kind", FILES)
def test_a_file_may_be_cut_at_any_byte(kind, tmp_path):
    counts = []
    for end in range(len(FILES[kind]) + 1):
        (tmp_path / "trace").write_bytes(FILES[kind][:end])
        counts.append(len(list(Reader().changes([tmp_path / "trace"]))))
    assert counts == sorted(counts)
    assert counts[-1] == 3


@pytest.mark.parametrize(("other", "differs"), [(1.0, False), (1.5, True), (True, True)])
def test_equal_numbers_are_equal_contents(other, differs):
    lines = [
        {"node": node, "term": 1, "commit": 1, "from": 1, "entries": [[1, {"x": value}]]}
        for node, value in enumerate([1, other])
    ]
    assert (check_trace(lines).exit_code == 12) == differs
