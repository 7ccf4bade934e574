"""Typical mistakes, each as the old and the new text of ``full_raft``."""

NEW_TERM = """            self.become("follower")
            self.persist()
        if term >= self.term:"""
CONFLICT = "self.log[index - self.base - 1 :] = [entry]"

OF_THE_PAPER = {
    # Figure 2
    "a term from a message is not stored": [(NEW_TERM, NEW_TERM.replace("self.persist()", "pass"))],
    "a new term keeps the vote": [("self.term, self.vote = term, None", "self.term = term")],
    "a deposed leader's entries are taken": [
        ("if term >= self.term:", 'if term >= self.term or kind == "append":')
    ],
    "the previous term is not compared": [
        ('self.term_at(prev) != message["prev_term"]', "False"),
    ],
    "a conflict replaces only one entry": [
        (CONFLICT, "self.log[index - self.base - 1 : index - self.base] = [entry]")
    ],
    "entries that are there are appended again": [
        (
            "        for index, entry in enumerate(entries, prev + 1):",
            "        index = 0\n        for entry in entries:\n            index = self.last + 1",
        )
    ],
    "a follower commits to the end of its log": [
        ('min(message["commit"], verified)', 'min(message["commit"], self.last)')
    ],
    "a longer or a later log gets the vote": [
        (
            '(message["last_term"], message["last"]) >= (self.term_at(self.last), self.last)',
            'message["last_term"] > self.term_at(self.last) or message["last"] >= self.last',
        )
    ],
    "a stale candidate gets a vote": [
        ("if term >= self.term:", 'if term >= self.term or kind == "request_vote":')
    ],
    "a new election keeps the votes": [
        ('        self.become("candidate")\n', '        self.role = "candidate"\n')
    ],
    "a leader keeps its role after a reply of a later term": [
        (
            NEW_TERM,
            NEW_TERM.replace(
                'self.become("follower")', 'kind == "stale" or self.become("follower")'
            ),
        )
    ],
    "a new leader keeps its old match indexes": [
        (
            "self.match = dict.fromkeys(self.next, 0)",
            'self.match = getattr(self, "match", dict.fromkeys(self.peers, 0))',
        )
    ],
    "a success counts for all that was sent since": [
        (
            '(index := message["index"])',
            "(index := min(self.next[source] + self.batch - 1, self.last))",
        )
    ],
    # Section 7
    "an old snapshot is installed": [("if index > self.commit:", "if True:")],
    "a snapshot gets the current term": [
        ("self.base_term = self.term_at(index)", "self.base_term = self.term")
    ],
    "uncommitted entries are compacted": [("(index := self.commit) >", "(index := self.last) >")],
    "a snapshot leaves the state machine": [
        ("self.commit, self.machine = index, self.image", "self.commit = index")
    ],
    "a voter with an empty log has the last term 0": [
        (
            ">= (self.term_at(self.last), self.last)",
            ">= (self.log[-1][0] if self.log else 0, self.last)",
        )
    ],
    # Section 8
    "a read does not wait for the no-op": [(" and self.term_at(self.commit) == self.term", "")],
    "a read needs one confirmation": [
        (
            "self.is_majority(1 + sum(each >= number for each in self.confirmed.values()))",
            "max(self.confirmed.values()) >= number",
        )
    ],
}

IS_CURRENT = "if term >= self.term:"
KEEPS_SUFFIX = "self.log[index - self.base :] if is_prefix else []"
OF_REPORTS = {
    "an acknowledgement of an older term counts": [
        (
            IS_CURRENT,
            'if term >= self.term or kind == "appended" and message["index"] <= self.last:',
        )
    ],
    "an earlier round confirms a read": [("each >= number", "each >= max(number - 1, 1)")],
    "a snapshot drops the entries after it": [(KEEPS_SUFFIX, "[]")],
    "a snapshot keeps conflicting entries": [(KEEPS_SUFFIX, "self.log[index - self.base :]")],
    "a request behind the snapshot is refused": [
        ("if prev > self.last or (", "if prev > self.last or prev < self.base or (")
    ],
    "an installed snapshot is not stored": [
        ("index, self.image\n            self.persist()", "index, self.image")
    ],
    "a follower acknowledges its whole log": [
        ("index=verified", "index=self.last"),
        ('(index := message["index"])', '(index := min(message["index"], self.last))'),
    ],
    "a vote of an older term counts": [(IS_CURRENT, 'if term >= self.term or kind == "vote":')],
    "an append that replaces an entry is not stored": [
        (
            f"{CONFLICT}\n                self.persist()",
            f"grows = index > self.last\n                {CONFLICT}\n"
            "                grows and self.persist()",
        )
    ],
    "a refusal never reaches the first entry": [
        (
            'max(message["retry"], self.match[source] + 1)',
            'max(message["retry"], self.match[source] + 1, 2)',
        )
    ],
    "a deposed leader answers its pending reads": [
        (
            "self.round, self.reads, self.confirmed =",
            "[a(self.commit) for _, a in getattr(self, 'reads', ())]\n"
            "        self.round, self.reads, self.confirmed =",
        )
    ],
}
"""The kinds that reports of real libraries have."""

