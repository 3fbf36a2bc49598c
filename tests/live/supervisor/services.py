"""Helpers for a daemon with several processes."""

from __future__ import annotations

import contextlib
import http.client
import json
import urllib.parse
from pathlib import Path
from typing import TYPE_CHECKING, Any

from benchmarks.tsbs.processes import process_family
from tests.live.daemons import START_TIMEOUT_S, wait_until

if TYPE_CHECKING:
    from collections.abc import Iterator

    from tests.live.daemons import Daemon

PATIENT = {"cluster": ['write-timeout = "60s"', 'shard-writer-timeout = "60s"', 'shard-mapper-timeout = "60s"']}


def is_running(pid: int) -> bool:
    try:
        return any("\nState:\tZ" not in one.read_text() for one in Path(f"/proc/{pid}/task").glob("*/status"))
    except OSError:
        return Path(f"/proc/{pid}").exists()


def children(daemon: Daemon) -> list[int]:
    """Return the running descendants of the supervisor. The log also has old PIDs, which may have been reused."""
    assert daemon.process is not None
    return list(filter(is_running, process_family(daemon.process.pid)[1:]))


def kill_service(daemon: Daemon) -> None:
    """Kill only the supervisor, and wait until the kernel has ended its processes."""
    pids = children(daemon)
    daemon.kill()
    wait_until(lambda: not any(map(is_running, pids)), "no process survives the supervisor", START_TIMEOUT_S)


def ask(connection: http.client.HTTPConnection, statement: str, **params: str) -> Any:
    connection.request("POST", "/query?" + urllib.parse.urlencode({"q": statement, **params}))
    document = json.loads(connection.getresponse().read())
    return document.get("results", [document])[0]


@contextlib.contextmanager
def each_process(daemon: Daemon, **params: str) -> Iterator[list[http.client.HTTPConnection]]:
    """Yield one keep-alive connection to each process, in the order of their numbers."""
    found: dict[int, http.client.HTTPConnection] = {}
    with contextlib.ExitStack() as stack:

        def connect() -> bool:
            connection = http.client.HTTPConnection(daemon.address, timeout=START_TIMEOUT_S)
            stack.callback(connection.close)
            for series in ask(connection, "SHOW DIAGNOSTICS FOR 'system'", **params).get("series", ()):
                found[series["values"][0][0]] = connection
            return len(found) == daemon.processes

        wait_until(connect, "every process accepts clients", START_TIMEOUT_S)
        yield [found[pid] for _, pid in sorted(daemon.process_ids().items()) if pid in found]


def fill(daemon: Daemon) -> None:
    """Store 40 points in database d, in enough series and shard groups to reach every process."""
    daemon.rows("CREATE DATABASE d")
    lines = "\n".join(f"m,host=h{n} v=1 {n % 4 * 200}" for n in range(40))
    wait_until(lambda: daemon.write(lines, db="d", precision="h", timeout_s=90).status == 204, "the write succeeds")


def wait_count(daemon: Daemon, expected: int, database: str = "d") -> None:
    def has_all() -> bool:
        result = daemon.query("SELECT count(*) FROM m", db=database).get("results", [{}])[0]
        return "series" in result and result["series"][0]["values"][0][1] == expected

    wait_until(has_all, f"{database} has {expected} points", START_TIMEOUT_S)
