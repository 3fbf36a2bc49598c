"""Matches the rows of a table with the events that earlier imports stored. This module performs no I/O.

An event is a row of three 64-bit values: the hash of its series and time, its position or occurrence number, and the
hash of its fields.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator, Mapping
from itertools import count
from typing import Any

import numpy as np
import pyarrow as pa
import pyarrow.compute as pc

from dsdb_cli.importing.reconciling.point_keys import Keys, hashes, point_keys, scramble
from dsdb_cli.importing.tables.arrays import integers, matches, to_numpy
from dsdb_cli.importing.tables.collisions.overwrites import value_hashes
from dsdb_cli.importing.tables.sparse import present
from dsdb_cli.output.table_points import series_of


def contents(fields: Mapping[str, Any], rows: int) -> Keys:
    """Return a hash of each row's fields, or 0 if it has none."""
    found = np.zeros(rows, np.uint64)
    for name, column in fields.items():
        at, values = present(column)
        own = value_hashes(values)
        if pa.types.is_floating(values.type):
            # A query returns integers as floats if another shard group has floats.
            numbers = to_numpy(values)
            is_whole = (numbers == np.floor(numbers)) & (np.abs(numbers) < 2.0**63)
            own[is_whole] = numbers[is_whole].astype(np.int64).view(np.uint64)
        found[at] += scramble(own ^ hashes([name]))
    return found


def stored_events(batch: Any, tag: str, *, is_narrow: bool) -> Iterator[Keys]:
    """Yield the events in a query result, which ``tag`` numbers. With ``is_narrow``, each value is an event."""
    columns: dict[bytes, dict[str, Any]] = defaultdict(dict)
    for column, values in zip(batch.schema, batch.columns, strict=True):
        columns[column.metadata[b"dsdb.role"]][column.name] = values
    (names,), (times,), fields = columns[b"measurement"].values(), columns[b"time"].values(), columns[b"field"]
    texts = columns[b"tag"].pop(tag, pa.nulls(len(batch))).cast(pa.string()).fill_null("")
    is_number = matches(texts, r"^(?:[2-9]|[1-9]\d{1,17})$")
    numbers = integers(pc.if_else(is_number, texts, "1")).astype(np.uint64)
    series = series_of(names, {**columns[b"tag"], tag: pc.if_else(is_number, "", texts)})
    keys = point_keys((), *series, np.asarray(times).view(np.int64))
    for own in [{name: values} for name, values in fields.items()] if is_narrow else [fields]:
        events = np.column_stack([keys ^ hashes(own) if is_narrow else keys, numbers, contents(own, len(batch))])
        yield events[events[:, 2] != 0]


def renumbered(rows: list[int], stored: Mapping[int, int]) -> list[int]:
    """Return the occurrence numbers for the contents of one series and time, given the stored contents by number.

    A row gets the number of an equal stored event, or else an unused number.
    """
    equal = defaultdict(list)
    for number in sorted(stored, reverse=True):
        equal[stored[number]].append(number)
    unused = (number for number in count(1) if number not in stored)
    return [equal[row].pop() if equal[row] else next(unused) for row in rows]


def may_be_correction(numbers: set[int], stored: set[int], *, is_edge: bool) -> bool:
    """Return True if the new rows among ``numbers`` may be changed versions of stored events that the table lacks.

    A table can continue the stored events only at one of its ends, where it may repeat the last of them.
    """
    lacking = stored - numbers
    if not lacking or numbers <= stored:
        return False
    return not is_edge or max(lacking) > min(numbers & stored, default=max(lacking))
