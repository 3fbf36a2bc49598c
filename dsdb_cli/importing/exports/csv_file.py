"""Reads a CSV file of an export with the column types in its manifest.

An empty cell is a missing value, and a quoted empty cell is the empty string.
"""

from __future__ import annotations

import codecs
from collections.abc import Iterator, Sequence
from functools import partial
from pathlib import Path
from typing import Any, BinaryIO

import numpy as np
import pyarrow as pa
import pyarrow.compute as pc
from pyarrow import csv

from dsdb_cli.importing.exports.exported_file import Batch, ExportedFile, NotAsExported
from dsdb_cli.importing.exports.manifest import (
    ARROW_TYPES,
    ExportedColumn,
    ExportedMeasurement,
    ExportedPolicy,
    Manifest,
)
from dsdbd.model.columns import Int64s
from dsdbd.model.timestamps import MAX_TIME_NS, MIN_TIME_NS, parse_time
from dsdbd.text.spreadsheet_cells import escape_text, unescape

_BLOCK_BYTES = 1 << 20
_MAX_ROW_BYTES = 64 << 20


def open_csv(path: Path, manifest: Manifest, policy: ExportedPolicy, measurement: ExportedMeasurement) -> ExportedFile:
    """Open an exported CSV file. Raise NotAsExported if any part of it does not match the manifest."""
    batches = partial(_batches, path, measurement.columns, escaped=manifest.escaped)
    try:
        points = sum(len(times) for times, _ in batches())
    except (pa.ArrowException, OSError, ValueError) as error:
        raise NotAsExported(f"it does not match the manifest of the export: {error}") from error
    return ExportedFile(path, manifest.database, policy, measurement.name, measurement.columns, points, batches)


def _batches(path: Path, columns: Sequence[ExportedColumn], *, escaped: bool) -> Iterator[Batch]:
    names = ["time", *(escape_text(column.name) if escaped else column.name for column in columns)]
    types = [pa.string(), *(ARROW_TYPES[column.type] for column in columns)]
    conversion = csv.ConvertOptions(
        column_types=dict(zip(names, types, strict=True)),
        null_values=[""],
        strings_can_be_null=True,
        quoted_strings_can_be_null=False,
        true_values=["true", "TRUE"],
        false_values=["false", "FALSE"],
    )
    with path.open("rb") as file:
        for number, block in enumerate(_blocks(file)):
            reading = csv.ReadOptions(
                use_threads=False, block_size=len(block) + 1, column_names=names if number else None
            )
            table = csv.read_csv(pa.BufferReader(block), reading, csv.ParseOptions(newlines_in_values=True), conversion)
            if table.column_names != names:
                raise NotAsExported("its header does not match the manifest of the export")
            times, *arrays = (column.combine_chunks() for column in table.columns)
            for array in arrays:
                if array.type == pa.float64() and pc.all(pc.is_finite(array)).as_py() is False:
                    raise NotAsExported("it contains a number that is not finite")
            yield _timestamps(times), [unescape(one) if escaped and one.type == pa.string() else one for one in arrays]


def _blocks(file: BinaryIO) -> Iterator[bytes]:
    """Yield blocks of a CSV file that end at row boundaries.

    Arrow's streaming reader is not used, because it can lose the LF of a quoted CR LF that spans two blocks.
    """
    rest = file.read(len(codecs.BOM_UTF8)).removeprefix(codecs.BOM_UTF8)
    while chunk := file.read(_BLOCK_BYTES):
        text = rest + chunk
        end, quotes = len(text), text.count(b'"')
        while (newline := text.rfind(b"\n", 0, end)) >= 0:
            quotes -= text.count(b'"', newline, end)
            end = newline
            if quotes % 2 == 0:
                yield text[: newline + 1]
                break
        rest = text[newline + 1 :]
        if len(rest) > _MAX_ROW_BYTES:
            raise NotAsExported("it has a quote that is never closed")
    if rest:
        yield rest


def _timestamps(texts: Any) -> Int64s:
    if texts.null_count:
        raise NotAsExported("a row has no timestamp")
    try:
        return np.asarray(texts.cast(pa.timestamp("ns", "UTC")).view(pa.int64()))
    except pa.ArrowInvalid:
        # Arrow cannot parse timestamps in the first second of the 64-bit range.
        times = [parse_time(text) if text.endswith("Z") else MAX_TIME_NS + 1 for text in texts.to_pylist()]
    if not all(MIN_TIME_NS <= time_ns <= MAX_TIME_NS for time_ns in times):
        raise NotAsExported("its timestamps were changed after the export")
    return np.array(times, np.int64)
