"""Chooses how each shard is counted, and keeps the results in memory and in manifests."""

from __future__ import annotations

import contextlib
import threading
import weakref
from collections.abc import Callable, Hashable, Sequence
from typing import NamedTuple

import msgspec
import numpy as np

from dsdbd.decoding import decode_msgpack
from dsdbd.errors import CorruptData
from dsdbd.model.sized_cache import SizedCache
from dsdbd.storage.blocks.tombstone import by_measurement
from dsdbd.storage.inventory.note import Packed
from dsdbd.storage.inventory.stored import is_worth_preparing
from dsdbd.storage.manifest.contents import shard_fingerprint
from dsdbd.storage.manifest.listing import list_files
from dsdbd.storage.manifest.manifest_file import MANIFEST_FILE, read_note_index, read_notes
from dsdbd.storage.segment.reader import Segment
from dsdbd.storage.shard.shard import Shard
from dsdbd.storage.shard.state import ShardState
from dsdbd.storage.shard.view import ShardView, rows_token
from dsdbd.storage.usage.amounts import SERIES_PER_STEP, Usage, UsageBuilder
from dsdbd.storage.usage.files import Interrupted, usage_of_files
from dsdbd.storage.usage.loaded import LoadedUsage

_NOTE = "usage.1"


class _Progress(NamedTuple):
    """The size of a shard's catalog, and its counters of changes."""

    series: int = 0
    writes: int = 0
    files: int = 0


