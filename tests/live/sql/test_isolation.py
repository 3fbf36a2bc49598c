"""SQL worker processes: a statement cannot harm the daemon or the statements of other users."""

import asyncio
import os
import signal
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

from dsdbd.config import load_config
from dsdbd.coordinator.reads.cancellation import Cancellation
from dsdbd.sql.execution.worker_pool import Owner, WorkerPool
from dsdbd.system.memory.memory_budget import MemoryBudget
from dsdbd.system.process.query_job import Tenant
from tests.live.coordinator.test_running_queries import Stalled
from tests.live.daemons import Daemon, wait_until
from tests.live.sql.workers import (
    ONE_SLOT,
    OVERRUNS,
    ask,
    cancel,
    computing,
    crash,
    overrun,
    process_fields,
    traffic,
    workers,
)

pytestmark = pytest.mark.slow

ADMIN, GUEST = {"u": "root", "p": "Sesame"}, {"u": "guest", "p": "Sesame"}
FUNCTIONS = """
import os
import pyarrow as pa

def variable(name: str) -> str:
    return pa.array([os.environ.get(one, "unset") for one in name.to_pylist()])

def can_open(path: str) -> bool:
    def attempt(one):
        try:
            os.close(os.open(one, os.O_RDONLY))
        except PermissionError:
            return False
        return True
    return pa.array([attempt(one) for one in path.to_pylist()])
"""


@pytest.fixture(scope="module")
def node(tmp_path_factory):
    root = tmp_path_factory.mktemp("isolation")
    (root / "functions.py").write_text(FUNCTIONS)
    settings = {"sql": [*ONE_SLOT["sql"], f'functions-file = "{root}/functions.py"'], "http": ["auth-enabled = true"]}
    daemon = Daemon(root, settings=settings, environ={"DSDB_HTTP_SHARED_SECRET": "private"}).start()
    try:
        daemon.query("CREATE USER root WITH PASSWORD 'Sesame' WITH ALL PRIVILEGES")
        daemon.query("CREATE DATABASE d; CREATE USER guest WITH PASSWORD 'Sesame'", **ADMIN)
        yield daemon
        assert "Traceback" not in daemon.log
    finally:
        daemon.kill()


def test_worker_faults_only_fail_their_own_statement(node):
    with traffic(node, **ADMIN) as written:
        crash(node, signal.SIGSEGV, **ADMIN)
        cancel(node, **ADMIN)
        for text in OVERRUNS:
            overrun(node, text, **ADMIN)
    assert ask(node, "SELECT count(*) FROM traffic", db="d", **ADMIN).json["rows"] == [[len(written)]]
    assert "SQL worker terminated" in node.log
    wait_until(lambda: len(list((node.root / "data" / ".sql-temp").iterdir())) == 1, "old directories are removed")


def test_idle_worker_that_died_is_replaced(node):
    assert ask(node, "SELECT 1", **ADMIN).status == 200
    (pid,) = workers(node.process.pid)
    os.kill(pid, signal.SIGKILL)
    wait_until(
        lambda: len(list(Path(f"/proc/{pid}/task").iterdir())) == 1 and not process_fields(pid), "the worker is dead"
    )
    assert ask(node, "SELECT 1", **ADMIN).json["rows"] == [[1]]


def test_statement_that_a_dying_worker_never_received_runs_on_another(node):
    assert ask(node, "SELECT 1", **ADMIN).status == 200
    (pid,) = workers(node.process.pid)
    os.kill(pid, signal.SIGSTOP)
    wait_until(lambda: process_fields(pid)[0] == "T", "the worker has stopped")
    with ThreadPoolExecutor(1) as thread:
        response = thread.submit(ask, node, "SELECT 'again'", **ADMIN)
        wait_until(lambda: response.done() or "again" in str(node.rows("SHOW QUERIES", **ADMIN)), "it is sent")
        os.kill(pid, signal.SIGKILL)
    assert response.result().json.get("rows") == [["again"]], response.result().body


