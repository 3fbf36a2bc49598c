"""Seeded comparisons of JSON imports with CSV and with the same file in parts."""

from __future__ import annotations

import csv
import gzip
import io
import json
import random
from datetime import UTC, datetime
from typing import TYPE_CHECKING, Any

import pytest

from dsdb_cli.importing import text_input
from dsdb_cli.importing.source import SourceError
from dsdb_cli.importing.tables.json import parsing
from dsdb_cli.importing.tables.json.records import RecordFinder
from tests.cli.importing.tables.reading import read
from tests.helpers.examples import by_profile

if TYPE_CHECKING:
    from collections.abc import Iterator
    from pathlib import Path

pytestmark = pytest.mark.slow

START_S = 1_768_435_200
SPELLINGS = ("%Y-%m-%dT%H:%M:%SZ", "%Y-%m-%d %H:%M", "%d.%m.%Y %H:%M", "%m/%d/%Y %I:%M %p", "%a, %d %b %Y %H:%M:%S GMT")


def values_in(directory: Path, content: str | bytes, *flags: str) -> set[tuple[str, str, str]]:
    """Return the series, the time and the field of each imported value. Raise SourceError if a row is rejected."""
    path = directory / "t"
    path.write_bytes(content.encode() if isinstance(content, str) else content)
    lines, problems, _ = read(path, *flags)
    if problems:
        raise SourceError(problems[0])
    return {(series, time, field) for series, fields, time in map(str.split, lines) for field in fields.split(",")}


def json_lines(records: list[Any]) -> str:
    return "".join(json.dumps(record) + "\n" for record in records)


def variants(records: list[dict[str, Any]], rng: random.Random) -> Iterator[str | bytes]:
    names, rows = list(records[0]), [list(record.values()) for record in records]
    yield json_lines([names, *rows])
    yield json.dumps([names, *rows])
    yield json.dumps({"hourly": {name: [record[name] for record in records] for name in names}, "timezone": "GMT"})
    yield json.dumps({row[0]: dict(zip(names[1:], row[1:], strict=True)) for row in rows})
    yield json.dumps({name: {record["time"]: record[name] for record in records} for name in names[1:]})
    yield json.dumps({name: dict(enumerate(record[name] for record in records)) for name in names})
    yield json.dumps({"columns": names, "index": list(range(len(rows))), "data": rows})
    yield json.dumps({"columns": names[1:], "index": [row[0] for row in rows], "data": [row[1:] for row in rows]})
    loose = [
        {
            key: rng.choice([None, "", float("nan")] if value is None else [value, str(value)])
            for key, value in rng.sample(list(record.items()), len(record))
            if value is not None or rng.random() < 0.5
        }
        for record in records
    ]
    yield gzip.compress(json_lines(loose).encode())
    yield json_lines([{"title": "Export"}, *loose])
    yield json_lines(loose).replace("\n", "\r\n\r\n").encode("utf-16")
    yield json.dumps(loose, indent=2, ensure_ascii=False).encode("utf-8-sig")
    yield "".join(json.dumps(record, indent=1) for record in loose)
    yield json.dumps({"title": "Export", "created": "2026-03-01", "count": 9, "result": {"data": loose}})
    yield json.dumps([{"page": 1}, loose])
    yield json_lines([loose[:3], loose[3:]])


@pytest.mark.parametrize("seed", range(by_profile(quick=2, full=6)))
def test_variants_give_the_points_of_the_csv_file(tmp_path: Path, monkeypatch: pytest.MonkeyPatch, seed: int) -> None:
    rng = random.Random(seed)
    records: list[dict[str, Any]] = [
        {
            "time": datetime.fromtimestamp(START_S + 3_600 * hour, UTC),
            "level": rng.choice([None, rng.randrange(-999, 999) / 4]),
            "count": rng.randrange(2**62),
            "state": rng.choice([None, "open", "zu→{"]),
        }
        for hour in range(12)
    ]
    table = io.StringIO()
    csv.writer(table).writerows([list(records[0]), *(record.values() for record in records)])
    expected = values_in(tmp_path, table.getvalue())
    for record in records:
        record["time"] = record["time"].strftime(SPELLINGS[seed]) if seed < 5 else int(record["time"].timestamp())
    contents = list(variants(records, rng))
    if seed in (0, 5):
        monkeypatch.setattr(text_input, "_CHUNK_BYTES", rng.randrange(50, 200))
        monkeypatch.setattr(parsing, "_BATCH_CHARS", 400)
    else:
        contents = contents[seed - 1 :: 4]  # These spellings are slower to parse, so they share the variants.
    for content in contents:
        assert values_in(tmp_path, content) == expected, content


def irregular_records(rng: random.Random) -> list[dict[str, Any]]:
    """Return records with varying keys and shapes, some of which contain further timestamps or records."""
    records, unusual = [], rng.randrange(6)
    for time in range(START_S, START_S + 8):
        members = [
            ("name", rng.choice(["x", "y"])),
            ("a", rng.choice([1.5, "2.5", None, {"b": 1.234}, {"b": {"c": True}}, {}])),
            ("list", rng.choice([[], [1.5], ["x"]])),
            [
                ("events", [{"time": time + 100, "e": 1}]),
                ("events", [{"e": 1}]),
                ("time", time + 100),
                ("days", {"2026-01-01": 1, "2026-01-02": 2, "2026-01-03": 3}),
                ("nested", {"at": ["2026-01-01"], "e": [1]}),
                ("seen", "2026-01-01"),
            ][unusual],
        ]
        members = [*rng.sample(members, rng.randrange(4)), ("ts", time), ("n", rng.randrange(9))]
        records.append(dict(rng.sample(members, len(members))))
    return records


def outcome(directory: Path, records: list[Any], *flags: str) -> set[tuple[str, str, str]] | None:
    try:
        return values_in(directory, json_lines(records), *flags)
    except SourceError:
        return None


def test_parts_give_the_same_points_or_an_error(tmp_path: Path) -> None:
    compared = 0
    for seed in range(30):
        rng = random.Random(seed)
        records, flags = irregular_records(rng), ("-records", ".") * (seed % 2)
        first, second = sorted(rng.sample(range(1, len(records)), 2))
        pieces = records, records[:first], records[first:second], records[second:]
        whole, *parts = (outcome(tmp_path, piece, *flags) for piece in pieces)
        if whole and all(parts):
            assert {value for part in parts for value in part or ()} == whole, seed
            compared += 1
    assert compared >= 15


def test_the_fast_paths_do_not_change_the_result(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    files = [irregular_records(random.Random(seed)) for seed in range(30)]
    fast = [outcome(tmp_path, records) for records in files]
    monkeypatch.setattr(RecordFinder, "_are_plain", lambda *_: False)
    monkeypatch.setattr(parsing, "is_json_lines", lambda _: False)
    assert [outcome(tmp_path, records) for records in files] == fast
