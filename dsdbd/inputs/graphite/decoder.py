"""Converts Graphite lines of the form ``name value seconds`` to points."""

from __future__ import annotations

import math
from typing import TYPE_CHECKING

import numpy as np
import pyarrow as pa
from pyarrow import csv

from dsdbd.inputs.samples import BadSample, target_bytes, target_of
from dsdbd.limits import MAX_KEY_BYTES, MAX_REPORTED_LINES
from dsdbd.model.line_protocol.parsed import Parsed, Refused, reserved_name
from dsdbd.model.memo import Memo
from dsdbd.model.samples import Samples, Target
from dsdbd.model.timestamps import MAX_TIME_NS

if TYPE_CHECKING:
    from collections.abc import Sequence

    import numpy.typing as npt

    from dsdbd.inputs.graphite.templates import Templates
    from dsdbd.inputs.message import Message
    from dsdbd.model.columns import Int64s

    Floats = npt.NDArray[np.float64]

_MAX_CACHED_NAME_CHARS = 1_000
"""The maximum length of a Graphite metric name whose series is cached. Longer names are parsed every time."""
_MAX_SECONDS = MAX_TIME_NS // 10**9
_NOW = "-1"
"""The special timestamp that means the time of arrival."""
_COLUMNS = {"name": pa.dictionary(pa.int32(), pa.string()), "value": pa.float64(), "seconds": pa.float64()}
_PLAIN = csv.ParseOptions(delimiter=" ", quote_char=False)
_TYPES = csv.ConvertOptions(column_types=_COLUMNS, null_values=[])
_INVALID_TARGET = Target("", b"")
"""The placeholder series for Graphite metric names that cannot be stored."""


class GraphiteDecoder:
    """The ``Decoder`` for one Graphite listener, which applies that listener's templates."""

    def __init__(self, templates: Templates) -> None:
        self._templates = templates
        self._remembered = Memo(self._target, lambda name, target: len(name) + target_bytes(target)).__getitem__

    def __call__(self, messages: Sequence[Message]) -> Parsed:
        """Decode Graphite lines into points. Lines with the value ``nan`` are skipped without an error."""
        parsed = self._decode_plain(b"\n".join([message.data for message in messages]))
        return self._decode_all(messages) if parsed is None else parsed

    def _decode_plain(self, data: bytes) -> Parsed | None:
        """Decode lines in bulk if all are valid and separated by single spaces; otherwise return None.

        This is several times faster than ``_decode_all`` and releases the GIL.
        """
        if b"\t" in data or data.count(b"\r") > data.count(b"\r\n"):
            return None
        try:
            options = csv.ReadOptions(use_threads=False, block_size=len(data) + 1, column_names=list(_COLUMNS))
            table = csv.read_csv(pa.BufferReader(data), options, _PLAIN, _TYPES)
        except pa.ArrowInvalid:
            return None
        names, values, seconds = (column.chunk(0) for column in table.columns)
        index, values, seconds = names.indices.to_numpy(), values.to_numpy(), seconds.to_numpy()
        targets = [self._target_of(name) for name in names.dictionary.to_pylist()]
        is_good = (np.abs(seconds) <= _MAX_SECONDS) & (seconds != float(_NOW)) & ~np.isinf(values)
        if not is_good.all() or any(target is _INVALID_TARGET for target in targets):
            return None
        has_value = ~np.isnan(values)
        if not has_value.all():
            index, values, seconds = index[has_value], values[has_value], seconds[has_value]
        return Parsed(Samples.of(targets, index, _nanoseconds(seconds), values), (), (), len(values), 0, 0)

    def _decode_all(self, messages: Sequence[Message]) -> Parsed:
        refused = Refused()
        lines: list[list[str]] = []
        counts = []
        for message in messages:
            found = _lines(message.data, refused)
            lines += found
            counts.append(len(found))
        if not lines:
            return Parsed((), tuple(refused.first), (), 0, refused.count, 0)
        names, value_texts, time_texts = zip(*lines, strict=True)
        values, seconds = _numbers(value_texts), _numbers(time_texts)
        distinct = dict.fromkeys(names)
        targets = [self._target_of(name) for name in distinct]
        places = dict(zip(distinct, range(len(distinct)), strict=True))
        index = np.fromiter(map(places.__getitem__, names), np.int32, len(names))
        is_storable = np.array([target is not _INVALID_TARGET for target in targets], np.bool_)
        times = _times(seconds, messages, counts)
        good = np.isfinite(values) & (np.abs(seconds) <= _MAX_SECONDS) & is_storable[index]
        if not good.all():
            self._reject([lines[row] for row in np.flatnonzero(~good & ~np.isnan(values)).tolist()], refused)
            index, times, values = index[good], times[good], values[good]
        points = Samples.of(targets, index, times, values)
        return Parsed(points, tuple(refused.first), (), len(values), refused.count, 0)

    def _target_of(self, name: str) -> Target:
        return self._remembered(name) if len(name) <= _MAX_CACHED_NAME_CHARS else self._target(name)

    def _target(self, name: str) -> Target:
        try:
            return self._named(name)
        except (BadSample, UnicodeEncodeError):
            return _INVALID_TARGET

    def _named(self, name: str) -> Target:
        """Return the series and field in which a Graphite metric name is stored.

        Raises BadSample, or UnicodeEncodeError if the name is not UTF-8.
        """
        if len(name) > MAX_KEY_BYTES:
            raise BadSample(f"max key length exceeded: {len(name)} > {MAX_KEY_BYTES}")
        path, *pairs = name.split(";")
        tags = dict(pair.partition("=")[::2] for pair in pairs)
        if not all("=" in pair[1:] for pair in pairs):
            path, tags = name, {}  # the semicolons are part of the name and do not introduce Graphite 1.1 tags
        meaning = self._templates.apply(path)
        target = target_of(meaning.measurement, meaning.tags | tags)
        if meaning.field == "time":
            raise BadSample(reserved_name("field", target.measurement))
        return target._replace(field=meaning.field.rstrip("\\") or "value")

    def _reject(self, lines: Sequence[list[str]], refused: Refused) -> None:
        for line in lines[:MAX_REPORTED_LINES]:
            refused.add(1, _bytes_of(line), self._problem(*line))
        refused.count += len(lines[MAX_REPORTED_LINES:])

    def _problem(self, name: str, value: str, seconds: str) -> str:
        """Return the reason why a line was rejected."""
        if not math.isfinite(_number(value)):
            return f'the value "{value}" is not a finite number'
        try:
            self._named(name)
        except BadSample as error:
            return str(error)
        except UnicodeEncodeError:
            return "the name is not UTF-8"
        return f'the timestamp "{seconds}" is not a valid number of seconds since 1970'


