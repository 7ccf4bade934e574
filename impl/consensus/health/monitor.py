"""The one list of a node's health conditions.

Readiness, the errors that clients get, the status and the log all read ``Monitor.problems``. To add
a condition, yield a ``Problem`` from a function in ``checks``, or append a source to
``Monitor.sources`` if only one front end has it.
"""

import logging
from collections.abc import Callable, Iterable, Iterator
from itertools import chain

from impl.consensus.health import checks
from impl.consensus.health.monitored import Monitored
from impl.consensus.health_conditions import Problem
from impl.consensus.membership.reachability import describe_reachability
from impl.consensus.node.requests.pending import BUSY, NotDone, Outcome
from spec.log import last_index
from spec.quorum import is_quorum
from spec.recovery.fencing import Cause
from spec.recovery.replacement import is_voter
from spec.state import ServerId

log = logging.getLogger("impl.faults")

MIN_DURATION_S = 2.0
"""A condition that ends sooner than this, such as an election, is not logged."""
TRANSIENT_KINDS = ("no-leader", "behind")
"""The transient conditions that every start and every election cause."""
PROBE_S = 1.0
"""The pause between two probe reads."""


class Monitor:
    """Collects the health problems of one member. Call ``tick`` several times a second."""

    def __init__(self, member: Monitored) -> None:
        self._member, self._node = member, member.node
        self._now = member.node.clock.now
        self.sources: list[Callable[[], Iterable[Problem]]] = []
        """Additional checks, for components outside the member."""
        self.on_stale: Callable[[NotDone], None] = lambda refusal: None
        """Called after each probe read that fails: the state of this node may be stale."""
        self._since: dict[str, float] = {}
        self._logged: dict[str, str] = {}
        self._unready_since: float | None = self._now()
        self._next_probe_at = 0.0
        self._reads_wait_since: float | None = -float("inf")
        """The time since which probe reads have gone unanswered. A new node counts as stale."""
        self._commit_index, self._committed_at = self._node.server.commit_index, self._now()
        """The commit index, and when it last advanced or nothing was waiting for it."""

    def problems(self) -> tuple[Problem, ...]:
        """Return all current health problems; causes come before their effects."""
        return tuple(chain(self._member_problems(), *(source() for source in self.sources)))

    def refusal(self) -> NotDone:
        """Return the error for a request that the node cannot serve."""
        causes = [problem for problem in self._member_problems() if not problem.is_ready]
        code = "DISKFULL" if self._member.disk.is_refusing and not self.is_stopped else "NOLEADER"
        if self._node.is_preparing and all(cause.kind == "behind" for cause in causes):
            code = BUSY
        return NotDone("; ".join(cause.text for cause in causes) or self._why_reads_wait(), code)

    @property
    def is_stopped(self) -> bool:
        """Whether the node is barred from Raft because of lost data, until an operator acts."""
        return self._node.fence is not None and self._node.fence.cause is not Cause.NO_CLUSTER

    @property
    def was_ready(self) -> bool:
        """Whether the node was ready at the last tick."""
        return self._unready_since is None

    @property
    def is_down(self) -> bool:
        """Whether the node has been unready for longer than an election or a start takes."""
        return (
            self._unready_since is not None and self._now() - self._unready_since > MIN_DURATION_S
        )

    def quorum_contact_s(self) -> float | None:
        """Return the seconds since the node heard from a quorum, directly or through its leader."""
        node, heard = self._node, self._member.peers.heard_s()
        if not node.leads:
            return heard.get(node.leader) if node.leader is not None else None
        server_at = self._member.admission.server_at
        ages = {i: age for peer, age in heard.items() if (i := server_at(peer))}
        ages[node.server.server_id] = 0.0
        for age in sorted(ages.values()):
            if is_quorum(node.server.configuration, {i for i, h in ages.items() if h <= age}):
                return age
        return None

    def tick(self) -> None:
        """Measure the progress of reads and commits, and publish what has changed."""
        now, node, server = self._now(), self._node, self._node.server
        is_queued = node.queued_bytes and not node.is_preparing
        is_waiting = server.commit_index < last_index(server.log) or is_queued
        if server.commit_index != self._commit_index or not is_waiting or node.leader is None:
            self._commit_index, self._committed_at = server.commit_index, now
        if now >= self._next_probe_at:
            self._next_probe_at = float("inf")
            if self._reads_wait_since is None:
                self._reads_wait_since = now
            node.read((), self._on_probe)
        problems = self.problems()
        if all(problem.is_ready for problem in problems):
            self._unready_since = None
        elif self._unready_since is None:
            self._unready_since = now
        peers = self._member.peers
        peers.is_down = self.is_down
        peers.reaches = tuple(sorted(peers.links.keys() - peers.failures().keys()))
        self._log_changes(problems, checks.check_peers(self._member))

    def _on_probe(self, outcome: Outcome) -> None:
        self._next_probe_at = self._now()
        if isinstance(outcome, NotDone):
            self.on_stale(outcome)
        else:
            self._reads_wait_since = None
            self._next_probe_at += PROBE_S

    def _member_problems(self) -> Iterator[Problem]:
        member = self._member
        yield from checks.check_data(member)
        yield from checks.check_addresses(member)
        if (problem := checks.check_membership(member) or self._check_progress()) is not None:
            yield problem
        if self._node.time.problem is not None:
            yield self._node.time.problem
        yield from checks.check_links(member)

    def _check_progress(self) -> Problem | None:
        """Check that there is a leader, that proposals get committed, and that reads return."""
        node, now = self._node, self._now()
        if self.is_stopped:
            return None  # ``checks.check_data`` has the cause
        if node.refusal is not None and node.refusal.code == "SHUTDOWN":
            return Problem(kind="stopped", text=node.refusal.reason, is_ready=False)
        contact_s = self.quorum_contact_s()
        if contact_s is None or contact_s > node.timing.election_timeout_s[1]:
            return Problem(kind="no-leader", text=self._why_no_leader(), is_ready=False)
        stalled_s = now - self._committed_at
        is_stalled = node.server.commit_index == self._commit_index and stalled_s > max(
            node.disk_timeout_s, 2 * node.timing.election_timeout_s[1]
        )
        is_behind = (
            self._reads_wait_since is not None and now - self._reads_wait_since > MIN_DURATION_S
        )
        is_blocked = node.leads and node.is_log_full and node.snapshot_failure
        if is_blocked or (is_stalled and (node.leads or not is_behind)):
            return Problem(kind="no-commit", text=self._why_no_commit(), is_ready=False)
        if is_behind:
            return Problem(kind="behind", text=self._why_reads_wait(), is_ready=False)
        if not is_voter(node.server):
            text = f"{self._name} is not a member of a committed configuration yet"
            return Problem(kind="not-voter", text=text, is_ready=False)
        return None

    @property
    def _name(self) -> str:
        return f"n{self._member.settings.member}"

    def _why_no_leader(self) -> str:
        node = self._node
        if node.fence is not None:
            return f"{self._name} has neither bootstrapped nor joined a cluster yet"
        if node.leads:
            return f"the leader {self._name} has not heard from a majority"
        text = f"no leader is known: {describe_reachability(self._member)}"
        if self._member.admission.awaits_newest_copy:
            text += "; since the rollback, only the newest copy may lead: start all members"
        return text

    def _why_no_commit(self) -> str:
        node = self._node
        if node.leads and node.is_log_full:
            return "proposals are blocked: the log is at its limit until a snapshot is complete"
        return "proposals are not committed: a majority has not stored them; see status"

    def _why_reads_wait(self) -> str:
        node = self._node
        if node.leads and node.is_log_full:
            return self._why_no_commit()
        if node.leads and node.applied_index < node.server.commit_index:
            return f"the leader {self._name} is still applying its log"
        if node.is_preparing:
            return f"the leader {self._name} is busy with scripts, for which all writes wait"
        if node.leads:
            return f"the leader {self._name} is overloaded, or a majority is slow to respond"
        if node.leader is None:
            return self._why_no_leader()
        return f"{self._name} lags behind the leader n{node.leader}: ask another node"

    def lasting(self) -> tuple[str, ...]:
        """Return the problem texts to send to peers, omitting transient ones such as elections."""
        return tuple(
            p.text for p in self.problems() if p.kind not in TRANSIENT_KINDS or self.is_down
        )

    def reports(self) -> dict[ServerId, str]:
        """Return the health problems that each peer has reported about itself."""
        heard = self._member.peers.heard.items()
        return {peer: text for peer, each in heard if (text := "; ".join(each.health.problems))}

    def _log_changes(self, errors: Iterable[Problem], warnings: Iterable[Problem]) -> None:
        """Log each health problem once when it has lasted for a while, and once when it ends."""
        now = self._now()
        current = {_key(problem): (logging.WARNING, problem) for problem in warnings}
        current |= {_key(problem): (logging.ERROR, problem) for problem in errors}
        self._since = {key: self._since.get(key, now) for key in current}
        for key, (level, problem) in current.items():
            if key not in self._logged and now - self._since[key] >= MIN_DURATION_S:
                self._logged[key] = problem.text
                log.log(logging.INFO if problem.kind == "not-voter" else level, "%s", problem.text)
        for key in sorted(self._logged.keys() - current.keys()):
            log.info("resolved: %s", self._logged.pop(key))


def _key(problem: Problem) -> str:
    """Return an identifier for a problem that stays the same while figures in its text change."""
    return " ".join([problem.kind, *problem.text.split()[:2]])
