"""Results of several plans are interleaved by measurement name, however they are split into parts."""

from __future__ import annotations

import asyncio
import json
import random
from typing import TYPE_CHECKING

import numpy as np
import pyarrow as pa
import pytest

from dsdbd.coordinator.reads.interleaving import interleave
from dsdbd.model.columns import Column
from dsdbd.model.field_type import FieldType
from dsdbd.query import JsonDocument, ResultPart, SeriesBlock
from dsdbd.query.output.documents import PARTIAL_MARK_ROWS
from dsdbd.query.tables.groups import GroupSet
from dsdbd.query.tables.series_rows import iterate_series
from dsdbd.query.tables.sorting import run_starts
from tests.helpers.examples import by_profile

if TYPE_CHECKING:
    from collections.abc import AsyncGenerator

Row = tuple[str, int]
LOOKS_LIKE_JSON = ']},{"name":"x"'


def block_of(rows: list[Row]) -> SeriesBlock:
    names = sorted({name for name, _ in rows})
    codes = np.array([names.index(name) for name, _ in rows], dtype=np.int32)
    groups, starts = GroupSet(pa.array(names), np.arange(len(names), dtype=np.int32), (), ()), run_starts(codes)
    times = Column(FieldType.INTEGER, np.array([time for _, time in rows]))
    texts = Column(FieldType.STRING, pa.array([LOOKS_LIKE_JSON] * len(rows)))
    return SeriesBlock(groups, codes[starts], starts, (), ("time", "s"), (times, texts))


async def parts_of(rows: list[Row], rng: random.Random, scale: int) -> AsyncGenerator[ResultPart, None]:
    start = 0
    while start < len(rows):
        if rng.random() < 0.2:
            yield ResultPart([])
        stop = start + rng.randint(1, 12 * scale)
        yield ResultPart([block_of(rows[start:stop])], continues=start > 0 and rows[start - 1][0] == rows[start][0])
        start = stop


@pytest.mark.slow_except(scale=[1])
@pytest.mark.parametrize("ascending", [True, False])
@pytest.mark.parametrize(
    ("scale", "seeds"),
    [(1, by_profile(quick=20, full=50)), (2_500, by_profile(quick=1, full=3))],
    ids=["short series", "long series"],
)
def test_series_are_complete_and_in_name_order(ascending: bool, scale: int, seeds: int) -> None:
    longest: list[int] = []

    async def check(rng: random.Random) -> None:
        names = sorted("abcdefghijké", reverse=not ascending)
        expected = [(name, list(range(rng.randint(1, 6 * scale)))) for name in names]
        longest.append(max(len(times) for _, times in expected))
        results: list[list[Row]] = [[], [], []]
        for name, times in expected:
            rng.choice(results).extend((name, time) for time in times)
        found: list[tuple[str, list[int]]] = []
        document = JsonDocument(epoch="ns")
        pieces = [document.begin(0)]
        async for part in interleave([parts_of(rows, rng, scale) for rows in results], ascending=ascending):
            pieces += document.part(part)
            for number, series in enumerate(iterate_series(part.series)):
                if number or not part.continues:
                    found.append((series.name, []))
                found[-1][1].extend(series.data[0].values.tolist())
        assert found == expected
        (result,) = json.loads(b"".join([*pieces, document.end(), document.close()]))["results"]
        assert [(one["name"], one["values"], "partial" in one) for one in result["series"]] == [
            (name, [[time, LOOKS_LIKE_JSON] for time in times], len(times) > PARTIAL_MARK_ROWS)
            for name, times in expected
        ]

    for seed in range(seeds):
        asyncio.run(check(random.Random(seed)))
    assert (max(longest) > PARTIAL_MARK_ROWS) == (scale > 1)