def _lines(data: bytes, refused: Refused) -> list[list[str]]:
    """Split ``data`` into the name, value and timestamp of each line, recording malformed lines as rejected."""
    lines = [line.split() for line in data.decode(errors="surrogateescape").split("\n")]
    if set(map(len, lines)) <= {0, 3}:
        return list(filter(None, lines))
    found = []
    for line in lines:
        if len(line) == 2:
            found.append([*line, _NOW])
        elif len(line) == 3:
            found.append(line)
        elif line:
            refused.add(1, _bytes_of(line), "expected a name, a value and a timestamp in seconds")
    return found


def _bytes_of(line: list[str]) -> bytes:
    return " ".join(line).encode(errors="surrogateescape")


def _number(text: str) -> float:
    """Parse a float, returning infinity if the string is not a number."""
    try:
        return float(text)
    except ValueError:
        return math.inf


def _numbers(texts: Sequence[str]) -> Floats:
    try:
        return np.asarray(pa.array(texts, pa.string()).cast(pa.float64()))  # three times faster than float()
    except ValueError:  # pyarrow's parse error is also a ValueError
        return np.fromiter(map(_number, texts), np.float64, len(texts))


def _times(seconds: Floats, messages: Sequence[Message], counts: Sequence[int]) -> Int64s:
    """Convert timestamps to nanoseconds, using the arrival time for lines that have none.

    Each such line gets a distinct timestamp, so that values of the same series do not overwrite each other.
    """
    times = _nanoseconds(seconds)
    if (without := seconds == float(_NOW)).any():
        received = np.repeat(np.array([message.received_ns for message in messages], np.int64), counts)
        times[without] = (received + np.arange(len(received)))[without]
    return times


def _nanoseconds(seconds: Floats) -> Int64s:
    whole = np.floor(seconds)
    with np.errstate(invalid="ignore"):
        return whole.astype(np.int64) * 10**9 + ((seconds - whole) * 1e9).astype(np.int64)
