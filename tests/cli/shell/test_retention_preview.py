"""Previews of shorter retention periods, checked with the server's parser."""

import pytest

from dsdb_cli.shell.retention_preview import retention_changes_of
from dsdbd.influxql import ast, parse

ALTER = "ALTER RETENTION POLICY p ON d"


@pytest.mark.parametrize(
    "statement",
    [
        f"{ALTER} DURATION 1w2d",
        f"{ALTER} SHARD DURATION 1h REPLICATION 2 duration /* it's; */ 1d DEFAULT",
        f"{ALTER} DOWNSAMPLE TO 1h AFTER 2d DURATION 9d MAX SIZE 1.5 GB",
        f"{ALTER} MAX SIZE '10GB' PARTITION BY \"duration 1h\"",
        'alter retention policy"a \\"b\\" \\\\ duration 5h"on"é;"\nduration 3d',
    ],
)
def test_the_preview_has_the_limits_of_the_statement(statement: str) -> None:
    (change,) = retention_changes_of(f"SHOW USERS; {statement};")
    (real,), (preview,) = parse(statement), parse(change.preview)
    assert type(preview) is ast.ExplainSize and change.policy == real.name
    for name in ("name", "database", "duration_ns", "shard_duration_ns", "max_bytes"):
        assert getattr(preview.statement, name) == getattr(real, name)


def test_other_statements_need_no_confirmation() -> None:
    others = [f"{ALTER} SHARD DURATION 1h", f"{ALTER} MAX SIZE OFF", f'{ALTER} PARTITION BY "size"']
    others += [f"EXPLAIN {ALTER} DURATION 1h", "CREATE RETENTION POLICY p ON d DURATION 1h REPLICATION 1"]
    assert retention_changes_of("; ".join(others)) == []


@pytest.mark.parametrize(
    "statement", [f"{ALTER} DURATION\u00a01d", 'ALTER RETENTION POLICY "a; DROP DATABASE d" ON d DURATION 1d']
)
def test_a_doubtful_statement_is_found_but_has_no_preview(statement: str) -> None:
    assert [change.preview for change in retention_changes_of(statement)] == [None]


@pytest.mark.parametrize(
    ("new", "current", "shortens"),
    [
        ("7d", "0s", True),
        ("6d23h", "168h0m0s", True),
        ("7d", None, True),
        ("1y", "1h0m0s", True),
        ("1w", "168h0m0s", False),
        ("0s", "168h0m0s", False),
        ("inf", None, False),
    ],
)
def test_durations_are_compared(new: str, current: str | None, shortens: bool) -> None:
    assert retention_changes_of(f"{ALTER} DURATION {new}")[0].shortens(current) == shortens
