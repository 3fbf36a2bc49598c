"""Compares random, well-typed expressions with PostgreSQL."""

from __future__ import annotations

import random
import re
from collections import Counter
from collections.abc import Iterator

from tests.live.sql.postgresql.servers import Servers, difference, result_of

_ZONES = ("UTC", "Europe/Berlin", "America/St_Johns", "Asia/Kathmandu")
_LEAVES = {
    "int": "n ; n ; 0 ; 1 ; 2 ; 3 ; (-1) ; (-3) ; 7 ; 10 ; 900 ; 2147483647 ; 5000000000 ; 3::int2 ; NULL::int",
    "small": "0 ; 1 ; 2 ; 3 ; 5 ; (-1) ; (-2) ; (n % 5)::int ; NULL::int",
    "numeric": "0.5 ; 1.5 ; 2.50 ; (-2.5) ; 0.001 ; 100.0 ; 1e3 ; 12345.678 ; 0.0 ; n::numeric ; v::numeric",
    "float": "v ; v ; 0.5::float8 ; 2.5::float8 ; 1e15::float8 ; 1e-7::float8 ; 0.1::real ; NULL::float8",
    "text": "host ; note ; note ; dc ; ''::text ; 'a'::text ; 'b,'::text ; ' '::text ; 'é'::text ; 'web'::varchar",
    "bool": "ok ; true ; false ; NULL::bool",
    "moment": (
        "time ; time ; time ; '2026-03-29 02:30'::timestamptz ; '2026-10-25 02:30'::timestamp ; '1999-12-31'::date"
    ),
    "interval": (
        "interval '1 day' ; interval '1 mon' ; interval '90 min' ; interval '-1 day 2 hours' ; interval '1.5 sec' ; "
        "interval '1 year -3 days' ; interval '24 hours' ; interval '30 days' ; interval '-45 min' ; "
        "interval '1 mon 1 day 1 hour'"
    ),
    "array": "ARRAY[1,2,3] ; ARRAY[n,NULL] ; '{}'::int[] ; NULL::int[] ; '{3,7,NULL}'::int8[]",
    "unit": "'second' ; 'minute' ; 'hour' ; 'day' ; 'week' ; 'month' ; 'quarter' ; 'year' ; 'decade' ; 'milliseconds'",
    "field": (
        "epoch ; second ; minute ; hour ; day ; dow ; isodow ; doy ; week ; month ; quarter ; year ; isoyear ; "
        "century ; decade ; millennium ; milliseconds ; microseconds ; timezone ; timezone_hour ; timezone_minute"
    ),
    "zone": "'UTC' ; 'Europe/Berlin' ; 'America/New_York' ; 'Asia/Kolkata'",
    "like": r"'%' ; 'web\_%' ; 'web_1' ; '%\%%' ; '%\\%' ; '_' ; '%É' ; 'h%D' ; ''",
    "regex": (
        r"'^web' ; '\d+' ; '[a-e]' ; '(\w+) (\w+)' ; 'e.b' ; 'a|b' ; '\s' ; 'k$' ; '[^,]*' ; '(b)?1' ; 'l+o?' ; "
        r"'\W'"
    ),
    "compare": "= ; <> ; < ; <= ; > ; >=",
    "arithmetic": "+ ; - ; * ; /",
}
_ANY = (
    "CASE WHEN <bool> THEN <T> ELSE <T> END ; coalesce(<T>, <T>) ; nullif(<T>, <T>) ; greatest(<T>, <T>) ; "
    "least(<T>, <T>)"
)
_FORMS = {
    "int": (
        "(<int> <arithmetic> <int>) ; (<int> / <int>) ; (<int> % <int>) ; abs(<int>) ; (- <int>) ; <number>::int ; "
        "<number>::int8 ; length(<text>) ; strpos(<text>, <text>) ; ascii(<text>) ; (<int> & <int>) ; "
        "(<int> # <int>) ; (<int> >> <small>) ; (<moment>::date - <moment>::date) ; <bool>::int ; "
        "cardinality(<array>) ; (<array>)[<small>] ; array_length(<array>, 1) ; array_position(<array>, <int>) ; "
        "gcd(<int>, <int>) ; octet_length(<text>) ; width_bucket(<number>, <number>, <number>, 7)"
    ),
    "numeric": (
        "(<numeric> <arithmetic> <exact>) ; (<exact> <arithmetic> <numeric>) ; (<numeric> % <exact>) ; "
        "<number>::numeric ; round(<numeric>, <small>) ; trunc(<numeric>, <small>) ; round(<numeric>) ; "
        "floor(<numeric>) ; floor(<exact> / 0.3) ; "
        "ceil(<numeric>) ; abs(<numeric>) ; sign(<numeric>) ; (- <numeric>) ; "
        "<number>::numeric(12,2) ; sqrt(abs(<numeric>)) ; (<numeric> ^ <small>) ; div(<numeric>, <exact>) ; "
        "extract(<field> FROM <moment>) ; extract(<field> FROM <interval>) ; "
        "floor(extract(epoch FROM <moment>) / 300) ; extract(<field> FROM <moment>::timestamp::time) ; "
        "trim_scale(<numeric>)"
    ),
    "float": (
        "(<float> <arithmetic> <number>) ; (<number> <arithmetic> <float>) ; <number>::float ; <number>::real ; "
        "round(<float>) ; round(<int>) ; floor(<float>) ; ceil(<int>) ; trunc(<float>) ; sign(<float>) ; "
        "sqrt(abs(<float>)) ; power(<float>, <small>) ; (<int> ^ <small>) ; ln(abs(<float>) + 1) ; "
        "date_part('<field>', <moment>) ; date_part('<field>', <interval>) ; (- <float>)"
    ),
    "text": (
        "(<text> || <any>) ; concat(<any>, <any>) ; concat_ws(<text>, <any>, <any>) ; <any>::text ; upper(<text>) ; "
        "lower(<text>) ; initcap(<text>) ; substr(<text>, <small>) ; substr(<text>, <small>, <small>) ; "
        "left(<text>, <small>) ; right(<text>, <small>) ; lpad(<text>, <small>, <text>) ; rpad(<text>, <small>) ; "
        "btrim(<text>, <text>) ; trim(<text>) ; replace(<text>, <text>, <text>) ; "
        "split_part(<text>, <text>, <small>) ; reverse(<text>) ; repeat(<text>, <small>) ; "
        "translate(<text>, <text>, <text>) ; substring(<text> FROM <regex>) ; "
        r"regexp_replace(<text>, <regex>, '(\&\1)', 'g') ; array_to_string(string_to_array(<text>, <text>), '|') ; "
        "<text>::varchar(3) ; to_hex(<int>) ; overlay(<text> PLACING <text> FROM 2 FOR <small>) ; "
        "(regexp_match(<text>, <regex>))[1] ; array_to_string(regexp_split_to_array(<text>, <regex>), '|') ; "
        "array_to_string(<array>, ',')"
    ),
    "bool": (
        "(<number> <compare> <number>) ; (<text> <compare> <text>) ; (<moment> <compare> <moment>) ; "
        "(<interval> <compare> <interval>) ; (<bool> AND <bool>) ; (<bool> OR <bool>) ; (NOT <bool>) ; "
        "(<any> IS NULL) ; (<bool> IS NOT TRUE) ; (<number> IS DISTINCT FROM <number>) ; "
        "(<number> IN (<number>, <number>)) ; (<number> NOT BETWEEN <number> AND <number>) ; (<text> LIKE <like>) ; "
        "(<text> NOT ILIKE <like>) ; (<text> ~ <regex>) ; (<text> !~* <regex>) ; "
        "(<number> <compare> ANY (<array>)) ; (<number> <compare> ALL (<array>)) ; "
        "((<int>, <text>) <compare> (<int>, <text>)) ; (<array> <compare> <array>) ; "
        "(<array>::int8[] @> <array>::int8[]) ; (<array>::int8[] && <array>::int8[]) ; "
        "(<number> <compare> ALL (SELECT used FROM mem WHERE used < <int>)) ; (<text> LIKE <text>) ; "
        "starts_with(<text>, <text>)"
    ),
    "moment": (
        "(<moment> + <interval>) ; (<moment> - <interval>) ; date_trunc(<unit>, <moment>) ; <moment>::date ; "
        "<moment>::timestamp ; <moment>::timestamptz ; (<moment> AT TIME ZONE <zone>) ; "
        "(<moment>::date + <small>) ; date_trunc(<unit>, <moment>, <zone>) ; "
        "date_bin('7 hours', <moment>, <moment>) ; to_timestamp(<number>) ; "
        "date_bin('1 day', <moment>, '2020-01-01') ; <moment>::timestamptz(0) ; <moment>::text::timestamptz"
    ),
    "interval": (
        "(<moment>::timestamptz - <moment>) ; (<interval> + <interval>) ; (<interval> - <interval>) ; "
        "(<interval> * <number>) ; (<interval> / <number>) ; (- <interval>) ; age(<moment>, <moment>) ; "
        "justify_hours(<interval>) ; justify_days(<interval>) ; justify_interval(<interval>) ; "
        "date_trunc(<unit>, <interval>) ; make_interval(days => <small>, secs => <float>) ; "
        "(<moment>::timestamp - <moment>::timestamp) ; (<moment>::timestamp::time - '12:00'::time)"
    ),
    "array": "(<array> || <int>) ; (<array> || <array>) ; (<array>)[<small>:<small>] ; array_remove(<array>, <int>)",
}
_UNIONS = {
    "exact": ("int", "numeric"),
    "number": ("int", "numeric", "float"),
    "any": ("int", "numeric", "float", "text", "bool", "moment", "interval"),
}
_STATEMENTS = (
    *["SELECT time, <any> FROM cpu"] * 8,
    "SELECT time, <array> FROM cpu",
    "SELECT time FROM cpu WHERE <bool>",
    "SELECT time FROM cpu ORDER BY <any> DESC, time",
    "SELECT count(*), min(time) FROM cpu GROUP BY <any>",
    "SELECT host, sum(<exact>), avg(<exact>), count(DISTINCT <any>) FROM cpu GROUP BY 1",
    "SELECT stddev(<exact>), var_pop(<exact>), max(<text>), avg(<interval>) FILTER (WHERE <bool>) FROM cpu",
    "SELECT percentile_cont(0.3) WITHIN GROUP (ORDER BY <number>), mode() WITHIN GROUP (ORDER BY <text> DESC) FROM cpu",
    "SELECT time, rank() OVER (ORDER BY <any>), lag(<any>, <small>) OVER (ORDER BY time) FROM cpu",
    "SELECT time, sum(<exact>) OVER (PARTITION BY <bool> ORDER BY time ROWS 2 PRECEDING) FROM cpu",
)


