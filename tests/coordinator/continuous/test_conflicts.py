"""A field or tag cannot be changed while the results of a continuous query depend on its name."""

from __future__ import annotations

import contextlib

import pytest

from dsdbd.coordinator.continuous.conflicts import check_column_change
from dsdbd.errors import RequestError
from dsdbd.influxql import parse
from dsdbd.meta.state import ContinuousQuery, Database, MetaState

CHANGES = {
    "drop": "DROP FIELD v",
    "field": "RENAME FIELD v TO w",
    "key": "RENAME TAG h TO j",
    "value": "RENAME TAG h VALUE 'a' TO 'b'",
}


@pytest.mark.parametrize(
    ("select", "rejected"),
    [
        ("sum(v) INTO d.r.o FROM d.r.m GROUP BY", "drop field"),
        ("sum(w) INTO d.r.o FROM d.r.m GROUP BY j,", "key"),
        ("sum(x) INTO d.r.o FROM (SELECT x FROM d.r.m WHERE h = 'a') GROUP BY", "key value"),
        ("sum(x) INTO d.long.m FROM d.r.m GROUP BY *,", ""),
        ("sum(x) INTO d.long.m FROM d.r.m, d.r.n GROUP BY *,", "key value"),
        ("sum(*) INTO d.long.:MEASUREMENT FROM d.r./.*/ GROUP BY *,", "field"),
        ("sum(*) INTO e.r.:MEASUREMENT FROM d.r./.*/ GROUP BY *,", "field key value"),
        ("sum(x) AS v INTO d.r.m FROM d.r.n GROUP BY /h/,", "field key value"),
        ("sum(v) INTO d.r.o FROM e.r.m GROUP BY *,", ""),
    ],
)
def test_only_changes_that_affect_results_are_rejected(select: str, rejected: str) -> None:
    query = ContinuousQuery("q", f"CREATE CONTINUOUS QUERY q ON e BEGIN SELECT {select} time(1h) END")
    state = MetaState(databases={"e": Database("e", continuous_queries={"q": query})})
    for name, change in CHANGES.items():
        with pytest.raises(RequestError, match='"q" on "e"') if name in rejected else contextlib.nullcontext():
            check_column_change(state, "d", *parse(f"ALTER MEASUREMENT m {change}"))
