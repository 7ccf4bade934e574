"""The flags of ``python -m model_check prove``."""

import argparse
from collections.abc import Sequence
from dataclasses import dataclass

from model_check.cli.common_flags import seconds
from model_check.diagnostics.usage import Parser, integer, repeatable, switch


@dataclass(frozen=True, kw_only=True)
class Options:
    """The values of the flags."""

    theory: Sequence[str]
    only: Sequence[str]
    solver: str
    seed: int
    limit: float
    mutants: bool
    list: bool
    states: bool
    code: bool
    profile: str | None
    mutant: str | None
    timing: bool
    sessions: bool
    export: str | None
    json: str | None
    details: bool
    quiet: bool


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
