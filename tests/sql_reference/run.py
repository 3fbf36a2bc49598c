"""Sends random statements to real daemons and to plain DuckDB, and compares the results."""

from __future__ import annotations

import json
import math
import random
from collections import Counter
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Any, NamedTuple

import duckdb
import pyarrow as pa

from tests.model_based.system import DATABASE, running_system
from tests.model_based.thresholds import choose_thresholds
from tests.sql_reference.data import Table, new_tables
from tests.sql_reference.statements import Statement, random_statement, reference_name

if TYPE_CHECKING:
    from collections.abc import Sequence
    from pathlib import Path

    from tests.model_based.system import Node, System

_STATEMENTS_PER_CHANGE = 100
_SHOWN_ROWS = 4
_HIDDEN = ("time_ns", "s::integer")
"""Columns with these name prefixes exist only in statements that reference them."""


class Result(NamedTuple):
    names: list[str]
    types: list[str]
    rows: list[tuple[Any, ...]]


@dataclass
class Report:
    """``counts`` counts statements by outcome; ``aggregates`` and ``limits`` ran without a full row scan."""

    counts: Counter[str] = field(default_factory=Counter)
    differences: list[str] = field(default_factory=list)


def run(seed: int, nodes: int, count: int, root: Path) -> Report:
    """Compare ``count`` statements. The data changes after every hundred."""
    chance, tables, report = random.Random(seed), new_tables(), Report()
    # With the real thresholds, scans of tables this small ignore a pushed-down limit and always read a cached copy.
    thresholds = choose_thresholds("real", seed) | {"scan.scan": {"_MAX_ROWS_FOR_FULL_EDGE_READ": 0}}
    if seed % 4 >= 2:
        thresholds["reading.shard_set"] = {"_MAX_CACHED_MEASUREMENT_CELLS": 0}
    with running_system(root, nodes, thresholds, seed, []) as system, duckdb.connect() as reference:
        replicas = min(nodes, chance.choice((1, 2)))
        system.execute(system.nodes[0], f"CREATE DATABASE {DATABASE} WITH REPLICATION {replicas} NAME autogen")
        reference.execute("SET threads = 1; ATTACH ':memory:' AS d; CREATE SCHEMA d.public; USE d.public")
        reference.execute(
            "CREATE TEMP MACRO date_bin(width, moment, origin) AS CASE "
            "WHEN time_bucket(width, origin, origin) = origin THEN time_bucket(width, moment, origin) "
            # The only interval of months in the statements is one month.
            "ELSE list_max([start FOR start IN [origin + to_months(date_sub('month', origin, moment) + shift) "
            "FOR shift IN [-2, -1, 0, 1]] IF start <= moment]) END"
        )
        reference.execute(
            "CREATE TEMP MACRO time_bucket(width, moment) AS system.main.time_bucket(width, moment), "
            "(width, moment, origin) AS system.main.time_bucket(width, moment, origin), "
            # DSDB casts a TIMESTAMP to TIMESTAMPTZ if there is a zone, whereas DuckDB finds no matching function.
            "(width, moment TIMESTAMPTZ, zone VARCHAR) AS system.main.time_bucket(width, moment, zone)"
        )
        _change(chance, system, tables, points=400, flush=True)
        for number in range(count):
            if number % _STATEMENTS_PER_CHANGE == 0:
                _change(chance, system, tables, points=150, flush=number > 0 and chance.random() < 0.4)
                _load(reference, tables)
            statement = random_statement(chance, tables)
            node = chance.choice(system.nodes)
            if problem := _compare(statement, node, reference, report.counts):
                report.differences.append(
                    f"seed {seed}, {nodes} nodes, statement {number + 1} at {node}, "
                    f"tz={statement.zone}, parameters {statement.parameters}:\n  {statement.text}\n  {problem}"
                )
    return report


def _change(chance: random.Random, system: System, tables: Sequence[Table], *, points: int, flush: bool) -> None:
    for node in system.nodes:
        node.disconnect()  # before the daemon closes an idle connection
    _write(chance.choice(system.nodes), [line for table in tables for line in table.write(chance, points)])
    for table in tables:
        system.execute(chance.choice(system.nodes), table.delete(chance))
    lines = [line for table in tables for line in table.write(chance, 20) + table.write_every_column(chance)]
    _write(chance.choice(system.nodes), lines)
    for node in system.nodes if flush else ():
        system.maintain(node, "flush")
        if chance.random() < 0.3:
            system.maintain(node, "merge")


