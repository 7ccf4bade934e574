"""Call the properties on a trace, and report the result as text and as JSON."""

from __future__ import annotations

import zlib
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import asdict, dataclass
from typing import Any

from model_check.core.values import show
from model_check.raft.trace_checking.comparisons import Comparison, History, Observation
from model_check.raft.trace_checking.lines import Reader, Source
from model_check.raft.trace_checking.nodes import Nodes
from model_check.reporting.result import EXIT_OK, EXIT_STOPPED, EXIT_VIOLATED
from spec.invariants import FIGURE_3
from spec.log import base_index, base_term, entry_at, last_index
from spec.properties.history_variables import Applied, Committed, Elected
from spec.state import Command, Entry, Index, Leader, Log, Server

PROPERTIES = {prop.name: prop for prop in FIGURE_3}
NEEDS = {
    "election_safety": 'two lines on which "role" becomes "leader"',
    "leader_append_only": 'a leader that adds to its "entries"',
    "log_matching": 'two nodes with "entries" of the same index and term',
    "leader_completeness": 'a leader that raises its "commit", and a leader of a later term',
    "state_machine_safety": 'two nodes whose "commit" reaches the same entry',
}
"""What a trace must have before each property says anything about it."""
LIMITS = "a trace cannot show other runs, stalls, stale reads or wrong replies"
RESULTS = {EXIT_OK: "no violation", EXIT_VIOLATED: "violated", EXIT_STOPPED: "inconclusive"}
MAX_SHOWN = 160
"""The number of characters after which a line, or the contents of an entry, are abbreviated."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Evidence:
    """One of the two lines that conflict."""

    file: str
    line: int
    text: str
    node: str
    meaning: str
    """What the line says about its node, with the entry in question."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Conflict:
    """Two lines that violate a property."""

    property: str
    index: int | None
    lines: tuple[Evidence, Evidence]

    def __str__(self) -> str:
        prop, place = PROPERTIES[self.property], f" at index {self.index}" * bool(self.index)
        shown = [f"{prop.title} ({prop.name}) is violated{place}.", f"  {prop.statement}"]
        for one in self.lines:
            shown.append(f"  {one.file}:{one.line}: {_abbreviated(one.text)}")
            shown.append(_printable(f"    node {one.node} {one.meaning}"))
        return "\n".join(shown)


@dataclass(frozen=True, slots=True, kw_only=True)
class TraceResult:
    """The result of ``check_trace``. ``str`` gives the report that the command prints."""

    violations: Mapping[str, Conflict]
    """The first conflict of each violated property, by the property's name."""
    comparisons: Mapping[str, int]
    """For each property, the number of comparisons in which it could have failed."""
    lines: int
    nodes: Sequence[str]
    remarks: Sequence[str]
    """What was skipped, or compared only in part."""

    @property
    def exit_code(self) -> int:
        """12 for a violation, 3 if there was nothing to compare, and otherwise 0."""
        if self.violations:
            return EXIT_VIOLATED
        return EXIT_OK if any(self.comparisons.values()) else EXIT_STOPPED

    @property
    def verdict(self) -> str:
        """The last line of the report."""
        if self.violations:
            names = (f"{PROPERTIES[name].title} ({name})" for name in self.violations)
            return f"violated: {', '.join(names)}"
        if self.exit_code == EXIT_STOPPED:
            return "inconclusive: the trace has nothing to compare"
        missing = ", ".join(name for name, count in self.comparisons.items() if not count)
        return f"no violation in this run{f'; not compared: {missing}' * bool(missing)}; {LIMITS}"

    def __bool__(self) -> bool:
        """Return whether something was compared and nothing is violated."""
        return self.exit_code == EXIT_OK

    def __str__(self) -> str:
        rows = [f"lines {self.lines:,}   nodes {len(self.nodes):,}", *self.remarks, ""]
        for name, count in self.comparisons.items():
            state = "violated" if name in self.violations else "not violated"
            state = f"{state:12}   comparisons {count:,}" if count else f"needs {NEEDS[name]}"
            rows.append(f"{PROPERTIES[name].title:22}{state}")
        return "\n\n".join(["\n".join(rows), *map(str, self.violations.values()), self.verdict])

    def as_json(self) -> dict[str, Any]:
        """Return the object that ``--json`` writes."""
        outcome = {"result": RESULTS[self.exit_code], "exit_code": self.exit_code}
        return {"schema_version": 1, **outcome, "verdict": self.verdict, **asdict(self)}


