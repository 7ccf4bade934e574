"""One node without I/O: ``spec.raft.step`` on events, and its effects carried out.

Begin with ``node``, the loop that all else hangs on. Each of the others is one part of its work:

- ``requests``     client requests and their outcomes
- ``writes``       the queue of writes, the log entries that carry them, and their answers
- ``forwarding``   writes that a follower forwards to the leader
- ``reads``        linearizable reads (ReadIndex)
- ``flow_control`` what is sent to each follower, and when
- ``persistence``  durable writes, and the messages that wait for them
- ``applying``     applies committed entries to the state machine
- ``compaction``   takes snapshots, and serves them to peers
- ``snapshot_receiver``  receives the snapshots of other nodes
- ``apply_grace_period``  tolerates peers that are busy applying a large entry
- ``ports``        the interfaces of the network and the disk
- ``limits``       bounds of queues and messages

Disks, networks and clocks are given to it from outside; tests give it fakes.
"""
