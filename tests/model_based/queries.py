"""The queries that follow each step, with the results that the reference predicts.

The text of a query does not depend on the data, so the same query recurs before and after a change and a stale cache
entry shows as a difference.
"""

from __future__ import annotations

import re
from functools import cached_property, partial
from typing import TYPE_CHECKING, Any, NamedTuple

from tests.model_based.conditions import EVERYTHING, Comparison, Junction, where
from tests.model_based.reference import POLICIES, START, TYPES, WEEK, WEEKS, by_table, field_keys, tag_keys, type_of

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator, Sequence

    from tests.model_based.conditions import Condition
    from tests.model_based.reference import Fields, Key, Points, Tags, Value

DAY = 86_400
Result = dict[tuple[str, "Tags"], list[list[Any]]]
"""Rows by series name and tags. Each InfluxQL row starts with its time in seconds."""

_SPAN = Junction("AND", (Comparison("time", ">=", START + 60), Comparison("time", "<", START + WEEK + 600)))
_ALL_WEEKS = f"time >= {START}s AND time < {START + WEEKS * WEEK}s"
_FILTERS = (
    Comparison("host", "=", "a"),
    Comparison("host", "!~", "^(b|c)$"),
    Comparison("id", "=~", "^[1-3]"),
    Junction("OR", tuple(Comparison("id", "=", value) for value in ("0", "4", "12"))),
    Comparison("state", "=", "ok"),
    Comparison("state", "!=", "ok", "tag"),
    Comparison("status", "!=", "ok"),
    Comparison("value", ">", 4),
    Comparison("value", "=", "fault"),
    Junction("OR", (Comparison("alarm", "=", True), Comparison("host", "=", "b"))),
)


class Query(NamedTuple):
    """``protocol`` selects a client in ``checks``. ``expected`` computes the result only if the query is chosen."""

    protocol: str
    text: str
    expected: Callable[..., Any]


class Table:
    """The points of one measurement in one retention policy, ordered by series and time."""

    def __init__(self, policy: str, name: str, points: Points) -> None:
        self.policy, self.name, self._points = policy, name, points

    @cached_property
    def points(self) -> Points:
        return dict(sorted(self._points.items()))

    @cached_property
    def field_types(self) -> set[tuple[str, str]]:
        return {(name, type_of(value)) for fields in self._points.values() for name, value in fields.items()}

    @cached_property
    def types(self) -> dict[str, str]:
        """The type in which a query returns each field, by field key in alphabetical order."""
        names = sorted({name for name, _ in self.field_types})
        return {name: next(kind for kind in TYPES if (name, kind) in self.field_types) for name in names}

    def value(self, fields: Fields, name: str, kind: str = "") -> Value | None:
        """Return a field in the given type or the table's type; integers convert to floats, other types are null."""
        value = fields.get(name)
        if value is None:
            return None
        kind = kind or self.types[name]
        if type_of(value) == kind:
            return value
        return float(value) if (type_of(value), kind) == ("integer", "float") else None

    def values(self, name: str, kind: str = "") -> Iterator[tuple[Key, Value]]:
        for key, fields in self.points.items():
            value = self.value(fields, name, kind)
            if value is not None:
                yield key, value

    def select(self, columns: Sequence[tuple[str, str]], condition: Condition = EVERYTHING) -> Result:
        """Return the raw rows of each series; ``columns`` are field keys with their casts."""
        result: Result = {}
        for key, fields in self.points.items():
            if condition is EVERYTHING or condition.matches(key, fields, self.types):
                row = [self.value(fields, name, kind) if name in fields else None for name, kind in columns]
                if row.count(None) < len(row):
                    result.setdefault((self.name, key.tags), []).append([key.time, *row])
        return result

    def select_all(self, condition: Condition = EVERYTHING) -> Result:
        return self.select(list(self.types.items()), condition)


