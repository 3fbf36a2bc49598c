"""Runs the steps of a history on one daemon, with the commands of the same version."""

from __future__ import annotations

import contextlib
import csv
import json
import os
import re
import shlex
import shutil
import subprocess
import tempfile
import urllib.parse
from collections import defaultdict
from pathlib import Path
from typing import TYPE_CHECKING, Any

import duckdb
import pyarrow as pa
import pyarrow.parquet as pq

from dsdbd.http.server.request_body import decompress_snappy
from dsdbd.model.histograms import messages
from tests.compatibility.histories.steps import Outcome, Step
from tests.live.daemons import request, wait_until
from tests.live.preloaded import DSDBD, run_cli
from tests.reference.promql.api import Api, parse_result
from tests.reference.promql.servers import database_api
from tests.rules.downsampling.history import wait_finished

if TYPE_CHECKING:
    from tests.live.daemons import Answer, Daemon

SETTINGS = {
    "http": ["log-enabled = false"],
    "data": ['cache-snapshot-write-cold-duration = "1s"'],
    "retention": ['check-interval = "1s"'],
}
_TIMEOUT_S = 120
_FLUSH_TIMEOUT_S = 45
_FLOAT = re.compile(r"-?\d+\.\d+")


class Player:
    """Each public method is a kind of step. ``upgrade`` leaves a copy of the directories in ``copy``, if it is set."""

    def __init__(self, daemon: Daemon, copy: Path | None = None) -> None:
        self._daemon, self._copy = daemon, copy

    def __call__(self, step: Step) -> Outcome:
        try:
            return getattr(self, step.kind)(step) or Outcome()
        except (AssertionError, OSError) as error:
            return Outcome(error=f"{type(error).__name__}: {error}")

    # --- changes

    def write(self, step: Step) -> Outcome:
        """A partial write changes the data, so a status is a result."""
        return Outcome(self._post("/write", "\n".join(step.data).encode(), step).status)

    def remote_write(self, step: Step) -> None:
        Api("", self._daemon.url("/api/v1/prom/write", db="d", **step.params)).write(step.data)

    def change(self, step: Step) -> Outcome:
        return self.influxql(step)

    def downsample(self, step: Step) -> None:
        self._daemon.rows(step.text, timeout_s=_TIMEOUT_S)
        wait_finished(self._daemon)

    def restart(self, step: Step) -> None:
        if step.text == "SIGKILL":
            self._daemon.kill()
        else:
            self._daemon.stop()
        if step.kind == "upgrade" and self._copy:
            shutil.copytree(self._daemon.root, self._copy)
        self._daemon.start()

    upgrade = restart

    # --- reads

    def influxql(self, step: Step) -> Outcome:
        answer = self._post("/query", urllib.parse.urlencode({"q": step.text}).encode(), step)
        if answer.status != 200:
            return _failure(answer)
        results = answer.json.get("results", ())
        if any("error" in one for one in results):
            return _failure(answer)
        tables = [
            {"name": one.get("name"), "tags": json.dumps(one.get("tags"))}
            | _table(one.get("columns", []), one.get("values", []), is_ordered=True)
            for result in results
            for one in result.get("series", ())
        ]
        return Outcome(tables, has_warning=any("messages" in one for one in results))

    def sql(self, step: Step) -> Outcome:
        """``data`` is true if the order of the rows is defined."""
        answer = self._post("/sql", step.text.encode(), step, {"Content-Type": "text/plain"})
        if answer.status != 200 or "error" in (document := answer.json):
            return _failure(answer)
        names = [one["name"] for one in document["columns"]]
        types = {one["name"]: one["type"] for one in document["columns"]}
        table = _table(names, document["rows"], is_ordered=step.data) | {"types": types}
        return Outcome(table, has_warning="X-DSDB-Warning" in answer.headers)

    def promql(self, step: Step) -> Outcome:
        route = "query" if "time" in step.params else "query_range"
        result = parse_result(database_api(self._daemon.url(""), "d").post(route, query=step.text, **step.params))
        if result.kind == "error":
            return Outcome(error=f"{result.status} {result.text}")
        series = [{"labels": str(dict(labels)), "samples": samples} for labels, samples in result.series]
        series.sort(key=lambda one: one["labels"])
        return Outcome({"type": result.kind, "series": series}, has_warning=bool(result.warnings))

    def remote_read(self, step: Step) -> Outcome:
        """The text has a pattern of metric names, and the bounds in seconds."""
        pattern, first, last = step.text.split()
        query = {"start_timestamp_ms": int(first) * 1000, "end_timestamp_ms": int(last) * 1000}
        query["matchers"] = [{"name": b"__name__", "type": 2, "value": pattern.encode()}]
        body = pa.compress(messages.ReadRequest(queries=[query]).SerializeToString(), codec="snappy", asbytes=True)
        answer = self._post("/api/v1/prom/read", body, step, {"Content-Type": "application/x-protobuf"})
        if answer.status != 200:
            return _failure(answer)
        (result,) = messages.ReadResponse.FromString(decompress_snappy(answer.body, 1 << 30)).results
        series = [
            {
                "labels": str({label.name.decode(): label.value.decode() for label in one.labels}),
                "samples": [(sample.timestamp, sample.value) for sample in one.samples],
                "histograms": [str(histogram) for histogram in one.histograms],
            }
            for one in map(messages.TimeSeries.FromString, result.timeseries)
        ]
        # The protocol has no warnings, so any result may be approximate.
        return Outcome({"series": sorted(series, key=lambda one: one["labels"])}, has_warning=True)

    def export(self, step: Step) -> Outcome:
        """Return a table for each exported measurement."""
        with tempfile.TemporaryDirectory() as home:
            target = Path(home, "out")
            words = ["export", "-host", self._daemon.address, "-database", "d", *shlex.split(step.text), str(target)]
            environ = os.environ | self._daemon.environ | {"HOME": home}
            if self._daemon.environ:
                command = [DSDBD.with_name("dsdb"), *words]
                done = subprocess.run(command, cwd=home, env=environ, input="", capture_output=True, text=True)
            else:
                done = run_cli(*words, environ=environ, directory=Path(home))
            return Outcome(error=done.stderr or "no message") if done.returncode else Outcome(_exported(target / "d"))

    def parquet(self, step: Step) -> Outcome:
        """Run a DuckDB query of the data files as soon as it returns the number of rows in ``data``."""
        outcome = Outcome()

        def is_complete() -> bool:
            nonlocal outcome
            try:
                with duckdb.connect(config={"threads": 1}) as connection:
                    result = connection.execute(step.text.replace("'data/", f"'{self._daemon.root}/data/"))
                    rows = result.fetchall()
                    outcome = Outcome(_table([one[0] for one in result.description], rows, is_ordered=False))
            except duckdb.Error as error:  # No file exists yet, or compaction has deleted one.
                outcome, rows = Outcome(error=str(error)), []
            return len(rows) == step.data

        with contextlib.suppress(AssertionError):
            wait_until(is_complete, "the rows are flushed", _FLUSH_TIMEOUT_S, 0.5)
        return outcome

    def _post(self, path: str, body: bytes, step: Step, headers: dict[str, str] | None = None) -> Answer:
        return request("POST", self._daemon.url(path, **{"db": "d"} | step.params), body, headers, _TIMEOUT_S)


