"""Finds the members of a cluster, by the number under which each node answers.

A client address is only a place to ask. Several members may advertise the same one, and a new
member may take that of a removed one.
"""

import asyncio
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, replace
from math import inf
from typing import Any

from impl.consensus.config.address import Address
from impl.store.cli.common import ClusterAccess, NotReached, ask_one

Status = dict[str, Any]
"""A node's reply to ``RAFT STATUS``. That of an early release lacks some fields."""
Answers = dict[str, Status | str]
"""For each address that was asked, the node's status, or why there is none."""


@dataclass(frozen=True, slots=True)
class Finding:
    """What is known of one member, or of an endpoint at which no member answers."""

    member: int | None
    endpoint: str
    """Where it has answered, or should have; empty if it has announced no address."""
    answer: Status | str
    is_foreign: bool = False
    """Whether the node is in another cluster than most endpoints."""
    is_optional: bool = False
    """Whether it is a learner that is not among the given endpoints."""


async def survey(access: ClusterAccess, *, discovers: bool = True) -> list[Finding]:
    """Return a finding for each endpoint and, if it ``discovers``, for each member and learner."""
    given = await _ask_all(access, map(str, access.endpoints))
    usual = _in_usual_cluster(_statuses(given))
    findings = [_of_endpoint(at, answer, usual) for at, answer in given.items()]
    if discovers and usual is not None:
        members = _of_members(await _discover(access, given, usual), usual, given)
        missing = {each.endpoint for each in members if isinstance(each.answer, str)}
        findings = [f for f in findings if f.member is not None or f.endpoint not in missing]
        findings += members
    distinct = {_identity(each): each for each in reversed(findings)}
    return sorted(distinct.values(), key=lambda each: (each.member or inf, each.endpoint))


async def leader_first(access: ClusterAccess) -> ClusterAccess:
    """Return the access with the leader as its first endpoint, if an endpoint knows the leader.

    Raises ``NotReached`` if the leader answers neither at its address nor at an endpoint.
    """
    failure = ""
    for endpoint in access.endpoints:
        status = await ask_one(access, endpoint, "RAFT", "STATUS")
        if isinstance(status, str) or (leader := status["leader"]) is None:
            continue
        if status["member"] == leader:
            return replace(access, endpoints=(endpoint, *access.endpoints))
        if address := _address_of(leader, status):
            answer = await ask_one(access, Address.parse(address), "RAFT", "STATUS")
            if not (reason := _why_absent(leader, answer, status)):
                return replace(access, endpoints=(Address.parse(address), *access.endpoints))
            failure = f"the leader n{leader} is not reachable at {address}: {reason}"
    if failure:
        raise NotReached(failure)
    return access


async def _ask_all(access: ClusterAccess, addresses: Iterable[str]) -> Answers:
    places = [*dict.fromkeys(addresses)]
    asked = (ask_one(access, Address.parse(at), "RAFT", "STATUS") for at in places)
    return dict(zip(places, await asyncio.gather(*asked), strict=True))


async def _discover(access: ClusterAccess, given: Answers, usual: Status) -> Answers:
    """Ask for the members that have not answered, at each address that any node has for them."""
    answers = dict(given)
    while True:
        inside = _inside(answers, usual).values()
        answered = {status["member"] for status in inside}
        addresses = {
            entry["client"]
            for status in inside
            for entry in status["addresses"]
            if entry["client"] and entry["role"] != "removed" and entry["member"] not in answered
        }
        if not (new := sorted(addresses - answers.keys())):
            return answers
        answers |= await _ask_all(access, new)


def _of_endpoint(endpoint: str, answer: Status | str, usual: Status | None) -> Finding:
    if isinstance(answer, str) or usual is None:
        return Finding(None, endpoint, answer)
    if field := _differing_field(answer, usual):
        text = f"it is in cluster {answer[field]}, but n{usual['member']} is in {usual[field]}"
        problem = {"kind": "foreign-cluster", "text": text, "is_ready": False}
        status = answer | {"problems": [*answer.get("problems", ()), problem]}
        return Finding(answer["member"], endpoint, status, is_foreign=True)
    return Finding(answer["member"], endpoint, answer)


def _of_members(answers: Answers, usual: Status, given: Answers) -> list[Finding]:
    """Return a finding for each member and learner, according to the best informed node."""
    inside = _inside(answers, usual)
    latest = max(inside.values(), key=_how_current)
    learners = {entry["member"] for entry in latest["addresses"] if entry["role"] == "learner"}
    findings = []
    for member in sorted({*latest["members"], *learners}):
        found = [Finding(member, at, s) for at, s in inside.items() if s["member"] == member]
        if not found:
            address = _address_of(member, latest)
            answer = answers.get(address, "its address is not known")
            found = [Finding(member, address, _why_absent(member, answer, usual))]
        for each in found:
            is_given = given.get(each.endpoint) == each.answer
            findings.append(replace(each, is_optional=member in learners and not is_given))
    return findings


def _how_current(status: Status) -> tuple[bool, int, int, int]:
    has_leader = status["leader"] is not None
    return has_leader, status["term"], status["commit_index"] * has_leader, status["last_index"]


def _address_of(member: int, status: Status) -> str:
    return next((each["client"] for each in status["addresses"] if each["member"] == member), "")


def _why_absent(member: int, answer: Status | str, usual: Status) -> str:
    """Return why an answer is not that of a member, or the empty string if it is."""
    if isinstance(answer, str):
        return answer
    if _differing_field(answer, usual):
        return f"n{answer['member']} of another cluster answers at its address"
    if answer["member"] != member:
        return (
            f"n{answer['member']} answers at its address: add n{member} to --endpoints, or correct "
            "its advertise-clients"
        )
    return ""


def _identity(finding: Finding) -> object:
    """Return what tells nodes apart, even two with one number. Two addresses may be aliases."""
    if isinstance(finding.answer, str):
        return finding.member, finding.endpoint
    return finding.member, *map(
        finding.answer.get, ("cluster", "cluster_id", "server_id", "client")
    )


# --- Clusters -----------------------------------------------------------------------------------


def _statuses(answers: Answers) -> dict[str, Status]:
    return {at: answer for at, answer in answers.items() if not isinstance(answer, str)}


def _inside(answers: Answers, usual: Status) -> dict[str, Status]:
    return {at: s for at, s in _statuses(answers).items() if not _differing_field(s, usual)}


def _in_usual_cluster(statuses: Mapping[str, Status]) -> Status | None:
    """Return the status of a node that is in the cluster of most nodes."""

    def support(status: Status) -> tuple[bool, int]:
        agreeing = sum(not _differing_field(status, other) for other in statuses.values())
        return bool(status.get("cluster_id")), agreeing

    return max(statuses.values(), key=support, default=None)


def _differing_field(one: Status, other: Status) -> str:
    """Return the field which shows that two nodes are in different clusters, if one does."""
    for field in ("cluster_id", "cluster"):
        if one.get(field) and other.get(field) and one[field] != other[field]:
            return field
    return ""
