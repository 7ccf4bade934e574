"""Run another Raft, whose nodes have the five methods of ``protocol``.

Both tools share three modules: ``host`` gives a node each event, ``states`` reads what the node
reports, and ``rules`` says what is right. ``saving`` turns any object into an immutable value, and
``texts`` formats values for counterexamples.

* The search: ``saved_nodes`` restores a node before each event, and ``model`` has the bounds.
* The test: ``cluster`` connects live nodes, ``faults`` drives them, ``shrinking`` shortens a
  failure, and ``machine`` lets Hypothesis run all that.

``program``, with its ``process``, and ``with_asyncio`` give other nodes the five methods.
"""
