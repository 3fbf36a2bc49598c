"""Replays a history on dsdbd and influxd, and compares all responses."""

from __future__ import annotations

import json
from collections.abc import Iterable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from datetime import datetime
from pathlib import Path

from tests.live.daemons import Daemon
from tests.reference.histories.history import Ask, DropShard, Restart, Step, Write
from tests.reference.histories.questions import COPIES
from tests.reference.servers.compare import difference
from tests.reference.servers.influxd import influxd
from tests.reference.servers.pair import Connection, Pair, unintended_difference
from tests.reference.statements.dataset import Body
from tests.reference.statements.intended import includes_other_types

SETTINGS = {
    "http": ["log-enabled = false"],
    "data": ['cache-snapshot-write-cold-duration = "300ms"', "compact-min-file-count = 2"],
}
_POINTS_A_BODY = 4_000
_PANIC = b'"statement_id":-1'
"""Appears in InfluxDB's response when it panics on certain aggregates of strings and booleans."""


@dataclass
class Replay:
    """Replays steps on both servers. Only dsdbd is restarted."""

    daemon: Daemon
    pair: Pair
    database: str = "d"

    def begin(self) -> None:
        """Create the database, dropping it first if it exists."""
        for statement in (
            "DROP DATABASE d",
            "CREATE DATABASE d",
            f"CREATE RETENTION POLICY {COPIES} ON d DURATION INF REPLICATION 1",
        ):
            assert self.pair.difference(statement) == ""

    def run(self, steps: Iterable[Step]) -> Iterator[str]:
        """Run all steps in an empty database and yield a description of each difference."""
        self.begin()
        for number, step in enumerate(steps):
            for found in self._do(step):
                yield f"step {number}: {found}"

    def _do(self, step: Step) -> Iterator[str]:
        if isinstance(step, Write):
            for first in range(0, len(step.lines), _POINTS_A_BODY):
                body = Body(self.database, "", step.lines[first : first + _POINTS_A_BODY])
                ours, theirs = self.pair.ours.try_write(body), self.pair.theirs.try_write(body)
                if found := difference(ours, theirs):
                    yield f"write of {len(body.lines)} lines\n    {found}"
        elif isinstance(step, Restart):
            if step.kill:
                self.daemon.kill()
            else:
                self.daemon.stop()
            self.daemon.start()
        elif isinstance(step, DropShard):
            for server in (self.pair.ours, self.pair.theirs):
                if (number := self._shard(server, step.time_s)) is not None:
                    assert b"error" not in server.query(f"DROP SHARD {number}").body
        else:
            for statement in step.statements if isinstance(step, Ask) else (step.statement,):
                ours, theirs = self.pair.ask(statement, db=self.database)
                found = unintended_difference(statement, ours, theirs)
                is_typed = isinstance(step, Ask) and step.is_typed and statement.startswith("SELECT")
                if found and _PANIC not in theirs.body and not (is_typed and includes_other_types(ours, theirs)):
                    yield f"{statement}\n    {found}"

    def _shard(self, server: Connection, time_s: int) -> int | None:
        """Return the ID of the server's shard that contains a timestamp, or None."""
        answer = json.loads(server.query("SHOW SHARDS").body)
        for series in answer["results"][0]["series"]:
            for row in series.get("values", ()):
                shard = dict(zip(series["columns"], row, strict=True))
                is_of_policy = (shard["database"], shard["retention_policy"]) == (self.database, "autogen")
                start_s, end_s = (datetime.fromisoformat(shard[key]).timestamp() for key in ("start_time", "end_time"))
                if is_of_policy and start_s <= time_s < end_s:
                    return int(shard["id"])
        return None


@contextmanager
def running_replay(directory: Path) -> Iterator[Replay]:
    """Start both servers with an empty database; skips the test without influxd."""
    (directory / "influxd").mkdir(parents=True)
    with influxd(directory / "influxd") as server:
        daemon = Daemon(directory / "dsdbd", settings=SETTINGS, monitored=False)
        pair = Pair(Connection(daemon.host, daemon.http_port), Connection(server.host, server.port))
        try:
            daemon.start()
            yield Replay(daemon, pair)
            assert "Traceback" not in daemon.log
        finally:
            pair.close()
            daemon.kill()
