"""The workload's points. A writer ID and a sequence number determine each point and are encoded in its value.

- ``unique``: each series and timestamp is written once, out of order, across three days.
- ``shared``: a few cells that all writers overwrite, in one or both fields.
- ``doomed``: series that are deleted after they are written.
"""

from __future__ import annotations

import numpy as np
import numpy.typing as npt

Int64s = npt.NDArray[np.int64]

DAY_NS = 86_400 * 10**9
SERIES = 10
CELLS = 600
_BITS = 40
_MIX = 2654435761


def value_of(writer: int, number: int | Int64s) -> int | Int64s:
    """Return the value of a writer's point, which is unique within a round."""
    return (writer << _BITS) + number


def split_value(values: Int64s) -> tuple[Int64s, Int64s]:
    """Decode the writer IDs and sequence numbers from values."""
    return values >> _BITS, values & ((1 << _BITS) - 1)


def unique_time_ns(base_ns: int, numbers: Int64s) -> Int64s:
    """Return the timestamps of a writer's points, which are unique, out of order, and spread over three days."""
    swapped = numbers ^ 0x55
    return np.asarray(base_ns + (numbers % 3) * DAY_NS + swapped * 1_000_000, np.int64)


def unique_lines(base_ns: int, writer: int, first: int, rows: int) -> bytes:
    """Return line protocol for ``unique`` with sequence numbers ``first`` to ``first + rows - 1``."""
    numbers = np.arange(first, first + rows, dtype=np.int64)
    times = unique_time_ns(base_ns, numbers)
    start = writer << _BITS
    return "\n".join(
        f"unique,writer=w{writer},s={number % SERIES} value={start + number}i {time_ns}"
        for number, time_ns in zip(numbers.tolist(), times.tolist(), strict=True)
    ).encode()


def shared_cell(numbers: Int64s | int, writer: Int64s | int) -> Int64s | int:
    """Return the cell that a ``shared`` point overwrites."""
    return ((numbers * 31 + writer * 17) * _MIX >> 7) % CELLS


def shared_fields(number: int) -> tuple[str, ...]:
    """Return the fields that a ``shared`` point sets."""
    return (("a",), ("b",), ("a", "b"))[number % 3]


def shared_lines(base_ns: int, writer: int, first: int, rows: int) -> bytes:
    """Return line protocol for ``shared``. If a cell occurs twice, the later row wins."""
    lines = []
    for number in range(first, first + rows):
        cell = int(shared_cell(number, writer))
        value = (writer << _BITS) + number
        fields = ",".join(f"{name}={value}i" for name in shared_fields(number))
        lines.append(f"shared,s={cell % 20} {fields} {base_ns + (cell // 20) * 3_600 * 10**9}")
    return "\n".join(lines).encode()


def doomed_lines(base_ns: int, series: int, rows: int) -> bytes:
    """Return line protocol for a series that will be deleted."""
    return "\n".join(
        f"doomed,s=d{series} value={number}i {base_ns + (number % 3) * DAY_NS + number * 1000}"
        for number in range(rows)
    ).encode()
