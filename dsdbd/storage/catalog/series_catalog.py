"""The series indexes of all measurements in a retention policy, shared by its shards."""

from __future__ import annotations

import itertools
import re
import threading
from collections import OrderedDict
from collections.abc import Callable, Iterable, Sequence

import numpy as np

from dsdbd.model.columns import Bools, Int64s
from dsdbd.model.series import parse_key
from dsdbd.storage.blocks.file_columns import FileColumns
from dsdbd.storage.blocks.value_table import column_numbers
from dsdbd.storage.catalog.field_numbers import FieldNumbers
from dsdbd.storage.catalog.integer_map import IntegerMap
from dsdbd.storage.catalog.sample_keys import SampleKeys
from dsdbd.storage.catalog.series_memory import SeriesMemory
from dsdbd.storage.index.accounting import KeyCaches, Meter
from dsdbd.storage.index.hash_table import INDEX_BATCH_SIZE
from dsdbd.storage.index.known_keys import EncodedKeys
from dsdbd.storage.index.series_index import SeriesIndex

MAX_CATALOG_SERIES = 1 << 18
"""The series count above which new shards get a new series catalog (the series IDs that shards share).

Query time grows with the size of the catalog.
"""
_MAX_UNINDEXED_SERIES = 4_096
"""Maximum number of unindexed series per measurement. Indexing this many takes tens of milliseconds."""
_KEY_BYTES = 120
"""Memory used by an unindexed series, excluding the bytes of its key."""
_MAX_SERIES_TO_PARSE_DIRECTLY = 8
"""The maximum number of series whose tags are parsed directly from their keys instead of building an index."""
_MAX_SINGLE_LOOKUPS = 8
"""The number of a measurement's uncached keys up to which single lookups are faster than building arrays."""
_MAX_CACHED_COLUMN_LISTS = 16
"""The number of segment column lists, resolved to field and series IDs, that a series catalog caches.

Files of consecutive shards usually have the same columns.
"""
_MAX_CACHED_LIST_COLUMNS = 1 << 16
"""The maximum number of columns in a segment file whose resolved column IDs are cached.

Longer lists would waste memory after their files are replaced.
"""
_PLAIN_KEY = re.compile(rb"[^,\\]*+(?>,[^,=\\]++=[^,\\]++)*+")
"""Matches valid series keys without escapes. ASCII keys that match do not need to be validated by ``parse_key``."""
_changes = itertools.count(1)
_catalog_ids = itertools.count(1)
_index_build_lock = threading.Lock()


def change_mark() -> int:
    """Return a number above every current ``CatalogEntry.rows_changed``, and below that of any later change."""
    return next(_changes)


