"""The set of known series stays within its memory limit."""

from __future__ import annotations

from dsdbd.coordinator.writes.known_series import SeriesSet


def test_a_full_set_keeps_its_series_and_ignores_others() -> None:
    series, keys = SeriesSet(55_000), [b"cpu,host=%d" % host for host in range(10_000)]
    for start in range(0, len(keys), 1000):
        series.add(1, keys[start : start + 1000] * 2)
        assert series.size_bytes <= 55_000
    assert series.has_all(1, keys[:2000])
    assert not series.has_all(1, keys[-1:])
    assert not series.has_all(2, keys[:1])
