"""Writes a table to the cluster in batches of a few megabytes, and reports the rejected rows."""

from __future__ import annotations

import bisect
import re
from collections.abc import Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from itertools import accumulate
from typing import Any
from urllib.parse import urlencode

import pyarrow as pa
import pyarrow.compute as pc

from dsdb.connection import Request
from dsdb.errors import AccessDenied, WriteError
from dsdb.line_protocol import Layout, Lines
from dsdb.nodes import Nodes

CELLS_PER_REQUEST = 200_000
BYTES_PER_REQUEST = 8_000_000
"""The size of the table data sent per request. By default, a node accepts up to 25 MB of line protocol."""
_TOO_LARGE = 413
_MAX_REASONS = 5
_DROPPED = re.compile(r"partial write: (.*) dropped=(\d+)", re.DOTALL)
"""Matches a node's partial write error, which counts the dropped rows without identifying them."""


class TableWriter:
    """Writes tables to one database and retention policy, and collects the reasons for any rejected rows."""

    def __init__(self, nodes: Nodes, database: str, policy: str = "", consistency: str = "") -> None:
        self._nodes = nodes
        self._fields = {"db": f"{database}/{policy}" if policy else database}
        if consistency:
            self._fields["consistency"] = consistency
        self._rows: dict[int, str] = {}
        self._parts: dict[str, tuple[int, int, int]] = {}

    def write(self, table: Any, layout: Layout) -> None:
        """Write all rows.

        Raises WriteError if some rows are not stored, and ConnectionFailed or Unavailable if no node can serve the
        write.
        """
        layout.check(table.schema)
        if layout.time is None and len(table) > _series_count(table, layout.tags):
            raise ValueError(
                "rows with the same tags have no timestamps, so they would overwrite each other: pass time=…"
            )
        target = "/api/v3/write_lp?" + urlencode({**self._fields, "precision": layout.precision(table.schema)})
        for first, lines in _prefetched_batches(table, layout):
            self._rows |= {first + row: reason for row, reason in lines.problems.items()}
            self._send(target, lines.texts, first)
        if self._rows or self._parts:
            raise WriteError(f"some rows were not stored: {self._reasons()}", self._rows)

    def _reasons(self) -> str:
        reasons = [f"row {row}: {reason}" for row, reason in sorted(self._rows.items())]
        reasons += [
            f"{count} of the rows {first} to {last}: {reason}" for reason, (count, first, last) in self._parts.items()
        ]
        total = len(self._rows) + sum(count for count, _, _ in self._parts.values())
        return "; ".join(reasons[:_MAX_REASONS] + [f"… ({total} rows in total)"] * (len(reasons) > _MAX_REASONS))

    def _send(self, target: str, texts: Any, first: int) -> None:
        """Send a batch of rows as line protocol. ``first`` is the index of the batch's first row in the table."""
        headers = {"Content-Type": "text/plain; charset=utf-8"}
        answer = self._nodes.ask(Request(target, _body_of(texts), headers, is_patient=True))
        if answer.status < 300:
            return
        if answer.status == _TOO_LARGE and len(texts) > 1:
            answer.close()
            middle = len(texts) // 2
            self._send(target, texts[:middle], first)
            self._send(target, texts[middle:], first + middle)
            return
        document = answer.document()
        sentence = str(document["error"])
        if answer.status in (401, 403):
            raise AccessDenied(sentence)
        if isinstance(document.get("data"), list):
            ends = list(accumulate(pc.count_substring(texts, "\n").to_pylist()))
            for line in document["data"]:
                self._rows[first + bisect.bisect_left(ends, line["line_number"])] = line["error_message"]
        elif dropped := _DROPPED.fullmatch(sentence):
            count, begin, _ = self._parts.get(dropped[1], (0, first, first))
            self._parts[dropped[1]] = count + int(dropped[2]), begin, first + len(texts) - 1
        else:
            raise WriteError(sentence)


def _series_count(table: Any, tags: Sequence[str]) -> int:
    """Return the number of distinct tag sets. A null and an empty string both mean that the tag is missing."""
    columns = {}
    for name in tags:
        values = table[name]
        if pa.types.is_dictionary(values.type):  # Arrow cannot decode a dictionary of string views directly.
            values = values.cast(pa.dictionary(values.type.index_type, pa.large_string()))
        columns[name] = values.cast(pa.large_string()).fill_null("")
    return len(pa.table(columns).group_by(list(columns)).aggregate([])) if tags else 1


def _prefetched_batches(table: Any, layout: Layout) -> Iterator[tuple[int, Lines]]:
    """Yield each batch of a table as its first row index and its line protocol.

    The next batch is converted in the background while the caller sends the current batch.
    """
    row_bytes = table.nbytes // max(len(table), 1) + 1
    step = max(1, min(CELLS_PER_REQUEST // table.num_columns, BYTES_PER_REQUEST // row_bytes))
    with ThreadPoolExecutor(1, "dsdb-lines") as maker:
        coming = maker.submit(Lines, table.slice(0, step), layout)
        for first in range(0, len(table), step):
            lines = coming.result()
            coming = maker.submit(Lines, table.slice(first + step, step), layout)
            yield first, lines


def _body_of(texts: Any) -> memoryview:
    """Return a zero-copy view of the concatenated strings in an Arrow array."""
    _, offsets, data = texts.buffers()
    ends = memoryview(offsets).cast("q")
    return memoryview(data)[ends[texts.offset] : ends[texts.offset + len(texts)]]
