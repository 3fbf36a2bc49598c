"""Random SQL statements, most of them on either side of the boundary of a pushdown rule.

Every statement has exactly one correct result, apart from the row order. Statements with samples or volatile functions
return only what does not depend on chance. ``<Host>`` stands for a name that must be matched by its exact spelling.
"""

from __future__ import annotations

import re
from datetime import UTC, datetime, timedelta
from typing import TYPE_CHECKING, NamedTuple

from tests.sql_reference.data import SECOND_NS, TAG_VALUES

if TYPE_CHECKING:
    import random
    from collections.abc import Sequence

    from tests.sql_reference.data import Table

ZONES = (
    "Europe/Berlin",
    "America/New_York",
    "Asia/Kathmandu",
    "Australia/Lord_Howe",
    "America/St_Johns",
    "Africa/Monrovia",
    "Europe/Amsterdam",
    "Pacific/Chatham",
)
_EXACT_NAME = re.compile(r"<(\w+)>")
_OTHER_CASE = re.compile(r"(?<!<)\b(V|HOST)\b")
_PARTS = ("second", "minute", "hour", "day", "week", "month", "quarter", "year", "millisecond", "decade")
_WIDTHS = (
    *("INTERVAL 5 MINUTE", "INTERVAL '7 minutes'", "INTERVAL '90 seconds'", "INTERVAL 1 HOUR", "INTERVAL '5 hours'"),
    *("INTERVAL '1 day'", "INTERVAL 2 DAY", "INTERVAL '1 week'", "INTERVAL '1 month'", "INTERVAL '1.5 hours'"),
    *("INTERVAL '1 hour 10 minutes'", "INTERVAL '1500 ms'", "to_minutes(abs(-7) + 4)", "'300.000s'::INTERVAL"),
)
_SHIFTS = ("INTERVAL '1 day'", "INTERVAL 6 HOUR", "INTERVAL '-7 minutes'", "INTERVAL '1 month'", "INTERVAL '5 ms'")
_ORIGINS = ("TIMESTAMPTZ '2001-01-01'", "TIMESTAMPTZ '1900-01-01'", "TIMESTAMPTZ '2020-02-03 00:01:02'")
_COMPARISONS = ("=", "<>", "<", "<=", ">", ">=")


class Statement(NamedTuple):
    """``ordered``: the order of the rows is part of the result."""

    template: str
    zone: str
    parameters: list[object]
    ordered: bool

    @property
    def text(self) -> str:
        return _EXACT_NAME.sub(r'"\1"', self.template)

    @property
    def reference_text(self) -> str:
        """DuckDB ignores case, so the reference has other names for what differs only in case."""
        return _EXACT_NAME.sub(lambda found: reference_name(found[1]), self.template)


def reference_name(name: str) -> str:
    return name if name.islower() else f"{name}_upper"


def random_statement(chance: random.Random, tables: Sequence[Table]) -> Statement:
    generator = _Generator(chance, tables)
    forms = {
        generator.aggregate: 10,
        generator.nested: 3,
        generator.shadowed: 1.5,
        generator.newest: 3,
        generator.rows: 2,
        generator.volatile: 0.7,
    }
    text = chance.choices(list(forms), list(forms.values()))[0]()
    if "<Twins>" in text and _OTHER_CASE.search(text):
        return random_statement(chance, tables)  # docs/reference/sql.md lists this as an error
    zone = chance.choice(ZONES) if chance.random() < 0.35 else "UTC"
    return Statement(text, zone, generator.parameters, generator.ordered)