def _failure(answer: Answer) -> Outcome:
    return Outcome(error=f"{answer.status} {answer.body[-600:].decode(errors='replace').strip()}")


def _table(columns: list[str], rows: list[Any], *, is_ordered: bool) -> dict[str, Any]:
    return {"columns": columns, "rows": rows, "is_ordered": is_ordered}


def _exported(directory: Path) -> dict[str, Any]:
    found: defaultdict[str, list[dict[str, Any]]] = defaultdict(list)
    for path in sorted(directory.rglob("*.csv")):
        with path.open(newline="", encoding="utf-8") as file:
            found[str(path.relative_to(directory).with_suffix(""))] += (
                {name: float(cell) if _FLOAT.fullmatch(cell) else cell for name, cell in row.items()}
                for row in csv.DictReader(file)
            )
    for path in sorted(directory.rglob("*.parquet")):
        name, _, day = re.split(r"(/day=|$)", str(path.parent.relative_to(directory)), maxsplit=1)
        table = pq.ParquetFile(path).read()
        table = table.set_column(table.column_names.index("time"), "time", table["time"].cast(pa.int64()))
        found[name] += (row | {"day": day} for row in table.to_pylist())
    return {
        name: _table(list(rows[0]), [list(row.values()) for row in rows], is_ordered=False)
        for name, rows in found.items()
        if rows
    }
