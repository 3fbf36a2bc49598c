"""Previews of deletes, checked with the server's parser."""

import itertools

import pytest

from dsdb_cli.shell.delete_preview import drops_of, previews_of
from dsdbd.influxql import ast, parse

DELETES = (
    "DELETE FROM m WHERE t = 'a;b'",
    "/* it's; */ drop\nseries FROM /a;'/",
    'DROP /* x */ MEASUREMENT "a;b"',
    "DELETE FROM a, /it's/",
)
OTHERS = ("SELECT /it's/ FROM m", "EXPLAIN DELETE FROM m", "DROP DATABASE d", "SHOW SERIES -- delete;\n")


@pytest.mark.slow
def test_every_delete_is_found_and_no_preview_changes_anything() -> None:
    explain = type(parse("EXPLAIN DELETE FROM m")[0])
    for statements in itertools.product(DELETES + OTHERS, repeat=3):
        text = "; ".join(statements)
        has_delete = any(isinstance(one, ast.Delete | ast.DropSeries | ast.DropMeasurement) for one in parse(text))
        previews = previews_of(text)
        assert bool(previews) == has_delete, text
        for preview in filter(None, previews):
            assert [type(one) for one in parse(preview)] == [explain], text


def test_drops_that_remove_data_are_found() -> None:
    drops = [
        'drop /* x */ database "a;b" NOW',
        "DROP RETENTION POLICY p ON d",
        "DROP SHARD 1",
        "DROP DROPPED 1",
        'ALTER MEASUREMENT "a b"\nDROP FIELD f',
    ]
    others = [*DELETES, "UNDROP DATABASE d", "ALTER MEASUREMENT m RENAME FIELD f TO g", 'SELECT "drop shard" FROM m']
    text = "; ".join(others + drops)
    assert len(parse(text)) == len(others + drops)
    assert drops_of(text) == drops


def test_each_delete_has_its_own_preview() -> None:
    previews = previews_of(f"{DELETES[0]}; SHOW SERIES; {DELETES[2]};")
    assert previews == [f"EXPLAIN {DELETES[0]}", 'EXPLAIN DROP SERIES FROM "a;b"']
