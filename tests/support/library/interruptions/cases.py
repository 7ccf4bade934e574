"""Run a program with one fault, and choose such cases.

Most bugs show when the fault hits the asking member just after it has sent its request.
"""

import asyncio
from itertools import product
from random import Random
from typing import Any

from impl.embedding.replicated import DEFAULTS
from impl.testing.monitors.every_run import simulate
from impl.testing.simulator.clusters import Cluster, ReplicaCluster
from impl.testing.simulator.simulation import Simulation
from tests.support.library.interruptions.journals import JournalMachine, Journals
from tests.support.library.interruptions.programs import PROGRAMS, Program
from tests.support.library.interruptions.requests import Requests
from tests.support.library.interruptions.timing import FAULTS, REQUEST_TIMEOUT_S
from tests.support.library.interruptions.timing import Case as Case

SETTINGS = {
    "election_timeout_min": str(DEFAULTS["election_timeout_min"]),
    "election_timeout_max": str(DEFAULTS["election_timeout_max"]),
    "heartbeat": "0.2",
    "request_timeout": str(REQUEST_TIMEOUT_S),
}
CHANGES = "addition", "removal", "replacement"
LATER_INSTANTS = range(12, 33)
"""From shortly before the first configuration of such a change until shortly after its last."""
RARE = "restore", "evicted session", "restore of replicas", "removal of a replica"


def first_pass(program: str) -> list[Case]:
    """Return each fault, and none, at a leader and at a follower that has just sent a request."""
    faults = FAULTS if PROGRAMS[program].is_interrupted else ()
    choices = product((0, 1), [("", 0), *faults])
    return [
        Case(program, asker, fault, lasts_s, victim=asker, seed=seed)
        for seed, (asker, (fault, lasts_s)) in enumerate(choices)
    ]


def draw_case(random: Random) -> Case:
    """Return the case of one example, which is of one of four kinds.

    The first is of the first pass. In the second, the leader fails in the middle of a change. The
    third has a fault that tests most: the asker stops, or leads and is cut off, while a change is
    open. The last lets requests fail in a situation that no other part of an example has.
    """
    first = random.choice(first_pass(random.choice([*PROGRAMS])))
    change = random.choice([*filter(_deposes, first_pass(random.choice(CHANGES)))])
    later = change._replace(victim=0, instant=random.choice(LATER_INSTANTS))
    hard = random.choice([*filter(_is_hard, first_pass("late addition"))])
    rare = random.choice([*filter(_outlasts_requests, first_pass(random.choice(RARE)))])
    return random.choice([first, later, hard, rare])._replace(seed=random.randrange(1000))


def _deposes(case: Case) -> bool:
    return case.fault not in ("", "cancel", "reset_links")


def _outlasts_requests(case: Case) -> bool:
    is_stop_of_replica = case.fault == "stop_in_partition" and PROGRAMS[case.program].uses_replica
    return case.lasts_s > REQUEST_TIMEOUT_S or is_stop_of_replica


def _is_hard(case: Case) -> bool:
    is_leader_cut_off = case.victim == 0 and case.fault in ("partition", "isolate")
    return is_leader_cut_off or case.fault in ("restart", "stop_in_partition")


def check_case(case: Case) -> None:
    """Run a case in a simulation of its own. Raises ``AssertionError``."""
    try:
        with simulate(case.seed) as simulation:
            simulation.run(_run(simulation, case))
    except AssertionError as error:
        error.add_note(f"This is a bug of the library. With {__name__}, run check_case({case}).")
        raise


def _cluster_for(program: Program, simulation: Simulation) -> Cluster[Any]:
    loop, disks = simulation
    if program.uses_replica:
        return ReplicaCluster(loop, disks, program.size, JournalMachine, **SETTINGS)
    return Journals(loop, disks, program.size, **SETTINGS)


async def _run(simulation: Simulation, case: Case) -> None:
    program = PROGRAMS[case.program]
    cluster = _cluster_for(program, simulation)
    await cluster.start()
    requests = Requests(cluster, case)
    await asyncio.gather(*map(requests.call, cluster.nodes))
    await program.run(requests)
    await requests.check()
