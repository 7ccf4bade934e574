"""Write queries as SMT-LIB scripts, and give such scripts to cvc5."""

import re
from collections.abc import Iterable
from typing import Any

import z3

TOKEN = re.compile(r"(\(?)(\|[^|]*\||[^\s()]+)")
"""A symbol, with the parenthesis before it if it is applied."""
NEUTRAL = {"and": "true", "or": "false"}
"""The neutral elements of the operators that z3 may print with fewer than two operands."""


def script(name: str, facts: Iterable[Any]) -> str:
    """Return a script that asserts the facts, whose answer must be ``unsat``."""
    solver = z3.SimpleSolver()
    solver.add(*facts)
    body = "\n".join(line for line in solver.to_smt2().split("\n") if not line.startswith(";"))
    return f"; {name}: the answer must be unsat\n(set-logic ALL)\n{TOKEN.sub(_standard, body)}"


def _standard(token: re.Match[str]) -> str:
    """Rewrite what z3 prints and SMT-LIB forbids: an unquoted ', and too few operands."""
    opening, symbol = token.groups()
    if symbol in NEUTRAL:
        return f"({symbol} {NEUTRAL[symbol]}" if opening else NEUTRAL[symbol]
    return f"{opening}|{symbol}|" if "'" in symbol and "|" not in symbol else token.group()


def ask_cvc5(text: str, seed: int, limit_s: float, *, has_triggers: bool = True) -> str:
    """Return cvc5's answer to a script; raise ``ImportError`` if cvc5 is missing."""
    import cvc5

    solver = cvc5.Solver(cvc5.TermManager())
    if has_triggers:
        solver.setOption("user-pat", "strict")  # lemmas only at their triggers, like z3
    else:
        solver.setOption("enum-inst", "true")
        solver.setOption("fresh-binders", "true")  # nested quantifiers reuse names
    solver.setOption("seed", str(seed))
    solver.setOption("tlimit-per", str(int(1000 * limit_s)))
    parser = cvc5.InputParser(solver)
    parser.setStringInput(cvc5.InputLanguage.SMT_LIB_2_6, text, "query")
    symbols, output = parser.getSymbolManager(), ""
    while not (command := parser.nextCommand()).isNull():
        output += command.invoke(solver, symbols)
    return output.strip()
