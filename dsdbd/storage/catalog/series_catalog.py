"""SeriesCatalog: the series indexes of all measurements of a retention policy, which its shards share."""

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
from dsdbd.storage.catalog.field_numbers import FieldNumbers
from dsdbd.storage.catalog.integer_map import IntegerMap
from dsdbd.storage.catalog.series_memory import SeriesMemory
from dsdbd.storage.index.accounting import KeyCaches, Meter
from dsdbd.storage.index.hash_table import STEP
from dsdbd.storage.index.known_keys import EncodedKeys
from dsdbd.storage.index.series_index import SeriesIndex

MOST_SERIES = 1 << 18
"""A catalog with more series takes no further shard, because queries take time for every series in the catalog."""
_MOST_NEW = 4_096
"""Series of a measurement that wait for an index; to index them takes some tens of milliseconds."""
_KEY_BYTES = 120
"""Memory of one of these series besides the text of its key."""
_FEW = 8
"""Series whose tags are read from their keys, without an index."""
_MAX_KNOWN = 16
"""Files of neighbouring weeks mostly have the same columns. So many lists of these are remembered."""
_MAX_KNOWN_COLUMNS = 1 << 16
"""Longer lists are not remembered, because they would keep their memory after their files were replaced."""
_PLAIN_KEY = re.compile(rb"[^,\\]*+(?:,[^,=\\]++=[^,\\]++)*+")
"""Keys that ``parse_key`` accepts, but for those with escapes and with letters beyond ASCII."""
_changes = itertools.count(1)
_catalog_ids = itertools.count(1)
_making = threading.Lock()


class CatalogEntry:
    """The series of one measurement. Any thread may call every method.

    Series are indexed when there is a query, a flush, or many of them: a dictionary takes a new one in a hundredth of
    the time, and an index takes many at once in a tenth. Most measurements of a household or a broker have one series,
    whose key takes a fiftieth of the memory of an index.
    """

    __slots__ = ("_changes", "_index", "_key_caches", "_meter", "_new", "number_of_measurement")

    def __init__(
        self,
        changes: IntegerMap | None = None,
        number_of_measurement: int = 0,
        meter: Meter | None = None,
        key_caches: KeyCaches | None = None,
    ) -> None:
        """``changes``: by the numbers of the measurements of a catalog."""
        self._meter = meter or Meter()
        self._key_caches = key_caches
        self._changes = IntegerMap() if changes is None else changes
        self.number_of_measurement = number_of_measurement
        self._new: dict[bytes, int] = {}
        """Numbers of the series as long as there is no index, in their order."""
        self._index: SeriesIndex | None = None

    def __len__(self) -> int:
        new = self._new  # first: it is emptied when there is an index
        return len(new) if self._index is None else len(self._index)

    @property
    def rows_changed(self) -> int:
        """Another number after each change of what any shard has of these series."""
        return self._changes[self.number_of_measurement]

    def note_change(self) -> None:
        """Note that a shard may have other rows of these series now."""
        self._changes[self.number_of_measurement] = next(_changes)

    @property
    def has_index(self) -> bool:
        """Whether ``index`` returns without building the index."""
        return self._index is not None

    @property
    def index(self) -> SeriesIndex:
        """The index, with all series."""
        if self._index is None:
            with _making:
                if self._index is None:
                    keys = list(self._new)
                    self._index = self._index_of(keys)
                    self._meter.add(-sum(map(len, keys)) - _KEY_BYTES * len(keys))
                    self._new = {}
        return self._index

    def _index_of(self, keys: list[bytes]) -> SeriesIndex:
        """Return an index in which the number of each key is its position."""
        meter = Meter(self._meter)
        index = SeriesIndex(meter=meter, key_caches=self._key_caches)
        if (index.numbers(keys) == np.arange(len(keys))).all():
            return index
        # Bulk insertion has numbered series with the same tag keys together.
        meter.add(-meter.size_bytes)
        index = SeriesIndex(meter=self._meter, key_caches=self._key_caches)
        for key in keys:
            index.number(key)
        return index

    def number(self, key: bytes) -> int:
        """Number of a series, which is added when it is new; raises CorruptData for bytes that are no series key."""
        found = self._new.get(key)
        if found is None and self._index is None:
            found = self._add(key)
        return self.index.number(key) if found is None else found

    def _add(self, key: bytes) -> int | None:
        """Number of a series, which may be new; None where the index has to tell."""
        if not (key.isascii() and _PLAIN_KEY.fullmatch(key)):
            parse_key(key)
        with _making:
            if self._index is None and (key in self._new or len(self._new) < _MOST_NEW):
                if key not in self._new:
                    self._meter.add(len(key) + _KEY_BYTES)
                return self._new.setdefault(key, len(self._new))
        return None

    def numbers(self, keys: Sequence[bytes]) -> Int64s:
        """As ``number`` for several series, in their order."""
        if self._index is None and len(self._new) + len(keys) <= _MOST_NEW and type(keys) is not EncodedKeys:
            try:
                return np.fromiter(map(self._new.__getitem__, keys), np.int64, len(keys))
            except KeyError:
                return np.array([self.number(key) for key in keys], np.int64)
        return self.index.numbers(keys)

    def contains(self, keys: Sequence[bytes]) -> Bools:
        """Return which series have a number, without adding any."""
        new = self._new  # first: it is emptied when there is an index
        if self._index is None:
            return np.fromiter(map(new.__contains__, keys), np.bool_, len(keys))
        found = [self._index.find(keys[start : start + STEP]) for start in range(0, len(keys), STEP)]
        return np.concatenate([np.empty(0, np.int64), *found]) >= 0

    def newest_key(self) -> bytes:
        """Return the key of the series that was added last; there must be one."""
        with _making:
            return next(reversed(self._new)) if self._index is None else self._index.keys.key(len(self._index) - 1)

    def keys(self, numbers: Int64s) -> list[bytes]:
        """Keys of some series."""
        new: Sequence[bytes] = list(self._new) if len(self._new) <= _FEW else ()
        if self._index is None and new:
            return [new[number] for number in numbers.tolist()]
        return self.index.subset("", numbers).series_keys()

    def tag_keys(self, numbers: Int64s) -> Iterable[str]:
        """Tag keys that any of some series has."""
        new = list(self._new) if len(self._new) <= _FEW else ()
        if self._index is None and new:
            return {name for number in numbers.tolist() for name, _ in parse_key(new[number]).tags}
        return self.index.tag_keys(numbers)


