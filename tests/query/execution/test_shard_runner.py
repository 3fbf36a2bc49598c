"""Aggregates for SQL count every row of a group, whichever fields it has."""

from __future__ import annotations

from pathlib import Path

import pytest

from dsdbd.query import TooManyRows, decode_partial, encode_partial, run_aggregates
from dsdbd.query.logical_plan import CallPlan, MeasurementPlan, Ref, SelectPlan, SourcePlan
from dsdbd.storage.reading.shard_set import ShardSet
from dsdbd.storage.reading.value_cache import ShardSpan
from tests.storage.storage_model import open_store, put

PLACE = ("db", "autogen")


@pytest.mark.parametrize("calls", [[], [CallPlan("max", Ref("f", "float"))]])
def test_row_counts_include_rows_without_the_aggregated_field(tmp_path: Path, calls: list[CallPlan]) -> None:
    store = open_store(tmp_path)
    try:
        put(store, 1, [("a", 1, {"f": 1.0}), ("a", 2, {"i": 1}), ("b", 1, {"i": 1})])
        store.flush()
        put(store, 2, [("a", 1, {"i": 2}), ("b", 1, {"i": 2}), ("b", 2, {"i": 3}), ("b", 3, {"i": 4})])
        readers = [ShardSet([ShardSpan(shard, 0, 100) for shard in store.shards()])]
        plan = SelectPlan(0, 99, [SourcePlan(*PLACE, [MeasurementPlan("m", ["and"])])], [], [], calls, ["host"])
        states = decode_partial(plan, encode_partial(run_aggregates(plan, PLACE, readers, bool))).states
        with pytest.raises(TooManyRows):
            run_aggregates(plan, PLACE, readers, bool, most_rows=1)
    finally:
        store.close()
    assert states.groups.texts[0].take(states.groups.codes[0][states.group]).to_pylist() == ["a", "b"]
    assert states.columns["n"].values.tolist() == [2, 3]
    if calls:
        assert states.counts(0).tolist() == [1, 0]
