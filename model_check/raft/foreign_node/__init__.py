"""Run another Raft, whose nodes have the five methods of ``protocol``.

Both tools share three modules: ``host`` gives a node each event, ``states`` reads what the node
reports, and ``rules`` says what is right. ``saving`` turns any object into an immutable value.

* The search: ``model`` restores a node before each event, and saves it afterwards.
* The test: ``cluster`` connects live nodes, ``faults`` drives them, ``shrinking`` shortens a
  failure, and ``machine`` lets Hypothesis run all that.

``program`` and ``with_asyncio`` give the five methods to a node that lacks them.
"""
