"""Date and time operators and functions, including DSDB's ``time_bucket``."""

from __future__ import annotations

import re
from functools import partial

from dsdbd.sql.catalog.names import string_literal
from dsdbd.sql.literals.intervals import DAY_US, UNITS, Interval, parse_interval
from dsdbd.sql.literals.zones import abbreviation_offset_s
from dsdbd.sql.postgresql import values
from dsdbd.sql.postgresql.casts import cast, constant, exportable, now, represent, string, today
from dsdbd.sql.postgresql.errors import bad_argument, fail, unsupported
from dsdbd.sql.postgresql.numbers import compute
from dsdbd.sql.postgresql.signatures import Signatures, literal
from dsdbd.sql.postgresql.types import DATETIMES, FLOAT8, INTERVAL, NUMERIC, TEXT, Expr, Type, render, repeatable

_UNITS = UNITS | {"quarter": "quarter", "qtr": "quarter"}
_TIMESTAMPS = ("timestamp", "timestamptz")
_CALENDAR_UNITS = ("day", "week", "month", "quarter", "year", "decade")
_TRUNCATED = ("microsecond", "millisecond", "second", "minute", "hour", *_CALENDAR_UNITS)
_CLOCK_FIELDS = ("hour", "minute", "microsecond")
_DATE_FIELDS = ("day", "month", "quarter", "year", "decade", "century", "millennium")
_CALENDAR_FIELDS = (*_DATE_FIELDS, "week", "dow", "isodow", "doy", "isoyear")
_FIELDS = {
    "date": _CALENDAR_FIELDS,
    "time": _CLOCK_FIELDS,
    "timestamp": (*_CALENDAR_FIELDS, *_CLOCK_FIELDS),
    "timestamptz": (*_CALENDAR_FIELDS, *_CLOCK_FIELDS, "timezone", "timezone_hour", "timezone_minute"),
    "interval": ("day", "month", "year", "decade", "century", "millennium", *_CLOCK_FIELDS),
}
"""For each type, the ``date_part`` fields for which DuckDB returns the same integer as PostgreSQL."""
_CLOCK_US = (
    "(date_part('hour', {0}) * 3600000000 + date_part('minute', {0}) * 60000000 + date_part('microsecond', {0}))"
)
_MONTHS = "date_part('year', {0}) * 12 + date_part('month', {0})"
_CALENDAR_S = "(date_part('year', {0}) * 31557600 + date_part('month', {0}) * 2592000 + date_part('day', {0}) * 86400)"
_ZONE = re.compile(r"(?i)UTC|GMT|[a-z]++(?>/[\w+-]++)++")


