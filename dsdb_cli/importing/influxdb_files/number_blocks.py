"""Decodes the delta-encoded timestamps and integers of TSM blocks.

The first byte of a block specifies how its deltas are stored: uncompressed in eight bytes each, packed with simple8b
(each 64-bit word has a 4-bit selector followed by as many equal-width integers as fit), or run-length encoded as one
repeated delta.
"""

from __future__ import annotations

from collections.abc import Sequence

import numpy as np
from numpy.typing import NDArray

from dsdb_cli.importing.wire import CorruptBlock, read_varint

RAW, PACKED, REPEATED = 0, 1, 2
MAX_BLOCK_POINTS = 100_000
"""A sanity limit for the points in a block. InfluxDB writes 1,000 per block, or up to 10,000 since version 1.12."""

_HEADER_BYTES = 9  # the encoding byte and the first value
_WORD_BYTES = 8
_WORD_COUNTS = (240, 120, 60, 30, 20, 15, 12, 10, 8, 7, 6, 5, 4, 3, 2, 1)
_WORD_WIDTHS = (0, 0, 1, 2, 3, 4, 5, 6, 7, 8, 10, 12, 15, 20, 30, 60)
_COUNT_BY_FIRST_BYTE = bytes(_WORD_COUNTS[byte >> 4] for byte in range(256))
_MODULUS = 1 << 64


def count_numbers(block: bytes, *, times: bool) -> int:
    """Return the number of values in a TSM timestamp block (if ``times`` is true) or integer block.

    With run-length encoding, the two block types store the count differently.
    """
    if len(block) < _HEADER_BYTES:
        raise CorruptBlock("it is too short")
    encoding = block[0] >> 4
    if encoding == REPEATED:
        _, offset = read_varint(block, _HEADER_BYTES)
        count = read_varint(block, offset)[0] + (0 if times else 1)
    elif encoding > REPEATED or (len(block) - _HEADER_BYTES) % _WORD_BYTES:
        raise CorruptBlock("its integer encoding is unknown")
    elif encoding == PACKED:
        count = 1 + sum(block[_HEADER_BYTES::_WORD_BYTES].translate(_COUNT_BY_FIRST_BYTE))
    else:
        count = len(block) // _WORD_BYTES
    if not 0 < count <= MAX_BLOCK_POINTS:
        raise CorruptBlock(f"its value count ({count}) is invalid")
    return count


def decode_times(blocks: Sequence[bytes], counts: NDArray[np.int64]) -> NDArray[np.int64]:
    """Decode TSM timestamp blocks into one array. ``counts`` is the number of timestamps in each block."""
    return _running_sums(_differences(blocks, counts), counts)


def decode_integers(blocks: Sequence[bytes], counts: NDArray[np.int64]) -> NDArray[np.int64]:
    """Decode TSM integer blocks into one array. Raise CorruptBlock if their lengths differ from ``counts``."""
    if [count_numbers(block, times=False) for block in blocks] != counts.tolist():
        raise CorruptBlock("its timestamp count differs from its value count")
    coded = _differences(blocks, counts)
    # Undo the zigzag encoding, which stores the sign in the lowest bit.
    return _running_sums((coded >> np.uint64(1)) ^ (np.uint64(0) - (coded & np.uint64(1))), counts)


def _differences(blocks: Sequence[bytes], counts: NDArray[np.int64]) -> NDArray[np.uint64]:
    """Decode delta-encoded TSM blocks into one array that has each block's first value, followed by its deltas."""
    found = np.empty(int(counts.sum()), np.uint64)
    packed: list[tuple[int, int, int]] = []
    words: list[bytes] = []
    start = 0
    for block, count in zip(blocks, counts.tolist(), strict=True):
        stop = start + count
        encoding, exponent = block[0] >> 4, block[0] & 15
        if encoding == REPEATED:
            found[start + 1 : stop] = read_varint(block, _HEADER_BYTES)[0] * 10**exponent % _MODULUS
        elif encoding == PACKED:
            words.append(block[_HEADER_BYTES:])
            packed.append((start + 1, stop, 10**exponent))
        else:
            found[start + 1 : stop] = np.frombuffer(block, ">u8", offset=_HEADER_BYTES)
        found[start] = int.from_bytes(block[1:_HEADER_BYTES])
        start = stop
    numbers, taken = _unpack(b"".join(words)), 0
    for start, stop, scale in packed:
        deltas = numbers[taken : taken + stop - start]
        found[start:stop] = deltas if scale == 1 else deltas * np.uint64(scale)
        taken += stop - start
    return found


def _unpack(data: bytes) -> NDArray[np.uint64]:
    """Decode simple8b words into integers."""
    words = np.frombuffer(data, ">u8").astype(np.uint64)
    selectors = (words >> np.uint64(60)).astype(np.intp)
    counts = np.array(_WORD_COUNTS)[selectors]
    starts = np.cumsum(counts) - counts
    numbers = np.ones(int(counts.sum()), np.uint64)  # simple8b selectors 0 and 1 encode runs of the value 1
    for selector in np.unique(selectors).tolist():
        if width := _WORD_WIDTHS[selector]:
            chosen = np.flatnonzero(selectors == selector)
            offset = np.arange(_WORD_COUNTS[selector])
            values = words[chosen, None] >> (offset * width).astype(np.uint64)
            numbers[starts[chosen, None] + offset] = values & np.uint64((1 << width) - 1)
    return numbers


def _running_sums(differences: NDArray[np.uint64], counts: NDArray[np.int64]) -> NDArray[np.int64]:
    """Return the cumulative sums of the deltas within each block. Sums wrap around at 64 bits, as in InfluxDB."""
    sums: NDArray[np.uint64] = np.cumsum(differences, dtype=np.uint64)
    starts = np.cumsum(counts) - counts
    sums -= np.repeat(sums[starts] - differences[starts], counts)
    return sums.view(np.int64)
