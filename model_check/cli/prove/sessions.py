"""``python -m model_check prove --sessions``: prove that each request is executed at most once."""

import time

from model_check.cli.prove.flags import Options
from model_check.cli.prove.report import Report
from model_check.cli.prove.theorems import Verdict, conclude
from model_check.raft.proof.prover import Solver
from model_check.raft.proof.sessions.at_most_once import LIMITS, NAME, STATEMENT, Explored, explore


def run(options: Options, solve: Solver) -> Report:
    """Prove the theorem of the server's session table."""
    begun, explored = time.process_time(), explore()
    verdict = verdict_of(explored, solve)
    seconds = time.process_time() - begun
    return conclude([verdict], options, limits=LIMITS, paths=explored.paths, seconds=seconds)


def verdict_of(explored: Explored, solve: Solver) -> Verdict:
    """Try the obligations of all paths, up to the first that fails."""
    verdict = Verdict(NAME, STATEMENT, doubts=list(explored.gaps))
    for obligation in explored.obligations:
        verdict.add(obligation, solve(obligation).status)
        if verdict.is_refuted:
            break
    return verdict
