"""Members on real sockets and threads: misuse, the blocking API, backups, and whole programs."""

import asyncio
import fcntl
import json
import os
import signal
import subprocess
import sys
import threading
import urllib.error
import urllib.request
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, suppress

import pytest
from click.testing import CliRunner

import checked_raft
from checked_raft import Blocking, LockLost, Replica, Replicated, Stopped, StorageError
from examples.replicated_counter import Counter
from impl.__main__ import main as raftctl
from tests.impl.embedding.codec.test_values import Store
from tests.impl.embedding.sample_objects import OutOfStock, RandomShop, Shop
from tests.support.doc_runner import ROOT, blocks
from tests.support.processes import PATIENCE_S, eventually, free_port

pytestmark = [pytest.mark.slow, pytest.mark.xdist_group("processes")]

PAGE = ROOT / "docs/library/embedding.md"
ENVIRONMENT = {**os.environ, "PYTHONPATH": os.pathsep.join([str(ROOT), *sys.path[1:]])}


def addresses(size):
    return {n: f"127.0.0.1:{free_port()}" for n in range(1, size + 1)}


@pytest.fixture
def place(tmp_path):
    return {"member": 1, "members": addresses(1), "data_dir": tmp_path / "data"}


def test_misuse_of_a_replica_raises_a_specific_error(place):
    async def run():
        with pytest.raises(checked_raft.ConfigError, match="has no setting 'listen_http'"):
            Replica(Counter(), **place, listen_http="127.0.0.1:1")
        replica = Replica(machine := Counter(), **place)
        with pytest.raises(RuntimeError, match="not started"):
            await replica.write(b"1")
        async with replica:
            await replica.write(b"1")
            with pytest.raises(RuntimeError, match="another event loop"):
                await asyncio.to_thread(lambda: asyncio.run(replica.write(b"1")))
        with pytest.raises(checked_raft.Unavailable, match="is closed"):
            await replica.read(None)
        with pytest.raises(RuntimeError, match="already started"):
            await replica.__aenter__()
        with pytest.raises(RuntimeError, match="would apply the log twice"):
            await Replica(machine, **place).__aenter__()
        with pytest.raises(StorageError, match="data of a Replica, not a Replicated"):
            await Replicated(Shop, **place).__aenter__()

    asyncio.run(asyncio.wait_for(run(), PATIENCE_S))


@pytest.mark.filterwarnings("ignore:.*use of fork:DeprecationWarning")
def test_blocking_api_is_thread_safe_and_reports_misuse(place):
    with Blocking(Shop, **place) as shop, ThreadPoolExecutor(4) as pool:
        assert sorted(pool.map(lambda _: shop.call(Shop.add, "tea"), range(9))) == [*range(1, 10)]
        with pytest.raises(OutOfStock):
            shop.call(Shop.take, "rum")
        with pytest.raises(RuntimeError, match="would deadlock"):
            shop.read(lambda _: shop.status())
        with shop.election("x", "me") as lease:
            lease.sleep(0.1)
            assert shop.leader("x") == "me"
            with pytest.raises(TimeoutError):
                pool.submit(shop.lock("x", timeout_s=0).__enter__).result()
        if not (child := os.fork()):
            try:
                shop.status()
            except RuntimeError as error:
                os._exit("before a fork" not in str(error))
            os._exit(1)
        assert os.waitpid(child, 0)[1] == 0
        with pytest.raises(LockLost), shop.lock("x") as lease:  # noqa: PT012
            threading.Timer(0.1, shop.close).start()
            lease.sleep(PATIENCE_S)
    with pytest.raises(Stopped):
        shop.status()


@pytest.mark.parametrize(("first", "second"), [(1, [1]), ([1], 1)])
def test_a_start_waits_for_its_predecessor_and_finds_its_data(place, caplog, first, second):
    with ThreadPoolExecutor(1) as pool:
        with Blocking(Shop, **place | {"member": first}) as shop:
            shop.call(Shop.add, "tea")
            with pytest.raises(checked_raft.DirectoryInUse):
                Blocking(Shop, **place, start_timeout=0)
            successor = pool.submit(Blocking, Shop, **place | {"member": second})
            eventually(lambda: "waiting up to" in caplog.text, "the successor waits")
        with successor.result() as shop:
            assert shop.call(Shop.add, "tea") == 2
    with pytest.raises(StorageError, match=r'give cluster="\S+", member=1'):
        Blocking(Shop, **place, cluster="another")


