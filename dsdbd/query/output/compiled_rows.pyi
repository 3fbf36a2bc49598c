from typing import Any

class RowWriter:
    """Writes the rows of columns from ``column_buffers.buffers_of`` as JSON arrays."""

    def __init__(self, columns: list[Any]) -> None: ...
    def write(
        self,
        starts: Any,
        heads: list[bytes],
        tail: bytes,
        start: int,
        stop: int,
        size: int,
        most_bytes: int,
        separator: bytes = b",",
    ) -> tuple[bytes, int]:
        """Encode rows from ``start``. Return the JSON and the next row, which is ``stop`` unless the output is full.

        ``starts`` (int64) holds the first row of every series among ``size`` rows. ``heads`` holds the JSON before each
        series that starts in the range, and ``tail`` is the JSON after a series.
        """

def series_heads(block: Any, first: int, last: int) -> list[bytes] | None:
    """Return the opening JSON of a non-empty range of a ``SeriesBlock``'s series, or None for large strings."""

def write_numbers(block: Any, unit_ns: int, max_rows: int, most_bytes: int) -> bytes | None:
    """Encode a whole ``SeriesBlock``. Return None if it has strings or a time zone, or exceeds a limit."""
