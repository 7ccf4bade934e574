"""A complete Raft node after Figure 2, as a course might ask for it. It imports nothing of ours.

python -m model_check --node examples/my_raft.py:MyNode
"""

from collections.abc import Callable
from typing import Any


class MyNode:
    """One server. Timers, sockets and files are left to the code around it."""

    def __init__(
        self, name: str, peers: list[str], disk: dict[str, Any], send: Callable[[str, Any], None]
    ) -> None:
        self.name, self.peers, self.disk, self.send = name, peers, disk, send
        self.term: int = disk.get("term", 0)
        self.vote: str | None = disk.get("vote")
        self.log: list[tuple[int, str]] = list(disk.get("log", []))
        self.commit = 0
        self.become("follower")

    def become(self, role: str) -> None:
        self.role, self.votes = role, {self.name}
        followers = self.peers if role == "leader" else []
        self.next_index = dict.fromkeys(followers, len(self.log) + 1)
        self.match_index = dict.fromkeys(followers, 0)

    def persist(self) -> None:
        self.disk.update(term=self.term, vote=self.vote, log=list(self.log))

    def term_at(self, index: int) -> int:
        return self.log[index - 1][0] if index else 0

    def is_majority(self, count: int) -> bool:
        return 2 * count > len(self.peers) + 1

    # The five methods.

    def election_timeout(self) -> None:
        if self.role != "leader":
            self.become("candidate")
            self.term, self.vote = self.term + 1, self.name
            self.persist()
            last = self.term_at(len(self.log)), len(self.log)
            for peer in self.peers:
                self.send(peer, ("request_vote", self.term, last))

    def heartbeat(self) -> None:
        for peer in self.next_index:
            self.replicate(peer)

    def propose(self, command: str) -> None:
        self.log.append((self.term, command))
        self.persist()
        self.heartbeat()

    def receive(self, source: str, message: tuple[Any, ...]) -> None:
        kind, term, *fields = message
        if term > self.term:
            self.become("follower")
            self.term, self.vote = term, None
            self.persist()
        if term == self.term:
            getattr(self, f"on_{kind}")(source, *fields)

    def state(self) -> dict[str, Any]:
        state = {"term": self.term, "role": self.role, "vote": self.vote}
        return state | {"commit": self.commit, "entries": self.log}

    # Elections (§5.2, §5.4.1).

    def on_request_vote(self, source: str, last: tuple[int, int]) -> None:
        is_up_to_date = last >= (self.term_at(len(self.log)), len(self.log))
        if is_up_to_date and self.vote in (None, source):
            self.vote = source
            self.persist()
            self.send(source, ("vote", self.term))

    def on_vote(self, source: str) -> None:
        if self.role == "candidate":
            self.votes.add(source)
            if self.is_majority(len(self.votes)):
                self.become("leader")
                self.heartbeat()

    # Replication (§5.3, §5.4.2).

    def replicate(self, peer: str) -> None:
        prev = self.next_index[peer] - 1
        self.send(
            peer, ("append", self.term, prev, self.term_at(prev), self.log[prev:], self.commit)
        )

    def on_append(
        self, source: str, prev: int, prev_term: int, entries: list[tuple[int, str]], commit: int
    ) -> None:
        self.become("follower")
        if prev > len(self.log) or self.term_at(prev) != prev_term:
            self.send(source, ("mismatch", self.term, prev))
            return
        for index, entry in enumerate(entries, start=prev + 1):
            if index > len(self.log) or self.term_at(index) != entry[0]:
                self.log[index - 1 :] = [entry]
        self.persist()
        verified = prev + len(entries)
        self.commit = max(self.commit, min(commit, verified))
        self.send(source, ("appended", self.term, verified))

    def on_mismatch(self, source: str, prev: int) -> None:
        if self.role == "leader" and self.match_index[source] < prev < self.next_index[source]:
            self.next_index[source] = prev
            self.replicate(source)

    def on_appended(self, source: str, index: int) -> None:
        if self.role == "leader" and index > self.match_index[source]:
            self.match_index[source], self.next_index[source] = index, index + 1
            copies = 1 + sum(match >= index for match in self.match_index.values())
            if self.is_majority(copies) and self.term_at(index) == self.term:
                self.commit = max(self.commit, index)
