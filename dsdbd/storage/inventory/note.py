"""The encoding of an inventory in a manifest. Each array is compressed separately, and decoded only if needed."""

from __future__ import annotations

from typing import Any, NamedTuple

import msgspec
import numpy as np
import pyarrow as pa

from dsdbd.model.columns import Int32s, Int64s
from dsdbd.storage.inventory.table import StoredFields
from dsdbd.storage.inventory.tags import Tag, TagTable
from dsdbd.storage.manifest.contents import Manifest


class Packed(NamedTuple):
    """A compressed array of integers. Wide integers are often sequential, so their differences are stored."""

    dtype: str
    size_bytes: int
    data: bytes

    @staticmethod
    def of(array: Any) -> Packed:
        """Compress an array."""
        if array.itemsize > 2:
            array = np.diff(array.ravel(), prepend=array.dtype.type(0))
        return Packed(array.dtype.str, array.nbytes, pa.compress(array.tobytes(), "zstd", asbytes=True))

    def array(self) -> Any:
        """Return the array, with one dimension."""
        array = np.frombuffer(pa.decompress(self.data, self.size_bytes, "zstd"), self.dtype)
        return array.cumsum(dtype=array.dtype) if array.itemsize > 2 else array


class _PackedTag(NamedTuple):
    """A ``Tag``. ``rows`` is None if all rows have the tag."""

    rows: Packed | None
    codes: Packed
    lengths: Packed
    text: Packed


class InventoryNote(msgspec.Struct, array_like=True):
    """The series in a shard's files, including deleted ones.

    Attributes:
        files: A fingerprint of the files.
        schemas: The distinct sets of fields.
        schema_of: For each measurement of the manifest, an index into ``schemas``.
        times: The first timestamp of each row, followed by the last timestamp of each row.
    """

    files: bytes
    count: int
    schemas: list[StoredFields]
    schema_of: list[int]
    measurements: Packed
    times: Packed
    newest: Packed
    tags: dict[str, _PackedTag]

    @staticmethod
    def of(files: bytes, manifest: Manifest, tags: TagTable, bounds: Int64s) -> InventoryNote:
        """Pack the result of ``CombinedFiles.finish``."""
        fields: list[StoredFields] = [frozenset()] * len(manifest.names)
        for name, schema in set(zip(manifest.parts.name.tolist(), manifest.parts.schema.tolist(), strict=True)):
            fields[name] = fields[name].union(manifest.schemas[schema].fields)
        schemas: dict[StoredFields, int] = {}
        schema_of = [schemas.setdefault(one, len(schemas)) for one in fields]
        measurements, times, newest = map(Packed.of, (bounds[0].astype(np.int32), bounds[1:3], bounds[3]))
        packed = {key: _pack(tags.tag(key), tags.count) for key in tags.names()}
        return InventoryNote(files, tags.count, list(schemas), schema_of, measurements, times, newest, packed)


def _pack(tag: Tag, count: int) -> _PackedTag:
    rows = None if len(tag.codes) == count else Packed.of(tag.row_numbers())
    _, offsets, text = pa.concat_arrays([tag.values]).buffers()
    bounds = np.frombuffer(offsets, np.int64, len(tag.values) + 1)
    arrays = tag.codes, np.diff(bounds).astype(np.int32), np.frombuffer(text, np.uint8)[bounds[0] : bounds[-1]]
    return _PackedTag(rows, *map(Packed.of, arrays))


class NoteTags(TagTable):
    """The tags in a note, for reading only."""

    def __init__(self, note: InventoryNote) -> None:
        super().__init__(note.count)
        self._packed = note.tags
        self._values: dict[str, Any] = {}

    def names(self) -> list[str]:
        """Return the tag keys."""
        return list(self._packed)

    def tag(self, key: str) -> Tag:
        """Return the values of a tag key, which need not exist."""
        if key in self._packed and key not in self._pieces:
            self._pieces[key] = (Tag(self._rows(key)[0], self._packed[key].codes.array(), self.values(key)),)
        return super().tag(key)

    def values(self, key: str) -> Any:
        """Return an Arrow array that includes all values of a tag key, without decoding the rows."""
        if key not in self._packed:
            return super().values(key)
        if key not in self._values:
            lengths, text = self._packed[key].lengths.array(), pa.py_buffer(self._packed[key].text.array())
            offsets = pa.py_buffer(np.append(0, np.cumsum(lengths, dtype=np.int64)))
            self._values[key] = pa.LargeStringArray.from_buffers(len(lengths), offsets, text)
        return self._values[key]

    def _rows(self, key: str) -> list[Int32s | slice]:
        if key not in self._packed:
            return []
        rows = self._packed[key].rows
        return [slice(0, self.count) if rows is None else rows.array()]