class Snapshot:
    """The live points after a step."""

    def __init__(self, points: Points) -> None:
        self._tables = {place: Table(*place, part) for place, part in sorted(by_table(points).items())}
        self.series = {series: key.series for series, key in {key[1:3]: key for key in points}.items()}

    def table(self, policy: str, name: str) -> Table:
        return self._tables.get((policy, name)) or Table(policy, name, {})

    def tables(self, policy: str, pattern: str = "") -> list[Table]:
        return [table for table in self._tables.values() if table.policy == policy and re.search(pattern, table.name)]


def _group(pairs: Iterator[tuple[Any, Any]]) -> dict[Any, list[Any]]:
    groups: dict[Any, list[Any]] = {}
    for group, item in pairs:
        groups.setdefault(group, []).append(item)
    return groups


def _union(results: Iterator[Result]) -> Result:
    return {series: rows for result in results for series, rows in result.items()}


def _host(key: Key) -> Tags:
    return tuple(tag for tag in key.tags if tag[0] == "host")


# --- InfluxQL


def _count(table: Table, name: str) -> Result:
    """Unlike other functions, count() includes the values of every type."""
    count = sum(name in fields for fields in table.points.values())
    return {(table.name, ()): [[0, count]]} if count else {}


def _statistics(table: Table) -> Result:
    groups = _group((_host(key), value) for key, value in table.values("value", "float"))
    return {
        (table.name, tags): [[0, len(values), sum(values), min(values), max(values), sum(values) / len(values)]]
        for tags, values in groups.items()
    }


