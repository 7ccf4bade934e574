"""A Raft as a library would have it, with each optimisation behind a switch. It imports nothing.

Unlike the example, it answers stale requests, and its messages are dictionaries.
"""

TICKS_PER_ELECTION = 3


class Plain:
    """Figure 2, and the code of all switches."""

    no_op = hints = pipelining = pre_vote = check_quorum = ticks = False
    batch = 100
    """The most entries in a request."""

    def __init__(self, name, peers, disk, send):
        self.name, self.peers, self.disk, self.transport = name, peers, disk, send
        self.term, self.vote = disk.get("term", 0), disk.get("vote")
        self.base, self.base_term, self.image = disk.get("snapshot", (0, 0, ()))
        self.log = list(disk.get("log", []))
        self.commit, self.machine = self.base, self.image
        self.become("follower")

    def become(self, role):
        self.role, self.leader, self.elapsed = role, None, 0
        self.votes, self.active = {self.name}, set()
        self.next = dict.fromkeys(self.peers, self.last + 1) if role == "leader" else {}
        self.match = dict.fromkeys(self.next, 0)
        self.round, self.reads, self.confirmed = 0, [], dict.fromkeys(self.next, 0)

    def persist(self):
        snapshot = self.base, self.base_term, self.image
        self.disk.update(term=self.term, vote=self.vote, log=self.log, snapshot=snapshot)

    def send(self, to, kind, **fields):
        self.transport(to, {"type": kind, "term": self.term, **fields})

    @property
    def last(self):
        return self.base + len(self.log)

    def term_at(self, index):
        return self.log[index - self.base - 1][0] if index > self.base else self.base_term

    def is_majority(self, count):
        return 2 * count > len(self.peers) + 1

    def state(self):
        return {
            "term": self.term,
            "role": self.role,
            "vote": self.vote,
            "commit": self.commit,
            "snapshot": [self.base, self.base_term],
            "entries": self.log,
            "machine": self.machine,
        }

    # Timers.

    def election_timeout(self):
        if not self.ticks:
            return self.on_timeout()
        for _ in range(TICKS_PER_ELECTION - self.elapsed):
            self.tick()
        return None

    def heartbeat(self):
        if self.role == "leader":
            self.tick() if self.ticks else self.broadcast()

    def tick(self):
        self.elapsed = (self.elapsed + 1) % TICKS_PER_ELECTION
        self.broadcast()
        if not self.elapsed:
            self.on_timeout()

    def on_timeout(self):
        if self.role == "leader":
            if self.check_quorum and not self.is_majority(1 + len(self.active)):
                self.become("follower")
            self.active = set()
        elif self.pre_vote:
            self.become("pre-candidate")
            self.canvass("pre_vote")
        else:
            self.campaign()

    def receive(self, source, message):
        kind, term = message["type"], message["term"]
        if term > self.term and kind != "pre_vote":
            self.term, self.vote = term, None
            self.become("follower")
            self.persist()
        if term >= self.term:
            getattr(self, f"on_{kind}")(source, message)
        elif kind in ("pre_vote", "request_vote", "append", "snapshot"):
            self.send(source, "stale")

    def on_stale(self, source, message):
        """Its term is all that it says."""

    # Elections.

    def canvass(self, kind):
        for peer in self.peers:
            self.send(peer, kind, last=self.last, last_term=self.term_at(self.last))

    def campaign(self):
        self.become("candidate")
        self.term, self.vote = self.term + 1, self.name
        self.persist()
        self.canvass("request_vote")

    def is_up_to_date(self, message):
        return (message["last_term"], message["last"]) >= (self.term_at(self.last), self.last)

    def on_pre_vote(self, source, message):
        if self.leader is None and self.is_up_to_date(message):
            self.transport(source, {"type": "pre_voted", "term": message["term"]})

    def on_pre_voted(self, source, message):
        if self.role == "pre-candidate":
            self.votes.add(source)
            if self.is_majority(len(self.votes)):
                self.campaign()

    def on_request_vote(self, source, message):
        is_granted = self.vote in (None, source) and self.is_up_to_date(message)
        if is_granted:
            self.vote = source
            self.persist()
        self.send(source, "vote", is_granted=is_granted)

    def on_vote(self, source, message):
        if self.role == "candidate" and message["is_granted"]:
            self.votes.add(source)
            if self.is_majority(len(self.votes)):
                self.become("leader")
                self.follow(self.name)
                self.propose(None) if self.no_op else self.broadcast()

    def follow(self, leader):
        if leader != self.name:
            self.become("follower")
        self.leader = leader if self.pre_vote else None

    # Replication.

    def propose(self, command):
        self.log.append((self.term, command))
        self.persist()
        self.broadcast()

    def broadcast(self):
        for peer in self.next:
            self.replicate(peer)

    def replicate(self, peer):
        prev = self.next[peer] - 1
        if prev < self.base:
            snapshot = {"index": self.base, "last_term": self.base_term, "image": self.image}
            return self.send(peer, "snapshot", round=self.round, **snapshot)
        entries = self.log[prev - self.base :][: self.batch]
        fields = {"prev": prev, "prev_term": self.term_at(prev), "commit": self.commit}
        self.send(peer, "append", round=self.round, entries=entries, **fields)
        if self.pipelining:
            self.next[peer] += len(entries)
        return None

    def on_append(self, source, message):
        self.follow(source)
        prev, entries = message["prev"], message["entries"]
        if prev > self.last or (prev >= self.base and self.term_at(prev) != message["prev_term"]):
            return self.send(source, "refused", prev=prev, retry=self.retry_from(prev))
        for index, entry in enumerate(entries, prev + 1):
            if index > self.last or (index > self.base and self.term_at(index) != entry[0]):
                self.log[index - self.base - 1 :] = [entry]
                self.persist()
        verified = prev + len(entries)
        self.commit_up_to(min(message["commit"], verified))
        return self.send(source, "appended", index=verified, round=message["round"])

    def retry_from(self, prev):
        """Return the next index to try; with hints, skip a whole term."""
        if not self.hints:
            return prev
        if prev > self.last:
            return self.last + 1
        while prev - 1 > self.base and self.term_at(prev - 1) == self.term_at(prev):
            prev -= 1
        return prev

    def on_refused(self, source, message):
        self.hear(source)
        if self.role == "leader" and self.match[source] < message["prev"] < self.next[source]:
            self.next[source] = max(message["retry"], self.match[source] + 1)
            self.replicate(source)

    def on_appended(self, source, message):
        if self.role != "leader":
            return
        self.hear(source)
        self.confirmed[source] = max(self.confirmed[source], message["round"])
        if (index := message["index"]) > self.match[source]:
            self.match[source] = index
            self.next[source] = max(self.next[source], index + 1)
            copies = 1 + sum(match >= index for match in self.match.values())
            if self.is_majority(copies) and self.term_at(index) == self.term:
                self.commit_up_to(index)
            if self.next[source] <= self.last and self.batch == 1:
                self.replicate(source)
        self.answer_reads()

    def hear(self, source):
        if self.check_quorum and self.role == "leader":
            self.active.add(source)

    def commit_up_to(self, index):
        while self.commit < index:
            self.commit += 1
            self.machine += (self.log[self.commit - self.base - 1][1],)

    # Snapshots (section 7).

    def compact(self):
        if (index := self.commit) > self.base:
            self.base_term = self.term_at(index)
            self.base, self.log, self.image = index, self.log[index - self.base :], self.machine
            self.persist()

    def on_snapshot(self, source, message):
        self.follow(source)
        index, last_term = message["index"], message["last_term"]
        if index > self.commit:
            is_prefix = index <= self.last and self.term_at(index) == last_term
            self.log = self.log[index - self.base :] if is_prefix else []
            self.base, self.base_term, self.image = index, last_term, message["image"]
            self.commit, self.machine = index, self.image
            self.persist()
        self.send(source, "appended", index=index, round=message["round"])

    # Reads (section 8).

    def begin_read(self, answer):
        if self.role == "leader" and self.term_at(self.commit) == self.term:
            self.round += 1
            self.reads.append((self.round, answer))
            self.broadcast()

    def answer_reads(self):
        while self.reads:
            number, answer = self.reads[0]
            if not self.is_majority(1 + sum(each >= number for each in self.confirmed.values())):
                return
            del self.reads[0]
            answer(self.commit)


class NoOp(Plain):
    """A leader begins with an entry of its own."""

    no_op = True


class Batches(Plain):
    """A request has one entry."""

    batch = 1


class Hints(Plain):
    """A refusal skips a whole term."""

    hints = True


class Pipelining(Plain):
    """A leader does not wait for a reply."""

    pipelining, batch = True, 2


class PreVote(NoOp):
    """A server first asks whether it could win."""

    pre_vote = True


class CheckQuorum(Plain):
    """A leader that hears no majority steps down."""

    check_quorum = True


class Ticks(CheckQuorum):
    """One clock drives both timers."""

    ticks = True


class Snapshots(Plain):
    """It compacts its log."""

    extra_actions = ("compact",)


class Reads(NoOp):
    """A leader answers reads after a round of heartbeats."""

    read = Plain.begin_read


class Full(Snapshots, Reads):
    """All but pre-vote, which makes many elections rare."""

    hints = True
    batch = 2


class Everything(Full):
    """All switches."""

    pipelining = pre_vote = check_quorum = ticks = True


STYLES = Plain, NoOp, Batches, Hints, Pipelining, PreVote, CheckQuorum, Ticks, Snapshots, Reads
STYLES += Full, Everything
