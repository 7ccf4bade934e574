"""The extensions that a search has switched on, but of which its bounds allow nothing."""

from collections.abc import Iterator

from model_check.model import Omission
from model_check.raft.bounds.setup import Membership, Setup


def idle_extensions(setup: Setup) -> Iterator[Omission]:
    """Yield each such extension, with the flags that it needs."""
    reserved = setup.log_length - setup.free_slots

    def needs(subject: str, servers: int = 1, terms: int = 1, entries: int = 0) -> list[Omission]:
        least = {"servers": servers, "terms": terms, "log_length": entries + reserved}
        flags = [
            f"--{name.replace('_', '-')} {bound}"
            for name, bound in least.items()
            if getattr(setup, name) < bound
        ]
        return [Omission("behaviour", subject, f"needs {' '.join(flags)}")] if flags else []

    if membership := setup.membership:  # a leader first commits an entry of its own
        yield from needs("membership changes", entries=1 if membership.one_server else 2)
        if not _has_valid_target(setup, membership):
            yield Omission("behaviour", "membership changes", "needs other --targets")
        if membership.learners:
            yield from needs("learners", entries=1)
    if setup.transfer:
        yield from needs("leadership transfers", servers=2, terms=2)
    if setup.pre_vote:
        yield from needs("pre-votes", servers=2)
    if setup.snapshots:
        yield from needs("snapshots", entries=1)
    if setup.parallel_write:
        yield from needs("parallel writes of entries", entries=1)
    if clients := setup.clients:  # a client reads only after a write
        first_write = 1 + bool(clients.commands and setup.options.no_op)
        if clients.commands:
            yield from needs("sessions", entries=first_write)
        if clients.reads:
            yield from needs("reads", entries=first_write)


def _has_valid_target(setup: Setup, membership: Membership) -> bool:
    if membership.targets is None:
        return True
    distances = {len(target ^ {*setup.first_members}) for target in membership.targets}
    return 1 in distances if membership.one_server else any(distances)
