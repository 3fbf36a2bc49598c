"""Compares ``to_char``, ``to_timestamp`` and ``to_date`` with PostgreSQL 15, using random values and formats.

Run it with ``python -m tests.sql.catalog.format_comparison --seed 1 --count 20000``. An error from DSDB is acceptable,
and a different result is not.
"""

from __future__ import annotations

import argparse
import random
from collections import Counter
from datetime import UTC, datetime, timedelta
from typing import TYPE_CHECKING, Any

import duckdb
import psycopg

from dsdbd.sql.catalog.formatting.macros import add_formatting_functions
from dsdbd.sql.catalog.names import string_literal
from tests.sql.catalog.asking import DATABASE, USER
from tests.sql.catalog.record import server

if TYPE_CHECKING:
    from collections.abc import Iterator

ZONES = ("UTC", "Europe/Berlin", "America/St_Johns", "Asia/Kathmandu", "Etc/GMT+5")
CLOCK = "HH HH12 HH24 MI SS SSSS SSSSS MS US FF1 FF3 FF5 AM P.M. YYYY YYY YY Y MM DD DDD FX"
CALENDAR = "AD B.C. CC D DAY Day DY Dy I ID IDDD IW IY IYY IYYY J MON Mon MONTH Month OF Q RM TZ TZH TZM W WW Y,YYY"
LITERALS = (" ", " ", "-", ":", "/", ".", ", ", "T", '"T"', '"Q \\"Y"', '\\"', "%", "é", "", "", "", '"')
INPUT_FIELDS = ("YYYY YYYY YY", "MM MM Mon Month", "DD DD DDD", "HH24 HH24 HH12", "MI", "SS", "MS US FF3", "AM Dy TZH")


def moment(rng: random.Random) -> str:
    year = rng.choice((rng.randint(1970, 2040), rng.randint(1970, 2040), rng.randint(2, 9998)))
    start = rng.choice((datetime(year, 12, 25, tzinfo=UTC), datetime(year, 3, 25, tzinfo=UTC)))
    found = start + timedelta(seconds=rng.uniform(0, rng.choice((14, 300)) * 86_400))
    return found.replace(tzinfo=None).isoformat(" ")


def time_format(rng: random.Random, patterns: str) -> str:
    parts = []
    for pattern in rng.choices(patterns.split(), k=rng.randint(0, 5)):
        prefix, suffix = rng.choice(("", "", "", "FM", "fm", "TM")), rng.choice(("", "", "", "TH", "th"))
        parts += [prefix, rng.choice((pattern, pattern, pattern.lower())), suffix, rng.choice(LITERALS)]
    return string_literal("".join(parts))


def time_call(rng: random.Random) -> str:
    value = rng.choice(("timestamptz '{}+00'", "timestamptz '{}+00'", "timestamp '{}'", "CAST(timestamp '{}' AS date)"))
    value = value.format(moment(rng)) + rng.choice(("", "", "", "", " - interval '3000 years'")) * ("tz" not in value)
    return f"to_char({value}, {time_format(rng, f'{CLOCK} {CALENDAR}')})"


def interval_call(rng: random.Random) -> str:
    units = (("months", 2000), ("days", 400), ("hours", 200), ("seconds", 4000), ("microseconds", 999_999))
    parts = [f"{rng.randint(-most // 2, most)} {unit}" for unit, most in units if rng.random() < 0.6]
    value = f"interval '{' '.join(parts)}'" if parts else f"time '{moment(rng)[11:]}'"
    return f"to_char({value}, {time_format(rng, CLOCK)})"


def number_call(rng: random.Random) -> str:
    number = round(rng.uniform(-1, 1) * 10 ** rng.choice((-3, 0, 0, 1, 2, 3, 5, 14)), rng.randint(0, 4))
    value = f"CAST('{number:.4f}' AS {rng.choice(('float8', 'float8', 'float4', 'decimal(30, 4)'))})"
    whole = "".join(rng.choices("99999900,G -", k=rng.choice((0, 1, 2, 3, 4, 6, 9, 20)))).strip(" -,G")
    fraction = rng.choice(("", ".", ".", "D")) + "".join(rng.choices("990", k=rng.choice((0, 1, 2, 3, 16))))
    before = rng.choice(("", "", "FM")) + rng.choice(("", "", "", "S", "MI", "SG", "PL", "L", "$", '"EUR "', "S$"))
    after = rng.choice(("", "", "", "", "S", "MI", "SG", "PL", "PR", "th", "%", " kW", " S", "FM", "%PR"))
    return f"to_char({rng.choice((value, value, int(number)))}, '{before}{whole}{fraction}{after}')"


def parse_call(rng: random.Random, postgres: Any) -> str:
    fields = [rng.choice(field.split()) for field in INPUT_FIELDS[: rng.choice((2, 3, 3, 5, 6, 7, 8))]]
    if rng.random() < 0.3:
        rng.shuffle(fields)
    separators = ("-", "-", " ", " ", ":", ".", ", ", "", '"T"', "/", " FM")
    template = "".join(field + rng.choice(separators) for field in fields[:-1]) + fields[-1]
    text = postgres.execute("SELECT to_char(%s::timestamptz, %s)", (moment(rng), template)).fetchone()[0]
    cut = rng.randint(0, len(text))
    inserted = text[:cut] + rng.choice(" 0-1x") + text[cut:]
    text = rng.choice((text, text, text, text[:cut], text[:cut] + text[cut + 1 :], inserted, text + " 10:00+02"))
    function = rng.choice(("to_timestamp", "to_date"))
    return f"to_char({function}('{text}', '{template}'), 'BC YYYY-MM-DD HH24:MI:SS.US')"


def outcomes(postgres: Any, seed: int, count: int) -> Iterator[tuple[str, str]]:
    """Yield the kind of each call and how the results compare. Print each difference."""
    rng = random.Random(seed)
    with duckdb.connect() as ours:
        add_formatting_functions(ours)
        for number in range(count):
            if number % 50 == 0:
                zone = rng.choice(ZONES)
                for connection in (postgres, ours):
                    connection.execute(f"SET TimeZone = '{zone}'")
            kind = rng.choice((time_call, interval_call, number_call, parse_call))
            call = parse_call(rng, postgres) if kind is parse_call else kind(rng)
            try:
                found = ours.execute(f"SELECT {call}").fetchone()
            except duckdb.Error:
                yield kind.__name__, "rejected"
                continue
            try:
                expected = postgres.execute(f"SELECT {call}").fetchone()
            except psycopg.Error as error:
                expected = str(error)
            if found != expected:
                print(f"{zone}: {call} returns {found!r} instead of {expected!r}")
            yield kind.__name__, "equal" if found == expected else "different"


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--seed", type=int, default=1)
    parser.add_argument("--count", type=int, default=2_000)
    options = parser.parse_args()
    with server() as socket, psycopg.connect(host=str(socket), user=USER, dbname=DATABASE, autocommit=True) as postgres:
        counts = Counter(outcomes(postgres, options.seed, options.count))
    for (kind, outcome), count in sorted(counts.items()):
        print(kind, outcome, count)
    raise SystemExit(any(outcome == "different" for _, outcome in counts))


if __name__ == "__main__":
    main()
