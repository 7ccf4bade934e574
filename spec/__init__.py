"""Raft as pure functions: the specification that the checker explores and the server runs.

Read it beside the extended Raft paper (Ongaro, Ousterhout: "In Search of an Understandable
Consensus Algorithm", https://raft.github.io/raft.pdf). ``raft`` is Figure 2, ``invariants`` is
Figure 3. In all files §5.2 is a section of the paper, and D9.6 is section 9.6 of Ongaro's
dissertation (https://github.com/ongardie/dissertation). A file uses only those above it:

1. ``state``       Figure 2, "State": what a server knows
2. ``messages``    Figure 2: the RPCs
3. ``events``      what happens to a server, what it asks for, and what must be durable when
4. ``log``         reading and building logs (§5.3, §5.4.1)
5. ``quorum``      majorities (§5.2, §6)
6. ``membership``  membership changes (§6)
7. ``snapshot``    log compaction (§7)
8. ``reads``       reads without an entry in the log (§8)
9. ``elections``   elections that do not disrupt (§6, D6.2, D9.6), leadership transfer (D3.10)
10. ``raft``       **the protocol**, ``step(options, server, event) -> (server, effects)``
11. ``identity``   cluster IDs, bootstrapping, and which server a data directory is
12. ``fencing``    detecting a stale copy of a data directory, and the fenced state
13. ``replacement`` replacing a server that has lost its disk (§6)
14. ``cluster``    the first cluster, and the facts of its history
15. ``disk``       what is durable, what is being written, and which messages wait for it
16. ``sessions``   a command that is sent again takes effect once (§8)
17. ``clients``    what clients ask, what they are told, and what they observe (§8)
18. ``relevance``  which messages and which knowledge can still matter
19. ``invariants`` **Figure 3**; the folder ``properties`` has all other properties
20. ``progress``   what must stay possible: elections and commits

Two files are not about Raft: ``entries`` is a long sequence that is cheap to append to, ``records``
copies records in which some fields differ.

Deviations from the paper, each with its reason:

* AppendEntries is answered by one of three messages instead of one with a boolean. A success says
  up to where the logs match; a mismatch repeats the ``prev_log_index`` that it rejects; a request
  of an older term gets only the newer term. Messages may be late, doubled or out of order, so an
  answer must say what it answers. (The paper's RPCs are paired by the transport.)
* For the same reason ``match_index`` and ``next_index`` ignore answers that say nothing new.
* ``last_applied`` is not here: the owner of the state machine applies what ``CommittedUpTo``
  announces.
* One step applies both the newer term of a message and the rule for the message.
* Repeating RPCs that are not answered (§5.1) is an event of its own, ``RetryTimeout``.
* The blank entry at the start of a term (§8) is an option; Figure 2 does not have it.
* Streaming is an option: a leader sends entries when its driver has room for them (``Replicate``),
  any slice of its log from next_index on. The driver chooses batches, pipelines and windows. A
  follower that has acknowledged an entry is expected to store what it is sent, so next_index moves
  on at once (D10.2.2). If something was lost, the next request or heartbeat is refused.
* As an option, a rejection skips whole terms (§5.3). The paper's follower names the term of the
  conflicting entry and its first index of that term. Here it names its last entry that is of no
  newer term than the leader's at that place, and the leader then does the same with its own.
* Writing in parallel (D10.2.1) is an option. A leader then counts itself only for entries that are
  durable, so a server knows how far its own log is (``durable_index``, which the figures do not
  have). Which messages may leave before a write is durable stands in ``spec.disk``. Committed
  entries may be applied before they are durable here, since a quorum has stored them.
* Reads (§8) are the dissertation's ReadIndex (D6.4). The index is the commit index when the round
  of heartbeats is confirmed, not when the read arrives: it is later, and as good. A leader that has
  committed nothing in its term refuses reads, where the dissertation lets them wait. A follower
  does not remember who leads, so it asks all other servers, of which only the leader answers. One
  read identifier may stand for any number of client requests. The configuration in force at the end
  of the round must confirm it. Several rounds may be under way: one begins if a read that waits is
  asked for again.
* Leases (D6.4.1) are an option, in no profile. ``LeaseTimeout`` says what they require of clocks.
  They need three more rules, without which the checker finds a second leader. A server that
  restarts believes in a leader until its first election timeout, since a leader may count on an
  answer from before the crash. A follower that hears a leader ignores the newer term of a
  StaleTerm, which answers an earlier request. A leader that began a transfer has no lease for the
  rest of its term, since TimeoutNow may be late. Heartbeats begin the rounds, and only the last
  round counts.
* Sessions (D6.3) never expire. A state machine that forgets a session must refuse its client, since
  the next command may be a retry. A client has one command under way at a time, and its session
  begins with its first command. A server that has discarded the entry of a command does not know
  its result: the client asks again, and its session answers.
* Membership (§6) changes by joint consensus, as in the paper. New servers catch up as non-voting
  members before C_old,new is appended, in rounds (D4.2.1): the last one ends when they have what
  was in the log as the change was asked for. Who has a clock asks again if that takes too long.
  Until C_old,new is appended, another change may take its place. Only the leader knows which
  servers are catching up, so a new leader must be asked again. ``ChangeLearners`` brings servers up
  to date without a change. A leader begins no change before an entry of its own term is committed
  (the dissertation's rule for single-server changes, here for all). A server that knows that it is
  in no cluster starts no election, not even when late answers to its pre-votes arrive. A member
  that has lost its disk is removed, and may return when a snapshot covers that.
* Single-server changes (D4.1) are an option of the same mechanism, in no profile: C_new follows at
  once, and only one server may come or go. They are unsafe without the rule that an entry of the
  leader's term comes first, which their first publication lacked.
* Servers that hear a leader disregard RequestVote (§6), as an option together with check-quorum
  (D6.2), "within the minimum election timeout of hearing from a current leader". No second timer is
  needed: a follower counts the heartbeats that are due meanwhile, unless it must keep to a lease. A
  leader hears itself. Elections that the leader asked for (D3.10) are excepted.
* Pre-vote (D9.6) is an option. There is no role of a pre-candidate: a server that hears no leader
  counts who would vote for it, whatever its role, and asks at its election timeouts. So a pre-vote
  changes the state of no other server, and a candidate can still win its election while it asks for
  the next. An answer repeats the term of its request; a late answer of the same term counts, since
  safety does not depend on pre-votes. A server of an older term is sent the newer term.
* Check-quorum (D6.2) is an option: a quorum has to answer the leader's AppendEntries (by success or
  mismatch) or InstallSnapshot between two of its election timeouts, which begin anew with the first
  heartbeat after such answers, and end with the fourth that brings none, as for followers. A late
  answer of the same term counts, and so does a new member.
* During a leadership transfer (D3.10) commands are refused, and so are membership changes. A
  TimeoutNow that arrives after the leader has given up starts an election all the same, as an
  election timeout could. One of an older term is ignored.
* Snapshots (§7) are one value, sent whole: chunks (``offset``, ``done``) belong to the transport.
  The answer is that of AppendEntries, since it says the same: up to where the logs match. A
  follower ignores a snapshot of what it knows to be committed, where the paper lets it discard the
  covered entries: the state machine may not have applied them yet. A snapshot that is installed
  raises the commit index, and after a crash the commit index is where the snapshot ends. Entries
  that it covers agree with any AppendEntries. A heartbeat to a server that lacks discarded entries
  begins where the log does. A server that knows no configuration yet takes no snapshot.
"""
