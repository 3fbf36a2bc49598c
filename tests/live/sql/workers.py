"""Observes the SQL worker processes of a daemon and injects faults into them.

Run it with ``python -m tests.live.sql.workers [--count 100]``.

Crashes, kills and memory overruns alternate while other threads write and run InfluxQL queries. The program reports
failed requests, the daemon's memory, and the time from a cancellation to the result of the next statement.
"""

import argparse
import contextlib
import itertools
import os
import signal
import sys
import tempfile
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from dsdbd.system.memory.usage import private_memory_bytes
from tests.live.daemons import Daemon, request, wait_until

UNINTERRUPTIBLE = "SELECT levenshtein(repeat('a', 1000000), repeat('b', 1000000))"
"""A statement that spends many minutes in one function call, during which DuckDB does not check for interrupts."""
OVERRUNS = (
    "SELECT len(range(40000000))",
    "SELECT len(range(2000000000))",
    "SELECT repeat('x', 200000 + range % 2) FROM range(100000)",
)
"""Statements whose memory use DuckDB does not track."""
ONE_SLOT = {"sql": ["max-memory = 67108864", "max-concurrent-queries = 1", "max-temp-size = 16777216"]}


def ask(node, text, **params):
    return request("POST", node.url("/sql", **params), text.encode(), timeout_s=60)


def process_fields(pid):
    """Return the fields of /proc/PID/stat after the name, or None if the process has exited."""
    with contextlib.suppress(OSError):
        fields = Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()
        return None if fields[0] == "Z" else fields
    return None


def workers(parent_pid):
    children = []
    for thread in Path(f"/proc/{parent_pid}/task").iterdir():
        with contextlib.suppress(OSError):
            children += (thread / "children").read_text().split()
    return [int(pid) for pid in children if process_fields(pid)]


@contextlib.contextmanager
def computing(node, **params):
    """Start an endless statement on a node with one slot. Yield the future response and the PID of its worker."""
    assert ask(node, "SELECT 1", **params).status == 200
    (pid,) = workers(node.process.pid)

    def cpu_ticks():
        return int(process_fields(pid)[11])

    before = cpu_ticks()
    with ThreadPoolExecutor(1) as thread:
        response = thread.submit(ask, node, UNINTERRUPTIBLE, **params)
        try:
            wait_until(lambda: cpu_ticks() > before + 5, "the worker computes")
            yield response, pid
        except BaseException:
            os.kill(pid, signal.SIGKILL)
            raise


def crash(node, number, **params):
    with computing(node, **params) as (response, pid):
        os.kill(pid, number)
    assert response.result().status == 503
    assert f"terminated while running this statement ({signal.strsignal(number)})" in response.result().json["error"]


def cancel(node, **params):
    """Kill a statement and return the seconds until the next statement has its result."""
    with computing(node, **params) as (response, pid):
        (qid,) = [row[0] for row in node.rows("SHOW QUERIES", **params) if "levenshtein" in row[1]]
        begin_s = time.perf_counter()
        node.rows(f"KILL QUERY {qid}", **params)
        assert ask(node, "SELECT 2", **params).json["rows"] == [[2]]
        taken_s = time.perf_counter() - begin_s
    assert response.result().json["code"] == "query_cancelled"
    assert process_fields(pid) is None
    return taken_s


def overrun(node, text, **params):
    response = ask(node, text, **params)
    assert (response.status, "[sql] max-memory" in response.json["error"]) == (400, True), response.body


@contextlib.contextmanager
def traffic(node, **params):
    """Write and query in the background. Yield the list of written points; a failed request raises at the end."""
    written, done = [], threading.Event()

    def work():
        while not done.wait(0.05):
            assert node.write(f"traffic v=1 {len(written)}", db="d", **params).status == 204
            written.append(1)
            assert node.rows("SELECT count(v) FROM traffic", db="d", **params)[0][1] == len(written)

    with ThreadPoolExecutor(1) as thread:
        result = thread.submit(work)
        try:
            yield written
        finally:
            done.set()
        result.result()


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--count", type=int, default=100)
    count = parser.parse_args().count
    with tempfile.TemporaryDirectory() as root:
        node = Daemon(Path(root), settings=ONE_SLOT).start()
        try:
            node.query("CREATE DATABASE d")
            freed_s, memory_mb = [], []
            faults = [
                lambda: crash(node, signal.SIGSEGV),
                lambda: crash(node, signal.SIGKILL),
                lambda: freed_s.append(cancel(node)),
                *(lambda text=text: overrun(node, text) for text in OVERRUNS),
            ]
            with traffic(node) as written:
                for fault in itertools.islice(itertools.cycle(faults), count):
                    fault()
                    memory_mb.append(private_memory_bytes(node.process.pid) >> 20)
            files = len(list(Path(f"/proc/{node.process.pid}/fd").iterdir()))
        finally:
            node.kill()
    sys.stdout.write(
        f"{count} faults during {len(written)} writes and queries, none of which failed\n"
        f"daemon memory after every tenth fault: {memory_mb[::10]} MB; {files} open files at the end\n"
        f"longest time from KILL QUERY to the result of the next statement: {max(freed_s, default=0):.2f} s\n"
    )


if __name__ == "__main__":
    main()
