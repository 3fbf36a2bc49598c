"""Decodes the floats, booleans and strings of TSM blocks, processing many blocks per call."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any

import numpy as np
import pyarrow as pa
from numpy.typing import NDArray

from dsdb_cli.importing.wire import CorruptBlock, decompress_snappy, read_varint

_ONLY_ENCODING = 1  # the only encoding that InfluxDB uses for floats, booleans and strings
_CONTROL_BITS = np.array([1, 1, 2, 13])


def decode_floats(blocks: Sequence[bytes], counts: NDArray[np.int64]) -> NDArray[np.float64]:
    """Decode the Gorilla-compressed floats of all blocks.

    Each value is stored as its XOR with the previous value, without leading and trailing zeros. The position of a value
    is known only after the previous value has been read, so each step decodes one value from every block.
    """
    _check_encoding(blocks)
    order = np.argsort(-counts, kind="stable")  # longest block first, so that the unfinished blocks are always a prefix
    steps = counts[order]
    words, places, ends = _bit_streams([blocks[place] for place in order.tolist()])
    targets = (np.cumsum(counts) - counts)[order]
    found = np.empty(int(counts.sum()), np.uint64)
    values = found[targets] = words[places >> 6]
    places += 64
    leading, widths = np.zeros_like(places), np.zeros_like(places)
    active = len(order)
    try:
        for step in range(1, int(steps[0])):
            while steps[active - 1] <= step:
                active -= 1
            values = _next_values(words, places[:active], values[:active], leading[:active], widths[:active])
            found[targets[:active] + step] = values
    except IndexError:
        places[0] = ends[0] + 1
    if (places > ends).any():
        raise CorruptBlock("its values are truncated")
    return found.view(np.float64)


def _bit_streams(blocks: Sequence[bytes]) -> tuple[NDArray[np.uint64], NDArray[np.int64], NDArray[np.int64]]:
    """Return all blocks as one array of 64-bit words, with the start and end bit offset of each block."""
    lengths = np.array([len(block) - 1 for block in blocks])
    padded = -(-lengths // 8) * 8
    streams = [block[1:].ljust(size, b"\0") for block, size in zip(blocks, padded.tolist(), strict=True)]
    words = np.frombuffer(b"".join([*streams, bytes(16)]), ">u8").astype(np.uint64)
    starts = (np.cumsum(padded) - padded) * 8
    return words, starts, starts + lengths * 8


def _next_values(
    words: NDArray[np.uint64],
    places: NDArray[np.int64],
    values: NDArray[np.uint64],
    leading: NDArray[np.int64],
    widths: NDArray[np.int64],
) -> NDArray[np.uint64]:
    """Decode the next float of each Gorilla-compressed block, and advance the decoder's state in place.

    The state consists of ``places`` (the bit offsets), ``leading`` and ``widths``. The control bit 0 repeats the
    previous value. The control bits 10 reuse the previous window of significant bits. The control bits 11 are followed
    by a new window: five bits for the number of leading zeros, and six bits for the number of significant bits.
    """
    head = _bits_at(words, places)
    kind = (head >> np.uint64(62)).view(np.int64)
    moved = kind == 3
    if moved.any():
        leading[moved] = (head[moved] >> np.uint64(57)).view(np.int64) & 31
        widths[moved] = (((head[moved] >> np.uint64(51)).view(np.int64) - 1) & 63) + 1  # a width of 64 is stored as 0
    places += _CONTROL_BITS[kind]
    shown = np.where(kind >= 2, widths, 0)
    bits = _bits_at(words, places) >> (64 - shown).view(np.uint64)
    places += shown
    return values ^ (bits << (64 - leading - widths).view(np.uint64))


def _bits_at(words: NDArray[np.uint64], places: NDArray[np.int64]) -> NDArray[np.uint64]:
    """Return the 64 bits that start at each of the bit offsets in ``places``."""
    index = places >> 6
    shift = (places & 63).view(np.uint64)
    bits: NDArray[np.uint64] = words[index] << shift
    bits |= (words[index + 1] >> np.uint64(1)) >> (np.uint64(63) - shift)
    return bits


def decode_booleans(blocks: Sequence[bytes], counts: NDArray[np.int64]) -> NDArray[np.bool_]:
    """Decode the booleans of all blocks, which are stored as one bit each."""
    _check_encoding(blocks)
    found = []
    for block, count in zip(blocks, counts.tolist(), strict=True):
        claimed, start = read_varint(block, 1)
        if claimed != count or (len(block) - start) * 8 < count:
            raise CorruptBlock("its timestamp count differs from its value count")
        found.append(np.unpackbits(np.frombuffer(block, np.uint8, offset=start), count=count))
    return np.concatenate(found).view(np.bool_)


def decode_strings(blocks: Sequence[bytes], counts: NDArray[np.int64]) -> Any:
    """Decode the length-prefixed strings of all blocks into an Arrow binary array."""
    _check_encoding(blocks)
    texts: list[bytes] = []
    for block, count in zip(blocks, counts.tolist(), strict=True):
        data = decompress_snappy(block[1:])
        place = 0
        for _ in range(count):
            length, place = read_varint(data, place)
            texts.append(data[place : place + length])
            place += length
        if place != len(data):
            raise CorruptBlock("its string lengths do not match its size")
    return pa.array(texts, pa.binary())


def _check_encoding(blocks: Sequence[bytes]) -> None:
    if any(not block or block[0] >> 4 != _ONLY_ENCODING for block in blocks):
        raise CorruptBlock("its value encoding is unknown")
