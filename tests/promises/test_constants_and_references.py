"""Real members of 0.12 beside this version, and on its data: they agree, or they refuse."""

import pytest

from tests.promises.test_embedded_upgrades import Members
from tests.support.old_version import shared_source
from tests.support.processes import ROOT, eventually

pytestmark = [pytest.mark.slow, pytest.mark.xdist_group("processes")]

CHANGE = "call(Shop.change, [UNSET])"


@pytest.fixture
def old():
    return shared_source("4206a29c")


def test_constants_and_references_wait_for_the_last_member(old, tmp_path):
    with Members("sharing", tmp_path) as members:
        for member, source in enumerate([ROOT, ROOT, old], 1):
            members.start(member, source)
        assert [members.answer(member, CHANGE) for member in (1, 2, 3)] == 3 * ["False"]
        members.answer(1, "call(Shop.order, 500)")
        members.answer(1, "compact()")
        members.restart(1, old)
        assert {members.answer(n, "state()") for n in (1, 2, 3)} == {"([False, False, False], 500)"}
        for member in 1, 3:
            members.restart(member, ROOT)
        eventually(lambda: members.answer(2, CHANGE) == "True", "the constant stays itself")
        assert len({members.answer(member, "state()") for member in (1, 2, 3)}) == 1


def test_release_0_12_refuses_a_logged_constant_until_it_is_compacted(old, tmp_path):
    with Members("sharing", tmp_path, size=1) as members:
        members.start(1, ROOT)
        assert members.answer(1, CHANGE) == "True"
        members.kill(1)
        members.start(1, old)
        assert members.answer(1, "state()").startswith("stopped by")
        members.restart(1, ROOT)
        assert members.answer(1, "state()") == "([True], 0)"
        members.answer(1, "compact()")
        members.restart(1, old)
        assert members.answer(1, "state()") == "([True], 0)"


def test_release_0_12_refuses_references_until_the_copies_are_few(old, tmp_path):
    with Members("sharing", tmp_path, size=1) as members:
        members.start(1, ROOT)
        members.answer(1, "call(Shop.order, 500)")
        members.answer(1, "compact()")
        members.restart(1, old)
        assert members.answer(1, "state()").startswith("stopped by LookupError: Shop.orders")
        members.restart(1, ROOT)
        assert members.answer(1, "state()") == "([], 500)"
        members.answer(1, "call(Shop.order, 50)")
        members.answer(1, "compact()")
        members.restart(1, old)
        assert members.answer(1, "state()") == "([], 50)"


def test_members_go_back_one_at_a_time_after_they_have_compacted(old, tmp_path):
    with Members("sharing", tmp_path) as members:
        for member in 1, 2, 3:
            members.start(member, ROOT)
        eventually(lambda: members.answer(1, CHANGE) == "True", "the constant stays itself")
        state = members.answer(1, "state()")
        for member in 1, 2, 3:
            members.answer(member, "compact()")
        for member in 1, 2, 3:
            members.restart(member, old)
            assert {members.answer(each, "state()") for each in (1, 2, 3)} == {state}