class CatalogEntry:
    """The series of one measurement. All methods are thread-safe.

    Series are stored in a dictionary until a query or a flush needs an index, or until there are too many. Adding a
    series to the dictionary is about 100 times faster than adding it to the index, and bulk indexing is about 10 times
    faster. Many home automation and MQTT measurements have only one series, whose key uses 2% of the memory of an
    index.
    """

    __slots__ = ("_changes", "_index", "_key_caches", "_meter", "_new", "_newest", "number_of_measurement")

    def __init__(
        self,
        changes: IntegerMap | None = None,
        number_of_measurement: int = 0,
        meter: Meter | None = None,
        key_caches: KeyCaches | None = None,
    ) -> None:
        """Create the series list of one measurement.

        ``changes`` holds the series catalog's counters of row changes, indexed by measurement ID.
        """
        self._meter = meter or Meter()
        self._key_caches = key_caches
        self._changes = IntegerMap() if changes is None else changes
        self.number_of_measurement = number_of_measurement
        self._new: dict[bytes, int] = {}
        """Series IDs by key, in ID order. Used only until the index is built."""
        self._index: SeriesIndex | None = None
        self._newest = 0, b""
        """The series count at the last call of ``newest_key``, which every flush makes, and its result."""

    def __len__(self) -> int:
        new = self._new  # read before ``_index``: building the index resets ``_new``
        return len(new) if self._index is None else len(self._index)

    def size_bytes(self) -> int:
        """Return the memory used by the measurement's series."""
        new = list(self._new)  # read before ``_index``: building the index resets ``_new``
        return sum(map(len, new)) + _KEY_BYTES * len(new) if self._index is None else self._index.size_bytes()

    @property
    def rows_changed(self) -> int:
        """A counter that changes whenever the rows of this measurement change in any shard."""
        return self._changes[self.number_of_measurement]

    def note_change(self) -> None:
        """Record that the rows of this measurement may have changed in some shard."""
        self._changes[self.number_of_measurement] = next(_changes)

    @property
    def has_index(self) -> bool:
        """Whether the series index has already been built, so that accessing ``index`` is cheap."""
        return self._index is not None

    @property
    def index(self) -> SeriesIndex:
        """The index of all series of the measurement, built on first access."""
        if self._index is None:
            with _index_build_lock:
                if self._index is None:
                    keys = list(self._new)
                    self._index = self._index_of(keys)
                    self._meter.add(-sum(map(len, keys)) - _KEY_BYTES * len(keys))
                    self._new = {}
        return self._index

    def _index_of(self, keys: list[bytes]) -> SeriesIndex:
        """Build an index in which each key's ID equals its position in ``keys``."""
        meter = Meter(self._meter)
        index = SeriesIndex(meter=meter, key_caches=self._key_caches)
        if (index.numbers(keys, may_cache=False) == np.arange(len(keys))).all():
            return index
        # Bulk insertion grouped the series by tag keys and changed their order, so insert them one at a time.
        meter.add(-meter.size_bytes)
        index = SeriesIndex(meter=self._meter, key_caches=self._key_caches)
        for key in keys:
            index.number(key, may_cache=False)
        return index

    def number(self, key: bytes, *, may_cache: bool = True) -> int:
        """Return the ID of a series, adding the series if new. Raises CorruptData if ``key`` is invalid."""
        found = self._new.get(key)
        if found is None and self._index is None:
            found = self._add(key)
        return self.index.number(key, may_cache=may_cache) if found is None else found

    def _add(self, key: bytes) -> int | None:
        """Return the ID of a series from the dictionary, adding it if new, or None if the index must be used."""
        if not (key.isascii() and _PLAIN_KEY.fullmatch(key)):
            parse_key(key)
        with _index_build_lock:
            if self._index is None and (key in self._new or len(self._new) < _MAX_UNINDEXED_SERIES):
                if key not in self._new:
                    self._meter.add(len(key) + _KEY_BYTES)
                return self._new.setdefault(key, len(self._new))
        return None

    def numbers(self, keys: Sequence[bytes], *, may_cache: bool = True) -> Int64s:
        """Return the ID of each series key, adding the series that are new."""
        if (
            self._index is None
            and len(self._new) + len(keys) <= _MAX_UNINDEXED_SERIES
            and type(keys) is not EncodedKeys
        ):
            try:
                return np.fromiter(map(self._new.__getitem__, keys), np.int64, len(keys))
            except KeyError:
                return np.array([self.number(key) for key in keys], np.int64)
        return self.index.numbers(keys, may_cache=may_cache)

    def contains(self, keys: Sequence[bytes]) -> Bools:
        """Return a boolean mask of the series keys that are already known, without adding any."""
        new = self._new  # read before ``_index``: building the index resets ``_new``
        if self._index is None:
            return np.fromiter(map(new.__contains__, keys), np.bool_, len(keys))
        return self._index.find(keys) >= 0

    def newest_key(self) -> bytes:
        """Return the key of the measurement's most recently added series. There must be at least one series."""
        with _index_build_lock:
            if self._index is None:
                return next(reversed(self._new))
            if self._newest[0] != (count := len(self._index)):
                self._newest = count, self._index.keys.key(count - 1)
            return self._newest[1]

    def keys(self, numbers: Int64s) -> list[bytes]:
        """Return the series keys for the given series IDs."""
        new: Sequence[bytes] = list(self._new) if len(self._new) <= _MAX_SERIES_TO_PARSE_DIRECTLY else ()
        if self._index is None and new:
            return [new[number] for number in numbers.tolist()]
        return self.index.subset("", numbers).series_keys()

    def keys_from(self, first: int, most: int) -> list[bytes]:
        """Return the keys of up to ``most`` series with IDs from ``first``, without building the index."""
        new = list(self._new)  # read before ``_index``: building the index resets ``_new``
        if self._index is None:
            return new[first : first + most]
        keys, end = self._index.keys, min(first + most, len(self._index))
        return [keys.key(first)] if end == first + 1 else keys.take(np.arange(first, end))

    def tag_keys(self, numbers: Int64s) -> Iterable[str]:
        """Return the union of the tag keys of the given series."""
        new = list(self._new) if len(self._new) <= _MAX_SERIES_TO_PARSE_DIRECTLY else ()
        if self._index is None and new:
            return {name for number in numbers.tolist() for name, _ in parse_key(new[number]).tags}
        return self.index.tag_keys(numbers)