PRE_VOTED = 'if self.role == "pre-candidate":'
OF_ALL_SWITCHES = {
    "a candidate's own vote is not stored": [
        (
            "self.term + 1, self.name\n        self.persist()",
            "self.term + 1, None\n        self.persist()\n        self.vote = self.name",
        )
    ],
    "a refusal counts as a vote": [(' and message["is_granted"]', "")],
    "half of the servers commit": [("self.is_majority(copies)", "copies >= 2")],
    "an empty request cuts the log": [
        (
            "        verified = prev + len(entries)",
            "        if not entries and prev >= self.base:\n"
            "            del self.log[prev - self.base :]\n"
            "        verified = prev + len(entries)",
        )
    ],
    "a follower commits before it compares": [
        (
            '        prev, entries = message["prev"], message["entries"]',
            '        prev, entries = message["prev"], message["entries"]\n'
            '        self.commit_up_to(min(message["commit"], prev, self.last))',
        )
    ],
    "a leader does not store its entry": [
        (
            "self.log.append((self.term, command))\n        self.persist()",
            "self.log.append((self.term, command))",
        )
    ],
    "a restart commits the whole log": [
        (
            "self.base, self.image\n        self.become",
            "self.base, self.image\n        self.commit_up_to(self.last)\n        self.become",
        )
    ],
    "a pre-vote counts in the election": [
        (
            PRE_VOTED,
            'if self.role == "candidate":\n'
            '            return self.on_vote(source, {"is_granted": True})\n'
            "        " + PRE_VOTED,
        ),
        (IS_CURRENT, 'if term >= self.term or kind == "pre_voted":'),
    ],
    "a timeout does not forget the leader": [
        (
            '            self.become("pre-candidate")',
            "            leader = self.leader\n"
            '            self.become("pre-candidate")\n'
            "            self.leader = leader",
        )
    ],
    "a stale pre-vote gets no answer": [('("pre_vote", "request_vote",', '("request_vote",')],
    "a leader that steps down forgets its vote": [
        (
            '                self.become("follower")\n            self.active',
            '                self.become("follower")\n'
            "                self.vote = None\n"
            "            self.active",
        )
    ],
    "a pipeline commits what it has sent": [
        (
            "match >= index for match in self.match.values()",
            "each > index for each in self.next.values()",
        )
    ],
    "a hint counts as a match": [
        (
            "            self.next[source] = max(message",
            '            self.match[source] = message["retry"] - 1\n'
            "            self.next[source] = max(message",
        )
    ],
    "compaction keeps one entry too many": [
        (
            "index, self.log[index - self.base :], self.machine",
            "index, self.log[index - self.base - 1 :], self.machine",
        )
    ],
    "a snapshot is sent with the latest machine": [
        ('"image": self.image', '"image": self.machine')
    ],
    "a snapshot counts for the follower's whole log": [
        ('"appended", index=index,', '"appended", index=self.last,'),
        ('(index := message["index"])', '(index := min(message["index"], self.last))'),
    ],
    "a restart forgets the snapshot's term": [
        (
            "        self.log = list(disk",
            "        self.base_term = min(self.base_term, 1)\n        self.log = list(disk",
        )
    ],
    "a snapshot is sent one entry too late": [("if prev < self.base:", "if prev < self.base - 1:")],
    "a follower answers reads": [
        (
            "    def begin_read(self, answer):",
            "    def begin_read(self, answer):\n"
            "        if self.leader not in (None, self.name):\n"
            "            answer(self.commit)",
        )
    ],
    "a read begins no new round": [("self.round += 1", "self.round = 1")],
}

BY_STYLE = {"Full": OF_THE_PAPER | OF_REPORTS, "Everything": OF_ALL_SWITCHES}
NOT_FOUND = ("a stale candidate gets a vote",)
"""That vote does harm only if the candidate's log has become worse since its request."""
