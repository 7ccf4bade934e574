"""``python -m model_check test-node``: run ``raft_machine`` on a node, without writing a test."""

import logging
import secrets
from collections.abc import Sequence
from contextlib import redirect_stdout
from dataclasses import dataclass

from model_check.cli.loading.load_model import load_node
from model_check.core.errors import ModelError, in_one_line
from model_check.diagnostics.usage import Parser, UsageError, flag, integer
from model_check.raft.foreign_node.cluster import Stall, Violation
from model_check.raft.foreign_node.process import ProgramEnded
from model_check.reporting.exit_codes import EXIT_DEAD_END, EXIT_OK, EXIT_VIOLATED


@dataclass(frozen=True, kw_only=True)
class Options:
    """The flags of this command."""

    node: str = flag("FILE.py:NAME, or run:COMMAND for a program", metavar="NODE", name="node")
    set: Sequence[str] = flag(
        "set a class attribute or module constant (repeatable)", default=[], metavar="NAME=VALUE"
    )
    servers: int | None = flag("their number (default: 3 and 5)", type=integer(1), metavar="N")
    examples: int | None = flag("the number of runs", type=integer(1), metavar="N")
    seed: int | None = flag("random seed, to repeat a test", type=integer(0), metavar="S")
    no_rules: bool = flag("check only Figure 3, and what clients see", default=False)
    no_duplicates: bool = flag("deliver no message twice", default=False)


def flags() -> Parser:
    parser = Parser(
        prog="python -m model_check test-node",
        description="Test your own Raft with partitions, late messages and crashes, and shrink a "
        "failure to a short timeline. See docs/raft/your-raft.md in the source repository.",
        epilog="exit codes: 0 no failure, 2 invalid usage or a malformed node, 12 a property is "
        "violated or the node has raised an error, 14 no progress after the faults",
    )
    parser.add_flags(Options)
    return parser


def run(options: Options) -> int:
    """Run the test, print its failure or what it has reached, and return the exit code."""
    try:
        from model_check.testing import raft_machine
    except ImportError as error:
        raise UsageError(str(error)) from None
    start = load_node(options.node, options.set)
    rules, duplicates = not options.no_rules, not options.no_duplicates
    machine = raft_machine(start, servers=options.servers, rules=rules, duplicates=duplicates)
    seed = secrets.randbelow(1 << 32) if options.seed is None else options.seed
    print(f"{options.node}, seed {seed}\n", flush=True)
    logging.disable()
    try:
        with redirect_stdout(None):
            machine.run(seed, options.examples)
    except ModelError:
        raise
    except Exception as error:
        is_ours = isinstance(error, Violation | Stall | ProgramEnded)
        notes = [note for note in getattr(error, "__notes__", ()) if note.startswith("Timeline")]
        print(error if is_ours else in_one_line(error), *notes, sep="\n\n")
        return EXIT_DEAD_END if isinstance(error, Stall) else EXIT_VIOLATED
    print(machine.summary())
    return EXIT_OK
