from typing import Any

class RowWriter:
    """Writes rows of some columns (``column_buffers.buffers_of``) as JSON arrays."""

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
        """Return the text of the rows from ``start`` and the next row, which is ``stop`` unless the text is too long.

        ``starts``: int64, the first row of every series among ``size`` rows. ``heads``: the text before each series
        that starts in the range. ``tail``: the text after a series.
        """
