"""``python -m tests.mutants [NAME ...]``: check that each mutant is killed by its test."""

import sys
from concurrent.futures import ThreadPoolExecutor

from tests.mutants import KILLED_BY_A_TEST, names, run_mutant

if __name__ == "__main__":
    with ThreadPoolExecutor(2) as pool:
        survivors = 0
        for killed, line in pool.map(run_mutant, sys.argv[1:] or names(KILLED_BY_A_TEST)):
            print(line, flush=True)
            survivors += not killed
    sys.exit(1 if survivors else 0)
