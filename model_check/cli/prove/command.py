"""``python -m model_check prove``: all obligations of the unbounded proof, and their table."""

from __future__ import annotations

import argparse
import importlib.util
import json
import time
from collections.abc import Callable, Iterator, Sequence
from dataclasses import replace
from itertools import chain
from pathlib import Path
from string import ascii_lowercase

from model_check.cli.common_flags import require_writable, seconds
from model_check.cli.prove.evaluate_lemmas import run_states
from model_check.cli.raft.models import mutant_of
from model_check.cli.report import StatusLine
from model_check.diagnostics.usage import Parser, UsageError, integer, repeatable, switch
from model_check.raft.proof import counterexample, quorums, reductions, rounds
from model_check.raft.proof.protocol import lemmas, membership, reads, snapshots
from model_check.raft.proof.protocol.lemmas import Lemma
from model_check.raft.proof.protocol.theory import (
    PARTS,
    THEORIES,
    Theory,
    without_guard,
    without_lemma,
)
from model_check.raft.proof.prover import (
    Answer,
    Obligation,
    Solver,
    guards,
    obligations,
    smt_lib,
    solver_version,
    with_cvc5,
    with_z3,
)
from model_check.reporting.result import EXIT_OK, EXIT_STOPPED, EXIT_VIOLATED

GENERIC_PROOFS: dict[str, tuple[str, Callable[[], Iterator[Obligation]]]] = {
    "quorums": ("quorums of finite sets intersect", quorums.obligations),
    "reductions": (
        "dropping and merging messages, and sorting steps by round, are sound",
        lambda: chain(reductions.obligations(), rounds.obligations()),
    ),
}
"""Proofs that are independent of any protocol. They are selected like theories."""
THEORY_NAMES = (*THEORIES, *GENERIC_PROOFS)

SOLVERS: dict[str, Callable[[int, float], Solver]] = {"z3": with_z3, "cvc5": with_cvc5}


def selected(theory: str, only: Sequence[str]) -> list[Obligation]:
    """Return the obligations of a theory whose name (theory/lemma/action) has all these parts."""
    all_ = (
        GENERIC_PROOFS[theory][1]() if theory in GENERIC_PROOFS else obligations(THEORIES[theory])
    )
    return [o for o in all_ if all(part in o.name for part in only)]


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
    if options.timing or options.sessions:
        return prove_beyond_safety(options)
    if options.code:
        return prove_code(options)
    for flag in ("profile", "mutant"):
        if getattr(options, flag):
            raise UsageError(f"--{flag} needs --code")
    for name in options.theory:
        if name not in THEORY_NAMES:
            raise UsageError(f"unknown theory {name!r}: choose from {', '.join(THEORY_NAMES)}")
    if options.list:
        print(list_lemmas())
        return EXIT_OK
    if options.states:
        return run_states(options.seed)
    if options.mutants:
        return run_mutants(options)
    chosen = {name: selected(name, options.only) for name in options.theory or THEORY_NAMES}
    if not any(chosen.values()):
        raise UsageError(f"--only {' --only '.join(options.only)}: no obligation has such a name")
    if options.export:
        try:
            count = export(chosen, options.export)
        except OSError as error:
            raise UsageError(f"--export {options.export}: {error.strerror}") from None
        print(f"{count} queries written to {options.export}; every answer must be unsat")
        return EXIT_OK
    return prove_theories(options, chosen)


def prove_code(options: argparse.Namespace) -> int:
    from model_check.cli.prove import code
    from model_check.raft.proof.symbolic.prove_refinement import Subject

    for flag in ("theory", "list", "states", "details"):
        if getattr(options, flag):
            raise UsageError(f"--{flag} cannot be combined with --code")
    for flag in ("mutants", "json") if options.export else ():
        if getattr(options, flag):
            raise UsageError(f"--{flag} cannot be combined with --code --export")
    mutant_of(options)
    profile = options.profile or "server"
    subject = Subject(profile, options.mutant, options.seed, options.limit, options.solver)
    if options.export:
        try:
            return code.export(replace(subject, export=options.export), options.only)
        except OSError as error:
            raise UsageError(f"--export {options.export}: {error.strerror}") from None
    if options.mutants:
        return code.run_mutants(subject)
    return code.run(subject, options.only, options.json, quiet=options.quiet)


