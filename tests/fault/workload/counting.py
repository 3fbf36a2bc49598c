"""Counts a writer's points in each query language, with aggregates and raw rows, for the result checker."""

from __future__ import annotations

import csv
import json
from collections.abc import Callable
from typing import TYPE_CHECKING

import psycopg

from tests.fault.nodes.node import PGSQL_PORT
from tests.fault.workload.history import OK, UNKNOWN

if TYPE_CHECKING:
    from tests.fault.nodes.node import FaultNode
    from tests.fault.workload.load import Client

STALE = "the result may be out of date"
Count = Callable[["Client", "FaultNode", str, int], tuple[str, int, int]]
"""A function that returns the outcome, the number of points, and the number of duplicates."""


def by_influxql(client: Client, node: FaultNode, database: str, writer: int, level: str = "") -> tuple[str, int, int]:
    """Count with InfluxQL at the consistency level ``level``."""
    params = {"db": database} | ({"consistency": level} if level else {})
    text = f"SELECT count(value) FROM unique WHERE writer = 'w{writer}'"
    outcome, content = client.statement(node.number, text, **params)
    return outcome, (single(content) or 0) if outcome == OK else 0, 0


def at_quorum(client: Client, node: FaultNode, database: str, writer: int) -> tuple[str, int, int]:
    """Count in InfluxQL at quorum."""
    return by_influxql(client, node, database, writer, "quorum")


def by_sql(client: Client, node: FaultNode, database: str, writer: int) -> tuple[str, int, int]:
    """Count with an SQL aggregate, which is pushed down to the owners."""
    text = f"SELECT count(value) FROM \"unique\" WHERE writer = 'w{writer}'"
    outcome, _, content = client.request(node.number, "POST", "/sql", text.encode(), db=database)
    return outcome, json.loads(content)["rows"][0][0] if outcome == OK else 0, 0


def by_sql_rows(client: Client, node: FaultNode, database: str, writer: int) -> tuple[str, int, int]:
    """Count the rows of an SQL result."""
    text = f"SELECT time, value FROM \"unique\" WHERE writer = 'w{writer}'"
    outcome, _, content = client.request(node.number, "POST", "/sql", text.encode(), db=database, format="csv")
    if outcome != OK:
        return outcome, 0, 0
    values = [value for _, value in csv.reader(content.decode().splitlines()[1:])]
    return OK, len(values), len(values) - len(set(values))


def by_postgresql(client: Client, node: FaultNode, database: str, writer: int) -> tuple[str, int, int]:
    """Count the rows that a PostgreSQL client receives."""
    text = f"SELECT value FROM \"unique\" WHERE writer = 'w{writer}'"
    notices: list[str] = []
    try:
        with psycopg.connect(
            host=node.host,
            port=PGSQL_PORT,
            user="fault",
            dbname=database,
            connect_timeout=4,
            options="-c statement_timeout=4s",
        ) as connection:
            connection.add_notice_handler(lambda notice: notices.append(notice.message_primary or ""))
            values = connection.execute(text).fetchall()
    except psycopg.Error:
        return UNKNOWN, 0, 0
    client.is_warned = any(STALE in notice for notice in notices)
    return OK, len(values), len(values) - len(set(values))


def single(content: bytes) -> int | None:
    """Return the single value of an InfluxQL result, or None if there is none."""
    try:
        return int(json.loads(content)["results"][0]["series"][0]["values"][0][1])
    except (ValueError, KeyError, IndexError, TypeError):
        return None


AT_QUORUM = "InfluxQL at quorum"
WAYS: dict[str, tuple[Count, int]] = {
    "InfluxQL": (by_influxql, 4),
    AT_QUORUM: (at_quorum, 4),
    "SQL": (by_sql, 4),
    "rows in SQL": (by_sql_rows, 3),
    "PostgreSQL": (by_postgresql, 1),
}
"""The counting methods by name, with their selection weights."""
