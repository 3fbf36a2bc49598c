"""Decodes the chunks of Prometheus' storage, which streamed remote read returns.

Bits are held as a string of digits, which Python slices and searches faster than it shifts a long integer.
"""

from __future__ import annotations

import math
import operator
from array import array
from collections.abc import Iterable, Iterator
from itertools import accumulate
from typing import Any

from dsdb_cli.importing.wire import read_varint
from dsdbd.model.histograms import messages
from dsdbd.model.histograms.packing import CUSTOM_BOUNDS, GAUGE
from dsdbd.model.metric_storage import STALE_NAN_BITS

XOR, HISTOGRAM, FLOAT_HISTOGRAM = 1, 2, 3
_TIME_WIDTHS = (0, 14, 17, 20, 64)
_NUMBER_WIDTHS = (0, 3, 6, 9, 12, 18, 25, 56, 64)
"""The number of bits in a number, by the number of ones that precede it."""
_GAUGE_FLAGS = 0xC0


class _Bits:
    """A reader of bits. Reading beyond the end raises ValueError or IndexError."""

    __slots__ = ("at", "digits")

    def __init__(self, data: bytes) -> None:
        self.digits = f"{int.from_bytes(data):0{8 * len(data)}b}"
        self.at = 0

    def take(self, width: int) -> int:
        start = self.at
        self.at = end = start + width
        if end > len(self.digits):
            raise ValueError("a chunk is truncated")
        return int(self.digits[start:end], 2)

    def number(self, widths: tuple[int, ...] = _NUMBER_WIDTHS, *, signed: bool = True) -> int:
        at = self.at
        if self.digits[at] == "0":
            self.at = at + 1
            return 0
        longest = len(widths) - 1
        zero = self.digits.find("0", at, at + longest)
        width, self.at = (widths[-1], at + longest) if zero < 0 else (widths[zero - at], zero + 1)
        number = self.take(width)
        return number - (1 << width) if signed and number > 1 << width - 1 else number

    def unsigned(self) -> int:
        return self.number(signed=False)


def _xor_words(bits: _Bits, word: int) -> Iterator[int]:
    """Yield the bits of a float, and then read each following float as a difference from its predecessor."""
    digits, width, trailing = bits.digits, 64, 0
    while True:
        yield word
        at = bits.at
        if digits[at] == "0":
            bits.at = at + 1
            continue
        bits.at = at + 2
        if digits[at + 1] == "1":
            leading, width = bits.take(5), bits.take(6) or 64
            trailing = 64 - leading - width
        word ^= bits.take(width) << trailing


def _integers(bits: _Bits, number: int) -> Iterator[int]:
    """Yield a number, and then read each following number as a change of the difference."""
    delta = 0
    while True:
        yield number
        delta += bits.number()
        number += delta


def _floats(words: list[int]) -> list[float]:
    return array("d", array("Q", words).tobytes()).tolist()


def float_samples(chunk: bytes) -> tuple[list[int], list[float]]:
    """Return the timestamps and values of an ``XOR`` chunk."""
    count = int.from_bytes(chunk[:2])
    if not count:
        return [], []
    zigzag, at = read_varint(chunk, 2)
    time_ms, first = zigzag >> 1 ^ -(zigzag & 1), _Bits(chunk[at : at + 8]).take(64)
    if count == 1:
        return [time_ms], _floats([first])
    delta, at = read_varint(chunk, at + 8)
    bits = _Bits(chunk[at:])
    following = _xor_words(bits, first)
    times, words = [time_ms, time_ms + delta], [next(following), next(following)]
    for _ in range(count - 2):
        delta += bits.number(_TIME_WIDTHS)
        times.append(times[-1] + delta)
        words.append(next(following))
    return times, _floats(words)


def histogram_samples(chunk: bytes, encoding: int) -> Iterator[Any]:
    """Yield the samples of a ``HISTOGRAM`` or ``FLOAT_HISTOGRAM`` chunk as ``prometheus.Histogram`` messages."""
    count = int.from_bytes(chunk[:2])
    if not count:
        return
    bits = _Bits(chunk[3:])
    layout, positive, negative = _layout(bits)
    # The other hints describe the chunk's neighbors in Prometheus' storage. Remote write does not send them.
    layout.reset_hint = GAUGE if chunk[2] & _GAUGE_FLAGS == _GAUGE_FLAGS else 0
    sides = ("positive", positive, slice(len(positive))), ("negative", negative, slice(len(positive), None))

    def column(*, signed: bool) -> Iterator[int]:
        return _integers(bits, bits.number(signed=signed)) if encoding == HISTOGRAM else _xor_words(bits, bits.take(64))

    head = _integers(bits, bits.number()), column(signed=False), column(signed=False), _xor_words(bits, bits.take(64))
    columns = [column(signed=True) for _ in positive + negative]
    for _ in range(count):
        time_ms, total, zeros, sum_word = [next(one) for one in head]
        message = messages.Histogram(timestamp=time_ms, sum=_floats([sum_word])[0])
        if sum_word != STALE_NAN_BITS:
            message.MergeFrom(layout)
            buckets = [next(one) for one in columns]
            if encoding == HISTOGRAM:
                message.count_int, message.zero_count_int = total, zeros
                for side, indexes, own in sides:
                    counts = _occupied(getattr(message, f"{side}_spans"), indexes, accumulate(buckets[own]))
                    getattr(message, f"{side}_deltas").extend(map(operator.sub, counts, [0, *counts]))
            else:
                message.count_float, message.zero_count_float = _floats([total, zeros])
                for side, indexes, own in sides:
                    counts = _occupied(getattr(message, f"{side}_spans"), indexes, _floats(buckets[own]))
                    getattr(message, f"{side}_counts").extend(counts)
        yield message


def _occupied(spans: Any, indexes: list[int], counts: Iterable[float]) -> list[float]:
    """Return the counts that are not zero, and add their spans.

    A scraped histogram has no empty buckets, but a chunk pads it with the buckets of the other samples.
    """
    kept, runs, following = [], [[0, 0]], 0
    for index, count in zip(indexes, counts, strict=True):
        if count:
            if index != following:
                runs.append([index - following, 0])
            runs[-1][1] += 1
            kept.append(count)
            following = index + 1
    for offset, length in runs:
        if length:
            spans.add(offset=offset, length=length)
    return kept


def _indexes(bits: _Bits) -> list[int]:
    """Read a list of spans, and return the indexes of their buckets."""
    indexes: list[int] = []
    end = 0
    for _ in range(bits.unsigned()):
        length = bits.unsigned()
        if len(indexes) + length > len(bits.digits):
            raise ValueError("a chunk has more buckets than bits")
        end += bits.number() + length
        indexes += range(end - length, end)
    return indexes


def _layout(bits: _Bits) -> tuple[Any, list[int], list[int]]:
    """Read the fields that all histograms of a chunk share, and the indexes of the positive and negative buckets."""
    layout = messages.Histogram()
    if code := bits.take(8):
        layout.zero_threshold = _floats([bits.take(64)])[0] if code == 255 else math.ldexp(0.5, code - 243)
    layout.schema = bits.number()
    positive, negative = _indexes(bits), _indexes(bits)
    for _ in range(bits.unsigned() if layout.schema == CUSTOM_BOUNDS else 0):
        code = bits.unsigned()
        layout.custom_values.append((code - 1) / 1000 if code else _floats([bits.take(64)])[0])
    return layout, positive, negative
