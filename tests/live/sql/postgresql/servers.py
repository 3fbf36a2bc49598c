"""A DSDB node and a PostgreSQL 15 server with the same tables, and the comparison of their results."""

from __future__ import annotations

import contextlib
import datetime
import math
import re
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from pathlib import Path

import psycopg

from tests.live.daemons import Daemon, free_port
from tests.sql.catalog.asking import DATABASE, USER
from tests.sql.catalog.record import empty_server

_TABLES = {
    "cpu": ("host dc", "n:int8 note:text ok:bool v:float8"),
    "mem": ("host", "used:int8"),
    "Mixed": ("Site", "Temp:float8 temp:float8"),
}
_ROWS = {
    "cpu": [
        ("2026-01-01T00:00:00", "web_1", "eu", 7, "Hello World", True, 0.5),
        ("2026-01-01T00:07:30.25", "web_1", "eu", -7, "50% off", False, 1.5),
        ("2026-01-01T00:59:59.999999", "webx1", "eu", 2, "a\\b", True, 2.5),
        ("2026-01-04T12:00:00", "db", "us", 0, "", None, -2.5),
        ("2026-01-31T23:30:00", "db", None, None, "Straße É", False, 47.376887),
        ("2024-02-29T06:00:01", "Web2", "us", 100, " pad ", True, 0.00042),
        ("2026-03-29T00:30:00", "web_1", "us", 15, "a,b,,c", None, None),
        ("2026-03-29T01:30:00", "db", "eu", 30001, None, True, 1234567.891),
        ("2026-10-25T00:30:00", "webx1", None, -25, "line\nbreak", False, 0.0),
        ("2026-10-25T01:30:00.5", "db", "us", 3, "42", True, -0.125),
        ("2027-01-01T08:15:45", "Web2", "eu", 3, "x'y", False, 100.0),
    ],
    "mem": [
        ("2026-01-01T00:00:00", "web_1", 2000000000000000001),
        ("2026-01-04T12:00:00", "db", 10),
        ("2026-01-05T12:00:00", "db", 15),
        ("2026-01-06T12:00:00", "cache", 4),
    ],
    "Mixed": [("2026-01-01T00:00:00", "a", 1.0, 2.0)],
}
_FUNCTIONS = """
import pyarrow.compute as pc

def fahrenheit(celsius: float) -> float:
    return pc.add(pc.multiply(celsius, 1.8), 32)
"""
_FLOAT_OIDS = {700: 1e-6, 701: 1e-12, 1022: 1e-12}
"""The tolerance by type, because the order of a floating-point sum is not defined."""


@dataclass(frozen=True)
class Result:
    """The name and type OID of each column and the rows in text format, or an error."""

    columns: Sequence[tuple[str, int]] = ()
    rows: Sequence[tuple[str | None, ...]] = ()
    sqlstate: str = ""
    message: str = ""


def result_of(connection: psycopg.Connection, statement: str, parameters: Sequence[object] | None = None) -> Result:
    try:
        found = psycopg.RawCursor(connection).execute(statement.encode(), parameters).pgresult
    except psycopg.Error as error:
        assert error.sqlstate, error
        return Result(sqlstate=error.sqlstate, message=str(error))
    assert found is not None
    places = range(found.nfields)
    values = [[found.get_value(row, place) for place in places] for row in range(found.ntuples)]
    rows = [tuple(None if value is None else bytes(value).decode() for value in row) for row in values]
    outermost = statement
    while re.search(r"\([^()]*\)", outermost):
        outermost = re.sub(r"\([^()]*\)", "", outermost)
    columns = [((found.fname(place) or b"").decode(), found.ftype(place)) for place in places]
    return Result(columns, rows if "ORDER BY" in outermost else sorted(rows, key=repr))


def difference(expected: Result, actual: Result) -> str:
    """Return how two successful results differ, or an empty string."""
    if expected.columns != actual.columns:
        return f"columns {actual.columns}, expected {expected.columns}"
    if len(expected.rows) != len(actual.rows):
        return f"rows {actual.rows}, expected {expected.rows}"
    for wanted, found in zip(expected.rows, actual.rows, strict=True):
        if not all(map(_is_equal, wanted, found, (oid for _, oid in expected.columns))):
            return f"row {found}, expected {wanted}"
    return ""


def _is_equal(expected: str | None, actual: str | None, oid: int) -> bool:
    if expected == actual or expected is None or actual is None or oid not in _FLOAT_OIDS:
        return expected == actual
    pairs = zip(*(text.strip("{}").split(",") for text in (expected, actual)), strict=True)
    return all(a == b or math.isclose(float(a), float(b), rel_tol=_FLOAT_OIDS[oid]) for a, b in pairs)


@dataclass(frozen=True)
class Servers:
    daemon: Daemon
    dsdb: psycopg.Connection
    postgresql: psycopg.Connection

    def set_time_zone(self, name: str) -> None:
        for connection in (self.dsdb, self.postgresql):
            connection.execute(f"SET TimeZone = '{name}'".encode())


@contextlib.contextmanager
def started(root: Path) -> Iterator[Servers]:
    """Start both servers and load the tables."""
    (root / "functions.py").write_text(_FUNCTIONS)
    settings = {"sql": ['pgsql-dialect = "postgresql"', f'functions-file = "{root}/functions.py"']}
    daemon = Daemon(root / "node", pgsql_port=free_port(), settings=settings, monitored=False)
    with contextlib.ExitStack() as stack:
        stack.callback(daemon.start().kill)
        directory = stack.enter_context(empty_server())
        daemon.query(f"CREATE DATABASE {DATABASE}")
        connections = [
            stack.enter_context(
                psycopg.connect(
                    host=host, port=port, user=USER, dbname=DATABASE, autocommit=True, prepare_threshold=None
                )
            )
            for host, port in ((daemon.host, daemon.pgsql_port), (str(directory), 5432))
        ]
        servers = Servers(daemon, *connections)
        servers.set_time_zone("UTC")
        servers.postgresql.execute("CREATE FUNCTION fahrenheit(float8) RETURNS float8 RETURN $1 * 1.8 + 32")
        for table in _TABLES:
            _load(servers, table)
        yield servers


def _load(servers: Servers, table: str) -> None:
    tags, fields = _TABLES[table][0].split(), dict(one.split(":") for one in _TABLES[table][1].split())
    listed = ", ".join(f'"{name}" {kind}' for name, kind in (dict.fromkeys(sorted(tags), "text") | fields).items())
    servers.postgresql.execute(f'CREATE TABLE "{table}" (time timestamptz, {listed})'.encode())
    names = ", ".join(f'"{name}"' for name in ("time", *tags, *fields))
    lines = []
    for row in _ROWS[table]:
        servers.postgresql.execute(f'INSERT INTO "{table}" ({names}) VALUES ({", ".join(["%s"] * len(row))})', row)
        values = {name: value for name, value in zip((*tags, *fields), row[1:], strict=True) if value is not None}
        series = ",".join([table, *(f"{tag}={values[tag]}" for tag in tags if tag in values)])
        written = ",".join(f"{name}={_field(values[name])}" for name in fields if name in values)
        elapsed = datetime.datetime.fromisoformat(row[0]) - datetime.datetime(1970, 1, 1)
        lines.append(f"{series} {written} {elapsed // datetime.timedelta(microseconds=1) * 1000}")
    assert servers.daemon.write("\n".join(lines), db=DATABASE).status == 204


def _field(value: object) -> str:
    if isinstance(value, str):
        return '"' + value.replace("\\", "\\\\") + '"'
    return f"{value}i" if type(value) is int else str(value)
