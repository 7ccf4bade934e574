"""``python -m model_check prove``: its flags, and the choice of a prover."""

from __future__ import annotations

import argparse
import importlib.util
from collections.abc import Callable

from model_check.cli.common_flags import require_writable, seconds
from model_check.cli.prove import protocol
from model_check.cli.prove.evaluate_lemmas import run_states
from model_check.cli.prove.report import is_brief
from model_check.cli.raft.models import mutant_of
from model_check.diagnostics.suggestions import choices_for
from model_check.diagnostics.usage import Parser, UsageError, integer, repeatable, switch
from model_check.raft.proof.prover import Solver, exporting, with_cvc5, with_z3
from model_check.reporting.result import EXIT_OK

SOLVERS: dict[str, Callable[[int, float], Solver]] = {"z3": with_z3, "cvc5": with_cvc5}
ONLY_FOR_SAFETY = ("code", "theory", "list", "states", "details", "mutants", "profile")
REFUSED = {
    ("timing",): (*ONLY_FOR_SAFETY, "sessions"),
    ("sessions",): (*ONLY_FOR_SAFETY, "only", "mutant"),
    ("code",): ("theory", "list", "states", "details"),
    ("timing", "export"): ("json",),
    ("sessions", "export"): ("json",),
    ("code", "export"): ("mutants", "json"),
}
"""For the flags that choose a prover, those that cannot be combined with them."""


def flags() -> argparse.ArgumentParser:
    parser = Parser(
        prog="python -m model_check prove",
        description="Prove that Raft is safe for any number of servers, terms and log entries, "
        "by an inductive invariant of the abstract protocol in model_check/raft/proof. "
        "Each pair of a lemma and an action is one SMT query. "
        "--code proves that spec refines that protocol.",
        epilog="exit codes: 0 all proved, 12 an obligation is refuted, 3 an obligation is "
        "undecided, 2 invalid usage",
    )
    repeatable(parser, "--theory", "NAME", "prove only this theory (repeatable)")
    repeatable(
        parser,
        "--only",
        "TEXT",
        "prove only obligations whose name, theory/lemma/action, contains TEXT (repeatable)",
    )
    parser.add_argument(
        "--solver", choices=["z3", "cvc5"], default="z3", help="SMT solver (default z3)"
    )
    parser.add_argument(
        "--seed", type=integer(0), default=0, metavar="S", help="the solver's random seed"
    )
    parser.add_argument(
        "--limit",
        type=seconds,
        default=60.0,
        metavar="S",
        help="resource limit per query, in seconds on an idle machine (default 60)",
    )
    switch(
        parser,
        "--mutants",
        "delete each guard and lemma in turn, and print which obligation fails; with --code, "
        "apply each mutant to the rules instead",
    )
    switch(parser, "--list", "list the lemmas and their statements")
    switch(
        parser,
        "--states",
        "evaluate the lemmas in concrete states of spec: exhaustively for small clusters, and on "
        "random walks for larger ones",
    )
    code = parser.add_argument_group("refinement proof of spec")
    switch(
        code,
        "--code",
        "prove by symbolic execution that spec refines the abstract protocol, for any server and "
        "event; --only then names an event or a function of spec",
    )
    code.add_argument(
        "--profile",
        choices=["server", "paper", "any"],
        help="the Raft options to assume (default server); any: every combination",
    )
    code.add_argument(
        "--mutant", metavar="NAME", help="use Raft with this bug injected into a rule"
    )
    more = parser.add_argument_group("theorems beyond safety")
    switch(
        more,
        "--timing",
        "prove time bounds for elections and commits, by symbolic execution of spec; takes "
        "--mutant, and --only with an event",
    )
    switch(
        more,
        "--sessions",
        "prove that the server's session table executes each request at most once",
    )
    parser.add_argument("--export", metavar="DIR", help="only write the queries, as SMT-LIB")
    parser.add_argument("--json", metavar="FILE", help="write the result as JSON")
    switch(parser, "--details", "also print a table of lemmas and actions")
    switch(parser, "--quiet", "print only the verdict")
    return parser


def run(options: argparse.Namespace) -> int:
    """Run what the flags request, and return the exit code."""
    if options.solver == "cvc5" and importlib.util.find_spec("cvc5") is None:
        raise UsageError("--solver cvc5: cvc5 is not installed; run: pip install cvc5")
    require_writable(options.json)
    _check_combination(options)
    mutant_of(options)  # reports an unknown mutant before any work is done
    try:
        return _dispatch(options)
    except OSError as error:
        if not options.export:
            raise
        raise UsageError(f"--export {options.export}: {error.strerror}") from None


def _check_combination(options: argparse.Namespace) -> None:
    """Raise ``UsageError`` for a flag that the chosen prover does not take."""
    for chosen, refused in REFUSED.items():
        is_chosen = all(getattr(options, flag) for flag in chosen)
        for flag in refused:
            if is_chosen and getattr(options, flag):
                raise UsageError(f"--{flag} cannot be combined with --{' --'.join(chosen)}")
    for flag in ("profile", "mutant"):
        if getattr(options, flag) and not (options.code or options.timing):
            raise UsageError(f"--{flag} needs --code")
    for name in options.theory:
        if name not in protocol.THEORY_NAMES:
            raise UsageError(f"unknown theory {name!r}: {choices_for(name, protocol.THEORY_NAMES)}")


def _dispatch(options: argparse.Namespace) -> int:
    """Run the chosen prover. The symbolic ones are slow to load, so import only that one."""
    solver = SOLVERS[options.solver](options.seed, options.limit)
    solve = exporting(options.export) if options.export else solver
    if options.timing:
        from model_check.cli.prove import timing

        return timing.run(options, solve).publish(options)
    if options.sessions:
        from model_check.cli.prove import sessions

        return sessions.run(options, solve).publish(options)
    if options.code:
        from model_check.cli.prove import code

        subject = code.subject_of(options)
        if options.mutants:
            return code.run_mutants(subject)
        return code.run(subject, options.only, quiet=is_brief(options)).publish(options)
    if options.list:
        print(protocol.list_lemmas())
        return EXIT_OK
    if options.states:
        return run_states(options.seed)
    if options.mutants:
        return protocol.run_mutants(options, solver)
    return protocol.run(options, solve).publish(options)
