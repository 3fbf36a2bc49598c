"""The inventory of a cold shard, which is kept as a note in the shard's manifest.

The note describes only the files. Tombstones are applied when it is read, so a delete does not invalidate it.
"""

from __future__ import annotations

import contextlib
from collections.abc import Callable, Sequence
from pathlib import Path

import msgspec
import numpy as np

from dsdbd.decoding import decode_msgpack
from dsdbd.errors import CorruptData
from dsdbd.storage.blocks.tombstone import Tombstone
from dsdbd.storage.inventory.files import CombinedFiles
from dsdbd.storage.inventory.note import InventoryNote, NoteTags
from dsdbd.storage.inventory.parts import FileReader
from dsdbd.storage.inventory.table import Inventory, InventoryOutline
from dsdbd.storage.inventory.times import Deletes, RunBounds, SeriesTimes
from dsdbd.storage.manifest.contents import Manifest, Part
from dsdbd.storage.manifest.listing import fingerprint_of
from dsdbd.storage.nonblocking import check_may_read
from dsdbd.storage.shard.shard import Shard
from dsdbd.storage.shard.view import ShardView
from dsdbd.system.memory import query_memory

_NOTE = "inventory.1"
_ROW_BYTES = 16
_MIN_PREPARED_FILES, _MIN_PREPARED_SERIES = 32, 8_192
"""The size of a shard from which its inventory is built in advance, because the first list would be slow otherwise."""
_PREPARATION_BYTES_PER_SERIES = 100


def stored_inventory(
    shard: Shard,
    is_stopped: Callable[[], bool] = bool,
    is_needless: Callable[[InventoryOutline], bool] | None = None,
) -> Inventory | None:
    """Return the inventory of a shard without loading the shard, or None if one of the functions returns True.

    Raises OSError, WouldBlock or a query memory error.
    """
    check_may_read()
    while not is_stopped():
        with contextlib.ExitStack() as cleanup:
            with shard.state.files_lock:
                view, manifest = ShardView.with_manifest(shard)
                files = _fingerprint(manifest)
                if (note := _read(shard, files)) is None:
                    paths = [shard.directory / file.path for file in manifest.files]
                    cleanup.enter_context(view.state.generations.keeping(paths))
            note = note or _build(shard, manifest, files, is_stopped)
        if note is not None:
            fields, unlisted = tuple(map(note.schemas.__getitem__, note.schema_of)), view.unflushed_measurements()
            outline = InventoryOutline(tuple(manifest.names), fields, NoteTags(note), bool(view.tombstones))
            if is_needless is not None and not unlisted and is_needless(outline):
                return None
            return _unpack(note, outline, view.tombstones)._replace(unlisted=unlisted)
    return None


def inventory_of_part(root: Path, part: Part, keys: Callable[[str], bool]) -> Inventory:
    """Return the inventory of a shard's dedicated segment, with only some tags. Raises CorruptData or OSError."""
    table, series, _ = FileReader(keys=keys).read(root / part.file.path)
    query_memory.reserve(_ROW_BYTES * len(table.series))
    measurements, times = np.zeros(len(table.series), np.int32), SeriesTimes(np.stack([table.first_ns, table.last_ns]))
    fields = frozenset(part.schema.fields)
    return Inventory(tuple(series.names), (fields,), np.empty(0, np.int64), measurements, series.tags, times)


def prepare_inventory(shard: Shard, is_stopped: Callable[[], bool]) -> None:
    """Update the stored inventory of a shard that has one or is large, if memory allows. Raises OSError."""
    if is_worth_preparing(shard, is_wanted=shard.manifest.note(_NOTE, b"") is not None):
        stored_inventory(shard, is_stopped)


def is_worth_preparing(shard: Shard, *, is_wanted: bool = False) -> bool:
    """Return True if a note about all series of a shard should be built before a request needs it. Raises OSError."""
    manifest = shard.manifest.current()
    series = manifest.series_count()
    is_large = len(manifest.file_sizes) >= _MIN_PREPARED_FILES or series >= _MIN_PREPARED_SERIES
    fits = series * _PREPARATION_BYTES_PER_SERIES <= shard.state.settings.head_shard_hard_bytes
    return fits and (is_large or is_wanted)


def _fingerprint(manifest: Manifest) -> bytes:
    """Return a hash that changes with the files, but not with the tombstones."""
    arrays = manifest.file_sizes, manifest.modified_ns, *manifest.parts
    return fingerprint_of(b"".join(array.tobytes() for array in arrays) + "\n".join(manifest.names).encode())


def _read(shard: Shard, files: bytes) -> InventoryNote | None:
    encoded = shard.manifest.note(_NOTE, b"")
    note = None if encoded is None else decode_msgpack(encoded, InventoryNote)
    return note if note is not None and note.files == files else None


def _build(shard: Shard, manifest: Manifest, files: bytes, is_stopped: Callable[[], bool]) -> InventoryNote | None:
    """Build and store the note. Return None if the work was stopped, or if the shard has lost one of the files."""
    series, reader = CombinedFiles(manifest), FileReader()
    for at, file in enumerate(manifest.files):
        if is_stopped():
            return None
        try:
            series.add(*reader.read(shard.directory / file.path)[:2], at)
        except (CorruptData, FileNotFoundError) as error:
            if isinstance(error, CorruptData):
                shard.disk_files.quarantine(shard.directory / file.path, error)
            if file in shard.manifest.current().files:
                raise
            return None
    note = InventoryNote.of(files, manifest, *series.finish())
    shard.manifest.store_notes({_NOTE: (b"", msgspec.msgpack.encode(note))})
    return note


def _unpack(note: InventoryNote, outline: InventoryOutline, tombstones: Sequence[Tombstone]) -> Inventory:
    query_memory.reserve(_ROW_BYTES * note.count)
    names, fields, tags, _ = outline
    measurements, bounds = note.measurements.array(), note.times.array().reshape(2, note.count)
    deletes, times = Deletes(tombstones, names), SeriesTimes(bounds)
    is_affected = np.zeros(len(names), np.bool_)
    for rows, *_ in deletes.selecting(measurements, lambda predicate, at: tags.matches(predicate)[at]):
        is_affected[measurements[rows]] = True
    if len(deleted_from := np.flatnonzero(is_affected)):
        runs = RunBounds(np.arange(note.count), bounds[0], bounds[1], note.newest.array())
        times = SeriesTimes.empty(note.count)
        times.add(runs, deletes.apply(runs, measurements, tags))
    return Inventory(names, fields, deleted_from, measurements, tags, times)
