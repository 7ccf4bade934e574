"""The exit codes, and the rule by which every command decides whether a check has passed."""

from collections.abc import Collection

EXIT_OK = 0
EXIT_MUTANTS = 1
EXIT_USAGE = 2
EXIT_STOPPED = 3
EXIT_VIOLATED = 12
EXIT_WITNESS = 13
EXIT_DEAD_END = 14
EXIT_FAULT = 70
EXIT_INTERRUPTED = 130


def exit_code_of(*, is_violated: bool, is_complete: bool, unanswered: Collection[str]) -> int:
    """Return 0 only if each property that the user wrote or named has applied and held.

    ``unanswered`` says what was asked for and never checked. It has no default, so that no command
    can forget it: a predicate without ``return`` violates nothing, and shows nothing either.
    """
    if is_violated:
        return EXIT_VIOLATED
    return EXIT_OK if is_complete and not unanswered else EXIT_STOPPED


def never_applied(names: Collection[str]) -> tuple[str, ...]:
    """Return the entry of ``unanswered`` for these properties, if there are any."""
    return (f"never applied: {', '.join(names)}",) if names else ()
