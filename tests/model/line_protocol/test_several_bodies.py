"""Bodies that are parsed together, or after other bodies, have the same points as each body alone."""

from __future__ import annotations

import contextlib
import random
from concurrent.futures import ThreadPoolExecutor

import pytest

from dsdbd.errors import RequestError
from dsdbd.model.field_type import field_of
from dsdbd.model.line_protocol import line_reader, parser
from dsdbd.model.line_protocol.parsed import Parsed
from dsdbd.model.memo import SERIES_MEMOS
from tests.helpers.tools import NOT_COMPILED
from tests.model.line_protocol.fuzz import random_body

read_compiled = parser.read_bodies
"""The ``reader`` fixture replaces the attribute for the rest of the module."""
compiled_only = pytest.mark.skipif(not parser.IS_COMPILED, reason=NOT_COMPILED)
UNFINISHED = [b'm s="open', b"m v=1 1\\", b"m\\", b'" 1', b"m,b=1,a=2 v=1", b"m,a=2,b=1 v=2", b"m,a=2 v=3", b"#", b""]


def values(*results: Parsed) -> list[str]:
    """Return all values. The key of a field depends on the first type in its result, so only the name is compared."""
    return sorted(
        repr((table.series[table.series_index[row]], int(table.time_ns[row]), field_of(key), value))
        for result in results
        for table in result.points
        for key, column in table.fields.items()
        for row, value in enumerate(column.to_arrow().to_pylist())
        if value is not None
    )


def some_bodies(source: random.Random) -> list[tuple[bytes, int]]:
    bodies = []
    for index in range(source.randrange(1, 5)):
        body = source.choice(UNFINISHED) if source.random() < 0.4 else random_body(source)
        with contextlib.suppress(RequestError):
            parser.parse_lines(body, precision="ns", default_time_ns=0)
            bodies.append((body, 1_000 + index))
    return bodies


@pytest.mark.slow
@pytest.mark.usefixtures("reader")
def test_bodies_do_not_affect_each_other() -> None:
    source = random.Random(33)
    for _ in range(40):
        bodies, rows = some_bodies(source), []
        together = parser.parse_bodies(bodies, unit_ns=1, rows=rows)
        alone = [parser.parse_lines(body, precision="ns", default_time_ns=now_ns) for body, now_ns in bodies]
        assert rows == [one.rows for one in alone]
        assert together.error_count == sum(one.error_count for one in alone)
        assert together.conflict_count == sum(one.conflict_count for one in alone)
        assert values(together) == values(*alone)


@pytest.mark.slow
@compiled_only
@pytest.mark.parametrize("max_bytes", [5_000, 10**8])
def test_cached_series_match_reference_parser(max_bytes: int, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(SERIES_MEMOS, "max_bytes", max_bytes)
    source = random.Random(max_bytes)
    # The large bodies are read without the GIL, so that the threads need separate caches.
    bodies = [random_body(source) for _ in range(20)] + UNFINISHED
    bodies += [b"".join(b"m,z=%d,a=%s v=1 1\n" % (at % hosts, b"x" * 400) for at in range(200)) for hosts in (7, 150)]
    expected = {body: line_reader.read_bodies([(body, 5)], 1, []) for body in bodies}
    expected_values = {body: values(parsed) for body, parsed in expected.items()}

    def check(body: bytes) -> None:
        parsed = read_compiled([(body, 5)], 1, [])
        assert (values(parsed), parsed.errors) == (expected_values[body], expected[body].errors)

    with ThreadPoolExecutor(3) as pool:
        list(pool.map(check, source.choices(bodies, k=150)))


@compiled_only
def test_series_remain_cached_until_evicted(monkeypatch: pytest.MonkeyPatch) -> None:
    def key() -> bytes:
        return read_compiled([(b"m,b=2,a=1 v=1", 0)], 1, []).points[0].series[0]

    monkeypatch.setattr(SERIES_MEMOS, "max_bytes", 200_000)
    SERIES_MEMOS.clear()
    first = key()
    assert key() is first
    for start in range(0, 5_000, 100):
        body = b"".join(b"m,host=%d v=1\n" % host for host in range(start, start + 100))
        read_compiled([(body, 0)], 1, [])
        assert 0 < SERIES_MEMOS.size_bytes <= 200_000
    second = key()
    assert second is not first
    SERIES_MEMOS.clear()
    assert key() is not second
    assert first == second == b"m,a=1,b=2"
