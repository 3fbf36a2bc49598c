"""Compares DSDB's reading of date, time and interval literals with a PostgreSQL 15 server that it starts.

``python -m tests.sql.literals.compare --seed 1 --count 20000`` uses random literals and fails if a value differs.
``--record`` writes PostgreSQL's values into ``literals.jsonl``. Both need the Debian package ``postgresql``.
"""

# ruff: noqa: SIM905

from __future__ import annotations

import argparse
import json
import random
from collections import Counter
from pathlib import Path
from typing import Any

import duckdb
import psycopg

from dsdbd.pgsql.values.binary import to_binary
from dsdbd.sql.literals.timestamps import Context
from dsdbd.sql.literals.values import duckdb_text, parse_temporal
from tests.sql.catalog.asking import DATABASE, USER
from tests.sql.catalog.record import server

RECORDED = Path(__file__).parent / "literals.jsonl"
"""Each line has a type, a literal, and PostgreSQL's binary value for a session in Berlin, or null for an error."""
BERLIN = Context("Europe/Berlin")
UNITS = "us ms s sec seconds m min minutes h hr hours d day days w weeks mon months y years decades c millennia".split()
ZONES = (
    "Z UTC GMT CET CEST EST PDT IST MSK SGT +01 -08 +0530 -03:30 +5 -800 +01:02:03 UTC+3 GMT-05:30 Europe/Berlin "
    "america/new_york Asia/Kolkata Australia/Lord_Howe Etc/GMT+5 America/Port-au-Prince Japan EST5EDT Mars/Base +16"
).split()
DATES = (
    "{y:04}-{m:02}-{d:02}|{y}-{m}-{d}|{y:04}/{m:02}/{d:02}|{m}/{d}/{y}|{d}.{m}.{y}|{m:02}-{d:02}-{yy:02}|"
    "{y:04}{m:02}{d:02}|{yy:02}{m:02}{d:02}|{name} {d}, {y}|{d} {name} {y}|{y}-{name}-{d}|{d}-{name}-{yy:02}|"
    "{name}-{d}-{y}|{y} {name} {d}|Tue, {d} {name} {y}|{y:04}.{doy:03}|J{julian}|{yy} {name} {d}|"
    "{y} {m} {d}|{d} {name} {yy}"
).split("|")
TIMES = (
    "{h:02}:{m:02}:{s:02}|{h}:{m:02}|{h:02}:{m:02}:{s:02}.{f}|{h:02}{m:02}{s:02}|{h:02}{m:02}|{h}:{m:02} PM|"
    "{h}:{m:02}:{s:02}am|{m}:{s}.{f}|{h:02}{m:02}{s:02}.{f}|allballs"
).split("|")


def dsdb_value(connection: duckdb.DuckDBPyConnection, type_name: str, text: str, context: Context) -> str | None:
    """Return the binary value, in hexadecimal, that DuckDB gets for a literal; None for an error."""
    try:
        value = parse_temporal(text, type_name, context)
    except (ValueError, OverflowError):
        return None
    result = connection.sql(f"SELECT CAST(? AS {type_name})", params=[duckdb_text(value)]).to_arrow_table()
    return to_binary(result.column(0).combine_chunks())[0].as_py().hex()


def postgresql_value(link: psycopg.Connection[Any], type_name: str, text: str, context: Context) -> str | None:
    link.execute(f"SET TimeZone = '{context.time_zone}'; SET DateStyle = '{context.date_style}'")
    try:
        return link.execute(f"SELECT {type_name}_send(%s::{type_name})", [text]).fetchall()[0][0].hex()
    except psycopg.DataError:
        return None


def number(rng: random.Random) -> str:
    whole = str(rng.choice((0, 1, 2, 11, 36, rng.randrange(200))))
    return rng.choice(("", "", "-", "+")) + rng.choice(
        (whole, whole, f"{whole}.{rng.randrange(10 ** rng.randint(1, 8))}")
    )


