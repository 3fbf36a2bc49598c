"""Digests of small measurements computed in bulk equal the digests computed per measurement."""

from __future__ import annotations

from pathlib import Path

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from dsdbd.storage.blocks.tombstone import Tombstone
from dsdbd.storage.shard import replica as replicas
from tests.helpers.examples import examples
from tests.storage.storage_model import CELLS, KEY, MAX_NS, MIN_NS, Row, open_store, put

END_NS = 1_000
Written = list[tuple[str, list[Row], bool]]

rows = st.lists(st.tuples(st.sampled_from(["", "a", "b"]), st.integers(0, END_NS), CELLS), min_size=1, max_size=5)
written = st.lists(st.tuples(st.sampled_from(["m", "n,1", "ü", "o"]), rows, st.booleans()), max_size=8)
asked = st.fixed_dictionaries(
    {},
    optional={"min_ns": st.integers(0, 500), "max_ns": st.integers(400, END_NS), "since": st.integers(1, 8)},
)


@pytest.mark.slow
@settings(deadline=None, max_examples=examples(30))
@given(written, asked, st.booleans(), st.sampled_from([2, 1 << 20]))
def test_bulk_digests_match_per_measurement_digests(
    tmp_path_factory: pytest.TempPathFactory,
    written: Written,
    asked: dict[str, int],
    has_deletion: bool,
    portion_values: int,
) -> None:
    home: Path = tmp_path_factory.mktemp("store")
    store = open_store(home, portion_values=portion_values)
    for version, (name, some, is_flushed) in enumerate(written, 1):
        put(store, version, some, measurement=name)
        if is_flushed:
            store.flush()
    if has_deletion:
        store.delete(KEY, [Tombstone("m", None, MIN_NS, MAX_NS, 4)])
    replica = store.make_replica(KEY, 0, END_NS)
    chosen = [{}, asked, {}, {"below": len(written) + 1}]
    found = []
    for least in (0, 1 << 30):
        with pytest.MonkeyPatch.context() as patch:
            patch.setattr(replicas, "_MIN_MEASUREMENTS_FOR_BULK_DIGEST", least)
            grids = [replica.digests(**one) for one in chosen]
        found.append(
            [{name: (g.places.tolist(), g.sums.tolist(), g.total) for name, g in one.items()} for one in grids]
        )
    store.close()
    assert found[0] == found[1]
