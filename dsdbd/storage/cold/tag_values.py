"""Reads tag values from the dedicated segments of a cold shard, without decoding the other tags of their series."""

from __future__ import annotations

import contextlib
from collections.abc import Callable, Mapping

import numpy as np

from dsdbd.errors import CorruptData
from dsdbd.model.predicate import TagPredicate
from dsdbd.model.scan import TagColumn
from dsdbd.model.string_dictionary import StringDictionary
from dsdbd.storage.blocks.tag_filter import keys_of, matching
from dsdbd.storage.cold.cold_shard import ColdShard
from dsdbd.storage.inventory.table import Inventory
from dsdbd.storage.inventory.tags import TagTable
from dsdbd.storage.inventory.times import SeriesTimes
from dsdbd.storage.segment.reader import Segment
from dsdbd.system.memory import query_memory


def tag_values_in_files(
    reader: ColdShard, predicates: Mapping[str, TagPredicate], accepts: Callable[[str], bool], most: int
) -> Inventory | None:
    """Return the accepted tags of the series that match the predicate of their measurement.

    Each row of the result has a single tag value, and no meaningful time bounds. Returns None unless intact dedicated
    segments hold exactly the rows of the measurements, or if the result would have more than ``most`` rows. Raises the
    same errors as the reader.
    """
    snapshots = list(map(reader.snapshot, predicates))
    if any(one.unflushed or one.tombstones or any(part.file.is_shared for part in one.parts) for one in snapshots):
        return None
    table, counts = TagTable(), np.zeros(len(snapshots), np.int64)
    for at, (snapshot, predicate) in enumerate(zip(snapshots, predicates.values(), strict=True)):
        for part in snapshot.parts:
            keys = list(filter(accepts, part.schema.tags))
            try:
                with contextlib.closing(Segment(reader.shard.directory / part.file.path, 0, 0)) as segment:
                    count, tags = segment.read_some_tags({*keys, *keys_of(predicate)})
            except (CorruptData, FileNotFoundError):
                return None
            chosen = matching(predicate, tags, count)
            for key in keys:
                found = TagColumn(tags[key].codes[chosen], tags[key].values).distinct()
                values = found if isinstance(found, list) else StringDictionary(found)
                column = TagColumn(np.arange(len(values), dtype=np.int32), values)
                table = table.plus_columns(len(values), {key: column})
                counts[at] += len(values)
            if table.count > most or query_memory.exceeds_maximum(table.size_bytes()):
                return None  # Each file repeats the values, which the stored inventory has only once.
            query_memory.reserve(table.size_bytes())
    measurements = np.repeat(np.arange(len(counts), dtype=np.int32), counts)
    times = SeriesTimes(np.broadcast_to(np.int64(0), (2, table.count)))
    return Inventory(tuple(predicates), (frozenset(),) * len(counts), np.empty(0, np.int64), measurements, table, times)
