"""Reading a shard's files yields the points that InfluxDB would return."""

from __future__ import annotations

import tempfile
from collections import defaultdict
from collections.abc import Sequence
from contextlib import ExitStack

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from dsdb_cli.importing.influxdb_files import shard, tsm_file, write_ahead_log
from dsdb_cli.importing.influxdb_files.layers import read_files
from dsdb_cli.importing.influxdb_files.shard import ShardReader, Start
from dsdb_cli.importing.influxdb_files.shard_files import OpenFile
from dsdb_cli.importing.influxdb_files.write_ahead_log import WriteAheadLog
from dsdbd.model.line_protocol.grammar import read_point
from tests.cli.importing.influxdb_files import encoders
from tests.cli.importing.influxdb_files.encoders import BOOLEAN, FLOAT, INTEGER, STRING, Value
from tests.helpers.examples import examples

_VALUES: dict[int, st.SearchStrategy[Value]] = {
    FLOAT: st.floats(allow_nan=False, allow_infinity=False),
    INTEGER: st.integers(-(1 << 63), (1 << 63) - 1),
    BOOLEAN: st.booleans(),
    STRING: st.text(st.characters(exclude_categories=("Cs",)), max_size=9).map(str.encode),
}
_FIELDS = {b"f": FLOAT, b"a b": INTEGER, b"=": BOOLEAN, b"t": STRING}
_KEYS = [
    series + b"#!~#" + field for series in (b"m", b"m,a=b", b"m,a=b\\ c", b'm",a=b', b"n\\,,a=\\=") for field in _FIELDS
]
_TIMES = st.integers(-5, 40)
_KEY = st.sampled_from(_KEYS)


def _kind(key: bytes) -> int:
    return _FIELDS[key.partition(b"#!~#")[2]]


_WRITE = st.dictionaries(_KEY, st.none(), max_size=6).flatmap(
    lambda keys: st.fixed_dictionaries({key: st.dictionaries(_TIMES, _VALUES[_kind(key)], min_size=1) for key in keys})
)
_RANGE = st.tuples(st.lists(_KEY, max_size=4, unique=True), _TIMES, _TIMES)
_LAYER = st.tuples(_WRITE, _RANGE, st.integers(2, 4))
_ENTRY = _WRITE | _RANGE | st.lists(_KEY, min_size=1, max_size=3)

Writes = dict[bytes, dict[int, Value]]
Range = tuple[list[bytes], int, int]
Ranges = list[tuple[bytes, int, int]]
Rows = dict[tuple[object, int], dict[str, Value]]
_EVER = (-(1 << 63), (1 << 63) - 1)


def _open(name: str, data: bytes, files: ExitStack) -> OpenFile:
    file = files.enter_context(tempfile.TemporaryFile())  # noqa: SIM115 - closed with the others
    file.write(data)
    file.flush()
    file.seek(0)
    return OpenFile(name, file)


def _blocks(values: dict[int, Value]) -> list[dict[int, Value]]:
    times = sorted(values)
    return [{time: values[time] for time in times[start : start + 3]} for start in range(0, len(times), 3)]


class _Shown:
    """A model of the points that a server returns after a sequence of writes and deletes."""

    def __init__(self) -> None:
        self.values: dict[bytes, dict[int, Value]] = defaultdict(dict)

    def write(self, writes: Writes) -> None:
        for key, values in writes.items():
            self.values[key] |= values

    def delete(self, ranges: Ranges) -> None:
        for key, first, last in ranges:
            self.values[key] = {time: value for time, value in self.values[key].items() if not first <= time <= last}

    def points(self) -> Rows:
        found: Rows = defaultdict(dict)
        for key, values in self.values.items():
            series, _, field = key.partition(b"#!~#")
            place = read_point(series + b" v=1", 1).series
            for time, value in values.items():
                found[place, time][field.decode()] = value.decode() if isinstance(value, bytes) else value
        return found


def _encode_log(entries: Sequence[object]) -> bytes:
    data = b""
    for entry in entries:
        if isinstance(entry, dict):
            data += encoders.log_write({key: (_kind(key), [*values.items()]) for key, values in entry.items()})
        elif isinstance(entry, tuple):
            data += encoders.log_delete_range(*entry)
        else:
            data += encoders.log_delete(entry)  # type: ignore[arg-type]
    return data


def _ranges(entry: object) -> Ranges:
    """Return the ranges that a WAL entry deletes."""
    if isinstance(entry, dict):
        return []
    keys, first, last = entry if isinstance(entry, tuple) else (entry, *_EVER)  # type: ignore[misc]
    return [(key, first, last) for key in keys]


@pytest.mark.slow
@settings(max_examples=examples(100))
@given(
    st.lists(_LAYER, max_size=4),
    st.lists(st.lists(_ENTRY, max_size=4), max_size=3),
    st.integers(1, 60),
    st.sampled_from([0, 1 << 20]),
)
def test_later_files_take_precedence_and_deletes_apply(
    layers: list[tuple[Writes, Range, int]], log: list[list[object]], batch_points: int, group_bytes: int
) -> None:
    shown, files = _Shown(), {}
    logged = [entry for entries in log for entry in entries]
    for number, (writes, deleted, version) in enumerate(layers):
        shown.write(writes)
        shown.delete(_ranges(deleted))
        # A delete is recorded in a tombstone file next to each existing TSM file.
        ranges = [each for _, later, _ in layers[number:] for each in _ranges(later)]
        ranges += [each for entry in logged for each in _ranges(entry)]
        keys = {key: (_kind(key), _blocks(values)) for key, values in writes.items()}
        if keys:
            files[f"{number:09}-000000001.tsm"] = encoders.tsm_file(keys)
        files[f"{number:09}-000000001.tombstone"] = encoders.tombstones(version, ranges)
    for entry in logged:
        if isinstance(entry, dict):
            shown.write(entry)
        shown.delete(_ranges(entry))
    files |= {f"_{number:05}.wal": _encode_log(entries) for number, entries in enumerate(log)}
    with pytest.MonkeyPatch.context() as patch, ExitStack() as opened:
        patch.setattr(shard, "BATCH_POINTS", batch_points)
        patch.setattr(write_ahead_log, "GROUP_BYTES", group_bytes)
        patch.setattr(tsm_file, "INDEX_CHUNK_BYTES", batch_points)
        assert _read([_open(name, data, opened) for name, data in files.items()]) == shown.points()


def _read(files: list[OpenFile]) -> Rows:
    """Return the points that a server would store after receiving the batches in order."""
    tsm_files, _, log = read_files(files, _no_damage)
    found: Rows = {}
    layers = [*tsm_files.values(), *WriteAheadLog(log, _no_damage).layers()]
    for batch in ShardReader(layers, *_EVER, _no_damage).batches(Start()):
        for line in batch.cells.lines().to_pylist():
            point = read_point(line.removesuffix(b"\n"), 1)
            assert (point.series, point.time) not in found, "the fields of a point are in one line"
            found[point.series, point.time] = dict(point.cells)
    return found


def _no_damage(file: str, offset: int, cause: str) -> None:
    raise AssertionError((file, offset, cause))
