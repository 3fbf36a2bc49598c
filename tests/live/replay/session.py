"""Runs the steps of a recording against a release or the working tree, and returns what a program could rely on."""

from __future__ import annotations

import functools
import json
import os
import re
import runpy
import shlex
import subprocess
import sys
import urllib.parse
from pathlib import Path
from typing import TYPE_CHECKING, Any

import psycopg

from tests.docs import log_page
from tests.inputs.prometheus.requests import series
from tests.live.daemons import free_port, request, wait_until
from tests.live.preloaded import DSDBD, run_cli
from tests.live.released import released_environ
from tests.reference.promql.servers import database_api

if TYPE_CHECKING:
    from collections.abc import Iterator

    from tests.live.daemons import Cluster

RECORDINGS = Path(__file__).with_name("recordings")
_PROSE = ("error", "message", "text")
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
        self._node = cluster.add(environ=self._environ | pgsql, pgsql_port=port, monitored=False).start()

    def __call__(self, step: str) -> Any:
        kind, *argument = step.replace("\\n", "\n").split(" ", 1)
        outcome = getattr(self, kind)(*argument)
        return {"names": sorted(outcome)} if isinstance(outcome, set) else json.loads(json.dumps(outcome, default=str))

    def http(self, text: str) -> Any:
        method, path, body = [*text.split(" ", 2), ""][:3]
        headers = {"Content-Type": "application/json"} if body.startswith("{") else {}
        answer = request(method, self._node.url(path), body.encode() or None, headers, timeout_s=60)
        body = _decoded(answer.body.decode())
        return {"status": answer.status} | ({} if answer.status >= 400 and isinstance(body, str) else {"body": body})

    def query(self, statement: str) -> Any:
        return self.http(f"POST /query?db=d q={urllib.parse.quote(statement)}")

    def sql(self, statement: str) -> Any:
        return self.http(f"GET /sql?db=d&q={urllib.parse.quote(statement)}")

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

    def keys(self, path: str) -> set[str]:
        """Return the status, JSON keys and column names of a response whose values vary."""
        answer = self._node.get(path)
        return {str(answer.status), *_paths(answer.json, "")}

    def file(self, text: str) -> None:
        name, content = text.split(" ", 1)
        (self._cluster.root / name).write_text(content)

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
        self._node.stop()
        self._node.settings = {"http": ["auth-enabled = true"]}
        self._node.start()

    def lose_peer(self) -> set[str]:
        """Kill the second node, and return the names with which the first node logs that."""
        start = len(self._node.log)
        self._cluster.daemons[1].kill()
        line = wait_until(lambda: re.search(r'.*node is down".*\n', self._node.log[start:]), "the loss is logged")
        return {value for key, value in json.loads(line[0]).items() if key in ("event", "legacy_event", "level")}

    def stop(self) -> Any:
        return {"exit": self._node.stop()}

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