def define_datetimes(table: Signatures) -> None:
    """Register the date and time operators and functions in a signature table."""
    _define_operators(table)
    define = table.define
    define("now transaction_timestamp()", now)
    define("statement_timestamp clock_timestamp() timestamptz", "now()")
    define("date_trunc(text, T)", _truncate, (*_TIMESTAMPS, "interval"))
    define("date_trunc(text, timestamptz, text)", _truncate_in_zone)
    define("extract(text, T)", _extract, _FIELDS)
    define("date_part(text, T)", _date_part, _FIELDS)
    define("timezone(text, T)", _at_time_zone, _TIMESTAMPS)
    define("timezone(interval, T)", _at_offset, _TIMESTAMPS)
    define("date_bin(interval, T, T)", _date_bin, _TIMESTAMPS)
    define("date_bin(interval, timestamptz)", partial(_time_bucket, name="date_bin"))
    for origin in ("", ", timestamptz"):
        define(f"date_bin_gapfill(interval, timestamptz{origin})", partial(_time_bucket, name="date_bin_gapfill"))
    define("time_bucket(interval, T)", _time_bucket, DATETIMES)
    define("time_bucket(interval, T, T)", _time_bucket, DATETIMES)
    define("time_bucket(interval, T, interval)", _time_bucket, DATETIMES)
    define("time_bucket(interval, timestamptz, text)", _time_bucket)
    define("age(T, T) interval", "age(CAST({0} AS TIMESTAMP), CAST({1} AS TIMESTAMP))", ("timestamp",))
    define("age(timestamptz, timestamptz) interval", _AGE)
    define("age(T)", _age_today, _TIMESTAMPS)
    define("overlaps(T, T, T, T)", _overlaps, (*_TIMESTAMPS, "time"))
    define(
        "overlaps(T, interval, T, interval)",
        lambda a, length_a, b, length_b: _overlaps(
            repeatable(a), _shift("+", a, length_a), repeatable(b), _shift("+", b, length_b)
        ),
        _TIMESTAMPS,
    )
    define("isfinite(T) bool", "isfinite({0})", DATETIMES)
    for name in ("justify_hours", "justify_days", "justify_interval"):
        define(f"{name}(interval)", partial(_computed, name))
    # PostgreSQL rounds to microseconds relative to the year 2000.
    micros = "CAST(({0} - 946684800) * 1000000 AS BIGINT) + 946684800000000"
    define("to_timestamp(float8) timestamptz", f"make_timestamptz({micros})")
    define("to_timestamp(text, text) timestamptz", "to_timestamp({0}, {1})")
    define("to_date(text, text) date", "to_date({0}, {1})")
    define("to_char(T, text) text", "to_char({0}, {1})", (*_TIMESTAMPS, "interval", "int4", "int8", "float4", "float8"))
    define("to_char(numeric, text)", _format_numeric)
    bad_year = fail(bad_argument("the year must be positive"), "INTEGER")
    date = f"make_date(CASE WHEN {{0}} < 1 THEN {bad_year} ELSE {{0}} END, {{1}}, {{2}})"
    define("make_date(int4, int4, int4) date", date)
    define("make_time(int4, int4, float8) time", "make_time({0}, {1}, {2})")
    fields = "int4, int4, int4, int4, int4, float8"
    timestamp = f"({date} + make_time({{3}}, {{4}}, {{5}}))"
    define(f"make_timestamp({fields}) timestamp", timestamp)
    define(f"make_timestamptz({fields}) timestamptz", f"CAST({timestamp} AS TIMESTAMPTZ)")
    define(
        "make_interval(int4, int4, int4, int4, int4, int4, float8) interval",
        "(to_months({0} * 12 + {1}) + to_days({2} * 7 + {3}) + to_hours({4}) + to_minutes({5}) "
        "+ to_microseconds(CAST({6} * 1000000 AS BIGINT)))",
    )


_AGE = (
    "CASE WHEN date_part('timezone', {0}) <> date_part('timezone', {1}) THEN "
    + fail(bad_argument("age() of timestamps with different UTC offsets is not supported; cast them"), "INTERVAL")
    + " ELSE age(CAST({0} AS TIMESTAMP), CAST({1} AS TIMESTAMP)) END"
)


def _overlaps(*bounds: Expr) -> Expr:
    """Translate OVERLAPS. The bounds of a period may be in either order, and a NULL bound is an unknown end."""
    start_a, start_b = "least({0}, {1})", "least({2}, {3})"
    end_a, end_b = (
        f"CASE WHEN {x} > {y} THEN {x} WHEN {x} <= {y} THEN {y} END" for x, y in (("{0}", "{1}"), ("{2}", "{3}"))
    )
    has_ends = f"{end_a} IS NOT NULL AND {end_b} IS NOT NULL"
    template = (
        f"CASE WHEN ({start_a} > {start_b} AND {start_a} < {end_b}) OR ({start_b} > {start_a} AND {start_b} < {end_a}) "
        f"THEN true WHEN {has_ends} THEN {start_a} = {start_b} END"
    )
    return Expr(render(template, *bounds), Type("bool"))


def _age_today(moment: Expr) -> Expr:
    return Expr(f"age(CAST({today()} AS TIMESTAMP), CAST({moment} AS TIMESTAMP))", INTERVAL)


def _define_operators(table: Signatures) -> None:
    define = table.define
    for operator in "+-":
        define(f"{operator}(T, interval) T", f"({{0}} {operator} {{1}})", ("time", "interval"))
        define(f"{operator}(T, interval)", partial(_shift, operator), DATETIMES)
        define(f"{operator}(date, int4) date", f"({{0}} {operator} {{1}})")
    define("+(interval, T)", lambda interval, moment: _shift("+", moment, interval), DATETIMES)
    define("+(interval, time) time", "({1} + {0})")
    define("+(int4, date) date", "({1} + {0})")
    define("+(date, time) timestamp", "({0} + {1})")
    define("+(time, date) timestamp", "({1} + {0})")
    define("-(date, date) int4", "CAST({0} - {1} AS INTEGER)")
    define("-(time, time) interval", "to_microseconds(epoch_us({0}) - epoch_us({1}))")
    define("-(timestamp, timestamp) interval", "({0} - {1})")
    # DuckDB would count calendar days in the session's time zone; PostgreSQL counts days of 24 hours.
    define("-(timestamptz, timestamptz) interval", "(make_timestamp(epoch_us({0})) - make_timestamp(epoch_us({1})))")
    define("-(interval) interval", "(- {0})")
    define("*(interval, float8)", _multiply)
    define("*(float8, interval)", lambda factor, interval: _multiply(interval, factor))
    define("/(interval, float8)", partial(_computed, "/"))