class _Generator:
    def __init__(self, chance: random.Random, tables: Sequence[Table]) -> None:
        self._chance = chance
        self._tables = tables
        self.parameters: list[object] = []
        self.ordered = False
        self._table = tables[0]
        self._qualifier = ""
        self._is_plain = self._maybe(0.5)
        """Whether to prefer the forms that can be pushed down."""

    def _pick(self, *choices: str) -> str:
        return self._chance.choice(choices)

    def _maybe(self, probability: float) -> bool:
        return self._chance.random() < probability

    def _unusual(self, probability: float) -> bool:
        return not self._is_plain and self._maybe(probability)

    # --- names

    def _source(self) -> str:
        """Choose the table for the following expressions, and return it as written after FROM."""
        table = self._table = self._chance.choices(self._tables, (5, 3, 2, 1, 0.5))[0]
        name = f"<{table.name}>" if table.name.lower() == "twins" else self._pick(*[table.name] * 3, table.name.upper())
        source, self._qualifier = self._chance.choice(
            [(name, "")] * 5
            + [(name, f"{name}."), (f"{name} c", "c."), (f"{name} AS c", ""), (f"public.{name}", f"public.{name}.")]
        )
        return source

    def _column(self, name: str) -> str:
        if self._table.twins and name in ("host", "v"):
            return f"{self._qualifier}<{self._pick(name, name.capitalize())}>"
        return self._qualifier + self._pick(*[name] * 5, f'"{name}"', name.upper(), f'"{name.lower()}"')

    def _tag(self) -> str:
        return self._column(self._pick("host", "host", "rack", "Zone"))

    def _number(self) -> str:
        if self._table.changes and self._maybe(0.3):
            return self._qualifier + self._pick("s", "s", '"s::integer"')
        return self._column(self._pick("v", "v", "v", "n", "n", "Rare"))

    def _string(self) -> str:
        return self._qualifier + '"s::string"' if self._table.changes else self._column("s")

    def _value(self, value: str | float) -> str:
        if self._maybe(0.15):
            self.parameters.append(value)
            return f"${len(self.parameters)}"
        return "'" + value.replace("'", "''") + "'" if isinstance(value, str) else str(value)

    def _allows_star(self, where: str) -> bool:
        """Return False if ``*`` would select other columns in the reference, which has all hidden columns or none."""
        return not self._table.twins and not (self._table.changes and ("s::integer" in where or "time_ns" in where))

    # --- conditions

    def _instant_ns(self) -> int:
        if self._maybe(0.6):
            return self._chance.choice(list(self._table.points))[1]
        return self._chance.choice(self._table.centres) + self._chance.randint(-8, 8) * 900 * SECOND_NS

    def _instant(self) -> str:
        moment = datetime(1970, 1, 1, tzinfo=UTC) + timedelta(microseconds=self._instant_ns() // 1_000)
        local = moment.replace(tzinfo=None).isoformat(" ")
        if self._maybe(0.5):
            return self._value(moment.isoformat())
        return self._pick(
            f"'{local}'",
            f"TIMESTAMP '{local}'",
            f"TIMESTAMPTZ '{local}+05:45'",
            f"DATE '{moment.date()}'",
            f"TIMESTAMPTZ '{local}' - INTERVAL 90 MINUTE",
            f"TIMESTAMP_NS '{moment:%Y-%m-%d %H:%M:%S.%f}500'::TIMESTAMPTZ",
            f"to_timestamp({int(moment.timestamp())})",
            self._pick("now()", "current_date", "'infinity'", "'-infinity'", "'0001-01-01'", "'12000-01-01'", "NULL"),
        )

    def _time_condition(self) -> str:
        time = self._column("time")
        match self._chance.randrange(7) if self._unusual(1) else self._chance.choice((0, 1, None, None, None)):
            case 0:
                return f"{time} BETWEEN {self._instant()} AND {self._instant()}"
            case 1:
                return f"{self._qualifier}time_ns {self._pick(*_COMPARISONS)} {self._instant_ns()}"
            case 2:
                truncated = self._pick(f"{time}::DATE", f"date_trunc('hour', {time})", f"{time}::TIMESTAMP")
                return f"{truncated} {self._pick(*_COMPARISONS)} {self._instant()}"
        return f"{time} {self._pick('>', '>=', '<', '<=', *_COMPARISONS)} {self._instant()}"

    def _tag_condition(self) -> str:
        name = self._pick("host", "host", "rack", "Zone")
        tag, values = self._column(name), (*TAG_VALUES[name], "", "none")
        match self._chance.randrange(8) if self._unusual(1) else self._chance.choice((0, 2, 4, None, None)):
            case 0 | 1:
                listed = [self._value(self._pick(*values)) for _ in range(self._chance.randint(1, 7))]
                return f"{tag} {self._pick('IN', 'IN', 'NOT IN')} ({', '.join(listed + ['NULL'] * self._maybe(0.15))})"
            case 2:
                return f"{tag} IS {self._pick('NULL', 'NOT NULL')}"
            case 3:
                operator = self._pick(*_COMPARISONS, "IS DISTINCT FROM", "IS NOT DISTINCT FROM")
                return f"{tag} {operator} {self._value(self._pick(*values))}"
            case 4:
                return f"{tag} " + self._pick(
                    "LIKE 'web%'", "LIKE '%e%'", "ILIKE 'b'", "NOT LIKE '_'", "SIMILAR TO '.'"
                )
            case 5:
                wrapped = self._pick(f"lower({tag})", f"coalesce({tag}, 'b')", f"{tag} COLLATE nocase", f"{tag}[1]")
                return f"{wrapped} = 'b'"
        return f"{tag} {self._pick('=', '=', '<>')} {self._value(self._pick(*values))}"

    def _field_condition(self) -> str:
        number, operator = self._number(), self._pick(*_COMPARISONS)
        match self._chance.randrange(10) if self._unusual(1) else None:
            case 0:
                return f"{self._column(self._pick('v', 'n', 's', 'ok'))} IS {self._pick('NULL', 'NOT NULL')}"
            case 1:
                return f"{self._string()} {operator} {self._pick(*map(repr, ('', 'up', 'true', '7')))}"
            case 2:
                return self._pick("", "NOT ") + self._column("ok")
            case 3:
                return f"{number} {operator} '{self._pick('NaN', 'Infinity', '-Infinity')}'::DOUBLE"
            case 4:
                return f"{self._column('big')} {operator} {2**62 + 4}{self._pick('', '', '::DOUBLE', '000')}"
            case 5:
                return f"{number} " + self._pick("BETWEEN 0 AND 40.5", "IN (1, 2, 3, 7, 20.5)", "NOT IN (1, 5)")
            case 6:
                return self._pick(f"{number}::INTEGER", f"{number} + 1", f"abs({number})") + f" {operator} 20"
            case 7:
                return f"{number} {operator} {self._number()}"
        values = (0, 7, 30) if self._is_plain else (0, 7, 30, -10.5, 20.25, 0.9)
        return f"{number} {operator} {self._value(self._chance.choice(values))}"

    def _condition(self, depth: int = 0) -> str:
        if depth < 2 and self._unusual(0.3):
            both = f"({self._condition(depth + 1)} {self._pick('OR', 'OR', 'AND')} {self._condition(depth + 1)})"
            return self._pick("", "", "NOT ") + both
        if self._unusual(0.02):  # a long chain, as dashboards generate for a variable with many values
            column, quote = self._chance.choice(((self._column("rack"), "'"), (self._column("n"), "")))
            return "(" + " OR ".join(f"{column} = {quote}{number}{quote}" for number in range(2, 800, 2)) + ")"
        return self._chance.choice((self._time_condition, self._tag_condition, self._field_condition))()

    def _where(self) -> str:
        conditions = [self._condition() for _ in range(self._chance.choice((0, 0, 0, 1, 1, 1, 2, 3)))]
        return " WHERE " + " AND ".join(conditions) if conditions else ""

    # --- groups and aggregates

    def _moment(self) -> str:
        moment = self._column("time")
        while self._maybe(0.25):
            moment = self._pick(
                f"CAST({moment} AS {self._pick('TIMESTAMP', 'TIMESTAMPTZ', 'TIMESTAMP_S', 'TIMESTAMP(3)')})",
                f"({moment} AT TIME ZONE '{self._pick('UTC', *ZONES)}')",
                f"({moment} {self._pick('+', '-')} {self._pick(*_SHIFTS)})",
            )
        return moment

    def _time_key(self) -> str:
        moment, width = self._moment(), self._pick(*_WIDTHS[: 9 if self._is_plain else None])
        part = self._pick("hour", "minute", "dow", "day", "year", "second", "timezone")
        third = self._pick(*_SHIFTS, *_ORIGINS, *(f"'{zone}'" for zone in ZONES[:5]))
        return self._pick(
            f"date_trunc('{self._pick(*_PARTS)}', {moment})",
            f"date_trunc('{self._pick('hour', 'day')}', {moment})",
            f"time_bucket({width}, {moment})",
            f"time_bucket({width}, {moment}, {third})",
            f"date_bin({width}, {moment}, {self._pick(*_ORIGINS)})",
            f"CAST({moment} AS DATE)",
            f"extract({part} FROM {moment})",
            f"floor(extract(epoch FROM {moment}) / {self._pick('300', '7', '3600', '604800', '0.5')}) * 300",
            f"floor(extract(minute FROM {moment}) / {self._pick('5', '7', '20')})",
            self._pick(f"hour({moment})", f"strftime({moment}::DATE, '%Y-%m')", f"{moment}::TIMESTAMP::TIME", moment),
        )

    def _key(self) -> str:
        if self._maybe(0.45):
            return self._time_key()
        tag = self._tag()
        if not self._unusual(0.5):
            return tag
        return self._pick(
            f"upper({tag})",
            f"coalesce({tag}, 'a')",
            f"TRY_CAST({tag} AS INTEGER)",
            f"{tag} || {self._tag()}",
            f"CASE {tag} WHEN 'a' THEN 1 WHEN 'b' THEN 2 END",
            f"{tag} IS NULL",
            self._column("ok"),
            f"{self._number()} > 10",
        )

    def _call(self) -> str:
        number = self._number()
        if self._unusual(0.15):
            return self._pick(
                f"count(DISTINCT {self._pick(number, self._tag())})",
                f"sum(DISTINCT {number})",
                f"count({self._tag()})",
                f"count(*) FILTER ({self._tag()} = 'a')",
                f"sum({self._pick('1', f'{number} * 2', f'{number}::INTEGER')})",
                f"count({self._pick('NULL', f'{number} > 0')})",
                f"median({number})",
                f"length(max({self._string()}))",
                f"epoch(max({self._column('time')}))",
                f"({number}).sum()",
                f"sum(count({number})) OVER ()",
            )
        if self._maybe(0.25):
            counted = self._pick("*", "*", "*", "1", self._column("time"), self._column("s"), self._column("ok"))
            return f"count({counted})"
        if self._unusual(0.1):
            return f"{self._pick('sum', 'min', 'max')}({self._column('big')})"
        return f"{self._pick('count', 'sum', 'avg', 'min', 'max', 'mean', 'SUM')}({number})"

    def _measure(self) -> str:
        call = self._call()
        if not self._unusual(0.5):
            return call
        return self._pick(
            f"round({call}, 1)",
            f"{call} / 4",
            f"coalesce({call}, -1)",
            f"{call}::DOUBLE - {self._call()}",
            f"CASE WHEN {call} > 10 THEN 'é' END",
            f"{call} IS NULL",
            f"typeof({call})",
        )

    def _grouped(self, source: str, keys: Sequence[str], measures: Sequence[str], aliases: Sequence[str]) -> str:
        items = [f"{one} AS {alias}" if alias else one for one, alias in zip([*keys, *measures], aliases, strict=True)]
        text = f"SELECT {', '.join(items)} FROM {source}{self._where()}"
        if keys:
            listed, numbers = ", ".join(keys), ", ".join(str(number + 1) for number in range(len(keys)))
            named = ", ".join(alias or key for key, alias in zip(keys, aliases, strict=False))
            unusual = self._pick(
                f"ROLLUP ({listed})",
                f"CUBE ({listed})",
                f"{listed}, {self._key()}",
                f"{listed}, {keys[0]}",
                f"GROUPING SETS (({keys[0]}), ({listed}))",
            )
            everything = numbers if any("OVER" in one for one in measures) else "ALL"
            text += f" GROUP BY {self._pick(everything, everything, listed, numbers, named, unusual, unusual)}"
        if self._maybe(0.15):
            subject = self._pick(f"count({self._number()})", "count(*)", aliases[-1] or "max(n)")
            text += f" HAVING {subject} {self._pick('IS NULL', 'IS NOT NULL', '= 0', '> 2')}"
        return text

    # --- statements

    def aggregate(self) -> str:
        source = self._source()
        keys = [self._key() for _ in range(self._chance.choice((0, 1, 1, 1, 2, 2, 3)))]
        measures = [self._measure() for _ in range(self._chance.choice((1, 1, 2, 3)))]
        aliases = [self._pick("", f"c{number}") for number in range(len(keys) + len(measures))]
        if self._table.twins or "<" in source:
            aliases = [f"c{number}" for number in range(len(aliases))]
        elif self._maybe(0.2):  # an alias that is also the name of a column or of the table
            aliases[self._chance.randrange(len(aliases))] = self._pick("time", "time", "v", "n", "host", "cpu")
        if aliases[-1] and self._maybe(0.1):  # a lateral alias
            measures, aliases = [*measures, f"{aliases[-1]} IS NULL"], [*aliases, "missing"]
        text = self._grouped(source, keys, measures, aliases)
        if self._maybe(0.05):
            text = text.replace("SELECT", "SELECT DISTINCT", 1)
        elif self._maybe(0.4):
            self.ordered = True
            first = self._pick(*keys, f"max({self._number()})", "count(*)", *filter(None, aliases))
            numbers = ", ".join(str(number + 1) for number in range(len(aliases)))
            text += " ORDER BY " + self._pick("ALL", f"{first} {self._pick('', 'DESC', 'NULLS FIRST')}, {numbers}")
            text += self._pick("", "", " LIMIT 5", " LIMIT 3 OFFSET 2")
        return text

    def _summary(self, *, by_time: bool = False) -> str:
        """Return a grouped SELECT with the columns ``k`` and ``m``."""
        source = self._source()
        key = f"date_trunc('{self._pick('hour', 'day')}', {self._column('time')})" if by_time else self._tag()
        return self._grouped(source, [key], [self._call()], ["k", "m"])

    def nested(self) -> str:
        by_time = self._maybe(0.4)
        first = self._summary(by_time=by_time)
        match self._chance.randrange(9):
            case 0:
                return f"SELECT count(*), max(m), min(k) FROM ({first})"
            case 1:
                bound = self._instant() if by_time else self._value(self._pick("a", "b", "2"))
                return f"WITH g AS ({first}) SELECT * FROM g WHERE k {self._pick(*_COMPARISONS)} {bound}"
            case 2:
                join = self._pick("JOIN", "LEFT JOIN", "FULL JOIN")
                second = self._summary(by_time=by_time)
                return f"SELECT a.k, a.m, b.m AS other FROM ({first}) a {join} ({second}) b USING (k)"
            case 3:
                operation = self._pick("UNION ALL", "UNION ALL BY NAME")
                return f"({first}) {operation} ({self._summary(by_time=by_time)})"
            case 4:  # the join hands a filter to the scan
                source = self._source()
                joined = self._column("time") if by_time else self._tag()
                return (
                    f"SELECT count(*) AS c, sum({self._number()}) AS s FROM {source} JOIN ({first}) g ON {joined} = k"
                )
            case 5:
                return f"SELECT k, (SELECT max(n) FROM cpu) AS top, (SELECT count(*) FROM history) FROM ({first})"
            case 6:  # correlated
                inner = self._pick("sum(n)", "count(*)", "max(n) + g.m", "count(*) + g.m")
                condition = "time > k" if by_time else "host = k"
                return f"SELECT k, (SELECT {inner} FROM cpu WHERE {condition}) AS x FROM ({first}) g"
            case 7:  # the generated column name is visible
                inner = "(SELECT rack, max(n), count(*) FROM cpu GROUP BY rack) r"
                selected = self._pick("r.*", "to_json(r) AS j", '"max(n)"', "COLUMNS('count')")
                return f"SELECT {selected} FROM {inner}, (SELECT count(*) AS total FROM ({first}))"
        return f"WITH g AS ({first}) SELECT a.k, a.m FROM g a WHERE a.m = (SELECT max(m) FROM g)"

    def shadowed(self) -> str:
        """Return a statement in which a name does not mean the stored table or column."""
        self._table, self._qualifier = self._tables[0], ""
        selected, tail = self._chance.choice(
            (
                ("sum(v), count(*)", ""),
                ("host, max(v), count(n)", " GROUP BY host"),
                ("time::DATE AS day, avg(n)", " GROUP BY 1"),
                ("time", " ORDER BY time DESC LIMIT 4"),
            )
        )
        changed = "time - INTERVAL 1 HOUR * n AS time, rack AS host, n * 2 AS v, n"
        match self._chance.randrange(6):
            case 0:
                return f"WITH cpu AS (SELECT * FROM cpu{self._where()}) SELECT {selected} FROM cpu{tail}"
            case 1:
                return f"WITH CPU AS (SELECT {changed} FROM history) SELECT {selected} FROM cpu{tail}"
            case 2:
                return f"WITH cpu AS (SELECT {changed} FROM history) SELECT {selected} FROM public.cpu{tail}"
            case 3:
                inner = f"(WITH cpu AS (SELECT {changed} FROM cpu) SELECT {selected} FROM cpu{tail})"
                return f"{inner} UNION ALL (SELECT {selected} FROM cpu{tail})"
            case 4:
                return f"SELECT {selected} FROM cpu c (time, host, rack, zone, v, big, n, ok, s, rare){tail}"
        return f"SELECT {selected} FROM (SELECT {changed} FROM cpu) cpu{tail}"

    def newest(self) -> str:
        source, self.ordered = self._source(), True
        time, direction = self._column("time"), self._pick("DESC", "DESC", "ASC", "")
        conditions = [f"{self._column('host')} = {self._value('a')}"] if self._maybe(0.3) else []
        if self._maybe(0.4):
            conditions.append(f"{self._column('time')} {self._pick('<', '<=', '>', '>=')} {self._instant()}")
        if self._maybe(0.25):
            conditions.append(self._condition())
        where = " WHERE " + " AND ".join(conditions) if conditions else ""
        selected = f"{time} AS t"
        if self._table.unique_times:
            selected += f", {self._number()} AS x, {self._string()} AS y"
            if self._allows_star(where) and self._maybe(0.4):
                moved = "to_timestamp(-epoch(time))"
                selected = self._pick("*", "*", "* EXCLUDE (v)", f"* REPLACE ({moved} AS time)", f"{moved} AS time, n")
        if self._maybe(0.35):
            tag = self._tag()
            order = f"{tag}, {time} {direction}"
            return f"SELECT DISTINCT ON ({tag}) {selected} FROM {source}{where} ORDER BY {order}"
        if self._maybe(0.1):
            selected += ", count(*) OVER () AS total"
        limit = self._pick("1", "1", "3", "20", "2 OFFSET 3", "2000", "10%")
        return f"SELECT {selected} FROM {source}{where} ORDER BY {time} {direction} LIMIT {limit}"

    def rows(self) -> str:
        source = self._source()
        where = f" WHERE {self._condition()}" + (f" AND {self._condition()}" if self._maybe(0.5) else "")
        if self._allows_star(where) and self._maybe(0.3):
            return f"SELECT * FROM {source}{where}"
        columns = (self._column("time"), f"{self._qualifier}time_ns", self._tag(), self._number(), self._string())
        chosen = self._chance.sample(columns, self._chance.randint(1, 3))
        selected = ", ".join(f"{column} AS c{number}" for number, column in enumerate(chosen))
        return f"SELECT {self._pick('', '', 'DISTINCT ')}{selected} FROM {source}{where}"

    def volatile(self) -> str:
        name = self._pick("cpu", "history")
        total = len(next(table for table in self._tables if table.name == name).points)
        some = f"count(*) BETWEEN 5 AND {total - 5} AS some"
        return self._pick(
            f"SELECT {some} FROM {name} WHERE random() < 0.5",
            f"SELECT {some} FROM {name} WHERE uuid()::VARCHAR < '8'",
            f"SELECT {some} FROM {name} {self._pick('TABLESAMPLE', 'USING SAMPLE')} 50% (bernoulli)",
            f"SELECT count(*) FROM {name} {self._pick('TABLESAMPLE', 'USING SAMPLE')} 25 ROWS",
            f"SELECT count(*) FROM (SELECT max(v) AS m FROM {name} GROUP BY {self._pick('random()', 'host, uuid()')})",
            f"SELECT count(*) FROM (SELECT random() < 0.5 AS coin, count(n) AS c FROM {name} GROUP BY ALL)",
            f"SELECT 1 AS one FROM {name} TABLESAMPLE {total - 1} ROWS ORDER BY time LIMIT 1 OFFSET 10",
        )
