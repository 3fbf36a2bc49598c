"""Runs the steps of a recording against a release or the working tree, and returns what a program could rely on."""

from __future__ import annotations

import contextlib
import functools
import json
import os
import random
import re
import runpy
import shlex
import subprocess
import sys
import urllib.parse
from datetime import datetime
from pathlib import Path
from typing import TYPE_CHECKING, Any

import duckdb
import openpyxl
import psycopg
import pyarrow as pa
import pyarrow.flight

from dsdbd.http.server.request_body import decompress_snappy
from dsdbd.model.histograms import messages
from tests.docs import log_page
from tests.inputs.prometheus.requests import series
from tests.live.cluster.dashboard import native_histogram
from tests.live.daemons import free_port, request, wait_until
from tests.live.preloaded import DSDBD, run_cli
from tests.live.released import released_environ
from tests.reference.promql.servers import database_api
from tests.rules.downsampling import history

if TYPE_CHECKING:
    from collections.abc import Iterator

    from tests.live.daemons import Cluster

RECORDINGS = Path(__file__).with_name("recordings")
_PROSE = ("error", "error_message", "message", "report", "text")
"""The JSON keys whose wording can change."""
_help: dict[tuple[Path, str], subprocess.CompletedProcess[str]] = {}
"""The help of each command, which is the same in the replays of all releases."""


