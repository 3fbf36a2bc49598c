"""The compact format of partial results is equivalent to the Arrow format, and rejects corrupt input."""

from __future__ import annotations

import contextlib
import random

import pytest

from dsdbd import query
from dsdbd.errors import CorruptData
from dsdbd.query.execution import compact_format
from dsdbd.query.plan.planner import Planner
from tests.query.execution.test_compiled_buckets import random_query, random_shard
from tests.query.query_engine import parse_one

pytestmark = pytest.mark.slow

SOURCE = ("db", "rp")


def partials(rng, count):
    shards = [random_shard(rng), random_shard(rng)]
    schemas = {SOURCE: query.shard_schema(shards)}
    others = ["SELECT f, b, i FROM m GROUP BY host", "SELECT max(f), i FROM m", "SELECT median(f) FROM m GROUP BY *"]
    for text in [*others, *(random_query(rng) for _ in range(count))]:
        plan = Planner(schemas, 0).plan(query.qualify_sources(parse_one(text), "db", lambda _: "rp"))
        yield plan, [query.run_partial(plan, SOURCE, [shard], lambda: False) for shard in shards]


def result(plan, encoded):
    merged = query.merge(plan, [query.decode_partial(plan, one) for one in encoded])
    return b"".join(query.encode_results_json([query.StatementResult(0, query.finish(plan, merged))]))


def test_compact_and_arrow_formats_are_equivalent():
    compact_parts = 0
    for plan, parts in partials(random.Random(1), 100):
        arrow = [query.encode_partial(part) for part in parts]
        compact = [query.encode_partial(part, compact=True) for part in parts]
        assert result(plan, compact) == result(plan, arrow) == result(plan, [compact[0], arrow[1]])
        compact_parts += compact[0].startswith(compact_format.MAGIC)
    assert compact_parts > 80


def test_corrupt_input_raises_only_corrupt_data():
    rng = random.Random(2)
    for plan, parts in partials(rng, 10):
        encoded = query.encode_partial(parts[0], compact=True)
        with pytest.raises(CorruptData):
            query.decode_partial(plan, encoded[:-1])
        for _ in range(100):
            changed = bytearray(encoded)
            changed[rng.randrange(min(len(changed), 200))] = rng.randrange(256)
            with contextlib.suppress(CorruptData):
                query.decode_partial(plan, bytes(changed))
