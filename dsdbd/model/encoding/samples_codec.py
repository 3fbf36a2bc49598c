"""The codec for ``Samples`` in a batch, which stores each column as a little-endian array in MessagePack."""

from __future__ import annotations

from collections.abc import Sequence
from functools import lru_cache
from typing import Annotated, Any

import msgspec
import numpy as np
import numpy.typing as npt
import pyarrow as pa

from dsdbd.decoding import msgpack_decoder
from dsdbd.errors import CorruptData
from dsdbd.model.columns import Bools, Int32s
from dsdbd.model.field_type import TYPES, FieldType
from dsdbd.model.samples import SampledField, Samples
from dsdbd.model.words import NO_TEXTS

try:
    from dsdbd.model.compiled_fields import encode_fields
    from dsdbd.model.compiled_samples import uses_all_indices
except ImportError:

    def encode_fields(fields: Sequence[SampledField]) -> bytes:
        """Return the MessagePack array of each field's measurement, key and index in ``TYPES``."""
        return _encoder.encode([(name, key, _TYPE_INDICES[kind]) for name, key, kind in fields])

    def uses_all_indices(indices: Int32s, count: int) -> bool:
        """Return True if the distinct indices are exactly those from 0 to ``count - 1``."""
        return np.array_equal(np.unique(indices), np.arange(count))


_TypeIndex = Annotated[int, msgspec.Meta(ge=0, lt=len(TYPES))]


class _WireSamples(msgspec.Struct, array_like=True, forbid_unknown_fields=True):
    """The encoded columns of ``Samples``.

    Attributes:
        fields: The measurement, the key and the index in ``TYPES`` of each field.
        begins: A bitmap (most significant bit first) of the samples that start a point. It is empty if every sample is
            a separate point.
        text_ends: The end offset of each string in ``texts`` (int32).
    """

    fields: msgspec.Raw
    key_of: bytes
    field_of: bytes
    time_ns: bytes
    words: bytes
    begins: bytes
    text_ends: bytes
    texts: bytes


_encoder = msgspec.msgpack.Encoder()
_samples_decoder = msgpack_decoder(_WireSamples)
_fields_decoder = msgpack_decoder(list[tuple[str, str, _TypeIndex]])
_MAX_CACHED_FIELD_BYTES = 8 << 10
_new_tuple = tuple.__new__
"""A shortcut that creates a named tuple three times faster than the tuple's own constructor."""
_KEY_BYTES, _FIELD_BYTES, _SAMPLE_BYTES = 3, 64, 24
"""The encoding overhead of a series key, the typical encoded size of a field's names, and the size of a sample."""
_KEY_STRIDE = 13
"""The size of a batch is estimated from one in this many series keys."""
_TYPE_INDICES = {kind: place for place, kind in enumerate(TYPES)}


def encode_samples(samples: Samples) -> bytes:
    """Encode all columns of ``samples`` except the series keys."""
    text_ends, texts = _encode_strings(samples.texts) if len(samples.texts) else (b"", b"")
    return _encoder.encode(
        _WireSamples(
            msgspec.Raw(encode_fields(samples.fields)),
            samples.key_of.astype("<i4", copy=False).tobytes(),
            samples.field_of.astype("<i4", copy=False).tobytes(),
            samples.time_ns.astype("<i8", copy=False).tobytes(),
            samples.words.astype("<i8", copy=False).tobytes(),
            b"" if samples.begins is None else np.packbits(samples.begins).tobytes(),
            text_ends,
            texts,
        )
    )


def estimate_encoded_bytes(samples: Samples) -> int:
    """Return the approximate size of an uncompressed batch that holds ``samples``."""
    measured = samples.keys[::_KEY_STRIDE]
    key_bytes = _KEY_BYTES + sum(map(len, measured)) // max(1, len(measured))
    text_bytes: int = samples.texts.get_total_buffer_size() if len(samples.texts) else 0
    return (
        text_bytes
        + key_bytes * len(samples.keys)
        + _FIELD_BYTES * len(samples.fields)
        + _SAMPLE_BYTES * len(samples.words)
    )


def decode_samples(keys: list[bytes], encoded: bytes) -> Samples:
    """Decode samples for the given series keys. Raises CorruptData or ValueError if columns are inconsistent."""
    wire = _samples_decoder.decode(encoded)
    decode = _decode_usual_fields if len(wire.fields) <= _MAX_CACHED_FIELD_BYTES else _decode_fields
    fields, is_text = decode(bytes(wire.fields))
    key_of, field_of = np.frombuffer(wire.key_of, "<i4"), np.frombuffer(wire.field_of, "<i4")
    times, words = np.frombuffer(wire.time_ns, "<i8"), np.frombuffer(wire.words, "<i8")
    texts = _decode_strings(wire.text_ends, wire.texts) if wire.text_ends else NO_TEXTS
    begins = (
        np.unpackbits(np.frombuffer(wire.begins, np.uint8), count=len(times)).view(np.bool_) if wire.begins else None
    )
    key_of, field_of = key_of.astype(np.int32, copy=False), field_of.astype(np.int32, copy=False)
    samples = Samples(keys, list(fields), key_of, field_of, times, words, texts, begins)
    _check(samples, is_text)
    return samples


def _decode_fields(encoded: bytes) -> tuple[list[SampledField], Bools | None]:
    """Return the fields of a batch, and a mask of its string fields if it has any."""
    fields = [
        _new_tuple(SampledField, (name, key, TYPES[place])) for name, key, place in _fields_decoder.decode(encoded)
    ]
    is_text = [field.type is FieldType.STRING for field in fields]
    return fields, np.array(is_text) if any(is_text) else None


_decode_usual_fields = lru_cache(maxsize=64)(_decode_fields)
"""Agents send the same fields with every write."""


def _check(samples: Samples, is_text: Bools | None) -> None:
    """Raise CorruptData if the columns of decoded samples differ in length or contain invalid indices."""
    count = len(samples.key_of)
    fits = (
        count == len(samples.field_of) == len(samples.time_ns) == len(samples.words)
        and uses_all_indices(samples.key_of, len(samples.keys))
        and uses_all_indices(samples.field_of, len(samples.fields))
        and (samples.begins is None or not count or bool(samples.begins[0]))
    )
    if fits and is_text is not None:
        places = samples.words[is_text[samples.field_of]]
        fits = int(places.min()) >= 0 and int(places.max()) < len(samples.texts)
    if not fits:
        raise CorruptData("batch of samples has inconsistent columns")


def _encode_strings(texts: Any) -> tuple[bytes, bytes]:
    """Return the end offsets and the concatenated bytes of an Arrow string array."""
    _, offsets, content = texts.buffers()
    bounds: npt.NDArray[np.int32] = np.frombuffer(offsets, np.int32)[texts.offset : texts.offset + len(texts) + 1]
    joined = b"" if content is None else bytes(memoryview(content)[int(bounds[0]) : int(bounds[-1])])
    return (bounds[1:] - bounds[0]).astype("<i4", copy=False).tobytes(), joined


def _decode_strings(ends: bytes, joined: bytes) -> Any:
    """Decode the output of ``_encode_strings``. Raises ArrowException if the bytes are not valid strings."""
    bounds = np.concatenate([np.zeros(1, np.int32), np.frombuffer(ends, "<i4")])
    texts = pa.Array.from_buffers(pa.string(), len(bounds) - 1, [None, pa.py_buffer(bounds), pa.py_buffer(joined)])
    texts.validate(full=True)
    return texts
