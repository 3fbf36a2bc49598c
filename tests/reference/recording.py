"""InfluxDB's recorded responses to a sample of each rule and to all sequences, for tests that run without InfluxDB.

To record them again, install ``influxd`` and run ``python -m tests.reference.recording``.
"""

from __future__ import annotations

import json
import tempfile
import time
from collections.abc import Iterator
from pathlib import Path
from typing import NamedTuple

from tests.live.daemons import Answer
from tests.reference.servers.compare import documents
from tests.reference.servers.influxd import influxd
from tests.reference.servers.pair import Connection
from tests.reference.statements.dataset import Body
from tests.reference.statements.notation import MUTATIONS, RULES, read

RECORDINGS = Path(__file__).with_name("recordings")
RECORDED_AT = RECORDINGS / "time"
"""Holds the Unix time of the recording, because a range without an upper bound can end at the current time."""
TABLES = sorted(RULES.glob("*.txt"))
SEQUENCES = sorted(MUTATIONS.glob("*.txt"))
_STATEMENTS_PER_RULE = 6


class Step(NamedTuple):
    """A statement, or ``>`` and a line to write."""

    text: str
    parameters: dict[str, str]

    def send(self, server: Connection) -> Answer:
        if self.text.startswith("> "):
            return server.try_write(Body(self.parameters["db"], "", (self.text[2:],)))
        return server.query(self.text, **self.parameters)


def steps(table: Path) -> Iterator[Step]:
    """Yield the steps of a file that are recorded. Each sequence has its own database."""
    for number, rule in enumerate(read(table, sequence=table in SEQUENCES)):
        if table in SEQUENCES:
            database = f"{table.stem}_{number}"
            for text in ("create database @db with replication 1", *rule.statements, "drop database @db"):
                yield Step(text.replace("@db", database), {"db": database})
        else:
            yield from (Step(text, rule.parameters) for text in rule.sample(_STATEMENTS_PER_RULE))


def recorded(table: Path) -> list[tuple[Step, Answer]]:
    """Return the steps of a file, each with InfluxDB's response."""
    found = [
        (Step(text, parameters), Answer(status, {}, b"".join(map(_line, body))))
        for text, parameters, status, body in map(json.loads, _path(table).read_bytes().splitlines())
    ]
    assert [step for step, _ in found] == list(steps(table)), f"{table.name} has changed; run python -m {__name__}"
    return found


def _path(table: Path) -> Path:
    return RECORDINGS / f"{table.stem}.jsonl"


def _line(value: object) -> bytes:
    return json.dumps(value, ensure_ascii=False, separators=(",", ":")).encode() + b"\n"


def main() -> None:
    with tempfile.TemporaryDirectory() as directory, influxd(Path(directory)) as server:
        connection = Connection(server.host, server.port)
        connection.fill()
        RECORDED_AT.write_text(f"{int(time.time())}\n")
        for table in (*TABLES, *SEQUENCES):
            answers = [(step, step.send(connection)) for step in steps(table)]
            _path(table).write_bytes(b"".join(_line([*step, one.status, documents(one)]) for step, one in answers))


if __name__ == "__main__":
    main()
