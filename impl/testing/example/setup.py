"""What is drawn once for each example: its deployment, its limits and its clients."""

from __future__ import annotations

import textwrap
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from random import Random
from typing import Any

from impl.store.server.limits import ServerLimits
from impl.testing.example import small_limits
from impl.testing.example.deployment import Deployment
from impl.testing.workloads.traffic import LOCKS, draw_clients


@dataclass(frozen=True, slots=True)
class Setup:
    """The choices of one example. The default is the plainest, towards which a failure shrinks."""

    deployment: Deployment = field(default_factory=Deployment)
    limits: Mapping[str, float] = field(default_factory=dict)
    """Values by their path in ``ServerLimits``, or by the full name of a constant."""
    clients: Sequence[str] = ()
    """Names of ``workloads.traffic.CLIENTS``."""

    @classmethod
    def draw(cls, seed: int) -> Setup:
        """Return the choices that a seed stands for."""
        random = Random(f"setup {seed}")
        deployment, limits = Deployment.draw(random), small_limits.draw(random)
        clients = draw_clients(random)
        if "store.quota" in limits and "large values" not in clients:
            clients.append("large values")  # small ones would never reach it
        setup = cls(deployment, limits, clients)
        return setup.keeping_all_keys() if LOCKS in clients else setup

    def usable_clients(self) -> list[str]:
        """Return the clients, except those for which an earlier release guarantees less."""
        is_mixed = self.deployment.wire_version is not None
        return [name for name in self.clients if not (is_mixed and name == "scripts that scan")]

    def keeping_all_keys(self) -> Setup:
        """Return the same choices, except those that would delete or refuse other keys."""
        limits = {path: value for path, value in self.limits.items() if path != "store.quota"}
        return Setup(self.deployment, limits, [name for name in self.clients if name != "flushes"])

    def server_limits(self) -> ServerLimits:
        """Return the limits of all servers."""
        return small_limits.server_limits(self.limits)

    def as_arguments(self) -> dict[str, Any]:
        """Return the choices as the arguments of ``StoreMachine.start``."""
        deployment = self.deployment.choices()
        return {"deployment": deployment, "limits": {**self.limits}, "clients": [*self.clients]}

    def __str__(self) -> str:
        lines = [f"{name.title()}: {value}" for name, value in self.as_arguments().items()]
        return "\n".join(textwrap.fill(line, 100, subsequent_indent="  ") for line in lines)
