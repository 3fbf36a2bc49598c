"""Interleaves the results of plans that read different measurements, in the order of the measurement names."""

from __future__ import annotations

import contextlib
import operator
from collections import deque
from typing import TYPE_CHECKING

from dsdbd.query import ResultPart, SeriesBlock
from dsdbd.query.tables.series_rows import InterleavedSeries

if TYPE_CHECKING:
    from collections.abc import AsyncGenerator, Sequence


class _Cursor:
    """A cursor over the series in one chunk of a query result.

    ``continues`` is True if the next series began in an earlier chunk of the result.
    """

    def __init__(self, block: SeriesBlock, *, continues: bool) -> None:
        self.block = block
        self.continues = continues
        self.names: list[str] = block.groups.names.take(block.groups.name_codes[block.group]).to_pylist()
        self.position = 0


async def interleave(
    results: Sequence[AsyncGenerator[ResultPart, None]], *, ascending: bool
) -> AsyncGenerator[ResultPart, None]:
    """Merge several streamed query results into one, ordered by measurement name.

    One chunk of each input is buffered. The inputs are closed at the end.
    """
    async with contextlib.AsyncExitStack() as stack:
        queues = [(await stack.enter_async_context(contextlib.aclosing(one)), deque[_Cursor]()) for one in results]
        while True:
            for result, cursors in queues:
                while not cursors and (part := await anext(result, None)) is not None:
                    for number, block in enumerate(part.series):
                        assert isinstance(block, SeriesBlock)
                        cursors.append(_Cursor(block, continues=part.continues and number == 0))
            queues = [(result, cursors) for result, cursors in queues if cursors]
            if not queues:
                return
            yield _take([cursors[0] for _, cursors in queues], ascending=ascending)
            for _, cursors in queues:
                if cursors[0].position == len(cursors[0].names):
                    cursors.popleft()


def _take(cursors: Sequence[_Cursor], *, ascending: bool) -> ResultPart:
    """Take series from the cursors in measurement order, stopping when one cursor reaches the end of its chunk.

    That cursor's next chunk may contain series that sort before the remaining series of the other cursors.
    """
    precedes = operator.lt if ascending else operator.gt
    starts = [cursor.position for cursor in cursors]
    runs: list[tuple[int, int, int]] = []
    is_exhausted = False
    while not is_exhausted:
        heads = sorted([(one.names[one.position], number) for number, one in enumerate(cursors)], reverse=not ascending)
        number = heads[0][1]
        cursor = cursors[number]
        first, names = cursor.position, cursor.names
        last = first + 1
        while last < len(names) and (len(heads) == 1 or precedes(names[last], heads[1][0])):
            last += 1
        runs.append((number, first - starts[number], last - starts[number]))
        cursor.position, is_exhausted = last, last == len(names)
    leader = cursors[runs[0][0]]
    continues, leader.continues = leader.continues, False
    blocks = {
        number: cursor.block.series(start, cursor.position)
        for number, (cursor, start) in enumerate(zip(cursors, starts, strict=True))
        if start < cursor.position
    }
    return ResultPart(list(blocks.values()) if len(runs) == 1 else InterleavedSeries(blocks, runs), continues)