class SeriesCatalog:
    """The series of each measurement. A series has one number in all shards, so one scan can read them together.

    Any thread may call every method. ``fields``: numbers of the fields and measurements. ``known_columns``: the
    columns of files by a digest of their names. ``id``: unique in the process, for the keys of caches that hold series
    numbers. ``meter``: the memory of the catalog, which counts towards ``memory``. ``schema_version``: grows
    with each call of ``note_schema_changes``.
    """

    def __init__(self, memory: SeriesMemory | None = None) -> None:
        self.id = next(_catalog_ids)
        self.meter = Meter() if memory is None else memory.meter()
        self._key_caches = KeyCaches() if memory is None else memory.key_caches
        self.fields = FieldNumbers(self.meter)
        self.known_columns: OrderedDict[bytes, FileColumns] = OrderedDict()
        self._changes = IntegerMap()
        self.schema_version = 0
        self._schema_versions = IntegerMap()
        self._schema_lock = threading.Lock()
        self._numbers: dict[bytes, int] = {}
        """Of series that were sent in samples."""
        self._entries: dict[str, CatalogEntry] = {}

    def entry(self, measurement: str) -> CatalogEntry:
        """The series of a measurement; an entry is made when it is new."""
        found = self._entries.get(measurement)
        if found is None:
            made = CatalogEntry(self._changes, self.fields.measurement(measurement), self.meter, self._key_caches)
            found = self._entries.setdefault(measurement, made)
        return found

    def series_numbers(self, keys: Sequence[bytes], measurements_of: Callable[[Int64s], list[str]]) -> Int64s:
        """Numbers of series of many measurements; new ones are added, as by ``CatalogEntry.numbers``.

        ``measurements_of`` gives those of some keys by their places. Agents send the same series again and again.
        """
        known = self._numbers
        numbers = np.fromiter(map(known.get, keys, itertools.repeat(-1)), np.int64, len(keys))
        if not len(numbers) or numbers.item(numbers.argmin()) >= 0:
            return numbers
        unknown = np.flatnonzero(numbers < 0)
        new: dict[str, list[int]] = {}
        for place, measurement in zip(unknown.tolist(), measurements_of(unknown), strict=True):
            new.setdefault(measurement, []).append(place)
        for measurement, places in new.items():
            some = [keys[place] for place in places]
            numbers[places] = found = self.entry(measurement).numbers(some)
            self._key_caches.add(known, some, found.tolist())
        return numbers

    def find(self, measurement: str) -> CatalogEntry | None:
        """The series of a measurement; None where no shard has seen it."""
        return self._entries.get(measurement)

    def note_changes(self, measurements: Int64s) -> None:
        """As ``CatalogEntry.note_change`` for several measurements, given their numbers."""
        self._changes[measurements] = next(_changes)

    def note_schema_changes(self, measurements: Int64s) -> None:
        """Record that a shard may have gained or lost series or fields of measurements, given their numbers."""
        with self._schema_lock:
            self._schema_versions[measurements] = self.schema_version + 1
            self.schema_version += 1

    def schema_changes_since(self, version: int) -> list[str]:
        """Return the measurements with a schema change after a value of ``schema_version``."""
        return list(map(self.fields.measurement_name, self._schema_versions.places_above(version).tolist()))

    def know_columns(self, digest: bytes, columns: FileColumns) -> None:
        """Remember the columns of a file; those that came first are forgotten."""
        if len(columns.numbers) <= _MAX_KNOWN_COLUMNS:
            self.known_columns[digest] = columns
        while len(self.known_columns) > _MAX_KNOWN:
            self.known_columns.popitem(last=False)

    @property
    def series_count(self) -> int:
        """The number of series of all measurements."""
        return sum(map(len, list(self._entries.values())))

    @property
    def is_full(self) -> bool:
        """Whether a new shard had better get another catalog."""
        return self.series_count > MOST_SERIES
