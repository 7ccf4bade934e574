"""The generated test of an object, with the checks that only a bug of the library can fail."""

from copy import deepcopy

from examples.embedding.web_service import Inventory, OutOfStock
from impl.embedding.codec.recursion import with_deep_stack
from impl.testing.objects.stateful import ObjectStateMachine
from tests.support.library.call_history import UserCall
from tests.support.library.concurrent_use import ConcurrentUse
from tests.support.library.internal_state import check_internal_state
from tests.support.library.interruptions.cases import check_case, draw_case


class LibraryMachine(
    ObjectStateMachine[Inventory], kind=Inventory, raises=(OutOfStock, ValueError)
):
    """Ends each example with concurrent calls during faults, and with one interrupted request."""

    def __init__(self):
        super().__init__()
        self._calls = []
        self._case = None

    def _call(self, method, args, named):
        if self._has_cluster and self._is_predictable:
            self._calls.append(UserCall(method, *with_deep_stack(deepcopy, (args, named))))
        return super()._call(method, args, named)

    def _check_after_restarts(self):
        super()._check_after_restarts()
        simulation, cluster = self._cluster, self._cluster._cluster
        simulation.result(check_internal_state(cluster))
        use = ConcurrentUse(cluster, self._plain, self._calls, self._returned)
        try:
            simulation.result(use.run())
            for node in cluster.nodes:
                self._compare(str(node), node.host._object.state)
        except AssertionError as error:
            error.add_note(f"All members were used at once, while: {'; '.join(use.faults)}")
            raise
        self._case = draw_case(cluster.loop.random)

    def teardown(self):
        super().teardown()
        if self._case is not None:  # it needs a simulation of its own
            check_case(self._case)
