"""Chooses the Parquet encoding of each numeric column of a file by encoding a sample of its values."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import Any

import numpy as np
import numpy.typing as npt
import pyarrow as pa
import pyarrow.parquet as pq

from dsdbd.model.columns import Int64s
from dsdbd.storage.segment.format import NANOS, TIME, VERSION

COMPRESSION: dict[str, Any] = {
    "version": "2.6",
    "data_page_version": "1.0",  # The compiled decoder reads only this version, and pyarrow 27 has another default.
    "compression": "zstd",
    "write_page_checksum": True,
}
PLAIN = "PLAIN"
DICTIONARY = "RLE_DICTIONARY"
DELTA = "DELTA_BINARY_PACKED"
SPLIT = "BYTE_STREAM_SPLIT"
"""Used only for floats. Parquet also allows it for integers, but DuckDB 1.5 cannot read such columns."""

NUMERIC_BATCH_ROWS = 16_384
"""The rows that the writer encodes at a time if there are no long strings. Its default of 1,024 is slower."""
_MAX_PAGE_ROWS = 131_072
"""Pages are compressed separately and row groups are read as a whole, so smaller pages would only waste space."""
_MIN_VALUES_TO_SAMPLE = 64
"""A shorter column gets the default encoding, because its metadata is larger than its values."""
_MIN_SAMPLE_VALUES = 1_024
_MAX_SAMPLE_VALUES = 16_384
_FLUSH_SAMPLE_DIVISOR = 16
"""A flush samples this fraction of a column, so that choosing an encoding costs much less than writing the column."""
_MIN_WINDOW_VALUES = 512
_MAX_WINDOWS = 8
_MIN_VALUES_PER_DICTIONARY_ENTRY = 3
"""With fewer repetitions, a dictionary is slow to write and to read, and saves little or no space."""
_MIN_REPEATED_FRACTION = 0.04
"""About half the repetitions that the smallest sample of random values has if a dictionary is worth testing."""
_MIN_SAVING_FRACTION = 0.03
_MIN_SAVING_BYTES_PER_VALUE = 0.06
"""An alternative encoding must save the sum of both amounts, because a smaller difference may be a sampling error."""
_MAX_TRIVIAL_BYTES_PER_VALUE = 0.02


def choose_encoding(values: npt.NDArray[Any], *, thorough: bool = False) -> str:
    """Return the most compact encoding for a column of floats or integers. All candidates are lossless.

    Args:
        values: The column's non-null values in file order, or its first values if the rest is not in memory.
        thorough: Whether to use the largest sample, even if it includes all of ``values``.
    """
    best = SPLIT if values.dtype.kind == "f" else DELTA
    large = _sample(values, _MAX_SAMPLE_VALUES)
    if len(values) < _MIN_VALUES_TO_SAMPLE or (large == large[0]).all():
        return best
    count = max(_MIN_SAMPLE_VALUES, len(values) // _FLUSH_SAMPLE_DIVISOR)
    small = large if thorough or count >= len(large) else _sample(values, count)
    is_repetitive = _is_repetitive(small, large)
    if best == DELTA and not (thorough or is_repetitive) and len(values) > _MIN_SAMPLE_VALUES:
        return best  # Other encodings rarely win for distinct integers, and trying them would slow down a flush.
    limit = _size_to_beat(_bytes_per_value(small, best))
    if limit > 0 and (size := _bytes_per_value(small, PLAIN)) < limit:
        best, limit = PLAIN, _size_to_beat(size)
    # A dictionary is stored once per row group, so a small sample would overestimate its cost.
    if limit > 0 and is_repetitive and _bytes_per_value(large, DICTIONARY) < limit:
        return DICTIONARY
    return best


def time_and_version_encodings(time_ns: Int64s, versions: Int64s) -> dict[str, str]:
    """Return the encodings of the timestamp and version columns.

    Their values repeat from one series to the next, which only a large sample shows.
    """
    micros, nanos = np.divmod(_sample(time_ns, _MAX_SAMPLE_VALUES), 1000)
    columns = {TIME: micros, NANOS: nanos.astype(np.int32), VERSION: versions}
    return {
        name: PLAIN if name != VERSION and _is_trivial(values) else choose_encoding(values, thorough=True)
        for name, values in columns.items()
    }


def _is_trivial(sample: npt.NDArray[Any]) -> bool:
    """Return True if a full sample compresses to almost nothing as ``PLAIN``, which is the fastest encoding."""
    if len(sample) < _MAX_SAMPLE_VALUES or np.count_nonzero(sample == sample[0]) < _MIN_VALUES_TO_SAMPLE:
        return False
    return _bytes_per_value(sample, PLAIN) < _MAX_TRIVIAL_BYTES_PER_VALUE


def writer_options(encodings: Mapping[str, str], strings: Iterable[str] = ()) -> dict[str, Any]:
    """Return the ``ParquetWriter`` options for the encodings of numeric columns and the names of string columns."""
    return {
        "use_dictionary": [*strings, *(name for name, one in encodings.items() if one == DICTIONARY)],
        "column_encoding": {name: one for name, one in encodings.items() if one != DICTIONARY},
        "max_rows_per_page": _MAX_PAGE_ROWS,
        **COMPRESSION,
    }


def _sample(values: npt.NDArray[Any], count: int) -> npt.NDArray[Any]:
    """Return up to ``count`` values from evenly spaced windows, which preserve the similarity of adjacent values."""
    if len(values) <= count:
        return values
    windows = min(_MAX_WINDOWS, max(1, count // _MIN_WINDOW_VALUES))
    stride, length = len(values) // windows, count // windows
    start = (stride - length) // 2
    return values[: windows * stride].reshape(windows, stride)[:, start : start + length].ravel()


def _size_to_beat(bytes_per_value: float) -> float:
    return bytes_per_value * (1 - _MIN_SAVING_FRACTION) - _MIN_SAVING_BYTES_PER_VALUE


def _is_repetitive(small: npt.NDArray[Any], large: npt.NDArray[Any]) -> bool:
    """Return True if the large sample suits a dictionary. The small sample rules out most other columns cheaply."""
    if small is not large and _count_distinct(small) > (1 - _MIN_REPEATED_FRACTION) * len(small):
        return False
    return _count_distinct(large) * _MIN_VALUES_PER_DICTIONARY_ENTRY <= len(large)


def _count_distinct(values: npt.NDArray[Any]) -> int:
    ordered = np.sort(values)
    return 1 + int(np.count_nonzero(ordered[1:] != ordered[:-1]))


def _bytes_per_value(values: npt.NDArray[Any], encoding: str) -> float:
    """Return the compressed size of a sample in the given encoding, divided by its length."""
    if encoding in (PLAIN, SPLIT):
        # These pages contain only the bytes of the values, so the cost of opening a Parquet writer can be avoided.
        page = np.ascontiguousarray(values).view(np.uint8).reshape(len(values), -1)
        return len(pa.compress((page.T if encoding == SPLIT else page).tobytes(), "zstd")) / len(values)
    footers: list[Any] = []
    pq.write_table(
        pa.table({"sample": values}),
        pa.MockOutputStream(),
        write_statistics=False,
        store_schema=False,
        metadata_collector=footers,
        **writer_options({"sample": encoding}),
    )
    return int(footers[0].row_group(0).column(0).total_compressed_size) / len(values)