def prove_beyond_safety(options: argparse.Namespace) -> int:
    """Run ``--timing`` or ``--sessions``."""
    excluded = ["code", "theory", "list", "states", "details", "mutants", "profile"]
    if options.timing:
        from model_check.cli.prove.timing import run as run_proof

        chosen, excluded = "--timing", [*excluded, "sessions"]
    else:
        from model_check.cli.prove.sessions import run as run_proof

        chosen, excluded = "--sessions", [*excluded, "only", "mutant"]
    for flag in excluded:
        if getattr(options, flag):
            raise UsageError(f"--{flag} cannot be combined with {chosen}")
    mutant_of(options)
    if not options.export:
        return run_proof(options, SOLVERS[options.solver](options.seed, options.limit))
    if options.json:
        raise UsageError(f"--json cannot be combined with {chosen} --export")

    def write(obligation: Obligation) -> Answer:
        export({obligation.theory: [obligation]}, options.export)
        return Answer("proved", 0.0)

    try:
        return run_proof(options, write)
    except OSError as error:
        raise UsageError(f"--export {options.export}: {error.strerror}") from None


Chosen = dict[str, list[Obligation]]
"""The selected obligations, by theory."""
Answered = list[tuple[Obligation, Answer]]


def prove_theories(options: argparse.Namespace, chosen: Chosen) -> int:
    """Prove everything, print a line for each theory and the verdict, return the exit code."""
    started = time.process_time()
    line = StatusLine()
    solve = SOLVERS[options.solver](options.seed, options.limit)
    total = sum(map(len, chosen.values()))
    answered: Answered = []
    for theory, obligations_ in chosen.items():
        found: Answered = []
        for obligation in obligations_:
            found.append((obligation, answer(obligation, solve, options.limit)))
            if not options.quiet and line.is_due():
                open_ = sum(a.status != "proved" for _, a in (*answered, *found))
                left = f", {open_} open" if open_ else ""
                done = len(answered) + len(found)
                line.show(f"{theory}: {done} of {total} obligations{left}")
        line.close()
        if not options.quiet and found:
            print(summary_line(theory, found))
            if options.details:
                print(f"\n{table(found)}\n")
        answered += found
    seconds = time.process_time() - started
    print(verdict(options, answered, seconds))
    if options.json is not None:
        Path(options.json).write_text(to_json(options, answered, seconds), encoding="utf-8")
    return exit_code(answered)


def summary_line(theory: str, found: Answered) -> str:
    """Format a line for one inductive proof: its name, its proved obligations, and its title."""
    proved = sum(answer.status == "proved" for _, answer in found)
    title = GENERIC_PROOFS[theory][0] if theory in GENERIC_PROOFS else THEORIES[theory].title
    return f"{theory:<12} {proved:>4} of {len(found):<4} {title}"


def answer(obligation: Obligation, solve: Solver, limit_s: float) -> Answer:
    """Run the solver. If it gives up, search for a small state that refutes the obligation."""
    result = solve(obligation)
    if result.status != "unknown" or obligation.theory not in THEORIES:
        return result
    found = counterexample.find(THEORIES[obligation.theory], obligation, limit_s)
    return (
        result if found is None else replace(result, status="refuted", counterexample=tuple(found))
    )


def exit_code(answered: Answered) -> int:
    """Return 12 if an obligation is refuted, else 3 if one stays open, else 0."""
    statuses = {answer.status for _, answer in answered}
    if "refuted" in statuses:
        return EXIT_VIOLATED
    return EXIT_STOPPED if "unknown" in statuses else EXIT_OK


def table(answered: Answered) -> str:
    """Format a table of milliseconds, with a row per lemma and a column per action."""
    columns = list(dict.fromkeys(obligation.action for obligation, _ in answered))
    rows = list(dict.fromkeys(obligation.lemma for obligation, _ in answered))
    cells = {(o.lemma, o.action): _cell(a) for o, a in answered}
    width = max(len(row) for row in rows)
    named = [*zip(ascii_lowercase, columns, strict=False)]
    lines = [*(f"{letter}  {action}" for letter, action in named), ""]
    lines.append(" " * width + "".join(f"{letter:>5}" for letter, _ in named))
    lines += [
        row.ljust(width) + "".join(f"{cells.get((row, c), ''):>5}" for c in columns) for row in rows
    ]
    return "\n".join([*lines, "(milliseconds; ? open, X refuted)"])