class Session:
    """A node and the programs of one version. Each public method is a kind of step. A set of names can only grow."""

    def __init__(self, cluster: Cluster, release: str, *, is_recording: bool) -> None:
        self._cluster, self._release = cluster, release
        self._environ = released_environ(release) if is_recording else {}
        self._source = Path(self._environ.get("PYTHONPATH", log_page.ROOT))
        port = free_port()
        pgsql = {} if is_recording and release == "0.1.0" else {"DSDB_SQL_PGSQL_BIND_ADDRESS": f"127.0.0.1:{port}"}
        options = {"pgsql_port": port, "monitored": False, "settings": history.SETTINGS}
        self._node = cluster.add(environ=self._environ | pgsql, **options).start()
        self._database, self._option = "d", ""

    def __call__(self, step: str, option: str = "") -> Any:
        """Run a step. ``option`` is added to its URL or to its export command."""
        self._option = option
        kind, *argument = step.replace("\\n", "\n").split(" ", 1)
        outcome = getattr(self, kind)(*argument)
        return {"names": sorted(outcome)} if isinstance(outcome, set) else json.loads(json.dumps(outcome, default=str))

    def use(self, database: str) -> None:
        self._database = database

    def http(self, text: str) -> Any:
        method, path, body = [*text.split(" ", 2), ""][:3]
        headers = {"Content-Type": "application/json"} if body.startswith("{") else {}
        answer = request(method, self._url(path), body.encode() or None, headers, timeout_s=60)
        body = _decoded(answer.body.decode())
        return {"status": answer.status} | ({} if answer.status >= 400 and isinstance(body, str) else {"body": body})

    def query(self, statement: str) -> Any:
        return self.http(f"POST /query?db={self._database} q={urllib.parse.quote(statement)}")

    def sql(self, statement: str) -> Any:
        return self.http(f"GET /sql?db={self._database}&q={urllib.parse.quote(statement)}")

    def promql(self, text: str) -> Any:
        second, expression = text.split(" ", 1)
        parameters = urllib.parse.urlencode({"time": second, "query": expression})
        return self.http(f"GET /prometheus/{self._database}/api/v1/query?{parameters}")

    def flux(self, script: str) -> Any:
        query = {"query": script, "dialect": {"annotations": ["datatype", "group", "default"]}}
        return self.http(f"POST /api/v2/query {json.dumps(query)}")

    def flight(self, ticket: str) -> Any:
        with pyarrow.flight.connect(f"grpc://{self._node.address}") as client:
            try:
                table = client.do_get(pyarrow.flight.Ticket(ticket)).read_all()
            except pa.ArrowException as error:
                return {"error": "", "class": type(error).__name__}
        return {"columns": [[one.name, str(one.type)] for one in table.schema], "rows": table.to_pylist()}

    def pgsql(self, statements: str) -> Any:
        node = self._node
        with psycopg.connect(host=node.host, port=node.pgsql_port, dbname="d", user="u", autocommit=True) as session:
            try:
                *_, cursor = map(session.execute, statements.split(";"))
            except psycopg.Error as error:
                return {"error": "", "sqlstate": error.sqlstate}
            return {"columns": [column[:2] for column in cursor.description], "rows": cursor.fetchall()}

    def remote_write(self, metric: str) -> None:
        samples = series({"__name__": metric, "job": "a"}, (1000, 1), (16_000, 4))
        database_api(self._node.url(""), "d").write_encoded(samples)

    def remote_read(self, text: str) -> Any:
        """Read the samples of a metric between two times, for the function that may follow them."""
        metric, first, last, *function = text.split()
        query = {"start_timestamp_ms": int(first) * 1000, "end_timestamp_ms": int(last) * 1000}
        query["matchers"] = [{"name": b"__name__", "value": metric.encode()}]
        if function:
            query["hints"] = {"func": function[0].encode(), "range_ms": (int(last) - int(first)) * 1000}
        body = pa.compress(messages.ReadRequest(queries=[query]).SerializeToString(), codec="snappy", asbytes=True)
        answer = request("POST", self._url(f"/api/v1/prom/read?db={self._database}"), body)
        if answer.status != 200:
            return {"status": answer.status}
        (result,) = messages.ReadResponse.FromString(bytes(decompress_snappy(answer.body, 1 << 20))).results
        found = map(messages.TimeSeries.FromString, result.timeseries)
        return {"status": 200, "rows": [[sample.timestamp, sample.value] for one in found for sample in one.samples]}

    def histogram(self, metric: str) -> None:
        """Send two samples of a native histogram."""
        samples = [native_histogram(1, [1, 2, 3]), native_histogram(16, [2, 2, 5])]
        database_api(self._node.url(""), self._database).write_encoded(series({"__name__": metric}, histograms=samples))

    def generate(self, text: str) -> None:
        """Write lines at each second of a range. Each question mark becomes a random number from 100 to 700."""
        first, count, step, template = text.split(" ", 3)
        rng, seconds = random.Random(1), range(int(first), int(first) + int(count) * int(step), int(step))
        lines = "\n".join(f"{line} {second}" for line in template.split("\n") for second in seconds)
        lines = re.sub(r"\?", lambda _: str(100 + int(rng.random() * 2400) / 4), lines)
        assert self._node.write(lines, db=self._database, precision="s", timeout_s=120).status == 204

    def downsample(self) -> None:
        """Summarize the only shard group of the database by hours."""
        self._node.rows(f"ALTER RETENTION POLICY autogen ON {self._database} DOWNSAMPLE TO 1h AFTER 30d")
        wait_until(lambda: "shard group downsampled" in self._node.log, "the shard group is downsampled", 90)

    def inexact(self, step: str) -> Any:
        """Run a step whose result on downsampled data differs from its result on raw points."""
        kind, argument = step.split(" ", 1)
        outcome = getattr(self, kind)(argument)
        return outcome | {"has_rows": bool(re.search(r'"(values?|rows)": \[[^]]', json.dumps(outcome)))}

    def lines(self, command: str) -> Any:
        """Return the series, the fields and the time of each point that a command prints as line protocol."""
        done = self._run(command.replace(" export ", f" export {self._option} "))
        points = [line.split(" ") for line in done.stdout.splitlines() if not line.startswith(("#", "CREATE", "ALTER"))]
        rows = [[key, time, dict(one.split("=", 1) for one in fields.split(","))] for key, fields, time in points]
        return {"exit": done.returncode, "rows": sorted(rows, key=lambda row: row[:2])}

    def duckdb(self, statement: str) -> Any:
        """Read exported files, or the data directory of the node, without the daemon."""
        with duckdb.connect(config={"threads": 1}) as connection:
            connection.execute(f"SET file_search_path = '{self._cluster.root},{self._node.root}'")
            try:
                return {"rows": connection.sql(statement).fetchall()}
            except duckdb.Error:
                return {"error": ""}

    def flushed(self, text: str) -> Any:
        """Wait until a DuckDB query returns a number of rows, and return the number that it has reached."""
        count, statement = text.split(" ", 1)
        counted = functools.partial(self.duckdb, f"SELECT count(*) FROM ({statement})")
        with contextlib.suppress(AssertionError):
            wait_until(lambda: counted() == {"rows": [(int(count),)]}, "the files have every row", 60, 0.2)
        return counted()

    def keys(self, path: str) -> set[str]:
        """Return the status, JSON keys and column names of a response whose values vary."""
        answer = self._node.get(path)
        return {str(answer.status), *_paths(answer.json, "")}

    def file(self, text: str) -> None:
        name, content = text.split(" ", 1)
        (self._cluster.root / name).write_text(content)

    def workbook(self, text: str) -> None:
        """Save a sheet from lines of cells. Below the header, each line has a time and then numbers."""
        name, content = text.split(" ", 1)
        header, *rows = (line.split(",") for line in content.split("\n"))
        book = openpyxl.Workbook()
        for row in [header, *([datetime.fromisoformat(time), *map(float, rest)] for time, *rest in rows)]:
            book.active.append(row)
        book.save(self._cluster.root / name)

    def run(self, command: str) -> Any:
        return {"exit": self._run(command).returncode}

    def output(self, command: str) -> Any:
        done = self._run(command)
        return {"exit": done.returncode, "output": _decoded(done.stdout)}

    def flags(self, command: str) -> set[str]:
        if (self._source, command) not in _help:
            _help[self._source, command] = self._run(f"{command} -help")
        done = _help[self._source, command]
        return set(re.findall(r"(?:^ +|, |\[)-?(-[a-z][\w-]*)", done.stdout + done.stderr, re.MULTILINE))

    def settings(self) -> Any:
        """Read the complete configuration that the release prints."""
        self.file("empty.conf ")
        printed = self._run("dsdbd config -config empty.conf", released_environ(self._release)).stdout
        assert "[data]" in printed
        self.file(f"printed.conf {printed}")
        return self.run("dsdbd config -config printed.conf")

    def client(self, expression: str) -> Any:
        program = f"import dsdb, json; db = dsdb.connect({self._node.address!r}, database='d')\n"
        program += f"print(json.dumps([{expression}], default=str))"
        done = subprocess.run([sys.executable, "-c", program], cwd=self._source / "client", capture_output=True)
        return {"exit": done.returncode, "output": _decoded(done.stdout.decode())}

    def metrics(self) -> set[str]:
        """Return the name and type of each metric."""
        return set(re.findall(r"^# TYPE (.*)", self._node.get("/metrics").body.decode(), re.MULTILINE))

    def log_events(self) -> set[str]:
        """Return the event names in the source, because a run logs only a few of them, depending on its timing."""
        return _log_events(self._source)

    def join(self) -> None:
        self._cluster.add(environ=self._environ, join=[self._node.meta_address], monitored=False).start()
        self._cluster.wait_servers(2)

    def require_login(self) -> None:
        self._node.settings = {"http": ["auth-enabled = true"]}
        self.restart()

    def restart(self) -> None:
        """Restart the node, which flushes its points."""
        self._node.stop()
        self._node.start()

    def lose_peer(self) -> set[str]:
        """Kill the second node, and return the names with which the first node logs that."""
        start = len(self._node.log)
        self._cluster.daemons[1].kill()
        line = wait_until(lambda: re.search(r'.*node is down".*\n', self._node.log[start:]), "the loss is logged")
        return {value for key, value in json.loads(line[0]).items() if key in ("event", "legacy_event", "level")}

    def stop(self) -> Any:
        return {"exit": self._node.stop()}

    def _url(self, path: str) -> str:
        return self._node.url(f"{path}&{self._option}" if self._option else path)

    def _run(self, command: str, version: dict[str, str] | None = None) -> subprocess.CompletedProcess[str]:
        program, *words = shlex.split(command.replace("HOST", self._node.address))
        root = self._cluster.root
        environ = os.environ | (version or self._environ) | {"HOME": str(root)}
        if program == "dsdb" and not self._environ:
            return run_cli(*words, environ=environ, directory=root)
        words = [str(DSDBD.with_name(program)), *words]
        return subprocess.run(words, cwd=root, env=environ, input="", capture_output=True, text=True, timeout=120)


@functools.cache
def _log_events(source: Path) -> set[str]:
    levels = log_page.LEVELS | {"info": "info"}
    names = {event.text for event in log_page.events(source / "dsdbd", levels)}
    for table in source.glob("dsdbd/system/**/legacy_events.py"):  # The directory depends on the release.
        legacy = runpy.run_path(str(table))["LEGACY_EVENTS"]
        names |= {old for name in names for old in legacy.get(name, "").split(" | ") if old}
    return names


def _decoded(text: str) -> Any:
    try:
        return json.loads(text, object_hook=lambda one: one | {key: "" for key in _PROSE if key in one})
    except ValueError:
        return text


def _paths(document: Any, prefix: str) -> Iterator[str]:
    if isinstance(document, dict) and "columns" in document:
        yield from (f"{document.get('name', '')}.{column}" for column in document["columns"])
    elif isinstance(document, dict):
        for key, value in document.items():
            yield prefix + key
            yield from _paths(value, f"{prefix}{key}.")
    elif isinstance(document, list):
        for item in document:
            yield from _paths(item, prefix)
