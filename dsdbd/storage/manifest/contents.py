"""The contents of a manifest, stored in arrays so that thousands of measurements need no Python object each."""

from __future__ import annotations

import os
from bisect import bisect_left
from collections.abc import Mapping
from typing import NamedTuple

import msgspec
import numpy as np

from dsdbd.decoding import decode_msgpack
from dsdbd.model.columns import Int64s
from dsdbd.model.field_type import FieldType
from dsdbd.storage.manifest.listing import ListedFile, fingerprint_of

_MANIFEST_BYTES, _STRING_BYTES = 2_500, 100
"""The approximate memory used by an empty manifest, and by each name in a manifest."""


class Schema(NamedTuple):
    """The fields (by storage key) and the tag keys of one measurement in one file."""

    fields: tuple[tuple[str, FieldType], ...]
    tags: tuple[str, ...]


class Parts(NamedTuple):
    """Arrays with one element per part, which is the rows of one measurement in one file, including deleted rows.

    The parts are sorted by measurement and then by file.

    Attributes:
        name: An index into ``Manifest.names``.
        file: An index into ``Manifest.files``.
        schema: An index into ``Manifest.schemas``.
        first_row: The part's first row in the file.
        rows: The number of rows. A shared segment has one row per value.
        series: The number of series.
        newest: The highest version.
    """

    name: Int64s
    file: Int64s
    schema: Int64s
    first_row: Int64s
    rows: Int64s
    series: Int64s
    min_ns: Int64s
    max_ns: Int64s
    newest: Int64s


class Part(NamedTuple):
    """One element of ``Parts``."""

    file: ListedFile
    schema: Schema
    first_row: int
    rows: int
    series: int
    min_ns: int
    max_ns: int
    newest: int


class FileParts(NamedTuple):
    """The parts of one file. ``numbers`` has a column per part, and a row for each array from ``Parts.first_row``."""

    names: list[str]
    schemas: list[Schema]
    numbers: Int64s


class _Stored(msgspec.Struct, array_like=True):
    fingerprint: bytes
    paths: list[bytes]
    stats: bytes
    names: list[str]
    schemas: list[Schema]
    parts: bytes


def shard_fingerprint(files: list[ListedFile], tombstones: bytes) -> bytes:
    """Return a hash of a shard's sorted files and the contents of its tombstone file."""
    return fingerprint_of(b"".join(file.fingerprint for file in files) + tombstones)


class Manifest:
    """An immutable description of a shard's files. It knows nothing about unflushed rows.

    Attributes:
        fingerprint: A hash that changes with the set of files and with the tombstones.
        names: The sorted names of the measurements, including those whose rows are all deleted.
        schemas: The distinct schemas of the parts.
        file_sizes: The size of each file in bytes.
        modified_ns: The modification time of each file.
    """

    def __init__(self, stored: _Stored) -> None:
        self._stored = stored
        self.fingerprint, self.names, self.schemas = stored.fingerprint, stored.names, stored.schemas
        self.file_sizes, self.modified_ns = np.frombuffer(stored.stats, "<i8").reshape(2, len(stored.paths))
        self._table: Int64s = np.frombuffer(stored.parts, "<i8").reshape(len(Parts._fields), -1)
        self.parts = Parts(*self._table)

    @staticmethod
    def of(files: Mapping[ListedFile, FileParts], fingerprint: bytes) -> Manifest:
        """Build a manifest from the parts of files, which must be sorted by path."""
        names = sorted({name for parts in files.values() for name in parts.names})
        positions = {name: at for at, name in enumerate(names)}
        schemas: dict[Schema, int] = {}
        indexes = [
            (positions[name], at, schemas.setdefault(schema, len(schemas)))
            for at, parts in enumerate(files.values())
            for name, schema in zip(parts.names, parts.schemas, strict=True)
        ]
        table = np.empty(0, "<i8")
        if indexes:
            table = np.vstack([np.array(indexes).T, np.hstack([parts.numbers for parts in files.values()])])
            table = table[:, np.argsort(table[0], kind="stable")].astype("<i8")
        paths, stats = [os.fsencode(file.path) for file in files], np.array([file[1:] for file in files], "<i8").T
        return Manifest(_Stored(fingerprint, paths, stats.tobytes(), names, list(schemas), table.tobytes()))

    @staticmethod
    def decode(data: bytes) -> Manifest:
        """Decode the result of ``encode``. Raises ValueError or a msgspec error."""
        stored = decode_msgpack(data, _Stored)
        steps = np.frombuffer(stored.parts, np.uint8).reshape(8, -1).T.ravel().view("<i8")
        stored.parts = steps.cumsum().astype("<i8", copy=False).tobytes()
        return Manifest(stored)

    def encode(self) -> bytes:
        """Return the manifest as MessagePack."""
        # Storing differences, with the bytes of equal significance together, makes the table compress much better.
        steps = np.diff(self._table.ravel(), prepend=0).astype("<i8").view(np.uint8).reshape(-1, 8)
        return msgspec.msgpack.encode(msgspec.structs.replace(self._stored, parts=steps.T.tobytes()))

    @property
    def memory_bytes(self) -> int:
        """The approximate memory used by the manifest."""
        keys = sum(len(schema.fields) + len(schema.tags) for schema in self.schemas)
        return _MANIFEST_BYTES + self._table.nbytes + _STRING_BYTES * (len(self.names) + len(self.file_sizes) + keys)

    @property
    def files(self) -> list[ListedFile]:
        """The files, sorted by path. The list is built on each access."""
        return list(map(self.file, range(len(self.file_sizes))))

    def file(self, at: int) -> ListedFile:
        """Return one element of ``files``."""
        return ListedFile(os.fsdecode(self._stored.paths[at]), self.file_sizes.item(at), self.modified_ns.item(at))

    def files_in(self, directory: str) -> list[ListedFile]:
        """Return the files in one subdirectory of the shard."""
        # The character "0" follows "/".
        first, end = (bisect_left(self._stored.paths, f"{directory}{last}".encode()) for last in "/0")
        return list(map(self.file, range(first, end)))

    def parts_of(self, measurement: str) -> list[Part]:
        """Return the parts of a measurement: first those in its own files, then those in shared segments."""
        at = bisect_left(self.names, measurement)
        if self.names[at : at + 1] != [measurement]:
            return []
        first, end = self.parts.name.searchsorted([at, at + 1])
        rows = self._table[1:, first:end].T.tolist()
        parts = [Part(self.file(file), self.schemas[schema], *numbers) for file, schema, *numbers in rows]
        return sorted(parts, key=lambda part: part.file.is_shared)

    def by_file(self) -> dict[ListedFile, FileParts]:
        """Return the argument for ``of`` from which this manifest was built."""
        table = self._table[:, np.argsort(self.parts.file, kind="stable")]
        bounds = table[1].searchsorted(np.arange(len(self.file_sizes) + 1)).tolist()
        names, schemas = [self.names[at] for at in table[0].tolist()], [self.schemas[at] for at in table[2].tolist()]
        return {
            file: FileParts(names[first:end], schemas[first:end], table[3:, first:end])
            for file, first, end in zip(self.files, bounds[:-1], bounds[1:], strict=True)
        }

    def series_count(self) -> int:
        """Return a lower bound on the series in the files, which is exact if each measurement is in one file."""
        counts = np.zeros(len(self.names), np.int64)
        np.maximum.at(counts, self.parts.name, self.parts.series)
        return int(counts.sum())