def _shift(operator: str, moment: Expr, interval: Expr) -> Expr:
    """Translate adding an interval to a timestamp, or subtracting it.

    As in PostgreSQL, the months are applied first, then the days, then the time. DuckDB reverses this order for
    negative intervals.
    """
    moment = cast(moment, Type("timestamp")) if moment.type.name == "date" else moment
    is_zoned = moment.type.name == "timestamptz" and values.CONTEXT.get().time_zone != "UTC"
    if interval.literal is None and is_zoned and not interval.is_clock:
        for unit, amount in (("months", _MONTHS), ("days", "date_part('day', {0})")):
            shifted = _in_local_time("{1}", f"{operator} to_{unit}(CAST({amount} AS BIGINT))")
            template = f"CASE WHEN {amount} = 0 THEN {{1}} ELSE {shifted} END"
            moment = Expr(render(template, repeatable(interval), moment), moment.type)
        return Expr(
            render(f"({{1}} {operator} to_microseconds(CAST({_CLOCK_US} AS BIGINT)))", interval, moment), moment.type
        )
    if interval.literal is None:
        amounts = {"months": _MONTHS, "days": "date_part('day', {0})", "microseconds": _CLOCK_US}
        parts = [f"to_{unit}(CAST({amount} AS BIGINT))" for unit, amount in amounts.items()]
        return Expr(render(f"({f' {operator} '.join(('{1}', *parts))})", interval, moment), moment.type)
    months, days, time_us = parse_interval(interval.literal)
    for part in (Interval(months=months), Interval(days=days), Interval(microseconds=time_us)):
        if any(part):
            operand = _distinguished(constant(values.interval_literal(part), INTERVAL), moment)
            if is_zoned and not part.microseconds:
                moment = Expr(_in_local_time(moment.sql, f"{operator} {operand}"), moment.type)
            else:
                moment = Expr(f"({moment} {operator} {operand})", moment.type)
    return moment


def _in_local_time(moment: str, change: str = "") -> str:
    """Adjust a timestamptz in local time. An ambiguous local time resolves to its second occurrence."""
    return f"CAST(CAST({moment} AS TIMESTAMP) {change} AS TIMESTAMPTZ)"


def series(start: Expr, stop: Expr, step: Expr) -> Expr:
    """Return the rows of a timestamp ``generate_series`` call as an array."""
    failure = fail(bad_argument("step size cannot equal zero"), "INTERVAL")
    template = f"generate_series({{0}}, {{1}}, CASE WHEN {{2}} = to_days(0) THEN {failure} ELSE {{2}} END)"
    has_clock = step.literal is not None and parse_interval(step.literal).microseconds
    if start.type.name != "timestamptz" or values.CONTEXT.get().time_zone == "UTC" or has_clock:
        return Expr(render(template, start, stop, step), start.type.array)
    # When stepping by days, DuckDB keeps the previous UTC offset in an hour that occurs twice, so correct each result.
    # The arguments are passed in a struct, because a lambda cannot contain a subquery.
    first, last, stride = (f"struct_extract(series, 'a{index}')" for index in range(3))
    moved = f"CASE WHEN place = 1 OR {_CLOCK_US.format(stride)} <> 0 THEN moment ELSE {_in_local_time('moment')} END"
    rows = f"list_transform({template.format(first, last, stride)}, lambda moment, place: {moved})"
    rows = f"list_filter({rows}, lambda moment: moment <= greatest({first}, {last}))"
    arguments = f"struct_pack(a0 := {start}, a1 := {stop}, a2 := {step})"
    return Expr(f"list_transform([{arguments}], lambda series: {rows})[1]", start.type.array)


