"""Time bounds for ``spec.raft.step`` (§5.6), for any number of servers and real-valued clocks.

Reading order:

1. ``election_rule``: what one step does to terms, roles, votes and the election timer
2. ``system``: servers that follow that rule, with timers and a network
3. ``theorem``: the form of a theorem, and the obligations of its inductive invariant
4. ``stable_leader``: a leader with timely links to one quorum stays leader
5. ``election``: without a leader, a timeout that can win comes, and wins unless another is near
6. ``timer_expiry``: no server can hold back another's timer for ever
7. ``commit``: a stable leader commits within one round trip and one disk write
8. ``catalog``: all theorems, the proof that one leads to the next, and what they all assume
9. ``small_models``: models with three servers, for vacuity checks
10. ``refinement``: the proof, by symbolic execution, that ``spec.raft.step`` follows the rule
"""