def _windows(table: Table, width: int, offset_ns: int = 0) -> Result:
    width_ns = width * 10**9
    windows = _group(
        ((key.time * 10**9 - offset_ns) // width_ns * width_ns + offset_ns, value)
        for key, value in table.values("value", "float")
    )
    rows = [[start_ns // 10**9, len(values), sum(values)] for start_ns, values in sorted(windows.items())]
    return {(table.name, ()): rows} if rows else {}


def _edge(table: Table, rows: slice) -> Result:
    return {series: found[rows] for series, found in table.select([("value", "float")]).items()}


def influxql_queries(table: Table) -> list[Query]:
    """The first query reads every field of every point. Queries with a time range cast their fields, because the
    type of a field would otherwise depend on the shards that the range touches."""
    source, number = f"{table.policy}.{table.name}", "value::float"
    windows = f"SELECT count({number}), sum({number}) FROM {source} WHERE {_ALL_WEEKS} GROUP BY"
    casts = [("value", "float"), ("value", "string"), ("value", "boolean")]
    statistics = ", ".join(f"{function}({number})" for function in ("count", "sum", "min", "max", "mean"))
    queries = {
        f"SELECT *::field FROM {source} GROUP BY *": table.select_all,
        f"SELECT {number} FROM {source} WHERE {_SPAN} GROUP BY *": partial(table.select, casts[:1], _SPAN),
        f"SELECT alarm FROM {source} GROUP BY *": partial(table.select, [("alarm", "")]),
        f"SELECT value, status FROM {source} GROUP BY *": partial(table.select, [("value", ""), ("status", "")]),
        f"SELECT count(value) FROM {source}": partial(_count, table, "value"),
        f"SELECT count(alarm) FROM {source}": partial(_count, table, "alarm"),
        f"SELECT {statistics} FROM {source} GROUP BY host": partial(_statistics, table),
        f"{windows} time(1h) fill(none)": partial(_windows, table, 3600),
        f"SELECT first({number}) FROM {source} GROUP BY *": partial(_edge, table, slice(1)),
        f"SELECT last({number}) FROM {source} GROUP BY *": partial(_edge, table, slice(-1, None)),
        f"SELECT {number} FROM {source} GROUP BY * LIMIT 3": partial(_edge, table, slice(3)),
        f"SELECT {number} FROM {source} GROUP BY * ORDER BY time DESC LIMIT 2": partial(
            _edge, table, slice(-1, -3, -1)
        ),
    }
    for name, kind in casts:
        queries[f"SELECT {name}::{kind} FROM {source} GROUP BY *"] = partial(table.select, [(name, kind)])
    for condition in _FILTERS:
        queries[f"SELECT *::field FROM {source}{where(condition)} GROUP BY *"] = partial(table.select_all, condition)
    found = [Query("influxql", text, expected) for text, expected in queries.items()]
    found.append(Query("windows from now", f"{windows} time(1d, now()) fill(none)", partial(_windows, table, DAY)))
    if table.types.get("status") == "string":
        found.append(Query("error", f"SELECT mean(status) FROM {source}", lambda: ["status", "string"]))
    return found


def regex_queries(snapshot: Snapshot, policy: str) -> list[Query]:
    every, some = snapshot.tables(policy), snapshot.tables(policy, "^(room|tank|m1)")
    queries = {
        f"SELECT count(value) FROM {policy}././": lambda: _union(_count(table, "value") for table in every),
        f"SELECT value::float FROM {policy}././ GROUP BY *": lambda: _union(
            table.select([("value", "float")]) for table in every
        ),
        f"SELECT last(value::float) FROM {policy}././ GROUP BY *": lambda: _union(
            _edge(table, slice(-1, None)) for table in every
        ),
        f"SELECT value::string FROM {policy}./^(room|tank|m1)/ GROUP BY *": lambda: _union(
            table.select([("value", "string")]) for table in some
        ),
    }
    return [Query("influxql", text, expected) for text, expected in queries.items()]


# --- one tag value


def tag_value_totals(table: Table, tag: str, values: Sequence[str], database: str) -> Query:
    """Return a query about some values of a tag, whose result downsampling does not change."""
    condition = f"= '{values[0]}'" if len(values) == 1 else f"=~ /^({'|'.join(values)})$/"
    source = f"{database}.{table.policy}.{table.name}"
    found = [number for key, number in table.values("value", "float") if dict(key.tags).get(tag) in values]
    return Query(
        "influxql",
        f"SELECT count(value::float), sum(value::float) FROM {source} WHERE {tag}::tag {condition}",
        lambda: {(table.name, ()): [[0, len(found), sum(found)]]} if found else {},
    )


def tag_value_queries(table: Table, tag: str, value: str, points: Points) -> list[Query]:
    """Return a query about one tag value for each protocol. The first query reads all of the value's points.

    ``points`` are those of the whole database, because SHOW SERIES lists all retention policies.
    """
    source, condition = f"{table.policy}.{table.name}", Comparison(tag, "=", value, "tag")
    keys = [key for key in table.points if (tag, value) in key.tags]
    matchers = f"{table.policy} {START} {START + WEEKS * WEEK} __name__={table.name} {tag}={value}"
    found = [
        Query(
            "influxql",
            f"SELECT *::field FROM {source} WHERE {condition} GROUP BY *",
            partial(table.select_all, condition),
        ),
        Query("remote read", matchers, partial(table.select, [("value", "float")], condition)),
    ]
    everywhere = {key: fields for key, fields in points.items() if key.measurement == table.name}
    if tag not in field_keys(everywhere):
        series = [("", key.series) for key in everywhere if (tag, value) in key.tags]
        rest = f"FROM {source} WHERE {tag} = '{value}'"
        found.append(Query("show", f"SHOW SERIES {rest}", partial(_listing, series)))
        found.append(Query("sql", f"SELECT time_ns {rest}", lambda: [[key.time * 10**9] for key in keys]))
    return found


# --- SHOW


def _listing(rows: Iterator[tuple[Any, ...]]) -> Result:
    """Group distinct rows by their first element, which is the series name."""
    return _group(((name, ()), list(row)) for name, *row in sorted(set(rows)))


def show_queries(snapshot: Snapshot, policies: Sequence[str]) -> list[Query]:
    """Measurements, series and tags are listed across retention policies; field keys are listed for one."""
    series = snapshot.series
    tags = {(name, *tag) for name, tags in series for tag in tags}
    queries = {
        "SHOW MEASUREMENTS": lambda: _listing(("measurements", name) for name, _ in series),
        "SHOW SERIES": lambda: _listing(("", key) for key in series.values()),
        "SHOW SERIES WHERE host = 'a'": lambda: _listing(
            ("", key) for (_, tags), key in series.items() if ("host", "a") in tags
        ),
        "SHOW TAG KEYS": lambda: _listing(tag[:2] for tag in tags),
        "SHOW TAG VALUES WITH KEY IN (host, id, state)": lambda: _listing(
            tag for tag in tags if tag[1] in ("host", "id", "state")
        ),
    }
    for policy in policies:
        source = "" if policy == POLICIES[0] else f" FROM {policy}././"
        queries[f"SHOW FIELD KEYS{source}"] = lambda policy=policy: _listing(
            (table.name, *pair) for table in snapshot.tables(policy) for pair in table.field_types
        )
    return [Query("show", text, expected) for text, expected in queries.items()]


# --- SQL


def sql_queries(table: Table) -> list[Query]:
    """The first query counts the rows and the values of a sparse column. Results are compared in any order."""
    if not table.points:
        return []
    source, points = f"{table.policy}.{table.name}", table.points
    fields = [name for name in ("alarm", "status", "state", "n", "value", "f1") if name in table.types]
    fields = fields or list(table.types)[:1]
    tags = sorted(tag_keys(points) & {"host", "id", "state"} - table.types.keys())
    sparse = fields[0]

    def rows(tags: Sequence[str], names: Sequence[str], condition: Condition = EVERYTHING) -> list[list[Any]]:
        return [
            [key.time * 10**9, *map(dict(key.tags).get, tags), *(table.value(values, name) for name in names)]
            for key, values in points.items()
            if condition.matches(key, values, ())
        ]

    span = f"time_ns >= {(START + 60) * 10**9} AND time_ns < {(START + WEEK + 600) * 10**9}"
    queries = {
        f"SELECT count(*), count({sparse}) FROM {source}": lambda: [[len(points), len(list(table.values(sparse)))]],
        f"SELECT count(*) FROM {source}": lambda: [[len(points)]],
        f"SELECT time_ns, {', '.join(tags + fields)} FROM {source}": partial(rows, tags, fields),
        f"SELECT time_ns, {sparse} FROM {source}": partial(rows, [], [sparse]),
        f"SELECT time_ns, {fields[-1]} FROM {source} WHERE {span}": partial(rows, [], fields[-1:], _SPAN),
        f"SELECT time_ns FROM {source} WHERE {sparse} IS NULL": lambda: [
            [time_ns] for time_ns, value in rows([], [sparse]) if value is None
        ],
    }
    if "host" in tags:
        queries[f"SELECT time_ns, {sparse} FROM {source} WHERE host = 'a'"] = partial(rows, [], [sparse], _FILTERS[0])
    if table.types.get("value") in ("float", "integer"):
        aggregates = "count(value), sum(value)::double, max(value)"

        def summary(group: Sequence[Value | None]) -> list[Any]:
            values = [value for value in group if value is not None]
            return [len(values), sum(values) if values else None, max(values, default=None)]

        queries[f"SELECT {aggregates} FROM {source}"] = lambda: [summary([value for _, value in table.values("value")])]
        if "host" in tags:
            queries[f"SELECT host, {aggregates} FROM {source} GROUP BY host"] = lambda: [
                [host, *summary(group)]
                for host, group in _group((host, value) for _, host, value in rows(["host"], ["value"])).items()
            ]
    return [Query("sql", text, expected) for text, expected in queries.items()]


# --- Prometheus remote read


def remote_read_queries(snapshot: Snapshot, policy: str) -> list[Query]:
    """The text is the retention policy, the first and last second, and label matchers."""

    def samples(pattern: str, condition: Condition) -> Result:
        return _union(table.select([("value", "float")], condition) for table in snapshot.tables(policy, pattern))

    every, span = f"{policy} {START} {START + WEEKS * WEEK}", f"{policy} {START + 60} {START + WEEK + 599}"
    queries = {
        f"{every} __name__=~.+": partial(samples, "", EVERYTHING),
        f"{span} __name__=pump": partial(samples, "^pump$", _SPAN),
        f"{every} __name__=~pump|room host=a": partial(samples, "^(pump|room)$", _FILTERS[0]),
        f"{every} __name__=~.+ state!=ok": partial(samples, "", Comparison("state", "!=", "ok", "tag")),
    }
    return [Query("remote read", text, expected) for text, expected in queries.items()]