def _cell(answer: Answer) -> str:
    marks = {"unknown": "?", "refuted": "X"}
    return marks.get(answer.status, f"{1000 * answer.seconds:.0f}")


def verdict(options: argparse.Namespace, answered: Answered, seconds: float) -> str:
    """List every obligation that is not proved, followed by a summary line."""
    open_ = [(o, a) for o, a in answered if a.status != "proved"]
    lines = ["\n    ".join([f"{a.status}: {o.name}", *a.counterexample]) for o, a in open_]
    proved = len(answered) - len(open_)
    slowest = max((a.seconds for _, a in answered), default=0.0)
    return "\n".join(
        [
            *lines,
            f"{proved} of {len(answered)} obligations proved by {solver_version(options.solver)}, "
            f"seed {options.seed}, in {seconds:.1f} s of CPU time; "
            f"the slowest took {slowest:.2f} s",
        ]
    )


def to_json(options: argparse.Namespace, answered: Answered, seconds: float) -> str:
    """Format every obligation with its status and time as JSON."""
    asked = [
        {name: getattr(o, name) for name in ("theory", "lemma", "action")}
        | {"status": a.status, "seconds": round(a.seconds, 4)}
        for o, a in answered
    ]
    header = {"solver": solver_version(options.solver), "seed": options.seed}
    return (
        json.dumps({**header, "seconds": round(seconds, 3), "obligations": asked}, indent=2) + "\n"
    )


def export(chosen: Chosen, directory: str) -> int:
    """Write each query as an SMT-LIB script, and return their number."""
    queries = [obligation for theory in chosen.values() for obligation in theory]
    for obligation in queries:
        path = Path(directory) / f"{obligation.name}.smt2"
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text(smt_lib(obligation), encoding="utf-8")
    return len(queries)


# --- The list of lemmas -------------------------------------------------------------------------

GROUPS: dict[str, Sequence[Lemma]] = {
    "axioms, proved for finite sets": [*lemmas.AXIOMS, *membership.AXIOMS],
    "basic Raft": lemmas.LEMMAS,
    "reads and membership": [*lemmas.FOR_READS, *lemmas.FOR_MEMBERSHIP],
    "snapshots": snapshots.LEMMAS,
    "membership": [*membership.ORIGINS, *membership.SPANS],
    "reads": [*reads.LEMMAS, *reads.FOR_MEMBERSHIP],
    "consequences": [*membership.with_steps(lemmas.CONSEQUENCES), *reads.CONSEQUENCES],
}


def list_lemmas() -> str:
    """Format a table of every lemma with its statement and source, by group."""
    rows = ["| group | lemma | statement | paper |", "|---|---|---|---|"]
    rows += [
        f"| {group} | `{lemma.name}` | {lemma.sentence} | {lemma.paper} |"
        for group, members in GROUPS.items()
        for lemma in members
    ]
    return "\n".join(rows)


# --- Mutation testing of the proof --------------------------------------------------------------


def first_unproved(theory: Theory, action: str | None, solve: Solver) -> str | None:
    """Return the first obligation that is not proved, of one action or of all."""
    lost = (o for o in obligations(theory, action) if solve(o).status != "proved")
    return next((f"{o.lemma}, {o.action}" for o in lost), None)


def run_mutants(options: argparse.Namespace) -> int:
    """Delete each guard and lemma in turn, and print the obligation that then fails.

    Every deletion must break one. Each query has ample time, so that none fails merely because the
    machine is busy.
    """
    solve = SOLVERS[options.solver](options.seed, options.limit)
    print("| proof | deleted | no longer proved, among others |\n|---|---|---|")
    survived = 0
    chosen = [THEORIES[name] for name in options.theory if name in THEORIES]
    for theory in chosen if options.theory else PARTS:
        deletions: list[tuple[str, Theory, str | None]] = [
            (f"{action}: {guard}", without_guard(theory, action, guard), action)
            for action, guard in guards(theory)
        ]
        deletions += [
            (f"lemma {lemma.name}", without_lemma(theory, lemma.name), None)
            for lemma in (*theory.axioms, *theory.lemmas)
        ]
        for deleted, weak, action in deletions:
            lost = first_unproved(weak, action, solve)
            survived += lost is None
            print(
                f"| {theory.name} | {deleted} | {f'`{lost}`' if lost else '**none**'} |", flush=True
            )
    print(f"\n{survived} could be deleted without breaking the proof")
    return EXIT_VIOLATED if survived else EXIT_OK
