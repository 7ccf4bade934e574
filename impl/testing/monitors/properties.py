"""Check the properties of ``spec`` on the steps and states of real nodes.

The evaluator reads each property's signature as its quantifier, and knows no single property. It
shares no code with ``model_check``, so that each can expose a mistake in the other.
"""

import re
from collections import defaultdict
from collections.abc import Collection, Iterator
from dataclasses import dataclass, field
from inspect import signature
from typing import Annotated, Any, get_origin, get_type_hints

from impl.testing.simulator.nodes import Node
from impl.testing.simulator.virtual_time_loop import Loop
from spec.events import Receive, Restart
from spec.log import last_index
from spec.properties.base import SpecProperty, Step
from spec.properties.catalog import PROPERTIES, WITNESSES
from spec.properties.history_variables import Applied, Committed, Elected, Fact, durable_facts
from spec.raft import SERVER, recover
from spec.recovery.identity import ClusterId, is_incarnation, member_of
from spec.state import Configuration, Log, Server, ServerId


def parameter_kinds(prop: SpecProperty) -> tuple[Any, ...]:
    """Return the annotations of a property's parameters, in order."""
    hints = get_type_hints(prop.predicate, include_extras=True)
    return tuple(kind for name, kind in hints.items() if name != "return")


KINDS = {prop.name: parameter_kinds(prop) for prop in PROPERTIES + WITNESSES}


def cases(
    kinds: tuple[Any, ...], servers: Collection[Server], history: Collection[Fact]
) -> Iterator[tuple[Any, ...]]:
    """Yield each combination of servers, logs and past events to pass to a property.

    Two parameters never get the same value. A relation takes a server, preceded by as many of the
    previous arguments as it has further parameters.
    """
    for chosen in choices(kinds, servers, history):
        yield tuple(v.log if kind is Log else v for kind, v in zip(kinds, chosen, strict=True))


def choices(
    kinds: tuple[Any, ...], servers: Collection[Server], history: Collection[Fact]
) -> Iterator[tuple[Any, ...]]:
    """Yield each choice of a property's arguments, with a log represented by its server."""
    if not kinds:
        yield ()
        return
    *earlier, kind = kinds
    if get_origin(kind) is Annotated:
        relation = kind.__metadata__[0]
        spare = len(signature(relation).parameters) - 1
        for chosen in choices(tuple(earlier), servers, history):
            related_to = chosen[len(chosen) - spare :]
            yield *chosen, frozenset(s.server_id for s in servers if relation(*related_to, s))
        return
    values = None
    for chosen in choices(tuple(earlier), servers, history):
        if values is None:
            wanted = Server if kind is Log else kind
            values = [value for value in (*servers, *history) if isinstance(value, wanted)]
        for value in values:
            if value not in chosen:
                yield *chosen, value


IN_FORCE = [prop for prop in PROPERTIES if prop.in_force(SERVER)]
ON_STEPS = [prop for prop in IN_FORCE if KINDS[prop.name] == (Step,)]
ON_STATES = [prop for prop in IN_FORCE if prop not in ON_STEPS]


@dataclass(slots=True)
class _Observed:
    """The servers and the history of one cluster ID."""

    servers: dict[ServerId, Server] = field(default_factory=dict)
    """The latest state of each server. That of a lost disk stays, like a server that is down."""
    history: dict[tuple[object, ...], Fact] = field(default_factory=dict)
    """All elections, and each term's latest commit and applied entry, which imply earlier ones."""
    pending: dict[ServerId, tuple[Elected, ...]] = field(default_factory=dict)
    """The elections of each server whose term is not known to be durable."""
    is_checked: bool = True


