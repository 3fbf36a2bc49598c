"""Typical queries of home automation software: latest values, names, counts, and the history of one item."""

from __future__ import annotations

import json
from dataclasses import dataclass
from typing import TYPE_CHECKING

from benchmarks.household.data import WEEK_S, item_name

if TYPE_CHECKING:
    from benchmarks.tsbs.generator import Workload

_YEAR_S = 52 * WEEK_S


@dataclass(frozen=True)
class QueryTemplate:
    """A query template. ``{item}`` is replaced with a different numeric item in each repetition."""

    name: str
    statement: str

    def text(self, workload: Workload, turn: int) -> str:
        """Return the statement for repetition number ``turn``."""
        number = (7 + 13 * turn) % workload.hosts
        return self.statement.format(item=item_name(number - 2 if number % 10 > 7 else number))

    def comparable(self, response: bytes) -> bytes:
        """Remove the items without numbers from a result for all items, because InfluxDB 1.x omits them."""
        if not self.statement.endswith("FROM /.*/"):
            return response
        document = json.loads(response)
        for result in document["results"]:
            result["series"] = [one for one in result.get("series", ()) if not one["name"].endswith(("8", "9"))]
        return json.dumps(document).encode()


def household_queries(workload: Workload) -> list[QueryTemplate]:
    """Return the queries for the home automation data set."""

    def since(span_s: int) -> str:
        return f"time >= {workload.end_ns - span_s * 10**9} AND time < {workload.end_ns}"

    return [
        QueryTemplate("latest value of one item", 'SELECT last(value) FROM "{item}"'),
        QueryTemplate("latest value of all items", "SELECT last(value) FROM /.*/"),
        QueryTemplate("latest point of one item, ORDER BY", 'SELECT * FROM "{item}" ORDER BY time DESC LIMIT 1'),
        QueryTemplate("SHOW TAG VALUES", "SHOW TAG VALUES WITH KEY = item"),
        QueryTemplate("SHOW SERIES", "SHOW SERIES"),
        QueryTemplate("SHOW MEASUREMENTS", "SHOW MEASUREMENTS"),
        QueryTemplate("SHOW FIELD KEYS", "SHOW FIELD KEYS"),
        QueryTemplate("count of all items", "SELECT count(value) FROM /.*/"),
        QueryTemplate(
            "daily means of one item over a year",
            f'SELECT mean(value) FROM "{{item}}" WHERE {since(_YEAR_S)} GROUP BY time(1d)',
        ),
        QueryTemplate("raw points of one item over a week", f'SELECT value FROM "{{item}}" WHERE {since(WEEK_S)}'),
    ]


def measurements_queries() -> list[QueryTemplate]:
    """Return the queries for the data set that has many measurements with few points."""
    return [
        QueryTemplate("latest value of all measurements", "SELECT last(value) FROM /.*/"),
        QueryTemplate("count of 10% of the measurements", "SELECT count(value) FROM /^item_.*7$/"),
    ]