class SeriesCatalog:
    """Thread-safe registry of series IDs. Shards that share a catalog can be read in a single scan.

    Attributes:
        fields: The field and measurement IDs.
        known_columns: Cached column lists of segment files, keyed by a digest of the column names.
        sample_keys: The cached keys and IDs of series that were written as samples.
        id: A process-wide unique ID, used in the keys of caches that hold series IDs.
        meter: The catalog's memory usage, which counts towards ``memory``.
    """

    def __init__(self, memory: SeriesMemory | None = None) -> None:
        self.id = next(_catalog_ids)
        self.meter = Meter() if memory is None else memory.meter()
        self._key_caches = KeyCaches() if memory is None else memory.key_caches
        self.fields = FieldNumbers(self.meter)
        self.known_columns: OrderedDict[bytes, FileColumns] = OrderedDict()
        self._changes = IntegerMap()
        self.sample_keys = SampleKeys()
        self._entries: dict[str, CatalogEntry] = {}

    def entry(self, measurement: str) -> CatalogEntry:
        """Return the ``CatalogEntry`` that holds a measurement's series, creating it if necessary."""
        found = self._entries.get(measurement)
        if found is None:
            made = CatalogEntry(self._changes, self.fields.measurement(measurement), self.meter, self._key_caches)
            found = self._entries.setdefault(measurement, made)
        return found

    def series_numbers(self, keys: Sequence[bytes], measurements_of: Callable[[Int64s], list[str]]) -> Int64s:
        """Return the IDs of series keys from any number of measurements, adding the series that are new.

        ``measurements_of`` returns the measurement names for the given indexes into ``keys``. IDs are cached, because
        agents write the same series repeatedly.
        """
        numbers, unknown_count = self.sample_keys.numbers.find(keys)
        if not unknown_count:
            return numbers
        unknown = np.flatnonzero(numbers < 0)
        new: dict[str, list[int]] = {}
        for place, measurement in zip(unknown.tolist(), measurements_of(unknown), strict=True):
            new.setdefault(measurement, []).append(place)
        order: list[int] = []
        found: list[int] = []
        owners: list[int] = []
        for measurement, places in new.items():
            entry = self.entry(measurement)
            order += places
            owners += [entry.number_of_measurement] * len(places)
            if len(places) > _MAX_SINGLE_LOOKUPS:
                found += entry.numbers([keys[place] for place in places], may_cache=False).tolist()
            else:
                found += [entry.number(keys[place], may_cache=False) for place in places]
        numbers[order] = series = np.array(found, np.int64)
        packed = column_numbers(np.array(owners, np.int64), series).tolist()
        for start in range(0, len(order), INDEX_BATCH_SIZE):  # A part of a large write may still fit in the cache.
            part = slice(start, start + INDEX_BATCH_SIZE)
            self._key_caches.add(self.sample_keys, [keys[place] for place in order[part]], packed[part])
        return numbers

    def find(self, measurement: str) -> CatalogEntry | None:
        """Return the ``CatalogEntry`` that holds a measurement's series, or None if the measurement is unknown."""
        return self._entries.get(measurement)

    def measurement_sizes(self) -> dict[str, int]:
        """Return the memory used by the series of each measurement, in bytes."""
        return {name: entry.size_bytes() for name, entry in self._entries.copy().items()}

    def note_changes(self, measurements: Int64s) -> None:
        """Record that the rows of the measurements with the given IDs may have changed."""
        self._changes[measurements] = next(_changes)

    def cache_columns(self, digest: bytes, columns: FileColumns) -> None:
        """Cache the field and series IDs of a segment file's columns, so that files with equal columns reuse them.

        The oldest entries are evicted if the cache is full.
        """
        if len(columns.numbers) <= _MAX_CACHED_LIST_COLUMNS:
            self.known_columns[digest] = columns
        while len(self.known_columns) > _MAX_CACHED_COLUMN_LISTS:
            self.known_columns.popitem(last=False)

    @property
    def series_count(self) -> int:
        """The total number of series across all measurements."""
        return sum(map(len, list(self._entries.values())))

    @property
    def is_full(self) -> bool:
        """Whether this catalog holds so many series that new shards should use a new series catalog."""
        return self.series_count > MAX_CATALOG_SERIES
