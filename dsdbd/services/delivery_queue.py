"""A bounded queue of writes for one subscription destination, which drops the oldest writes when it is full."""

from __future__ import annotations

from collections import deque
from typing import TYPE_CHECKING

import msgspec

from dsdbd import limits
from dsdbd.model.line_protocol.writer import format_lines, joined
from dsdbd.model.metric_storage import NATIVE
from dsdbd.query.histograms.written_points import bucket_points

if TYPE_CHECKING:
    from collections.abc import Sequence
    from typing import Any

    from dsdbd.model.columns import Points

_SERIES_BYTES = 64
"""The estimated size of a series key in bytes."""
_BUCKET_FACTOR = 32
"""The estimated size of the bucket series of a native histogram, relative to its stored string."""


class AcceptedWrite:
    """The points of a stored write that are to be sent to subscriptions. Delivery queues can share an instance."""

    def __init__(self, points: Sequence[Points]) -> None:
        self.points = points
        self.rows = sum(map(len, points))
        self.size_bytes = sum(map(_size_bytes, points))

    def lines(self) -> list[Any]:
        """Format the points as Arrow arrays of line protocol, each with at most ENCODE_ROWS rows.

        Formatting an array takes a few milliseconds, so call this method from a worker thread.
        """
        return [
            format_lines(part, start, min(start + limits.ENCODE_ROWS, len(part)))
            for stored in self.points
            for part in (*bucket_points(stored), stored)
            for start in range(0, len(part), limits.ENCODE_ROWS)
        ]


class DroppedWrites(msgspec.Struct, frozen=True):
    """The number of writes and points that a subscription's full delivery queue dropped."""

    writes: int
    points: int


class DeliveryQueue:
    """A bounded queue of writes to forward to a subscription destination.

    Writes that are being sent count toward the byte limit until ``done`` is called.
    """

    def __init__(self, most_writes: int, most_bytes: int) -> None:
        self._most_writes = most_writes
        self._most_bytes = most_bytes
        self._waiting: deque[AcceptedWrite] = deque()
        self.held_bytes = 0
        """The total size of the writes that are queued or being sent."""

    def __len__(self) -> int:
        return len(self._waiting)

    def push(self, write: AcceptedWrite) -> DroppedWrites:
        """Add a write, then drop the oldest writes, including the new write if necessary, until the queue fits."""
        self._waiting.append(write)
        self.held_bytes += write.size_bytes
        writes = points = 0
        while self._waiting and (len(self._waiting) > self._most_writes or self.held_bytes > self._most_bytes):
            oldest = self._waiting.popleft()
            self.held_bytes -= oldest.size_bytes
            writes += 1
            points += oldest.rows
        return DroppedWrites(writes, points)

    def take(self, most_bytes: int) -> list[AcceptedWrite]:
        """Remove and return the oldest writes, up to ``most_bytes`` but at least one, unless the queue is empty."""
        taken: list[AcceptedWrite] = []
        size_bytes = 0
        while self._waiting and (not taken or size_bytes + self._waiting[0].size_bytes <= most_bytes):
            taken.append(self._waiting.popleft())
            size_bytes += taken[-1].size_bytes
        return taken

    def done(self, taken: Sequence[AcceptedWrite]) -> None:
        """Release writes returned by ``take``, whether or not they were sent successfully."""
        self.held_bytes -= sum(write.size_bytes for write in taken)


def request_bodies(writes: Sequence[AcceptedWrite]) -> bytes:
    """Return the points of the given writes as one line protocol request body."""
    body = b"".join(joined(lines) for write in writes for lines in write.lines())
    # InfluxDB 1.x rejects a body that looks like JSON, but a measurement name can start with a brace.
    return b"#\n" + body if body.startswith(b"{") else body


def datagrams(writes: Sequence[AcceptedWrite], most_bytes: int) -> list[bytes]:
    """Pack the writes' lines into datagrams of at most ``most_bytes``. A longer line gets its own datagram."""
    found: list[bytes] = []
    lines: list[bytes] = []
    size_bytes = 0
    for write in writes:
        for texts in write.lines():
            for text in texts.to_pylist():
                line = text.encode()
                if lines and size_bytes + len(line) > most_bytes:
                    found.append(b"".join(lines))
                    lines, size_bytes = [], 0
                lines.append(line)
                size_bytes += len(line)
    if lines:
        found.append(b"".join(lines))
    return found


def _size_bytes(points: Points) -> int:
    values = sum(int(column.values.nbytes) for column in points.fields.values())
    if NATIVE in points.fields:
        values += _BUCKET_FACTOR * int(points.fields[NATIVE].values.nbytes)
    return values + 12 * len(points) + _SERIES_BYTES * min(len(points.series), len(points))
