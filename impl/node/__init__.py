"""One node without I/O: ``spec.raft.step`` on events, and its effects carried out.

Begin with ``node``, the loop that all else hangs on. Each of the others is one part of its work:

- ``requests``     what clients ask, and what came of it
- ``writes``       the queue of writes, the log entries that carry them, and their answers
- ``forwarding``   writes for a leader elsewhere
- ``reads``        reads, which the leader confirms
- ``flow_control`` what is sent to each follower, and when
- ``persistence``  what is written, and the messages that wait for it
- ``applying``     committed entries go through the state machine
- ``compaction``   when a snapshot is taken, and what others get of it
- ``snapshot_receiver``  receives the snapshots of other nodes
- ``apply_grace_period``  how long others may be silent because they apply much
- ``ports``        what the node needs from its network and its disk
- ``limits``       bounds of queues and messages

Disks, networks and clocks are given to it from outside; tests give it fakes.
"""