def _write(node: Node, lines: Sequence[str]) -> None:
    status, body = node.send("POST", "/write", "\n".join(lines).encode(), consistency="all")
    assert status == 204, body


def _load(reference: duckdb.DuckDBPyConnection, tables: Sequence[Table]) -> None:
    """Build native tables from the model. The schema ``hidden`` has them with the columns that ``*`` omits."""
    reference.execute("ATTACH IF NOT EXISTS ':memory:' AS hidden; CREATE SCHEMA IF NOT EXISTS hidden.public")
    for table in tables:
        columns = {reference_name(name) if name in ("Host", "V") else name: one for name, one in table.columns()}
        for database, more in (("d", {}), ("hidden", dict(table.hidden_columns()))):
            reference.register("model", pa.table(columns | more))
            reference.execute(f"CREATE OR REPLACE TABLE {database}.public.{reference_name(table.name)} AS FROM model")
    reference.unregister("model")


def _compare(statement: Statement, node: Node, reference: duckdb.DuckDBPyConnection, counts: Counter[str]) -> str:
    """Return a description of the difference, or an empty string."""
    before = _reads(node)
    found, expected = _query(node, statement), _query_reference(reference, statement)
    reads = _reads(node) - before
    counts["statements"] += 1
    if isinstance(found, str) and isinstance(expected, str) and found.startswith("400"):
        counts["rejected by both"] += 1
        return ""
    if isinstance(found, str) or isinstance(expected, str):
        return "\n  ".join(
            f"{name}: {one if isinstance(one, str) else f'{len(one.rows)} rows'}"
            for name, one in (("DSDB", found), ("DuckDB", expected))
        )
    if not reads["scans"]:
        counts.update(aggregates=bool(reads["aggregates"]), limits=bool(reads["limitedScans"]))
    if (found.names, found.types) != (expected.names, expected.types):
        return f"columns of DSDB: {found[:2]}\n  columns of DuckDB: {expected[:2]}"
    extra, missing = Counter(found.rows) - Counter(expected.rows), Counter(expected.rows) - Counter(found.rows)
    if extra or missing:
        return "\n  ".join(
            f"{rows.total()} rows only in {name}: {list(rows)[:_SHOWN_ROWS]}"
            for name, rows in (("DSDB", extra), ("DuckDB", missing))
        )
    return "the rows are in a different order" if statement.ordered and found.rows != expected.rows else ""


def _reads(node: Node) -> Counter[str]:
    _, body = node.send("GET", "/query", q="SHOW STATS FOR 'rowReads'")
    (series,) = json.loads(body)["results"][0]["series"]
    return Counter(dict(zip(series["columns"], series["values"][0], strict=True)))


def _query(node: Node, statement: Statement) -> Result | str:
    parameters = {"params": json.dumps(statement.parameters)} if statement.parameters else {}
    status, body = node.send("POST", "/sql", statement.text.encode(), format="arrow", tz=statement.zone, **parameters)
    if status != 200:
        return f"{status} {body.decode()}"
    with pa.ipc.open_stream(body) as reader:
        return _result(reader.read_all())


def _query_reference(reference: duckdb.DuckDBPyConnection, statement: Statement) -> Result | str:
    database = "hidden" if any(name in statement.template for name in _HIDDEN) else "d"
    reference.execute(f"USE {database}.public; SET TimeZone = '{statement.zone}'")
    try:
        return _result(reference.sql(statement.reference_text, params=statement.parameters or None).to_arrow_table())
    except (duckdb.Error, OSError) as error:
        return str(error)


def _result(table: Any) -> Result:
    names: list[str] = []
    for name in table.column_names:  # Arrow responses number the names that repeat
        numbered = (f"{name}_{number}" if number else name for number in range(table.num_columns))
        names.append(next(one for one in numbered if one not in names))
    # Python cannot represent every timestamp.
    columns = [one.cast(pa.int64()) if pa.types.is_timestamp(one.type) else one for one in table.columns]
    rows = zip(*([_comparable(value) for value in column.to_pylist()] for column in columns), strict=True)
    return Result(names, [str(column.type) for column in table.columns], list(rows))


def _comparable(value: object) -> object:
    """Round floats, because DuckDB divides with extended precision in an average of integers."""
    if isinstance(value, float):
        return "NaN" if math.isnan(value) else float(f"{value:.13g}")
    return value