class Monitor:
    """Observes nodes, and adds each violation to the errors of the loop."""

    def __init__(self, loop: Loop, *, checks_steps: bool = True) -> None:
        self._loop = loop
        self._on_steps = ON_STEPS if checks_steps else []
        self._clusters: defaultdict[ClusterId | None, _Observed] = defaultdict(_Observed)
        self._last_steps: dict[Node, Step] = {}
        self.voters: set[ServerId] = set()
        """The servers that have been in a committed configuration that is not joint."""

    def observe(self, node: Node, step: Step) -> None:
        """Check the action properties on one step. Use it as ``Node.observe``."""
        if node.is_stale:  # it is outside Raft's model, and must be fenced instead
            return
        last = self._last_steps.get(node)
        if last and last.before is step.before is step.after and last.event == step.event:
            return  # the same heartbeat again
        self._last_steps[node] = step
        for prop in self._on_steps:
            if prop.predicate(step) is False:
                self._report(prop, f"{node} handles {step.event}")
        if step.after is not step.before or isinstance(step.event, Restart):
            cluster = self._clusters[_cluster_of(node)]
            self._record(cluster, step)
            lost = node.process.admission.evidence.declared_lost
            if isinstance(step.event, Receive) and step.event.source in lost:
                self._mirror_lost_partner(cluster, step.after, step.event.source)

    def _mirror_lost_partner(self, cluster: _Observed, survivor: Server, source: ServerId) -> None:
        """Model a lost server of a two-node cluster as a copy of the peer that responds for it."""
        if source in cluster.servers:
            cluster.servers[source] = recover(
                server_id=source,
                configuration=survivor.first_configuration,
                current_term=survivor.current_term,
                voted_for=survivor.voted_for,
                log=survivor.log,
            )

    def _record(self, cluster: _Observed, step: Step) -> None:
        server_id = step.after.server_id
        cluster.servers[server_id], cluster.is_checked = step.after, False
        facts, cluster.pending[server_id] = durable_facts(
            cluster.pending.get(server_id, ()), step.before, step.event, step.after, step.effects
        )
        for fact in facts:
            if isinstance(fact, Applied):
                latest = cluster.history.setdefault((Applied, fact.entry.term), fact)
                if isinstance(latest, Applied) and latest.index < fact.index:
                    cluster.history[Applied, fact.entry.term] = fact
                continue
            cluster.history[type(fact), fact.term, server_id] = fact
            if isinstance(fact, Committed):
                payload = fact.entry.payload
                if isinstance(payload, Configuration) and payload.new is None:
                    self.voters |= payload.old

    def check(self) -> None:
        """Check the invariants on the latest states and the history of each cluster."""
        for cluster_id, cluster in self._clusters.items():
            if cluster_id is not None and not cluster.is_checked:
                cluster.is_checked = True
                servers, history = cluster.servers.values(), cluster.history.values()
                for prop in ON_STATES:
                    for case in cases(KINDS[prop.name], servers, history):
                        if prop.predicate(*case) is False:
                            self._report(prop, ", ".join(map(_describe, case)))

    def with_node_names(self, text: str) -> str:
        """Replace each long server ID in a text by the name of its node, such as "n2"."""
        servers = [server for cluster in self._clusters.values() for server in cluster.servers]
        names = {str(server): f"n{member_of(server)}" for server in filter(is_incarnation, servers)}
        return re.sub(r"\d+", lambda number: names.get(number[0], number[0]), text)

    def _report(self, prop: SpecProperty, where: str) -> None:
        self._loop.errors.append(f"{prop.name} is violated ({prop.title}): {where[:400]}")


def _cluster_of(node: Node) -> ClusterId | None:
    """Return a node's cluster ID; an empty one for a cluster that is older than its ID."""
    identity = node.process.admission.identity
    lacks_id = identity.cluster is None and last_index(node.raft.server.log) > 0
    return frozenset() if identity.is_upgraded or lacks_id else identity.cluster


def _describe(value: object) -> str:
    match value:
        case Server():
            return f"n{member_of(value.server_id)} in term {value.current_term}"
        case Elected():
            return f"n{member_of(value.leader_id)} elected in term {value.term}"
        case Committed():
            return f"index {value.index} committed in term {value.term}"
        case Applied():
            return f"index {value.index} applied with an entry of term {value.entry.term}"
        case _:
            return repr(value)
