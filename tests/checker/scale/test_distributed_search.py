"""A distributed search gives the same result as a local one, even if shards are killed."""

import os
import signal
from functools import partial
from http.server import BaseHTTPRequestHandler, HTTPServer
from importlib.util import find_spec
from pathlib import Path
from threading import Thread

import pytest

from examples.two_phase_commit import TwoPhaseCommit
from model_check.checker import check
from model_check.cli.report import to_json
from model_check.core.reductions import Reductions
from model_check.raft.bounds.setup import Setup
from model_check.raft.model.raft_model import RaftModel
from model_check.raft.mutants import find, load
from model_check.reporting.limits import Limits
from model_check.reporting.result import Result
from model_check.scale.checkpoint import Checkpoints
from model_check.scale.cluster import shards
from model_check.scale.errors import ClusterError

pytestmark = [
    pytest.mark.slow,
    pytest.mark.skipif(not find_spec("ray"), reason="needs Ray: pip install '.[cluster]'"),
    pytest.mark.xdist_group("ray"),  # it takes seconds to start
]
NO_REDUCTIONS = Reductions(saturation=False, obsolete=False, symmetry=False, domination=False)
SMALL = Setup(servers=3, terms=2, log_length=1)
CASES = {
    "raft": (RaftModel(SMALL), Reductions()),
    "raft, not reduced": (RaftModel(Setup(servers=2, terms=1, log_length=1)), NO_REDUCTIONS),
    "mutant": (RaftModel(SMALL, rules=load(find("B07"))), Reductions()),
    "user model": (TwoPhaseCommit(), Reductions()),
}
MEASUREMENTS = ("seconds", "seconds_spent", "peak_memory_bytes", "bytes_per_state", "shards")


@pytest.fixture(scope="module")
def cluster():
    """Start Ray on this machine and yield the sharded state space class."""
    with shards("", 3):
        from model_check.scale import shards as module  # it imports Ray, which is configured now

        with pytest.MonkeyPatch.context() as patch:
            patch.setattr(module, "LOCAL_STATES", 8)  # so that small searches use the shards too
            yield module.ShardedStateSpace


def report_of(case: str, **options) -> dict:
    """Run a case and return its JSON report without time, memory and shard figures."""
    return without_measurements(explore(case, **options))


def explore(case: str, **options) -> Result:
    model, reductions = CASES[case]
    return check(model, reductions=reductions, **options)


def without_measurements(result: Result) -> dict:
    fields = {name: value for name, value in to_json(result).items() if name not in MEASUREMENTS}
    # Without reductions, a local search takes the steps of a state in another order.
    if result.reductions == NO_REDUCTIONS:
        fields["new_states"] = sum(one.pop("new_states") for one in fields["actions"].values())
    return fields


@pytest.mark.parametrize(
    ("case", "count"),
    [
        pytest.param("raft", 1, marks=pytest.mark.long),
        *(("raft", 3), ("raft, not reduced", 2), ("mutant", 2), ("user model", 3)),
    ],
)
def test_result_does_not_depend_on_the_number_of_shards(cluster, case: str, count: int) -> None:
    assert report_of(case, expand=partial(cluster, shards=count)) == report_of(case)


def test_killed_shards_are_replaced_and_the_result_is_unchanged(cluster) -> None:
    class KillsShards(cluster):
        """Kills one shard in the breadth-first phase, and the other one later."""

        batches = 0

        def admit(self):
            import ray

            self.batches += 1
            if self.batches in (15, 40):
                actor = self.actors[self.batches % 2]
                os.kill(ray.get(actor.__ray_call__.remote(lambda _: os.getpid())), signal.SIGKILL)
            super().admit()

    result = explore("raft", expand=partial(KillsShards, shards=2))
    assert without_measurements(result) == report_of("raft")
    assert result.sharing.replaced == 2
    assert str(result.sharing).endswith("2 died and were replaced")


def test_a_call_that_fails_while_a_shard_is_filled_changes_no_result(cluster) -> None:
    import ray

    class Unavailable:
        """Stands for a shard, but its first ``restore`` fails as if the shard were away."""

        def __init__(self, actor):
            self.actor, self.has_failed = actor, False

        def __getattr__(self, name):
            if name != "restore" or self.has_failed:
                return getattr(self.actor, name)
            self.has_failed = True
            dead = ray.remote(num_cpus=0)(
                type("Dead", (), {"restore": lambda self, part: None})
            ).remote()
            ray.kill(dead)
            return dead.restore

    class LosesACall(cluster):
        def _restore(self, shards):
            if not self._sharing.replaced and len(shards) > 1:
                self.actors[0] = Unavailable(self.actors[0])
            super()._restore(shards)

    kill = ray.kill
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(
            ray, "kill", lambda actor: kill(getattr(actor, "__dict__", {}).get("actor", actor))
        )
        result = explore("raft", expand=partial(LosesACall, shards=2))
    assert without_measurements(result) == report_of("raft")
    assert result.sharing.replaced == 1


def test_the_shards_hold_all_states_even_with_a_memory_limit(cluster) -> None:
    limits = Limits(memory_bytes=1 << 50)
    result = explore("raft", expand=partial(cluster, shards=2), limits=limits)
    assert without_measurements(result) == report_of("raft")
    assert sum(result.sharing.states) == result.states
    assert min(result.sharing.states) > result.states / 3


def test_a_checkpoint_moves_between_one_machine_and_a_cluster(cluster, tmp_path: Path) -> None:
    """The search starts on one machine, resumes on a cluster, and finishes on one machine."""
    fresh, on_cluster = Checkpoints(directory=tmp_path), partial(cluster, shards=2)
    resume = Checkpoints(directory=tmp_path, resume=True)
    assert report_of("raft", limits=Limits(states=300), checkpoints=fresh)["result"] == "stopped"
    partial_result = report_of(
        "raft", limits=Limits(states=2000), checkpoints=resume, expand=on_cluster
    )
    assert partial_result["result"] == "stopped"
    assert report_of("raft", checkpoints=resume) == report_of("raft")


@pytest.mark.parametrize("address", ["here", "127.0.0.1:1", "127.0.0.1:99999"])
def test_an_invalid_or_unreachable_cluster_address_gives_a_one_line_error(address: str) -> None:
    with pytest.raises(ClusterError, match=f"^--cluster {address}: .*$"), shards(address, 2):
        pass


def test_a_server_that_is_not_ray_is_rejected() -> None:
    with HTTPServer(("127.0.0.1", 0), BaseHTTPRequestHandler) as server:
        Thread(target=server.handle_request, daemon=True).start()
        address = f"127.0.0.1:{server.server_port}"
        with pytest.raises(ClusterError, match="is not Ray"), shards(address, 2):
            pass
