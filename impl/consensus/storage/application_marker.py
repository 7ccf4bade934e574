"""Records which kind of state machine a data directory is for, since no other can read its log.

The file ``application`` names the kind for an embedded member. A server's directory has no such
file, nor does that of a ``Replica`` which has only run with release 0.3 or earlier.
"""

from pathlib import Path

from impl.consensus.storage.files import (
    StorageError,
    disk_errors,
    exists,
    make_directory,
    replace_file,
)

FILE = "application"
REPLICA = "Replica"


def application_of(directory: Path) -> str:
    """Return the kind of state machine that a data directory is for; empty if not recorded."""
    with disk_errors(directory):
        path = directory / FILE
        return path.read_text(errors="replace").strip() if exists(path) else ""


def check(directory: Path, application: str) -> None:
    """Raise ``StorageError`` if the directory has the data of another kind of state machine."""
    recorded = application_of(directory)
    if not recorded and not exists(directory / "store"):
        return
    may_be_replica = not recorded and not exists(directory / "addresses.json")
    if recorded != application and not (may_be_replica and application == REPLICA):
        other = recorded or ("Replica or server" if may_be_replica else "server")
        raise StorageError(
            f"{directory} has the data of a {other}, not a {application or 'server'}"
        )


def bind_directory(directory: Path, application: str) -> None:
    """Check the application kind of a directory, and record it for an embedded member."""
    check(directory, application)
    if application and not application_of(directory):
        with disk_errors(directory):
            make_directory(directory, 0o700)
            replace_file(directory / FILE, application.encode() + b"\n")
