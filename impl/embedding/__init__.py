"""Consensus inside a user's process. Programs import it as ``checked_raft``.

``replicated``  the API of a replicated dataclass; ``blocking`` is the same without asyncio
``options``     the keyword arguments
``backups``     saving the directory of a stopped member

Each folder builds on those above it:

``codec``       the encoding of all values
``member``      one embedded member, also that of ``impl.replica``, from start to shutdown
``classes``     what a user's dataclass declares, and whether two versions of it agree
``objects``     an instance of that class as a state machine, with its calls and locks
"""
