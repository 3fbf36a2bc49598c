"""Assigns IDs to the series of one measurement and finds series by key or by tag.

A series is stored as one dictionary code per tag, and its key is rebuilt from the codes on demand.
"""

from __future__ import annotations

import threading
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from functools import partial
from itertools import repeat
from typing import Any

import numpy as np
import pyarrow as pa
import pyarrow.compute as pc

from dsdbd.model.columns import Bools, Int32s, Int64s
from dsdbd.model.digest import UInt64s, series_hashes
from dsdbd.model.memo import LimitedDict, MemoLimit
from dsdbd.model.predicate import AllOf, TagPredicate, has_long_pattern
from dsdbd.model.scan import SeriesSet, TagColumn
from dsdbd.model.series import Series, parse_key
from dsdbd.storage.blocks.tag_filter import digest_of_tags, used_values
from dsdbd.storage.blocks.tombstone import DeletionMask, MeasurementTombstones, deletion_masks
from dsdbd.storage.index.accounting import KeyCaches, Meter
from dsdbd.storage.index.bulk_tags import BulkTags
from dsdbd.storage.index.columns import Keys, SeriesColumns, Tags
from dsdbd.storage.index.hash_table import INDEX_BATCH_SIZE, HashTable
from dsdbd.storage.index.key_parser import ParsedKeys, parse_uniform
from dsdbd.storage.index.known_keys import EncodedKeys
from dsdbd.storage.index.select import select_rows

Numbers = Int64s

_SELECTIONS = MemoLimit(6 << 20)
_MAX_CACHED_SERIES = 256
_SELECTION_BYTES, _BYTES_PER_NAME = 1_500, 100
"""The memory used by a cached selection with its groups, and additionally for each series and tag key."""
_EMPTY_BYTES = 2_500
"""Memory used by an empty index."""
_MAX_SERIES_FOR_SCALAR_PATH = 16
"""The maximum number of series to process individually instead of with vectorised operations."""
_NO_COLUMNS: tuple[tuple[str, bytes], Numbers] = ("", b""), np.empty(0, np.int64)


