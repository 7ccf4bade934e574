"""``StoreMachine`` with steps that only written tests take.

A ``variant`` is the seed of a fault's details.
"""

from contextlib import closing
from random import Random

from impl.testing.example.system_under_test import NodeSelector
from impl.testing.scenarios import (
    availability,
    backups,
    corruption,
    impostors,
    members,
    mistakes,
    wrong_commands,
)
from impl.testing.stateful import StoreMachine
from tests.support import accidents
from tests.support.fault_reports import check_reported


class ScriptedStore(StoreMachine):
    """Under ``replay``, the invariants are checked after each of these methods, as after a rule."""

    def inject(self, fault: str, node: NodeSelector, lasts: float, variant: int, wait: float):
        """Inject any fault of the catalog."""
        system = self.system
        system.spawn(system.injector.inject(fault, system.node(node), lasts, Random(variant)), wait)

    def replace_disk(self, node: NodeSelector, downtime: float, wait: float) -> None:
        """Restart a node with an empty disk as soon as ``/readyz`` of all voters answers 200."""
        self.system.operate(accidents.replace_disk(self.system, node, downtime), wait)

    def restart_removed_nodes(self, empty: bool, wait: float) -> None:
        """Let the removed nodes start again with their old settings, with or without data."""
        self.system.operate(members.restart_removed(self.system, empty), wait)

    def copy_directory(self, node: NodeSelector) -> None:
        """Take a volume snapshot at this very moment, for ``start_stale_copy``."""
        mistakes.copy_directory(self.system, self.system.node(node))

    def start_impostor(self, node: NodeSelector, kind: str, wait: float) -> None:
        """Start a stale copy, a duplicate or a stranger, whatever faults are active."""
        self.system.operate(impostors.run_impostor(self.system, node, kind), wait)

    def follower_fault(self, fault: str, lasts: float, variant: int) -> None:
        """Let only one follower fail. Clients of the other nodes must see no error and no delay."""
        self.system.run(self.system.settle())
        self.system.run(availability.fail_one_follower(self.system, fault, lasts, variant))

    def leader_fault(self, fault: str, variant: int) -> None:
        """Let only the leader fail. The others must replace it and serve before it returns."""
        self.system.run(self.system.settle())
        self.system.run(availability.fail_leader(self.system, fault, variant))

    def lasting_fault(self, fault: str, node: NodeSelector) -> None:
        """Check that a fault shows in status, metrics and logs until it ends, and no longer.

        It is the only fault meanwhile: a restored backup is detected only if a peer that saw its
        newer state is up.
        """
        system = self.system
        system.run(system.settle())
        if availability.can_check(system) and not system.operator.joining:
            system.note(f"lasting fault: {fault} of {system.node(node)}")
            system.injector.record(fault, system.node(node))
            system.may_report_data_loss = True
            system.run(check_reported(system.operator, fault, system.node(node)))

    def lose_file(self, node: NodeSelector, seed: int) -> None:
        """Corrupt a file that a running node can write again, and check that it does."""
        system = self.system
        system.run(system.settle())
        system.run(corruption.corrupt_while_running(system, system.node(node), Random(seed)))

    def restore_backup(self, node: NodeSelector, loses_disk: bool = False) -> None:
        """Restore a new cluster from a fresh backup. The example continues with that cluster."""
        system = self.system
        self._run_alone(backups.restore_idle_cluster(system, system.node(node), loses_disk))

    def start_stale_copy(self, node: NodeSelector, was_alone: bool, isolated: bool) -> None:
        """Start a node on an earlier copy, perhaps cut off at first. Only it may be fenced."""
        self._run_alone(mistakes.start_stale_copy(self.system, node, was_alone, isolated))

    def start_duplicate(self, node: NodeSelector, copy: bool) -> None:
        """Run a second machine with a member's number. The members must ignore it."""
        self._run_alone(accidents.start_duplicate(self.system, node, copy))

    def start_stranger(self, node: NodeSelector) -> None:
        """Run an empty node of another cluster at a member's address. It must not join."""
        self._run_alone(impostors.run_impostor(self.system, node, "stranger"))

    def add_stuck_node(self, node: NodeSelector) -> None:
        """Add a node that cannot catch up. It must block neither a repair nor its own removal."""
        self._run_alone(accidents.add_stuck_node(self.system, node))

    def wrong_commands(self, node: NodeSelector) -> None:
        """Send administrative commands that must be refused, and dry runs."""
        self.system.run(self.system.settle())
        self.system.run(wrong_commands.send_all(self.system, node))

    def repair_members(self, accident: str, node: NodeSelector, seed: int) -> None:
        """Recover from a new address, from restored volumes, or from a new node that fails."""
        self._run_alone(accidents.run(self.system, accident, node, Random(seed)))

    def _run_alone(self, procedure) -> None:
        """Heal, and run a procedure to its end with no fault beside it."""
        with closing(procedure):
            self.system.run(self.system.settle())
            self.system.injector.disturbances.add("procedure")
            self.system.run(procedure)
