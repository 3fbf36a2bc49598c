"""The list of intended differences from InfluxDB, in the order of the documentation."""

from __future__ import annotations

import re

from tests.live.daemons import Answer
from tests.reference.statements.intended import (
    Intended,
    both_answer,
    both_refuse_the_time,
    influxdb_panicked,
    influxdb_returns_invalid_json,
    refused_by_dsdb_only,
    refused_by_influxdb_only,
    same_error_without_go_names,
    same_except_times,
    same_except_type_warning,
    same_in_any_order,
    same_later_rows,
    same_series_in_another_order,
    same_times,
    same_without_added_keywords,
)

_SUBQUERIES = "tests/query/test_subqueries_against_influxd.py"
_SHOW = "tests/reference/test_show_and_ddl.py"
_USERS = "tests/reference/test_reference_http_users.py"
_MIXED_TYPES = "tests/rules/coordinator/test_mixed_field_types.py"
_NO_OPERATION = b"must contain at least one variable|incompatible types"
_CQ = "tests/rules/services/test_continuous_queries.py"

INTENDED: tuple[Intended, ...] = (
    Intended(
        "`OFFSET` without `LIMIT`",
        r"^(?!.*(?<!s)limit).*(?<!s)offset|^(?!.*slimit [1-9]).*soffset",
        "select f from cpu offset 2",
    ),
    Intended(
        "`fill(3)` on raw or selected points with strings or booleans",
        r"^select ((\w+\([^()]*\), )?[^()]+|(top|bottom)\(.*) from .*fill\(-?\d",
        "select s, f from cpu where time < 2m fill(0)",
        same_times,
    ),
    Intended("`abs()` of a negative integer", r"\babs\(", "select abs(i) from neg limit 1", same_times),
    Intended(
        "`mode()` of more than a dozen points with equally frequent values",
        r"\bmode\(",
        "select mode(i) from cpu group by host",
        both_answer,
    ),
    Intended(
        "`difference(sum(v))` and similar calls with `GROUP BY time` and no lower time bound",
        r"(difference|derivative|moving_average|elapsed)\(\w+\((?!.*time >).*group by time",
        "select difference(sum(f)) from cpu where time < 10m group by time(2m)",
    ),
    Intended(
        "`moving_average()` of an aggregate with `GROUP BY time`",
        r"\bmoving_average\(\w+\(.*group by .*time\(",
        "select moving_average(mean(f), 3) from cpu where time >= 5m and time < 9m group by time(1m)",
        same_later_rows,
    ),
    Intended(
        "Exponential averages and indicators of an aggregate with `GROUP BY time`",
        r"(exponential_\w+|kaufmans_\w+|chande_\w+|relative_\w+)\(\w+\(.*group by .*time\(",
        "select exponential_moving_average(mean(f), 3) from cpu where time >= 5m and time < 9m group by time(1m)",
        both_answer,
    ),
    Intended(
        "Time conditions joined with `OR`, such as `time < 10s OR time > 40s`",
        r"where .*(time.* or | or .*time)",
        "select f from plain where time < 12s or time > 40s",
        both_answer,
    ),
    Intended("`today()`", r"today\(\)", "select f from plain where time < today()", refused_by_influxdb_only),
    Intended(
        "Errors about time expressions",
        r"\btime\b",
        'select f from plain where time > "2020-01-01"',
        both_refuse_the_time,
    ),
    Intended(
        "Errors about field types, arguments and out-of-range numbers",
        r".",
        "select mean(s) from cpu",
        same_error_without_go_names,
    ),
    Intended(
        "Arithmetic on incompatible constants, such as `'x' + 10`",
        r"^select",
        "select 'x' + 10 from cpu",
        lambda ours, theirs: b"on two literals" in theirs.body and re.search(_NO_OPERATION, ours.body) is not None,
    ),
    Intended("A field with different types in the measurements of `FROM`", proof=_MIXED_TYPES),
    Intended("`count()` of a field whose type changed", proof=_MIXED_TYPES),
    Intended(
        "Other queries on a field whose type changed", r"^select", check=same_except_type_warning, proof=_MIXED_TYPES
    ),
    Intended(
        "`top()` or `bottom()` with `LIMIT` or `OFFSET`",
        r"(top|bottom)\(.*(limit|offset)",
        "select top(f, 3) from cpu limit 3",
        both_answer,
    ),
    Intended(
        "`integral()` of several groups",
        r"integral\(",
        "select integral(f) from cpu where time < 10m group by host",
        same_series_in_another_order,
    ),
    Intended(
        "`holt_winters()` of an aggregate of several series", proof="tests/query/functions/test_against_influxd.py"
    ),
    Intended(
        "`holt_winters()` with more than 20,000 input and forecast values in total",
        proof="tests/query/functions/test_against_influxd.py",
    ),
    Intended(
        "`chande_momentum_oscillator(v, 1)`",
        r"chande_momentum_oscillator\(\w+, 1",
        "select chande_momentum_oscillator(v, 1) from seq",
        influxdb_panicked,
    ),
    Intended("`tz('Local')`", r"tz\('Local'\)", "select v from dst limit 1 tz('Local')", refused_by_dsdb_only),
    Intended(
        "`GROUP BY time(1d, 12h)` with `tz()` across a daylight saving time (DST) change",
        r"time\(\w+, -?\w+\).* tz\('(Europe|America|Australia)",
        "select count(v) from dst where time >= '2018-03-24' and time < '2018-03-27' group by time(1d, 6h) "
        "tz('Europe/Berlin')",
        both_answer,
    ),
    Intended(
        "A subquery without `tz()` inside a query with `tz()`",
        r"from \(.*\).* tz\(",
        "select sum(c) from (select count(v) as c from dst) where time >= '2018-03-24' and time < '2018-03-27' "
        "group by time(1d) tz('America/New_York')",
        both_answer,
    ),
    Intended(
        "`GROUP BY time` with `tz()` when DST ends and the first part of the lengthened window is empty",
        proof="tests/query/test_time_zones.py",
    ),
    Intended(
        "`difference()` or `derivative()` with `GROUP BY time(1d)` and `tz()`, starting the day after DST ends",
        r"(difference|derivative)\(.*time >= '2018-10-29'.* tz\('Europe",
        "select difference(count(v)) from dst where time >= '2018-10-29' and time < '2018-10-30' group by time(1d) "
        "tz('Europe/Berlin')",
        both_answer,
    ),
    Intended(
        "Selectors or `ORDER BY time DESC` with `GROUP BY time` and `tz()` near a DST change",
        r"(min|max|first|last|percentile|order by time desc).* tz\('(Europe|America|Australia)",
        "select last(f) from dst where time >= '2018-10-28' and time < '2018-10-29' group by time(2h) fill(0) "
        "tz('Europe/Berlin')",
        both_answer,
    ),
    Intended(
        "`WHERE` on a field whose type changed, such as `v = true` if `v` used to be a float",
        r"where .*\b(ok = true|value = 'ON')",
        proof="tests/reference/test_reference_histories.py",
        check=lambda ours, theirs: b'"series"' not in theirs.body,
    ),
    Intended(
        "Equal timestamps in different series, without `GROUP BY`",
        r"\bfrom ties|\bfrom /|\bfrom mem|distinct\(|\bfrom \(",
        "select x from ties where s != u",
        same_in_any_order,
    ),
    Intended(
        "Timestamp of `percentile()` among equal values",
        r"percentile\(",
        "select percentile(f, 50) from cpu",
        same_except_times,
    ),
    Intended("An infinite result", r".", "select exp(f) from big", influxdb_returns_invalid_json),
    Intended(
        "A measurement listed twice in `FROM`",
        r"from (\w+), \1\b|from /\w+/, cpu|from cpu, /cpu/",
        "select f from cpu, cpu where time < 60s",
        both_answer,
    ),
    Intended(
        "`SELECT time, time, f`",
        r"\btime, time\b|\btime, \w+, time\b",
        "select time, time, f from cpu where time < 60s",
        both_answer,
    ),
    Intended(
        "`SELECT *` from a non-default retention policy",
        r"^select .*\*.* from .*",
        "select * from long.cpu",
        lambda ours, theirs: b'"region"' in theirs.body and b'"region"' not in ours.body,
    ),
    Intended("`SELECT *` after all values of a field are deleted", proof="tests/query/plan/test_deletion.py"),
    Intended(
        "A field or field type whose values are all deleted",
        proof="tests/reference/test_reference_histories.py",
    ),
    Intended(
        "`!= /regex/`, or a comma before `fill()`",
        r"!= ?/|, ?fill\(",
        "select f from cpu where time < 60s and host != /a/",
        refused_by_influxdb_only,
    ),
    Intended(
        "A `/* … */` comment where a regular expression is allowed, or no space between a word and a quoted name",
        r"/\*|\w\"\w",
        "select /* the field */ f from lone",
        lambda ours, theirs: b"error parsing query" in theirs.body,
    ),
    Intended(
        "Expected keywords in a parse error",
        r"\b(drop|show)\b",
        "drop",
        same_without_added_keywords,
    ),
    Intended(
        "Nested functions or `log()` in `WHERE`",
        r"where .*(\b\w+\(\w+\(|log\()",
        "select f from cpu where abs(abs(f)) > 5",
    ),
    Intended(
        "A computed number or boolean as a condition, such as `WHERE f - 3` or `WHERE b ^ true`",
        r"where (.+ )?\(?\w+ [-+*/%&|^] [\w']+\)?( and | or | group |$)",
        "select v from seq where f - 3",
        both_answer,
    ),
    Intended("`::unsigned`", r"::unsigned", "select f::unsigned from cpu where time < 120s", same_times),
    Intended(
        "A statement that fails validation and is followed by other statements",
        r";",
        "select nofunc(f) from lone; show measurements limit 1",
        lambda ours, theirs: ours.status == theirs.status and b"not executed" in theirs.body,
    ),
    Intended("`SLIMIT`", r"\bslimit\b", "select mean(f) from cpu where time < 5m group by * slimit 1", both_answer),
    Intended("`GROUP BY time` with more than 1,000,000 buckets", proof="tests/live/http/test_overload.py"),
    Intended(
        "A statement that needs more than 20,000,000 rows in memory on one node",
        proof="tests/query/output/test_documents.py",
    ),
    Intended('`KILL QUERY 7 ON "host"`', r"kill query", "kill query 1 on host"),
    Intended("A statement that exceeds `max-select-point`", proof="tests/rules/http/test_select_limits.py"),
    Intended(
        "`SHOW QUERIES` or `KILL QUERY` above `max-concurrent-queries`",
        proof="tests/live/coordinator/test_running_queries.py",
    ),
    Intended("Statements after a cancelled statement", proof="tests/live/coordinator/test_running_queries.py"),
    Intended("`DELETE` with a field in `WHERE`", proof="tests/rules/coordinator/test_deletes.py"),
    Intended("`DROP SERIES` with a field in `WHERE`", proof="tests/rules/http/test_dialogues.py"),
    Intended(
        "`DELETE … WHERE host > 'a'`, or a comparison of two tags", proof="tests/rules/coordinator/test_deletes.py"
    ),
    Intended(
        "`SHOW SERIES EXACT CARDINALITY` over several shards",
        r"^show series (exact )?cardinality",
        "show series exact cardinality from cpu",
        both_answer,
    ),
    Intended(
        "`SHOW FIELD KEY CARDINALITY` with `WHERE` or `GROUP BY`",
        r"^show field key (exact )?cardinality",
        "show field key exact cardinality group by host",
    ),
    Intended(
        "`SHOW SERIES`, `SHOW TAG KEYS` or `SHOW TAG VALUES` with a time range",
        r"^show (series|tag keys|tag values).* time [<>]",
        "show tag keys where time > now()",
        both_answer,
    ),
    Intended(
        "A cardinality query with `GROUP BY *`",
        r"^show .*cardinality.*group by \*",
        "show series exact cardinality from cpu group by *",
        both_answer,
    ),
    Intended("`WITH KEY = 'host'`", r"with key = '", "show tag values with key = 'host'", refused_by_influxdb_only),
    Intended("The `owners` column of `SHOW SHARDS`", r"^show shards", "show shards", both_answer),
    Intended("`SHOW SUBSCRIPTIONS` as CSV", proof=_SHOW),
    Intended("`CREATE SUBSCRIPTION` with a port above 65535", proof=_SHOW),
    Intended("`CREATE CONTINUOUS QUERY … ON e` in a request for another database", proof=_CQ),
    Intended("Continuous queries after a restart", proof=_CQ),
    Intended("Continuous queries and late points", proof="tests/rules/services/test_continuous_query_corrections.py"),
    Intended(
        "`RESAMPLE EVERY` that is neither a divisor nor a multiple of the interval",
        proof="tests/coordinator/continuous/test_schedule.py",
    ),
    Intended(
        "`LIMIT` or `OFFSET` in a subquery with tags",
        r"\bfrom \(.*(limit|offset).*\)",
        "select f from (select f from cpu where time < 10m group by host limit 2)",
        both_answer,
    ),
    Intended(
        "`SLIMIT` or `SOFFSET` in a subquery",
        r"\bfrom \(.*(slimit|soffset).*\)",
        "select mean from (select mean(f) from cpu where time < 10m group by host slimit 1)",
        both_answer,
    ),
    Intended(
        "`fill(0)`, `fill(previous)` or `fill(linear)` in a subquery with tags that the outer query does not group by",
        r"\bfrom \(.*group by .*fill\((-?\d.*|previous|linear)\).*\)",
        "select sum(mean) from (select mean(f) from cpu where time >= 0 and time < 20m group by time(1m), host "
        "fill(previous))",
        both_answer,
    ),
    Intended(
        "An outer aggregate without `GROUP BY time` over windows that start before the time range",
        r"^select \w+\(.* from \(.*group by .*time\(",
        "select sum(count) from (select count(f) from cpu group by time(1m)) where time >= 30s and time < 5m",
        both_answer,
    ),
    Intended(
        "Subquery rows that are not in time order, as from selectors grouped by tags",
        r"\bfrom \(",
        "select max from (select max(f) from cpu where time < 10m group by host)",
        same_in_any_order,
    ),
    Intended("Several calls in a subquery with tags, if one call has no value in a window", proof=_SUBQUERIES),
    Intended(
        "`WHERE b != true` on a null column of a subquery",
        r"\bfrom \(.* where .*!= ",
        "select f from (select f, b from cpu) where b != true",
        both_answer,
    ),
    Intended("`SELECT *` if a tag is both a subquery column and a tag of another source", proof=_SUBQUERIES),
    Intended(
        "Calls with different lookback over a subquery's aggregates, such as `mean(x), derivative(mean(x))`",
        proof=_SUBQUERIES,
    ),
    Intended("`EXPLAIN` output", r"^explain", "explain select f from cpu", both_answer),
    Intended(
        "Parenthesized `time` in `WHERE`, such as `(time) < 100s`",
        r"where .*\(time\)",
        "select f from cpu where (time) < 100s",
        both_answer,
    ),
    Intended(
        "The duration units `mo` and `y`",
        r"\d(mo|y)\b",
        "select count(f) from cpu where time >= 0 and time < 5m group by time(1mo)",
    ),
    Intended("A comment after `::`", r"::\s*(--|/\*)", "select f::-- x"),
    Intended(
        "`GROUP BY time(100m, 1m)` without a lower time bound",
        r"^(?!.*time >).*group by .*time\([^()]*, *\(?-?\d",
        "select count(f) from cpu where time < 10m group by time(10000m, 1m)",
        both_answer,
    ),
    Intended(
        "`moving_average()` of values with very different magnitudes",
        r"moving_average\(.* from big",
        "select moving_average(f, 2) from big",
        same_times,
    ),
    Intended("`DELETE`, `DROP SERIES` or `DROP CONTINUOUS QUERY` by a non-admin user", proof=_USERS),
    Intended(
        "`DELETE` with an [unquoted date](influxql.md#times)", proof="tests/rules/coordinator/test_delete_safety.py"
    ),
    Intended("`DROP RETENTION POLICY` by a non-admin user", proof=_USERS),
    Intended("`SET PASSWORD FOR` or `SHOW GRANTS FOR` on your own account", proof=_USERS),
    Intended("`KILL QUERY` by a non-admin user", proof=_USERS),
    Intended("`SHOW QUERIES` or `SHOW CONTINUOUS QUERIES` by a non-admin user", proof=_USERS),
    Intended("`CREATE USER` or `SET PASSWORD` with an empty password", proof=_USERS),
    Intended(
        "`DROP USER` or `REVOKE ALL PRIVILEGES` for the last administrator, with authentication enabled", proof=_USERS
    ),
    Intended("Passwords in the destinations of `SHOW SUBSCRIPTIONS`", proof=_USERS),
)


def is_intended(statement: str, ours: Answer, theirs: Answer) -> bool:
    """Whether an intended difference explains why two answers differ."""
    return any(entry.accepts(statement, ours, theirs) for entry in INTENDED)
