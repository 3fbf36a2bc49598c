"""Sizes and durations with units."""

from __future__ import annotations

from dsdb_cli.output.table import duration_text, size_text


def test_sizes_and_durations_have_units() -> None:
    assert [size_text(size) for size in (0, 999, 1000, 12_345_678, 10**13)] == [
        "0 B",
        "999 B",
        "1.0 kB",
        "12.3 MB",
        "10.0 TB",
    ]
    assert [duration_text(seconds) for seconds in (0.0, 89.0, 90.0, 7200.0)] == ["1 s", "89 s", "2 min", "2.0 h"]
