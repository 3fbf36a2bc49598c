"""Encodes a batch of result rows as one message per row, in a single buffer. This module performs no I/O."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

import numpy as np
import pyarrow as pa
import pyarrow.compute as pc

from dsdbd.pgsql.values.binary import fixed_size, to_binary, with_lengths
from dsdbd.pgsql.values.text import to_text

if TYPE_CHECKING:
    from collections.abc import Iterator, Sequence

DATA_ROW, COPY_DATA = b"D", b"d"
_ROW_HEADER = np.dtype([("kind", "S1"), ("length", ">i4"), ("columns", ">i2")])
_LINE_HEADER = np.dtype([("kind", "S1"), ("length", ">i4")])
_LENGTH_BYTES = 4
"""The size of a message's length field. The length includes this field but not the type byte."""


def encode_rows(columns: Sequence[pa.Array], is_binary: Sequence[bool], zone: str, kind: bytes = DATA_ROW) -> pa.Buffer:
    """Encode each row as a DataRow message, or as a row of a binary COPY if ``kind`` is ``COPY_DATA``."""
    encoded = [to_binary(one) if binary else to_text(one, zone) for one, binary in zip(columns, is_binary, strict=True)]
    heads = np.empty(len(columns[0]) if columns else 0, _ROW_HEADER)
    heads["kind"], heads["columns"] = kind, len(columns)
    heads["length"] = _ROW_HEADER.itemsize - 1 + _LENGTH_BYTES * len(columns)
    for column in encoded:
        heads["length"] += pc.binary_length(column).fill_null(0).to_numpy()
    return _joined([fixed_size(heads), *with_lengths(encoded)])


def encode_lines(lines: pa.Array) -> pa.Buffer:
    """Encode each newline-terminated line as a CopyData message."""
    heads = np.empty(len(lines), _LINE_HEADER)
    heads["kind"], heads["length"] = COPY_DATA, pc.binary_length(lines).to_numpy() + _LENGTH_BYTES
    return _joined([fixed_size(heads), lines])


def slices(batch: pa.RecordBatch, size_bytes: int) -> Iterator[pa.RecordBatch]:
    """Split a batch into slices of about ``size_bytes`` each."""
    rows = max(1, batch.num_rows * size_bytes // max(batch.nbytes, 1))
    for start in range(0, batch.num_rows, rows):
        yield batch.slice(start, rows)


def _joined(parts: list[Any]) -> pa.Buffer:
    """Concatenate the values of the given columns, row by row, into one buffer."""
    whole = pc.binary_join_element_wise(*parts, b"", null_handling="replace", null_replacement=b"")
    return whole.buffers()[2]
