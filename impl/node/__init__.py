"""One node without I/O: passes events to ``spec.raft.step`` and executes the effects.

Start with ``node``, the main loop. Each other module does one part of its work:

- ``requests``     client requests and their outcomes
- ``writes``       the queue of writes, the log entries that carry them, and their answers
- ``forwarding``   writes that a follower forwards to the leader
- ``reads``        linearizable reads (ReadIndex)
- ``flow_control`` what is sent to each follower, and when
- ``persistence``  durable writes, and the messages that wait for them
- ``commit_stall`` detects a leader whose reachable followers cannot store entries
- ``applying``     applies committed entries to the state machine
- ``compaction``   takes snapshots, and serves them to peers
- ``snapshot_receiver``  receives the snapshots of other nodes
- ``apply_grace_period``  tolerates peers that are busy applying a large entry
- ``io_interfaces``        the interfaces of the network and the disk
- ``limits``       bounds of queues and messages

Disk, network and clock are injected, so tests can use fakes.
"""