def _distinguished(interval: Expr, moment: Expr) -> str:
    """Return SQL for an interval that DuckDB's optimizer cannot confuse with another interval of equal length.

    For example, '1 month' and '30 days' compare as equal, but give different results when added to a timestamp.
    """
    if interval.literal is None or '"#t' not in moment.sql:  # a constant expression is evaluated on its own
        return interval.sql
    months, days, time_us = parse_interval(interval.literal)
    equal = values.INTERVALS.get().setdefault((months * 30 + days) * DAY_US + time_us, {})
    variant = equal.setdefault(interval.literal, len(equal))
    return (
        f"CASE WHEN epoch_us({repeatable(moment)}) > {variant - 2**63} THEN {interval} END" if variant else interval.sql
    )


def _time_bucket(width: Expr, moment: Expr, *origin: Expr, name: str = "time_bucket") -> Expr:
    arguments = [_distinguished(width, moment), moment.sql, *(one.sql for one in origin)]
    return Expr(f"{name}({', '.join(arguments)})", moment.type)


def _computed(operation: str, interval: Expr, factor: object = 0) -> Expr:
    return Expr(f"postgres_interval('{operation}', {exportable(interval)}, {factor})", INTERVAL)


def _multiply(interval: Expr, factor: Expr) -> Expr:
    if factor.is_whole or (factor.literal is not None and float(factor.literal).is_integer()):
        is_clock = interval.literal is not None and not any(parse_interval(interval.literal)[:2])
        return Expr(f"({interval} * CAST({factor} AS BIGINT))", INTERVAL, is_clock=is_clock)
    return _computed("*", interval, factor)


def _unit(argument: Expr) -> str:
    return field_name(literal(argument, "a date or time unit"))


def field_name(name: str) -> str:
    """Return the canonical spelling of a ``date_part`` field name."""
    return _UNITS.get(name.lower(), name.lower())


def _truncate(unit: Expr, value: Expr) -> Expr:
    name = _unit_argument(unit)
    plain = Expr(f"date_trunc({name}, {value})", value.type)
    if value.type.name != "timestamptz" or values.CONTEXT.get().time_zone == "UTC" or name.literal in _CALENDAR_UNITS:
        return plain
    if name.literal not in ("minute", "hour"):
        return _keeping_offset(name, value, Expr(f"CAST({value} AS TIMESTAMP)", Type("timestamp")), plain)
    # Equivalent to _keeping_offset, but built from time buckets that aggregate pushdown recognizes.
    step = 900 if name.literal == "hour" else 60
    bucket = f"time_bucket(CAST('{step} seconds' AS INTERVAL), {{0}})"
    start = (
        f"{bucket} - to_minutes(CAST(date_part('minute', {bucket}) AS BIGINT))" if name.literal == "hour" else bucket
    )
    template = f"CASE WHEN date_part('timezone', {bucket}) % {step} = 0 THEN {start} ELSE date_trunc({name}, {{0}}) END"
    return Expr(render(template, value), value.type)


def _truncate_in_zone(unit: Expr, value: Expr, zone: Expr) -> Expr:
    name, local = _unit_argument(unit), _at_time_zone(zone, value)
    plain = _at_time_zone(zone, Expr(f"date_trunc({name}, {local})", local.type))
    return plain if name.literal in _CALENDAR_UNITS else _keeping_offset(name, value, local, plain)


def _keeping_offset(unit: Expr, value: Expr, local: Expr, plain: Expr) -> Expr:
    """Truncate to an hour or a smaller unit, keeping the UTC offset.

    DuckDB's ``date_trunc`` can change the offset during the hour that repeats when daylight saving time ends.
    """
    template = (
        f"CASE WHEN {{0}} IN {_CALENDAR_UNITS} THEN {{3}} "
        "ELSE {1} - to_microseconds(epoch_us({2}) - epoch_us(date_trunc({0}, {2}))) END"
    )
    return Expr(render(template, unit, repeatable(value), local, plain), value.type)


def _unit_argument(unit: Expr) -> Expr:
    return (
        Expr(f"postgres_truncation_unit({unit})", TEXT)
        if unit.literal is None
        else string(truncation_unit(unit.literal))
    )


def truncation_unit(name: str) -> str:
    """Return DuckDB's name for a ``date_trunc`` unit."""
    unit = _UNITS.get(name.lower())
    if unit not in _TRUNCATED:
        raise unsupported(f"date_trunc() with the unit '{name}'")
    return unit