class StoreUsage:
    """Counts shards without loading them. All methods are thread-safe, and may raise OSError or a DSDBError."""

    def __init__(self, cache: SizedCache) -> None:
        self._cache = cache
        self._locks: weakref.WeakKeyDictionary[Shard, threading.Lock] = weakref.WeakKeyDictionary()
        self._followed: weakref.WeakKeyDictionary[ShardState, _Progress] = weakref.WeakKeyDictionary()

    def total(self, shards: Sequence[Shard]) -> Usage:
        """Return the usage of shards, with one element of the amounts for each measurement."""

        def add_up() -> Usage:
            builder = UsageBuilder()
            for shard in shards:
                builder.add(self._count(shard, bool))
                builder.combine_amounts()
            return builder.finish()

        return self._cached(tuple(shard.shard_id for shard in shards), list(map(rows_token, shards)), add_up)

    def of(self, shard: Shard) -> Usage:
        """Return the usage of a shard, with every acknowledged write and delete."""
        return self._cached(shard.shard_id, rows_token(shard), lambda: self._count(shard, bool))

    def follow(self, shard: Shard, is_stopped: Callable[[], bool]) -> None:
        """Count a large shard during writes, so that few series are left for the next request or after a crash."""
        state = shard.state
        if not (state.is_resident and state.is_numbered and _is_written(state)):
            return
        now = _Progress(state.catalog.series_count, state.write_changes, state.file_changes)
        if now.series < SERIES_PER_STEP:
            return
        last = self._followed.get(state, _Progress())
        # Updating the manifest is too slow to repeat after each flush if shared segments have many series.
        is_flushed = now.files != last.files and sum(len(file.columns) for file in state.shared) < SERIES_PER_STEP
        # A new shard also receives series that the catalog already has.
        if is_flushed or now.series >= last.series + SERIES_PER_STEP or now.writes >= 2 * last.writes:
            self._followed[state] = now
            with contextlib.suppress(Interrupted):
                (self.prepare if is_flushed else self._count)(shard, is_stopped)

    def prepare(self, shard: Shard, is_stopped: Callable[[], bool]) -> None:
        """Store the usage of a large shard's files in its manifest.

        The sketches may include unflushed series, which can only disappear in ways that invalidate the note.
        """
        version, basis = shard.disk_files.version(), shard.manifest.current().fingerprint
        if (shard.state in self._followed or is_worth_preparing(shard)) and not shard.manifest.note(_NOTE, basis):
            with contextlib.suppress(Interrupted):
                usage = self._count(shard, is_stopped)
                if version == shard.disk_files.version() and not shard.manifest.note(_NOTE, basis):
                    _store(shard, basis, usage.with_file_amounts())

    def _cached(self, key: Hashable, token: object, count: Callable[[], Usage]) -> Usage:
        usage: Usage | None = self._cache.get((Usage, key), token)
        if usage is None:
            usage = count()
            self._cache.put((Usage, key), usage, usage.size_bytes, token)
        return usage

    def _count(self, shard: Shard, is_stopped: Callable[[], bool]) -> Usage:
        with self._locks.setdefault(shard, threading.Lock()):
            while not shard.dropped:
                version = shard.disk_files.version()
                try:
                    return self._count_once(shard, is_stopped)
                except (CorruptData, FileNotFoundError) as error:
                    shard.recover_from(error, version)
        return Usage()

    def _count_once(self, shard: Shard, is_stopped: Callable[[], bool]) -> Usage:
        state, builder = shard.state, UsageBuilder()
        if not state.changes and (note := _note_without_lock(shard)) is not None:
            return _decoded(note)
        if not state.loaded:
            with state.files_lock:  # If the shard is being loaded, its index will be faster to count than its files.
                state = shard.state
        # A flush holds ``files_lock``, so the manifest of a shard that is being written is avoided.
        avoids_manifest = _is_written(state) and (state.is_numbered or _note_without_lock(shard) is None)
        if avoids_manifest and (view := ShardView.of(shard)).state is state:
            unindexed = dict.fromkeys(one for one in view.files if isinstance(one, Segment) and one.run_series is None)
            if paths := [one.path for one in unindexed]:
                deletes, token = by_measurement(view.tombstones), (paths, view.removals)
                key = shard.shard_id, view.state.catalog.id, "unindexed"
                builder.add(self._cached(key, token, lambda: usage_of_files(paths, deletes, is_stopped)))
                view = view._replace(files=[one for one in view.files if one not in unindexed])
        else:
            view, manifest = ShardView.with_manifest(shard)
            note = shard.manifest.note(_NOTE, manifest.fingerprint)
            if note is None:
                paths = [shard.directory / file.path for file in manifest.files]
                stored = usage_of_files(paths, by_measurement(view.tombstones), is_stopped)
                _store(shard, manifest.fingerprint, stored)
            else:
                stored = _decoded(note)
            if not view.dense and not view.values:
                return stored
            builder.add(stored)
        builder.add(self._count_loaded(view, is_stopped))
        return builder.finish()

    def _count_loaded(self, view: ShardView, is_stopped: Callable[[], bool]) -> Usage:
        key = LoadedUsage, weakref.ref(view.state), view.state.catalog.id
        loaded: LoadedUsage = self._cache.get(key) or LoadedUsage()
        self._cache.put(key, None, 1)
        usage = loaded.update(view, is_stopped)
        self._cache.put(key, loaded, loaded.size_bytes)
        return usage


def _is_written(state: ShardState) -> bool:
    return state.loaded and state.write_changes > 0


def _note_without_lock(shard: Shard) -> bytes | None:
    """Return the note if it matches the directory. Loading a large shard holds ``files_lock`` for seconds."""
    path = shard.directory / MANIFEST_FILE
    if (location := read_note_index(path).get(_NOTE)) is None:
        return None
    files = list_files(shard.directory, shard.state.generations.withdrawn()).files
    is_current = location.basis == shard_fingerprint(files, shard.state.directory.encoded_tombstones())
    return read_notes(path, {_NOTE: location}).get(_NOTE) if is_current else None


def _decoded(note: bytes) -> Usage:
    return decode_msgpack(decode_msgpack(note, Packed).array().tobytes(), Usage)


def _store(shard: Shard, basis: bytes, usage: Usage) -> None:
    packed = Packed.of(np.frombuffer(msgspec.msgpack.encode(usage), np.uint8))
    shard.manifest.store_notes({_NOTE: (basis, msgspec.msgpack.encode(packed))})