def test_a_start_writes_nothing_to_a_directory_that_another_process_has_locked(place):
    place["data_dir"].mkdir()
    with open(place["data_dir"] / "lock", "w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        with pytest.raises(checked_raft.DirectoryInUse):
            Blocking(Shop, **place, start_timeout=0)
    assert os.listdir(place["data_dir"]) == ["lock"]


def test_closing_keeps_the_lease_of_a_thread_that_is_still_inside(place):
    with (
        Blocking(Shop, **place) as shop,
        pytest.raises(LockLost),
        shop.election("x", "me", ttl_s=600),
    ):
        shop.close()
    with Blocking(Shop, **place) as shop:
        assert shop.leader("x") == "me"


def test_pending_call_raises_stopped_at_close_only_if_it_was_not_applied(tmp_path):
    two = {"member": [1, 2], "members": addresses(2), "data_dir": tmp_path}
    with Blocking(Shop, **two) as one, Blocking(Shop, **two) as other:
        one.call(Shop.add, "tea"), other.call(Shop.add, "tea")
        leader, follower = (one, other) if one.status().leader == 1 else (other, one)
        follower.close()
        threading.Timer(0.2, leader.close).start()
        with pytest.raises((checked_raft.OutcomeUnknown, Stopped)) as raised:
            leader.call(Shop.add, "tea")
    checked_raft.backup_directory(Shop, tmp_path / str(1 + (leader is other)), tmp_path / "file")
    new = {"member": 1, "members": addresses(1), "data_dir": tmp_path / "new", "cluster": "new"}
    checked_raft.restore(tmp_path / "file", **new)
    with Blocking(Shop, **new) as shop:
        assert shop.read(lambda s: s.stock["tea"]) == 2 or raised.type is not Stopped


def test_backups_of_running_and_stopped_members_can_be_restored(place, tmp_path):
    with Blocking(Shop, **place) as shop:
        shop.call(Shop.add, "tea")
        shop.backup(tmp_path / "1")
        shop.call(Shop.add, "tea")
    checked_raft.backup_directory(Shop, place["data_dir"], tmp_path / "2")
    for count in 1, 2:
        new = place | {"data_dir": tmp_path / f"new{count}", "cluster": "new"}
        checked_raft.restore(tmp_path / str(count), **new)
        with Blocking(Shop, **new) as shop:
            assert shop.read(lambda s: s.stock) == {"tea": count}


def test_fencing_tokens_keep_growing_after_an_older_backup_is_restored(place, tmp_path):
    with Blocking(Shop, **place) as shop:
        shop.backup(tmp_path / "backup")
        with shop.lock("door") as lease:
            earlier = lease.token
    new = place | {"data_dir": tmp_path / "new", "cluster": "new"}
    checked_raft.restore(tmp_path / "backup", **new)
    with Blocking(Shop, **new) as shop, shop.lock("door") as lease:
        assert lease.token > earlier


def test_a_former_member_of_format_1_does_not_prevent_an_offline_backup(place, tmp_path):
    async def run():
        async with Replicated(Store, **place) as store:
            await store._caller.builtin("announce", 2, {"put": [0]})
            await store.call(Store.put, [(1, 2)])

    asyncio.run(run())
    checked_raft.backup_directory(Store, place["data_dir"], tmp_path / "file")
    new = place | {"data_dir": tmp_path / "new", "cluster": "new"}
    checked_raft.restore(tmp_path / "file", **new)
    with Blocking(Store, **new) as store:
        assert store.read(lambda s: s.values) == [[(1, 2)]]


@pytest.mark.parametrize("compacts", [False, True])
def test_raftctl_refuses_the_directory_of_a_replica(place, tmp_path, compacts):
    async def add(**settings):
        async with Replica(Counter(), **settings) as replica:
            total = await replica.write(b"3")
            if compacts:
                await replica.compact()
            return total

    asyncio.run(add(**place))
    for _ in "with its kind", "as an earlier release has left it":
        words = ["snapshot", "save", str(tmp_path / "file"), "--data-dir", str(place["data_dir"])]
        done = CliRunner().invoke(raftctl, words)
        assert (done.exit_code, "checked_raft.backup_directory" in done.output) == (1, True)
        (place["data_dir"] / "application").unlink(missing_ok=True)
    checked_raft.backup_directory(Counter(), place["data_dir"], tmp_path / "file")
    new = place | {"data_dir": tmp_path / "new", "cluster": "new"}
    checked_raft.restore(tmp_path / "file", **new)
    assert asyncio.run(add(**new)) == 6


def test_diverged_members_all_stop_and_any_dump_can_be_restored(place, tmp_path):
    three = {"member": [1, 2, 3], "members": addresses(3), "data_dir": tmp_path}
    with ExitStack() as stack:
        shops = [stack.enter_context(Blocking(RandomShop, **three)) for _ in range(3)]
        with suppress(checked_raft.OutcomeUnknown):
            shops[0].call(RandomShop.add, "tea")
        for shop in shops:
            with pytest.raises(Stopped, match="has diverged"):
                shop.serve_forever()
    chosen = shops[1]._inner._object.state.stock
    (file,) = tmp_path.glob("2/diverged-*")
    checked_raft.restore(file, **place, cluster="new")
    with Blocking(Shop, **place, cluster="new") as shop:
        assert shop.read(lambda shop: shop.stock) == chosen


def test_blocking_client_watches_and_its_client_refuses_another_event_loop(launch):
    address, peers = addresses(2).values()
    words = "--member", 1, "--members", f"1={peers}", "--listen-clients", address
    launch("", "-m", "impl", "serve", *words, "--data-dir", "data")
    with checked_raft.BlockingClient([address], timeout_s=PATIENCE_S) as client:
        client.call(checked_raft.Client.set, "key", "value")
        with pytest.raises(RuntimeError, match="belongs to another event loop"):
            asyncio.run(client._client.get("key"))
        assert next(client.watch("k", "0")).value == b"value"


# --- Programs -----------------------------------------------------------------------------------


def complete_lines(path):
    """Return a program's output without the line that it is writing, or was killed in."""
    *lines, _unfinished = path.read_text().split("\n")
    return lines


@pytest.fixture
def launch(tmp_path):
    """Return a function that starts a program on free ports, with its output in a file."""
    members, started = addresses(3), []

    def launch(text, *words, name="program.py"):
        text = text.replace('{n: f"127.0.0.1:{7700 + n}" for n in (1, 2, 3)}', repr(members))
        if not (tmp_path / name).exists():
            (tmp_path / name).write_text(text)
        with open(tmp_path / f"out-{len(started)}", "w") as out:
            words = [sys.executable, *map(str, words)]
            options = {"cwd": tmp_path, "env": ENVIRONMENT, "start_new_session": True}
            started.append(process := subprocess.Popen(words, stdout=out, **options))
        process.lines = lambda: complete_lines(tmp_path / out.name)
        return process

    yield launch
    for process in started:
        if process.poll() is None:
            os.killpg(process.pid, signal.SIGKILL)
        process.wait()


def example(name):
    return (ROOT / "examples" / "embedding" / f"{name}.py").read_text()


def test_first_program_of_the_guide_survives_killing_each_process(launch):
    program = blocks(PAGE, "python")[0]
    assert len(program.splitlines()) <= 30
    processes = [launch(program, "program.py", n) for n in (1, 2, 3)]
    for n in 1, 2, 3:
        eventually(processes[n - 1].lines, "it counts")
        processes[n - 1].kill()
        processes[n - 1].wait()
        processes.append(launch(program, "program.py", n))
        eventually(processes[-1].lines, "it counts again")
    numbers = [line for process in processes for line in process.lines()]
    assert len(set(numbers)) == len(numbers)


def ask(port, path, method="POST"):
    request = urllib.request.Request(f"http://127.0.0.1:{port}/{path}", method=method)
    try:
        with urllib.request.build_opener(urllib.request.ProxyHandler({})).open(request) as response:
            return json.load(response)
    except urllib.error.HTTPError as error:
        error.close()
        return f"status {error.code}"
    except urllib.error.URLError:
        return None


def test_web_service_example_survives_the_loss_of_a_process(launch):
    ports = {n: free_port() for n in (1, 2, 3)}
    program = example("web_service").replace("8080 + number", f"{ports}[number]")
    first, *_ = [launch(program, "program.py", n) for n in ports]
    assert eventually(lambda: ask(ports[1], "add/tea/5"), "it answers") == 5
    for port in ports.values():
        assert eventually(lambda port=port: ask(port, "stock", "GET"), "it answers") == {"tea": 5}
    assert ask(ports[2], "health", "GET") == "ok"
    first.kill()
    assert [ask(ports[2], "take/tea/3"), ask(ports[3], "take/tea/3")] == [2, "status 409"]


def test_scheduler_example_fails_over_with_a_greater_fencing_token(launch):
    processes = [launch(example("scheduler"), "program.py", n) for n in (1, 2, 3)]
    first, *_ = eventually(lambda: [p for p in processes if p.lines()], "one schedules")
    first.kill()
    processes.remove(first)
    second, *_ = eventually(lambda: [p for p in processes if p.lines()], "another schedules")
    before, after = first.lines()[-1].split(), second.lines()[0].split()
    assert int(before[1]) < int(after[1])
    assert int(before[3]) < int(after[3])


def test_the_stateful_example_passes(tmp_path):
    shorter = "TestInventory.settings = settings(TestInventory.settings, max_examples=2)"
    program = f"{example('test_inventory')}\nfrom hypothesis import settings\n{shorter}\n"
    (tmp_path / "test_it.py").write_text(program)
    words = [sys.executable, "-m", "pytest", "--hypothesis-seed=1"]
    subprocess.run(words, cwd=tmp_path, env=ENVIRONMENT, check=True)


def owners(directory):
    """Return the process that has last opened each member's directory, once all three exist."""
    return {int((directory / str(n) / "lock").read_text()) for n in (1, 2, 3)}


def count_at(port, path):
    """Return the first answer. A request may fail, or even count, while a worker is replaced."""

    def answer():
        found = ask(port, path)
        return int(found["stock"] if isinstance(found, dict) else found)

    return eventually(answer, "it answers")


def test_flask_program_of_the_guide_runs_under_gunicorn(launch, tmp_path):
    (program,) = (block for block in blocks(PAGE, "python") if "Flask" in block)
    (tmp_path / "inventory.py").write_text(example("web_service"))
    words = "-m", "gunicorn", "--workers", 3, "--bind", f"127.0.0.1:{(port := free_port())}"
    words += "--no-control-socket", "--timeout", int(PATIENCE_S)
    server = launch(program, *words, "app:app", name="app.py")
    former = eventually(lambda: owners(tmp_path / "data"), "each worker is a member")
    before = count_at(port, "add/tea")
    server.send_signal(signal.SIGHUP)
    eventually(lambda: not former & owners(tmp_path / "data"), "new workers have taken over")
    after = count_at(port, "add/tea")
    assert after > before
    assert [ask(port, "add/tea")["stock"] for _ in range(2)] == [after + 1, after + 2]


def test_asgi_example_runs_under_uvicorn_and_a_killed_worker_is_replaced(launch, tmp_path):
    words = "-m", "uvicorn", "--workers", 3, "--port", (port := free_port())
    patience = "--timeout-worker-healthcheck", 30  # it waits so long for one that dies in a ping
    server = launch(example("asgi_workers"), *words, *patience, "program:app")
    worker = min(eventually(lambda: owners(tmp_path / "visits"), "each worker is a member"))
    before = count_at(port, "")
    assert os.getpgid(worker) == server.pid
    os.kill(worker, signal.SIGKILL)
    eventually(lambda: worker not in owners(tmp_path / "visits"), "a new worker has taken over")
    assert count_at(port, "") > before


FORKING = """
import multiprocessing, time
from checked_raft import Blocking
from tests.impl.embedding.sample_objects import Shop

def work():
    print("forked", flush=True)
    time.sleep(600)

shop = Blocking(Shop, **{place})
shop.call(Shop.add, "tea")
multiprocessing.get_context("fork").Process(target=work).start()
time.sleep(600)
"""


def test_a_forked_child_holds_neither_the_directory_nor_the_port(launch, place):
    parent = launch(FORKING.format(place=place | {"data_dir": "data"}), "program.py")
    eventually(parent.lines, "it has forked")
    parent.kill()
    parent.wait()
    try:
        with Blocking(Shop, **place, start_timeout=0) as shop:
            assert shop.call(Shop.add, "tea") == 2
    finally:
        os.killpg(parent.pid, signal.SIGKILL)  # the child


HANGING = """
import time
from dataclasses import dataclass
from checked_raft import Blocking, command
from tests.impl.embedding.sample_objects import Shop

@dataclass
class Hanging(Shop):
    @command
    def hang(self) -> None:
        print("hangs", flush=True)
        time.sleep(600)

shop = Blocking(Hanging, **{place})
if not shop.read(lambda s: s.stock):
    shop.call(Shop.add, "tea")
    shop.call(Hanging.hang)
"""


def test_an_operator_skips_a_command_that_never_returns(launch, place, caplog, tmp_path):
    for _ in "at first", "after a restart":
        process = launch(HANGING.format(place=place | {"data_dir": "data"}), "program.py")
        eventually(process.lines, "it hangs")
        process.kill()
        process.wait()
    index = int((place["data_dir"] / "applying").read_text())
    checked_raft.backup_directory(Shop, place["data_dir"], tmp_path / "file", skip_entries=[index])
    new = place | {"data_dir": tmp_path / "new", "cluster": "new"}
    checked_raft.restore(tmp_path / "file", **new)
    with Blocking(Shop, **new) as shop:
        assert shop.read(lambda s: s.stock) == {"tea": 1}
    with Blocking(Shop, **place, skip_entries=[index]) as shop:
        assert f"skip_entries=[{index}]" in caplog.text
        assert shop.call(Shop.add, "tea") == 2
        shop.compact()
    with Blocking(Shop, **place) as shop:
        assert shop.call(Shop.add, "tea") == 3


def test_script_that_does_not_close_its_member_exits_cleanly(place, tmp_path):
    program = "from checked_raft import *; from tests.impl.embedding.sample_objects import Shop; "
    program += f"Blocking(Shop, **{place | {'data_dir': 'data'}}).call(Shop.add, 'tea')"
    words = [sys.executable, "-c", program]
    done = subprocess.run(words, cwd=tmp_path, env=ENVIRONMENT, capture_output=True, text=True)
    assert (done.returncode, done.stderr) == (0, "")


@pytest.mark.parametrize("path", ["spec.py", "impl/__init__.py"])
def test_import_error_names_a_user_module_that_shadows_our_package(tmp_path, path):
    (tmp_path / path).parent.mkdir(exist_ok=True)
    (tmp_path / path).touch()
    words = [sys.executable, "-c", "import checked_raft"]
    done = subprocess.run(words, cwd=tmp_path, env=ENVIRONMENT, capture_output=True, text=True)
    assert f"hides the package {path[:4]!r}" in done.stderr


def test_mypy_checks_the_argument_and_result_types_of_calls(tmp_path):
    (tmp_path / "program.py").write_text(
        "from checked_raft import Replicated\n"
        "from examples.embedding.web_service import Inventory\n"
        "async def use(shop: Replicated[Inventory]) -> None:\n"
        "    left: int = await shop.call(Inventory.take, 'tea', count=1)\n"
        "    await shop.call(Inventory.take, 'tea', 'one')\n"
        "    text: str = await shop.read(lambda inventory: inventory.stock['tea'])\n"
        "from checked_raft.testing import ObjectStateMachine\n"
        "class Machine(ObjectStateMachine[Inventory], kind=Inventory):\n"
        "    def count(self) -> int: return len(self.state.stock)\n"
        "    def misspelt(self) -> object: return self.state.stok\n"
    )
    words = [sys.executable, "-m", "mypy", "--follow-imports=silent", tmp_path / "program.py"]
    lines = subprocess.run(words, cwd=ROOT, capture_output=True, text=True).stdout.splitlines()
    assert {line.split(":")[1] for line in lines if ": error:" in line} == {"5", "6", "10"}