def check_trace(*traces: Source) -> TraceResult:
    """Check one run of any implementation of Raft against the five properties of Figure 3.

    Each trace is the name of a file, or its lines as dictionaries or as JSON. The result is true if
    something was compared and nothing is violated. Raises ``ModelError`` for a malformed line.
    """
    reader, nodes, history = Reader(), Nodes(), History()

    def comparisons() -> Iterator[Comparison]:
        for line, change in reader.changes(traces):
            yield from history.add(nodes.apply(line, change))
        yield from history.finish()

    counts, violations = dict.fromkeys(PROPERTIES, 0), dict[str, Conflict]()
    for comparison in comparisons():
        name, holds = comparison.predicate.__name__, comparison.holds()
        counts[name] += holds is not None
        if holds is False and name not in violations:
            _, first, second, index = comparison
            lines = _evidence(first, index), _evidence(second, index)
            violations[name] = Conflict(property=name, index=index, lines=lines)
    return TraceResult(
        violations=violations,
        comparisons=counts,
        lines=reader.lines,
        nodes=tuple(nodes.latest),
        remarks=tuple(_remarks(reader, nodes)),
    )


def _remarks(reader: Reader, nodes: Nodes) -> Iterator[str]:
    for line in reader.cut_short:
        yield f"{line} is cut short, and was skipped"
    if reader.other_fields:
        yield f"ignored fields: {_abbreviated(', '.join(sorted(reader.other_fields)))}"
    if nodes.lacks_contents:
        yield "entries without contents were compared by their terms only"


def _evidence(observed: Observation, index: Index | None) -> Evidence:
    file, line, text = observed.line
    meaning = _meaning(observed, index or Index(0))
    return Evidence(file=file, line=line, text=text, node=observed.node, meaning=meaning)


def _meaning(observed: Observation, index: Index) -> str:
    """Describe what a line says about its node, with the entry at ``index`` unless that is 0."""
    match observed.value:
        case Elected(term=term, log=log):
            return f"is elected in term {term}" + (f", and has {_at(log, index)}" if index else "")
        case Committed(term=term, entry=entry):
            return f"is leader of term {term}, and commits {_entry(index, entry)}"
        case Applied(entry=entry):
            return f"has committed {_entry(index, entry)}"
        case Log() as log:
            predecessor = f" after an entry of term {base_term(log)}" if index > 1 else ""
            return f"has {_at(log, index)}{predecessor}"
        case Server(current_term=term, commit_index=commit, log=log) as server:
            role = f"is leader of term {term} and " * isinstance(server.role, Leader)
            return f"{role}has committed up to {commit}, with {_at(log, index)}"


def _at(log: Log, index: Index) -> str:
    if entry := entry_at(log, index):
        return _entry(index, entry)
    if index <= base_index(log):
        return f"entry {base_index(log)} of term {base_term(log)}"
    return f"no entry {index}: its log ends at {last_index(log)}"


def _entry(index: Index, entry: Entry) -> str:
    if not isinstance(entry.payload, Command):
        return f"entry {index} of term {entry.term}"
    contents = entry.payload.data.decode()
    if len(contents) > MAX_SHOWN:  # two may differ only in what is left out
        contents = f"{_abbreviated(contents)} (CRC {zlib.crc32(entry.payload.data):08x})"
    return f"entry {index} = [{entry.term}, {contents}]"


def _abbreviated(text: str) -> str:
    return _printable(text if len(text) <= MAX_SHOWN else f"{text[:MAX_SHOWN]}…")


def _printable(text: str) -> str:
    """Escape control characters, and the bytes of a file that were not UTF-8."""
    return show(text.encode("utf-8", "backslashreplace"))