def interval(rng: random.Random) -> str:
    if rng.random() < 0.05:
        form = rng.choice(
            ("P{:04}-{:02}-{:02}T{:02}:{:02}:{:02}", "P{:04}{:02}{:02}T{:02}{:02}{:02}", "PT{}:{}", "P{}-{}")
        )
        return form.format(*(rng.randrange(70) for _ in range(6)))
    if rng.random() < 0.25:
        day, time = ("".join(number(rng) + unit for unit in units if rng.random() < 0.4) for units in ("YMWD", "HMS"))
        return f"P{day}T{time}" if time else f"P{day}"
    fields = [number(rng) + rng.choice(("", " ", " ")) + unit for unit in rng.sample(UNITS, rng.randrange(4))]
    h, m, s = rng.randrange(50), rng.randrange(62), rng.randrange(62)
    for field in rng.sample(
        (f"{h}:{m:02}", f"{h}:{m}:{s}.25", f"{m}:{s}.5", f"{h}-{m % 13}", str(h)), rng.randrange(3)
    ):
        fields.insert(rng.choice((len(fields), rng.randint(0, len(fields)))), rng.choice(("", "-", "+")) + field)
    return rng.choice(("", "", "@ ")) + rng.choice((" ", " ", ", ")).join(fields) + rng.choice(("", "", " ago"))


def timestamp(rng: random.Random, *, has_date: bool) -> str:
    year = rng.choice((2026, 2026, 1999, 2100, 1890, 44, 12_345, rng.randrange(1, 3000)))
    month, day = rng.choice(((3, 29), (10, 25), (rng.randint(1, 12), rng.randint(1, 31))))
    name = rng.choice(("Jan", "february", "MAR", "Sept", "October"))
    date = rng.choice(DATES).format(
        y=year, yy=year % 100, m=month, d=day, name=name, doy=rng.randint(1, 366), julian=rng.randrange(3_000_000)
    )
    time = rng.choice(TIMES).format(
        h=rng.choice((2, 12, 0, rng.randrange(25))),
        m=rng.choice((0, rng.randrange(60))),
        s=rng.choice((0, rng.randrange(61))),
        f=rng.randrange(10 ** rng.randint(1, 9)),
    )
    text = rng.choice((date, f"{date} {time}", f"{date} {time}", f"{date}T{time}")) if has_date else time
    return text + rng.choice(("", rng.choice(("", " ")) + rng.choice(ZONES))) + rng.choice((*[""] * 8, " BC", " AD"))


def mutated(rng: random.Random, text: str) -> str:
    start = rng.randrange(len(text) + 1)
    return text[:start] + rng.choice(("", *" -+:./,0T")) + text[start + rng.randrange(2) :]


def compare(link: psycopg.Connection[Any], seed: int, count: int) -> Counter[str]:
    rng, outcomes, connection = random.Random(seed), Counter[str](), duckdb.connect()
    for _ in range(count):
        type_name = rng.choice(("interval", "interval", "timestamptz", "timestamptz", "timestamp", "date", "time"))
        has_date = type_name != "time" or rng.random() < 0.2
        text = interval(rng) if type_name == "interval" else timestamp(rng, has_date=has_date)
        text = mutated(rng, text) if rng.random() < 0.3 else text
        zone, order = rng.choice(("UTC", "Europe/Berlin")), rng.choice(("MDY", "MDY", "DMY", "YMD"))
        context = Context(zone, f"ISO, {order}")
        ours, theirs = (
            dsdb_value(connection, type_name, text, context),
            postgresql_value(link, type_name, text, context),
        )
        outcome = "same"
        if ours != theirs:
            outcome = (
                "rejected by DSDB" if ours is None else "rejected by PostgreSQL" if theirs is None else "DIFFERENT"
            )
            print(f"{outcome}: {type_name} {text!r} ({zone}, {order})")
        outcomes[outcome if ours or theirs else "rejected by both"] += 1
    return outcomes


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--seed", type=int, default=1)
    parser.add_argument("--count", type=int, default=20_000)
    parser.add_argument("--record", action="store_true")
    options = parser.parse_args()
    with server() as directory, psycopg.connect(host=str(directory), dbname=DATABASE, user=USER) as link:
        link.autocommit = True
        if options.record:
            cases = [json.loads(line)[:2] for line in RECORDED.read_text().splitlines()]
            RECORDED.write_text(
                "".join(json.dumps([*one, postgresql_value(link, *one, BERLIN)]) + "\n" for one in cases)
            )
            return
        outcomes = compare(link, options.seed, options.count)
    print(dict(outcomes))
    raise SystemExit(bool(outcomes["DIFFERENT"]))


if __name__ == "__main__":
    main()
