"""Executes the actions of clients.

``pipeline`` keeps those of one connection in order, in the groups that ``pipeline_batches``
chooses. ``batching`` combines the groups of many clients into one request to the node, and
``fair_scheduling`` keeps a demanding client from delaying the others.
"""