class SeriesIndex:
    """The series of one measurement, with stable IDs assigned from 0 in order of arrival.

    All methods are thread-safe. Writers are serialized. Readers do not block, and see every series that was added
    before the call.

    Args:
        hash_of: The hash function, which tests replace to force collisions.
        meter: Accounts for the memory used by the index.
        key_caches: Limits the size of the cache of recently written keys.
    """

    def __init__(
        self, hash_of: Callable[[Any], int] = hash, meter: Meter | None = None, key_caches: KeyCaches | None = None
    ) -> None:
        meter = meter or Meter()
        meter.add(_EMPTY_BYTES)
        self._hash_of = hash_of
        self._columns = SeriesColumns(hash_of, meter)
        self._table = HashTable()
        self._collisions: dict[bytes, int] = {}
        self._cache: dict[bytes, int] = {}
        self._key_caches = key_caches or KeyCaches()
        self._hashes: UInt64s = np.empty(0, dtype=np.uint64)
        self._selections: tuple[int, LimitedDict[tuple[str, TagPredicate], SeriesSet] | None] = 0, None
        self._last_columns = _NO_COLUMNS
        self._adding = threading.RLock()
        self.keys = Keys(self._columns)

    def __len__(self) -> int:
        return len(self._columns)

    def size_bytes(self) -> int:
        """Return the memory used by the index and its key cache, in bytes."""
        cached = len(self._cache) * (160 + len(next(iter(self._cache), b"")))
        return self._columns.size_bytes + self._table.size_bytes + cached

    def value_counts(self) -> dict[str, int]:
        """Return the number of distinct values of each tag key."""
        return {name: len(values) for name, values in self._columns.dictionaries.copy().items()}

    # --- adding

    def number(self, key: bytes, *, may_cache: bool = True) -> int:
        """Return the ID of a series, adding the series if new. Raises CorruptData if ``key`` is invalid."""
        found = self._cache.get(key)
        if found is None:
            with self._adding:
                found = self._resolve_one(key)
                if may_cache:
                    self._key_caches.add(self._cache, (key,), (found,))
        return found

    def numbers(self, keys: Iterable[bytes], *, may_cache: bool = True) -> Numbers:
        """Return the ID of each series key, adding new series. Raises CorruptData if a key is invalid."""
        if isinstance(keys, EncodedKeys):
            known = keys.numbers()
            return self._numbers_of_encoded(keys) if known is None else known
        if not isinstance(keys, list | tuple):
            keys = list(keys)
        found = np.empty(len(keys), dtype=np.int64)
        for start in range(0, len(keys), INDEX_BATCH_SIZE):
            part = keys[start : start + INDEX_BATCH_SIZE]
            numbers = np.fromiter(map(self._cache.get, part, repeat(-1)), dtype=np.int64, count=len(part))
            missing = np.flatnonzero(numbers < 0).tolist()
            if missing:
                unknown = list(part) if len(missing) == len(part) else [part[position] for position in missing]
                with self._adding:
                    numbers[missing] = resolved = self._resolve(unknown)
                    if may_cache:
                        self._key_caches.add(self._cache, unknown, resolved.tolist())
            found[start : start + len(part)] = numbers
        return found

    def find(self, keys: Sequence[bytes]) -> Numbers:
        """Return the ID of each series key, or -1 for an unknown series."""
        numbers = np.empty(len(keys), dtype=np.int64)
        for start in range(0, len(keys), INDEX_BATCH_SIZE):
            part, found = keys[start : start + INDEX_BATCH_SIZE], numbers[start : start + INDEX_BATCH_SIZE]
            found[:] = np.fromiter(map(self._cache.get, part, repeat(-1)), dtype=np.int64, count=len(part))
            if len(missing := np.flatnonzero(found < 0)):
                with self._adding:
                    found[missing] = self._find([part[position] for position in missing.tolist()])[0]
        return numbers

    def _find(self, keys: list[bytes]) -> tuple[Numbers, Int64s, Bools]:
        """Look up series keys; return their IDs (-1 if unknown), their hashes, and a mask of the hashes in use."""
        hashes = np.fromiter(map(self._hash_of, keys), dtype=np.int64, count=len(keys))
        numbers = self._table.find(hashes).astype(np.int64)
        taken: Bools = numbers >= 0
        hit = np.flatnonzero(taken)
        if len(hit):
            candidates = keys if len(hit) == len(keys) else [keys[position] for position in hit.tolist()]
            wanted = pa.array(candidates, pa.large_binary())
            same = pc.equal(self.keys.array(numbers[hit]).cast(pa.large_binary()), wanted)
            for position in hit[~same.to_numpy(zero_copy_only=False)].tolist():
                numbers[position] = self._collisions.get(keys[position], -1)
        return numbers, hashes, taken

    def _numbers_of_encoded(self, encoded: EncodedKeys) -> Numbers:
        """Return the series IDs for a WAL batch, reusing the pre-parsed keys if all of the series are new."""
        keys, groups = encoded.parsed()
        hashes = np.fromiter(map(self._hash_of, keys), dtype=np.int64, count=len(keys))
        with self._adding:
            new = not bool((self._table.find(hashes) >= 0).any()) and len(set(keys)) == len(keys)
            taken = np.zeros(len(keys), dtype=np.bool_)
            numbers = self._add(keys, hashes, taken, groups) if new else self.numbers(keys)
        encoded.cache_numbers(numbers, new=new)
        return numbers

    def _resolve(self, keys: list[bytes]) -> Numbers:
        """Return the IDs of uncached series keys, adding the series that are new."""
        if len(keys) <= _MAX_SERIES_FOR_SCALAR_PATH:
            return np.fromiter(map(self._resolve_one, keys), dtype=np.int64, count=len(keys))
        numbers, hashes, taken = self._find(keys)
        new = np.flatnonzero(numbers < 0)
        if len(new):
            wanted = keys if len(new) == len(keys) else [keys[position] for position in new.tolist()]
            distinct = dict.fromkeys(wanted)
            if len(distinct) == len(wanted):
                numbers[new] = self._add(wanted, hashes[new], taken[new])
            else:
                numbers[new] = self._resolve_repeated(wanted, list(distinct))
        return numbers

    def _resolve_repeated(self, keys: list[bytes], distinct: list[bytes]) -> Numbers:
        by_key = dict(zip(distinct, self._resolve(distinct).tolist(), strict=True))
        return np.fromiter(map(by_key.__getitem__, keys), dtype=np.int64, count=len(keys))

    def _resolve_one(self, key: bytes) -> int:
        found = self._table.find_one(self._hash_of(key))
        if found >= 0 and self.keys[found] != key:
            found = self._collisions.get(key, -1)
        return self._add_one(key) if found < 0 else found

    def _add(
        self, keys: list[bytes], hashes: Int64s, taken: Bools, groups: Sequence[ParsedKeys] | None = None
    ) -> Numbers:
        """Add distinct new series keys and return their IDs.

        ``taken`` marks the hashes that are already used by another key. ``groups`` is the result of ``parse_uniform``,
        if available.
        """
        numbers = np.full(len(keys), -1, dtype=np.int64)
        known = None if _has_repeats(hashes) else taken
        for group in parse_uniform(keys) if groups is None else groups:
            table_id = self._columns.table_id(group.prefix, group.names)
            codes = [
                self._intern(name, values, column)
                for name, (values, column) in zip(group.names, group.columns, strict=True)
            ]
            numbers[group.positions] = self._columns.append(table_id, codes, len(group.positions))
            self._register(keys, group.positions, hashes, known)
        for position in np.flatnonzero(numbers < 0).tolist():
            numbers[position] = self._add_one(keys[position])
        return numbers

    def _add_one(self, key: bytes) -> int:
        tags = parse_key(key).tags
        first_of = dict(tags[::-1])  # if a tag key is repeated, the first value wins
        by_name = dict(sorted(first_of.items()))
        prefix = _prefix_of(key)
        table_id = self._columns.table_id(prefix, tuple(by_name))
        codes = [self._columns.dictionaries[name].add(value) for name, value in by_name.items()]
        number = self._columns.append_one(table_id, codes, key)
        if not self._table.add_one(self._hash_of(key)):
            self._collisions[key] = number
        return number

    def _register(self, keys: list[bytes], positions: Int64s, hashes: Int64s, taken: Bools | None) -> None:
        """Insert the series keys at ``positions``, which belong to the newest series, into the index's hash table."""
        first = len(self._table)
        for place in self._table.add(hashes[positions], None if taken is None else taken[positions]).tolist():
            self._collisions[keys[int(positions[place])]] = first + place

    def _intern(self, name: str, values: Any, codes: Int32s) -> Int32s:
        """Re-encode a dictionary-encoded tag column with this index's dictionary, adding only the values in use."""
        places, used = used_values(codes, len(values))
        chosen = values if len(used) == len(values) else values.take(pa.array(used))
        return self._columns.dictionaries[name].add_all(chosen)[places]

    def numbers_of_columns(self, measurement: str, tags: Mapping[str, TagColumn]) -> Numbers:
        """Return the IDs of the series described by equal-length tag columns, adding the series that are new.

        Consecutive files usually have the same series, and then share the result. Callers must not modify it.
        """
        key, (last_key, numbers) = (measurement, digest_of_tags(tags)), self._last_columns
        if key != last_key:
            numbers = np.concatenate([step() for step in self.steps_of_columns(measurement, tags)])
            self._last_columns = key, numbers
        return numbers

    def steps_of_columns(self, measurement: str, tags: Mapping[str, TagColumn]) -> Iterator[Callable[[], Numbers]]:
        """Yield callables that each index the next batch of series and return their IDs.

        This is the incremental form of ``numbers_of_columns``, for large inputs such as a segment. The callables must
        be called in order, and other threads may add series between calls. Each column's ``values`` should be a
        ``StringDictionary``. An empty ``tags`` mapping denotes the single series without tags.
        """
        names = sorted(tags)
        prefix = _prefix_of(Series(measurement, ()).key())
        if not names:
            yield lambda: self.numbers((prefix.encode(),))
            return
        bulk = BulkTags(measurement, prefix, {name: tags[name] for name in names})
        for start in range(0, bulk.count, INDEX_BATCH_SIZE):
            yield partial(self._number_step, bulk, start)

    def _number_step(self, bulk: BulkTags, start: int) -> Numbers:
        if not start and bulk.count > INDEX_BATCH_SIZE:
            with self._adding:
                self._table.reserve(bulk.count)
        codes = bulk.codes(start)
        numbers = np.empty(len(codes[bulk.names[0]]), dtype=np.int64)
        for present, rows in _by_presence(codes):
            columns = {name: codes[name][rows] for name in present}
            keys = bulk.keys(columns, len(rows))
            with self._adding:
                if bulk.has_backslashes or not present or len(keys) <= _MAX_SERIES_FOR_SCALAR_PATH:
                    numbers[rows] = self._resolve(keys)
                else:
                    numbers[rows] = self._numbers_of_table(bulk, columns, keys)
        return numbers

    def _numbers_of_table(self, bulk: BulkTags, columns: Mapping[str, Int32s], keys: list[bytes]) -> Numbers:
        """Return the IDs of series that share their tag keys, given both their tag columns and their keys."""
        table_id = self._columns.table_id(bulk.prefix, tuple(columns))
        table = self._columns.tables[table_id]
        dictionaries = self._columns.dictionaries
        codes = [bulk.add_values(name, column, dictionaries[name]) for name, column in columns.items()]
        hashes = np.fromiter(map(self._hash_of, keys), dtype=np.int64, count=len(keys))
        numbers = self._table.find(hashes).astype(np.int64)
        hit = np.flatnonzero(numbers >= 0)
        same: Bools = self._columns.table_of.view()[numbers[hit]] == table_id
        rows = np.where(same, self._columns.row_of.view()[numbers[hit]], 0)
        for column, wanted in zip(table.codes, codes, strict=True):
            same &= column.view()[rows] == wanted[hit] if column.count else False
        new = np.flatnonzero(numbers < 0)
        if not same.all() or _has_repeats(hashes[new]):
            return self._resolve(keys)
        numbers[new] = self._columns.append(table_id, [column[new] for column in codes], len(new))
        self._register(keys, new, hashes, np.zeros(len(keys), dtype=np.bool_))
        return numbers

    # --- reading

    def subset(self, measurement: str, numbers: Numbers) -> SeriesSet:
        """Return a ``SeriesSet`` of the given series IDs, whose tag columns are materialized lazily."""
        return SeriesSet(measurement, self.keys, numbers, Tags(self._columns, numbers))

    def selection(
        self, measurement: str, predicate: TagPredicate, select: Callable[[TagPredicate], Numbers]
    ) -> SeriesSet:
        """Return the series that match a predicate. Callers share the result, and must not modify it.

        The panels of a dashboard repeat their predicates, so ``select`` is called for a small result only once until
        the index grows.
        """
        version, known = self._selections
        if version != self._columns.version or known is None:
            self._selections = self._columns.version, (known := LimitedDict(_SELECTIONS))
        if (found := known.get((measurement, predicate))) is not None:
            return found
        if len(numbers := select(predicate)) > _MAX_CACHED_SERIES or has_long_pattern(predicate):
            return self.subset(measurement, numbers)
        found = SeriesSet(measurement, self.keys, numbers, Tags(self._columns, numbers), None, {})
        size_bytes = _SELECTION_BYTES + _BYTES_PER_NAME * (len(numbers) + len(self._columns.dictionaries))
        known.put((measurement, predicate), found, size_bytes + 2 * len(repr(predicate)))
        return found

    def has_only_tags(self, keys: frozenset[str]) -> bool:
        """Return True if no series has any other tag key."""
        return keys.issuperset(self._columns.dictionaries)

    def tag_keys(self, numbers: Numbers) -> set[str]:
        """Return the union of the tag keys of the given series."""
        tables = self._columns.tables
        if len(tables) == 1:
            return set(tables[0].names) if len(numbers) else set()
        used = np.unique(self._columns.table_of.view()[numbers]).tolist()
        return {name for table_id in used for name in tables[table_id].names}

    def tag_key_sets(self, numbers: Numbers) -> tuple[Int32s, list[frozenset[str]]]:
        """Return, for each series, an index into the list of distinct tag key combinations, and that list."""
        of_series: Int32s = self._columns.table_of.view()[numbers]
        return of_series, [frozenset(table.names) for table in self._columns.tables]

    def hashes(self, count: int) -> UInt64s:
        """Return the hashes (see ``model.digest``) of the first ``count`` series, indexed by ID."""
        hashes = self._hashes
        if len(hashes) < count:
            fresh = np.arange(len(hashes), count, dtype=np.int64)
            parts = [
                series_hashes(self.keys.array(fresh[at : at + INDEX_BATCH_SIZE]))
                for at in range(0, len(fresh), INDEX_BATCH_SIZE)
            ]
            # This race is harmless: concurrent threads compute the same result.
            self._hashes = hashes = np.concatenate([hashes, *parts])
        return hashes[:count]

    def select(self, predicate: TagPredicate) -> Numbers:
        """Return the IDs of the series that match a tag predicate, in ascending order."""
        if isinstance(predicate, AllOf) and not predicate.parts:
            return np.arange(len(self), dtype=np.int64)
        found = []
        tables = list(self._columns.tables)
        for table in tables:
            known = table.numbers.view()
            rows = select_rows(table, predicate, len(known))
            found.append(known if rows is None else known[rows])
        if len(found) == 1:
            numbers: Numbers = found[0].astype(np.int64)
            return numbers
        return np.sort(np.concatenate([np.empty(0, dtype=np.int64), *found]))

    def deletions(
        self, tombstones: MeasurementTombstones, numbers: Numbers, min_ns: int, max_ns: int
    ) -> Sequence[DeletionMask]:
        """Return the masks of the tombstones that affect some series in an inclusive time range."""
        if not tombstones:
            return ()
        return deletion_masks(tombstones, numbers, self.select, min_ns, max_ns, self.subset("", numbers))

    def in_key_order(self, numbers: Numbers) -> Numbers:
        """Return the series IDs sorted by series key."""
        return self.keys.in_order(numbers)