def _extract(unit: Expr, value: Expr) -> Expr:
    field, kind = _unit(unit), value.type.name
    whole = Type("numeric", 0)
    if field in _FIELDS[kind] or (field, kind) == ("epoch", "date"):
        part = f"date_part('{field}', {value})"
        double = f"CAST({part} AS DOUBLE)"
        return Expr(f"CAST({part} AS {whole.duckdb})", whole, as_double=double, as_floor=double)
    if field == "epoch" and kind == "interval":
        micros, double = render(f"(CAST({_CALENDAR_S} AS HUGEINT) * 1000000 + {_CLOCK_US})", value), ""
    elif field == "epoch":
        micros, double = f"epoch_us({value})", f"date_part('epoch', {value})"
    elif field in ("second", "millisecond") and kind != "date":
        micros = f"date_part('microsecond', {value})"
        double = f"(CAST({micros} AS DOUBLE) / {1000 if field == 'millisecond' else 1000000})"
    else:
        raise unsupported(f"extracting '{field}' from a value of type {kind}")
    scale = 3 if field == "millisecond" else 6
    sql = f"(CAST({micros} AS {whole.duckdb}) * CAST('1e-{scale}' AS DECIMAL(38,{scale})))"
    # A double has microsecond precision only in the time range of stored points, and a literal may be outside it.
    double = double if value.literal is None else ""
    return Expr(sql, Type(NUMERIC.name, scale), as_double=double, as_floor=double)


def _date_part(unit: Expr, value: Expr) -> Expr:
    if value.type.name == "date":
        value = cast(value, Type("timestamp"))
    if unit.literal is None:
        fields = (*_FIELDS[value.type.name], "epoch", "second", "millisecond")
        branches = [f"WHEN '{one}' THEN {_date_part(string(one), Expr('{1}', value.type))}" for one in fields]
        failure = fail(bad_argument(f"date_part() does not support this unit for {value.type.name}"), "DOUBLE")
        otherwise = f"CASE WHEN {{0}} IS NOT NULL THEN {failure} END"
        template = f"CASE {{0}} {' '.join(branches)} ELSE {otherwise} END"
        return Expr(render(template, Expr(f"postgres_field({unit})", TEXT), value), FLOAT8)
    field = _unit(unit)
    if field == "epoch" and value.type == INTERVAL:
        return Expr(render(f"(CAST({_CLOCK_US} AS DOUBLE) / 1000000 + {_CALENDAR_S})", value), FLOAT8)
    return cast(_extract(unit, value), FLOAT8)


def zone_name(name: str) -> str:
    """Return a time zone name, provided that PostgreSQL and DuckDB interpret it in the same way."""
    if not _ZONE.fullmatch(name):
        raise unsupported(f"the time zone '{name}'", "Use a name such as 'Europe/Berlin' or 'UTC', or an interval.")
    return name


def _at_time_zone(zone: Expr, value: Expr) -> Expr:
    if zone.literal is not None and (offset_s := abbreviation_offset_s(zone.literal)):
        return _at_offset(constant(f"{offset_s} seconds", INTERVAL), value)
    name = f"postgres_zone({zone})" if zone.literal is None else string_literal(zone_name(zone.literal))
    return Expr(f"timezone({name}, {value})", Type("timestamp" if value.type.name == "timestamptz" else "timestamptz"))


def _at_offset(offset: Expr, value: Expr) -> Expr:
    if value.type.name == "timestamptz":
        return Expr(f"(timezone('UTC', {value}) + {offset})", Type("timestamp"))
    return Expr(f"timezone('UTC', {value} - {offset})", Type("timestamptz"))


def _date_bin(stride: Expr, value: Expr, origin: Expr) -> Expr:
    length = _computed("stride", stride).sql
    if stride.literal is not None:
        length = f"CAST('{values.interval_literal(values.stride(parse_interval(stride.literal)))}' AS INTERVAL)"
    return Expr(f"time_bucket({length}, {value}, {origin})", value.type)


def _format_numeric(value: Expr, pattern: Expr) -> Expr:
    if value.type == NUMERIC:  # truncating to 18 decimals does not affect rounding to fewer decimals
        value = represent(compute("trunc", value, string("18")), Type("numeric", 18))
    return Expr(f"to_char({value}, {pattern})", TEXT)
