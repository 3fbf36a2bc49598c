"""Decodes the stored strings of the marker field ``NATIVE``."""

from __future__ import annotations

from itertools import pairwise
from typing import Any, NamedTuple

import numpy as np
import pyarrow as pa

from dsdbd.model.columns import Int32s, Int64s
from dsdbd.model.histograms.packing import GAUGE, BadHistogram, buckets_of, unpack
from dsdbd.model.metric_storage import NATIVE
from dsdbd.promql import kernel
from dsdbd.promql.errors import EvaluationError
from dsdbd.promql.histograms.layout import FIRST, Layout
from dsdbd.promql.histograms.table import HEAD, Block, Table


class Packed(NamedTuple):
    """Stored histograms. Histogram i is the bytes of ``data`` from ``offsets[i]`` up to ``offsets[i + 1]``."""

    offsets: Int32s
    data: Any

    @staticmethod
    def of(strings: Any) -> Packed:
        """Convert an Arrow array of strings without nulls."""
        if not len(strings):
            return Packed(np.zeros(1, np.int32), np.empty(0, np.uint8))
        strings = strings.cast(pa.string())
        _, bounds, data = strings.buffers()
        offsets = np.frombuffer(bounds, np.int32, len(strings) + 1, 4 * strings.offset)
        return Packed(offsets - offsets[0], np.frombuffer(data or b"", np.uint8)[offsets[0] : offsets[-1]])

    @staticmethod
    def joined(parts: list[Packed]) -> Packed:
        """Concatenate one or more lists."""
        if len(parts) == 1:
            return parts[0]
        offsets = np.cumsum(np.concatenate([[0], *(np.diff(one.offsets) for one in parts)]), dtype=np.int32)
        return Packed(offsets, np.concatenate([one.data for one in parts]))

    @property
    def histograms(self) -> int:
        """The number of histograms."""
        return len(self.offsets) - 1

    def cost(self) -> int:
        """Estimate the memory of the decoded histograms, as a number of float samples."""
        return len(self.data) // 2 + 2 * len(self.offsets)

    def texts(self) -> list[str]:
        """Return the stored strings."""
        data = self.data.tobytes()
        return [data[start:end].decode(errors="replace") for start, end in pairwise(self.offsets.tolist())]


def decode(table: Table, packed: Packed) -> Int64s:
    """Add histograms to a table, and return their rows. Raises EvaluationError."""
    decoded = kernel.compiled.decode_histograms(*packed, HEAD) if kernel.IS_COMPILED else None
    try:
        heads, keys, counts, layouts = decoded or _decode(packed)
    except BadHistogram as error:
        raise EvaluationError(
            f"a value of the field {NATIVE} is not a valid histogram: {error}; exclude the series or the time range, "
            "or send the histogram again with remote write or OTLP"
        ) from None
    numbers = [table.number(Layout(schema, threshold, tuple(custom))) for schema, threshold, custom in layouts]
    heads["layout"] = np.array(numbers, np.int32)[heads["layout"]]
    return table.append(Block(heads, keys, counts))


def _decode(packed: Packed) -> tuple[Any, Any, Any, list[Layout]]:
    """Return the arrays of a ``Block`` and its layouts. Also accepts encodings that the compiled decoder declines."""
    heads, keys, counts = [], list[int](), list[float]()
    layouts: dict[Layout, int] = {}
    for one in map(unpack, packed.texts()):
        zeros = one.zero_count_int or one.zero_count_float
        buckets = {0: float(zeros)} if zeros else {}
        for sign, side in ((-1, "negative"), (1, "positive")):
            for index, count in buckets_of(one, side):
                key = sign * min(max(FIRST + index, 1), 2 * FIRST)
                buckets[key] = buckets.get(key, 0.0) + count
        layout = Layout(one.schema, one.zero_threshold, tuple(one.custom_values))
        number, count = layouts.setdefault(layout, len(layouts)), float(one.count_int or one.count_float)
        heads.append((count, one.sum, len(keys), len(buckets), number, one.reset_hint == GAUGE))
        keys += sorted(buckets)
        counts += [buckets[key] for key in sorted(buckets)]
    return np.array(heads, HEAD), np.array(keys, np.int32), np.array(counts, np.float64), list(layouts)
