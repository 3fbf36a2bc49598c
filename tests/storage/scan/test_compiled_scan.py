"""The compiled kernel returns the rows that the NumPy scan returns, and both agree with a model."""

from __future__ import annotations

import random
from collections import Counter

import pytest

from dsdbd.model.columns import Batch
from dsdbd.model.line_protocol.parser import parse_lines
from dsdbd.model.predicate import EVERY_SERIES, AnyOf, TagEquals, matches
from dsdbd.model.samples import Samples
from dsdbd.model.scan import Edge
from dsdbd.storage import ShardKey
from dsdbd.storage.measurement import head
from dsdbd.storage.reading import shard_scan
from dsdbd.storage.reading.shard_set import ShardSet
from dsdbd.storage.reading.value_cache import ShardSpan
from dsdbd.storage.segment import columns
from dsdbd.storage.shard import shared_flush
from tests.helpers.examples import by_profile
from tests.helpers.tools import NOT_COMPILED
from tests.storage.storage_model import Model, open_store, put, scan, series_of

pytestmark = pytest.mark.skipif(not shard_scan.IS_COMPILED, reason=NOT_COMPILED)

HOSTS = "abcde"
SHARD_NS = 1_000


def random_rows(rng, shard, unused):
    """Return rows in random order, mostly with new timestamps. ``unused`` holds each host's unused timestamps."""
    rows, is_dense = [], rng.random() < 0.5
    for host in rng.sample(HOSTS, rng.randint(1, 4)):
        for _ in range(rng.choice([1, 3, 25])):
            times = unused[shard, host]
            is_new = rng.random() > 0.001
            time_ns = times.pop(-1 - min(rng.choice([0, 0, 0, 9]), len(times) - 1)) if is_new else times[-1] - 20
            cells = {"f": rng.random(), "i": rng.randrange(-9, 9), "b": rng.random() < 0.5}
            keys = cells if is_dense else rng.sample(sorted(cells), rng.randint(1, 3))
            rows.append((host, max(time_ns, shard * SHARD_NS), {key: cells[key] for key in keys}))
    return rows


def as_agent_body(rows):
    """Return the rows as an agent's body, which has several measurements and is stored as values."""
    lines = [f"other{number} v=1 {rows[0][1]}" for number in range(12 + len(rows))]
    for host, time_ns, cells in rows:
        fields = ",".join(f"{key}={value}{'i' * (key == 'i')}" for key, value in cells.items())
        lines.append(f"m,host={host},zone=z{host} {fields} {time_ns}")
    points = parse_lines("\n".join(lines).encode(), precision="ns", default_time_ns=0).points
    assert isinstance(points, Samples)
    return points


def within_edge(rows, edge):
    if edge is None:
        return rows
    found = []
    for series in dict.fromkeys(row[0] for row in rows):
        own = [row for row in rows if row[0] == series]
        found += own[-edge.count :] if edge.newest else own[: edge.count]
    return found


def expected_rows(model, predicate, min_ns, max_ns, fields, edge):
    selected = {series for series in map(series_of, HOSTS) if matches(predicate, series)}
    rows = model.rows(lambda series, time_ns: min_ns <= time_ns <= max_ns and series in selected)
    rows = [(series, time_ns, {key: cells[key] for key in fields if key in cells}) for series, time_ns, cells in rows]
    return within_edge([row for row in rows if row[2]], edge)


def random_request(rng):
    low = rng.choice([-5, rng.randrange(2 * SHARD_NS)])
    hosts = AnyOf(tuple(TagEquals("host", host) for host in rng.sample(HOSTS + "x", rng.randint(1, 3))))
    return {
        "predicate": rng.choice([EVERY_SERIES, hosts]),
        "min_ns": low,
        "max_ns": low + rng.choice([0, 7, 60, 3 * SHARD_NS]),
        "fields": rng.sample(["f", "i", "b", "absent"], rng.randint(1, 3)),
        "edge": rng.choice([None, None, Edge(rng.choice([1, 1, 4]), newest=rng.random() < 0.6)]),
    }


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(by_profile(quick=1, full=4)))
def test_kernel_equals_numpy_and_model(tmp_path, monkeypatch, seed):
    monkeypatch.setattr(columns, "SPAN_GROUPS", 2)
    monkeypatch.setattr(shared_flush, "_MAX_COMPACTION_VALUES", [8, 10**6][seed % 2])
    monkeypatch.setattr(head, "_MAX_BACKLOG_VALUES", 400)
    outcomes, read_small = Counter(), shard_scan._compiled_scan_batches

    def counted(pinned, request):
        pieces = read_small(pinned, request)
        outcomes["declined" if pieces is None else "backlog" if any(one.values for one in pinned) else "read"] += 1
        return pieces

    monkeypatch.setattr(shard_scan, "_compiled_scan_batches", counted)
    rng, model = random.Random(seed), Model()
    unused = {(at, host): list(range((at + 1) * SHARD_NS - 1, at * SHARD_NS, -1)) for at in (0, 1) for host in HOSTS}
    store = open_store(tmp_path, row_group_bytes=512)
    try:
        for version in range(1, 60):
            shard = rng.randrange(2)
            key, rows = ShardKey("db", "autogen", shard + 1), random_rows(rng, shard, unused)
            model.write(version, rows)
            if rng.random() < 0.6:
                store.submit(key, Batch(version, as_agent_body(rows))).result(20)
            else:
                put(store, version, rows, key)
            if rng.random() < 0.12:
                store.flush()
            shards = ShardSet([ShardSpan(one) for one in store.shards()])
            extents = shards.summary("m").extents
            times = [time_ns for _, time_ns in model.cells]
            assert sum(one.rows for one in extents) >= len(times)
            assert all(any(one.min_ns <= time_ns <= one.max_ns for one in extents) for time_ns in times)
            requests = [random_request(rng) for _ in range(6)]
            for request in requests:
                assert within_edge(scan(shards, **request), request["edge"]) == expected_rows(model, **request), request
            if version % 8 == 0:  # The NumPy scan copies the backlog, so most steps leave it alone.
                with monkeypatch.context() as patch:
                    patch.setattr(shard_scan, "IS_COMPILED", False)
                    for request in requests:
                        assert within_edge(scan(shards, **request), request["edge"]) == expected_rows(model, **request)
    finally:
        store.close()
    assert outcomes["backlog"] > 30 and outcomes["read"] + outcomes["backlog"] > outcomes["declined"], outcomes