def test_worker_has_no_access_to_the_files_and_secrets_of_the_daemon(node):
    assert ask(node, "SELECT variable('DSDB_HTTP_SHARED_SECRET')", **ADMIN).json["rows"] == [["unset"]]
    if "Landlock" in node.log:
        pytest.skip("the kernel does not support Landlock")
    (node.root / "table.csv").touch()
    (node.root / "link").symlink_to(node.root / "meta")
    crash(node, signal.SIGKILL, **ADMIN)
    hidden = ["dsdb.conf", "meta/node.json", "link/node.json", "data", "wal", f"/proc/{node.process.pid}/environ"]
    found = {name: ask(node, f"SELECT can_open('{node.root / name}')", **ADMIN).json for name in ["table.csv", *hidden]}
    assert {name: one["rows"][0][0] for name, one in found.items()} == {"table.csv": True} | dict.fromkeys(
        hidden, False
    )


def test_paused_reader_gets_its_rows_after_yielding_its_slot(node):
    text = "SELECT repeat('x', 100) AS x FROM range(170000)"
    with Stalled(node.host, node.http_port, text, "/sql", format="csv", **ADMIN) as paused:
        assert ask(node, "SELECT 1", **GUEST).json["rows"] == [[1]]
        body, is_complete = paused.rest()
    assert is_complete
    assert body.count(b"x") // 100 == 170_000


def test_paused_reader_of_a_huge_result_is_cancelled(node):
    with Stalled(node.host, node.http_port, "FROM range(10000000000)", "/sql", **ADMIN) as paused:
        assert ask(node, "SELECT 1", **GUEST).json["rows"] == [[1]]
        body, is_complete = paused.rest()
    assert not is_complete
    assert b"its client stopped reading" in body


def test_workers_start_on_demand_and_die_with_the_daemon(cluster):
    daemon = cluster.add(settings=ONE_SLOT).start()
    daemon.query("CREATE DATABASE d")
    assert workers(daemon.process.pid) == []
    with computing(daemon) as (_, pid):
        daemon.kill()
        wait_until(lambda: process_fields(pid) is None, "the worker has exited")


def test_idle_workers_are_released(tmp_path):
    config = load_config(None, {}, base=str(tmp_path))

    async def use_once():
        before = set(workers(os.getpid()))
        lease = await WorkerPool(lambda: config, MemoryBudget(), idle_timeout_s=0.01).acquire(
            Owner(Tenant(), "duckdb"), Cancellation()
        )
        (pid,) = set(workers(os.getpid())) - before
        lease.release()
        await asyncio.to_thread(wait_until, lambda: process_fields(pid) is None, "the worker has exited")
        await asyncio.to_thread(wait_until, lambda: not lease.worker.is_alive, "the pool has noticed the exit")

    asyncio.run(use_once())


def test_the_daemon_does_not_load_duckdb(node):
    def has_duckdb(pid):
        return "duckdb" in Path(f"/proc/{pid}/maps").read_text()

    for name in ("json", "csv", "arrow", "parquet"):
        assert ask(node, "SELECT 1", format=name, **GUEST).status == 200
    (worker,) = workers(node.process.pid)
    assert has_duckdb(worker)
    assert not has_duckdb(node.process.pid)


def test_wide_rows_are_streamed_within_the_memory_limit(node):
    text = "SELECT repeat('x', 5000 + range % 2) FROM range(50000)"
    assert len(ask(node, text, format="arrow", **GUEST).body) > 250_000_000


def test_functions_file_that_crashes_the_worker_does_not_disable_sql(node):
    assert ask(node, "SELECT variable('NIX')", **ADMIN).status == 200
    (node.root / "functions.py").write_text("import os; os._exit(3)")
    logged = len(node.log)
    os.kill(node.process.pid, signal.SIGHUP)
    wait_until(lambda: "configuration reloaded" in node.log[logged:], "the reload")
    assert "[sql] functions-file" in ask(node, "SELECT 1", **ADMIN).json["error"]
    assert ask(node, "SELECT variable('NIX')", **ADMIN).json["rows"] == [["unset"]]
    assert "exit status 3" in ask(node, "SELECT missing()", **ADMIN).json["error"]