def expand(template: str, rng: random.Random, depth: int) -> str:
    """Replace each ``<type>`` in a template with a random expression of that type."""

    def expression(match: re.Match[str]) -> str:
        kind = rng.choice(_UNIONS.get(match[1], (match[1],)))
        if kind not in _FORMS or depth <= 0 or rng.random() < 0.2:
            return rng.choice(_LEAVES[kind].split(" ; "))
        forms = _ANY.replace("<T>", f"<{kind}>") if rng.random() < 0.12 else _FORMS[kind]
        return f"({expand(rng.choice(forms.split(' ; ')), rng, depth - 1)})"

    return re.sub(r"<([a-z]+)>", expression, template)


def problems(servers: Servers, seed: int, count: int, outcomes: Counter[str]) -> Iterator[str]:
    """Yield a message for each statement with a different result, and count the outcomes."""
    rng = random.Random(seed)
    for number in range(count):
        zone = _ZONES[number * len(_ZONES) // count]
        if zone != servers.postgresql.info.parameter_status("TimeZone"):
            servers.set_time_zone(zone)
        statement = expand(rng.choice(_STATEMENTS), rng, rng.choice((1, 1, 2, 2, 3)))
        expected, actual = result_of(servers.postgresql, statement), result_of(servers.dsdb, statement)
        if expected.sqlstate:
            outcomes["error in both" if actual.sqlstate else "error in PostgreSQL only"] += 1
        else:
            outcomes[f"error {actual.sqlstate} in DSDB only" if actual.sqlstate else "result in both"] += 1
        problem = "" if expected.sqlstate or actual.sqlstate else difference(expected, actual)
        if problem or actual.sqlstate == "XX000":
            yield f"{statement}\n    in {zone}: {problem or actual.message}"
