"""``python -m impl`` with a node or a store that is wrong, to see that this is noticed.

python -m tests.support.sabotaged ReadsWithoutConfirming serve ...
"""

from __future__ import annotations

import sys

import impl.member
import impl.server.server
from impl.__main__ import main
from impl.node.node import Node
from tests.server import test_simulation

if __name__ == "__main__":
    sabotage = getattr(test_simulation, sys.argv.pop(1))
    if issubclass(sabotage, Node):
        impl.member.Node = sabotage
    else:
        impl.server.server.KeyValueStore = sabotage
    main()