def _has_repeats(hashes: Int64s) -> bool:
    in_order = np.sort(hashes)
    return bool((in_order[1:] == in_order[:-1]).any())


def _prefix_of(key: bytes) -> str:
    """Return the escaped measurement name at the start of a series key."""
    at = key.find(b",")
    while at > 0 and key[at - 1 : at] == b"\\":
        at = key.find(b",", at + 1)
    return key[: at if at >= 0 else len(key)].decode()


def hashes_of_columns(measurement: str, tags: Mapping[str, TagColumn], count: int) -> UInt64s | None:
    """Return the hashes (see ``model.digest``) of series given as tag columns, without indexing them.

    Returns None if a name or value contains a backslash, because only an index can determine the keys in that case.
    """
    names = sorted(tags)
    prefix = _prefix_of(Series(measurement, ()).key())
    bulk = BulkTags(measurement, prefix, {name: tags[name] for name in names})
    if bulk.has_backslashes:
        return None
    found: UInt64s = np.empty(count, dtype=np.uint64)
    if not names:
        found[:] = series_hashes([prefix.encode()])
    for start in range(0, count if names else 0, INDEX_BATCH_SIZE):
        codes = bulk.codes(start)
        for present, rows in _by_presence(codes):
            keys = bulk.keys({name: codes[name][rows] for name in present}, len(rows))
            found[start + rows] = series_hashes(keys)
    return found


def _by_presence(codes: Mapping[str, Int32s]) -> list[tuple[list[str], Int64s]]:
    """Group rows by which tags they have, and return the tag keys and row positions of each group."""
    names = list(codes)
    count = len(codes[names[0]])
    sparse = [name for name in names if bool((codes[name] < 0).any())]
    everything = np.arange(count, dtype=np.int64)
    if not sparse:
        return [(names, everything)]
    pattern = np.zeros(count, dtype=np.int64)
    for name in sparse:
        _, pattern = np.unique(pattern * 2 + (codes[name] >= 0), return_inverse=True)
    order = np.argsort(pattern, kind="stable")
    row_groups = np.split(order, np.flatnonzero(np.diff(pattern[order])) + 1)
    return [([name for name in names if codes[name][rows[0]] >= 0], rows) for rows in row_groups]
