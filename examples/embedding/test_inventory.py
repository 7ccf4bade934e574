"""Hypothesis calls the inventory's commands, while members crash and the network is partitioned.

pytest examples/embedding/test_inventory.py
"""

from checked_raft.testing import state_machine
from examples.embedding.web_service import Inventory, OutOfStock


def stock_is_never_negative(inventory: Inventory) -> None:
    assert all(count >= 0 for count in inventory.stock.values())


TestInventory = state_machine(
    Inventory, check=stock_is_never_negative, raises=(OutOfStock, ValueError)
).TestCase
