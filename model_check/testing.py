"""Test another Raft in Python with Hypothesis. It needs the extra ``testing``."""

from importlib.util import find_spec

__all__ = ["AsyncNode", "program_node", "raft_machine"]

if find_spec("hypothesis") is None:
    raise ImportError(
        "model_check.testing needs Hypothesis: in the clone, run pip install '.[testing]'"
    )

from model_check.raft.foreign_node.machine import raft_machine
from model_check.raft.foreign_node.program import program_node
from model_check.raft.foreign_node.with_asyncio import AsyncNode
