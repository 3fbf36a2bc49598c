"""The result and error types of the line protocol readers."""

from __future__ import annotations

from collections.abc import Callable, Collection, Sequence

import msgspec

from dsdbd.errors import BodyTooLarge
from dsdbd.limits import MAX_COLUMNS_PER_WRITE, MAX_FIELD_SETS_PER_WRITE, MAX_LINE_BYTES, MAX_REPORTED_LINES
from dsdbd.model.columns import Points
from dsdbd.model.field_type import MixedTypes
from dsdbd.model.metric_description import MetricDescription
from dsdbd.text.typed_text import visible_in_json

_MAX_REPORTED_CHARS = 200
"""The number of characters of an oversized line to include in an error message."""
KeepWhole = Callable[[Sequence[Points]], tuple[Sequence[Points], tuple[int, int]]]
"""Receives the points that remain after some were dropped, and removes those that are incomplete without them.

Also returns the numbers of float samples and histograms that the result represents.
"""


class LineError(msgspec.Struct, frozen=True):
    """A rejected line, with its 1-based line number, its content and the reason."""

    line_number: int
    text: str
    reason: str

    @staticmethod
    def of(number: int, line: bytes, reason: str) -> LineError:
        """Build the error for a line, truncating the line if it exceeds the size limit."""
        text = line.decode(errors="replace")
        return LineError(number, text if len(line) <= MAX_LINE_BYTES else text[:_MAX_REPORTED_CHARS] + "…", reason)

    @property
    def message(self) -> str:
        """The error message that InfluxDB 1.x returns for a line that cannot be parsed."""
        return f"unable to parse '{visible_in_json(self.text)}': {self.reason}"


class Refused:
    """Counts rejected lines and retains the first few for the error response."""

    def __init__(self) -> None:
        self.count = 0
        self.first: list[LineError] = []

    def add(self, number: int, line: bytes, reason: str) -> None:
        """Record a rejected line. ``number`` is the 1-based number of the line, or of the record in other formats."""
        self.count += 1
        if len(self.first) < MAX_REPORTED_LINES:
            self.first.append(LineError.of(number, line, reason))


class _Described(msgspec.Struct, frozen=True, kw_only=True):
    descriptions: Collection[MetricDescription] = ()
    mixed_types: MixedTypes | None = None
    omissions: tuple[LineError, ...] = ()
    omission_count: int = 0


class Parsed(_Described, frozen=True):
    """The result of parsing a write request body.

    Attributes:
        points: The valid rows. They are ``Samples`` if there would otherwise be many small tables (``are_small``). A
            measurement whose rows have very different fields is split into several tables (``row_parts.points_of``);
            otherwise its rows are in line order. Values whose type differs from the field's first value in the body go
            into a separate column (``field_type.key_for``).
        errors: The first MAX_REPORTED_LINES lines that are not valid line protocol.
        conflicts: The first well-formed lines that were dropped because they use the reserved name ``time``.
        rows: The number of rows in ``points``.
        error_count: The total number of invalid lines.
        conflict_count: The total number of lines dropped because of the reserved name.
        descriptions: The types, help texts and units of metrics, in the formats that have them.
        mixed_types: The types that may share a shard group, if the request is part of a copy and declares them.
        omissions: The first lines that are in ``points`` without some unsigned values, which are too large.
        omission_count: The total number of such lines.
    """

    points: Sequence[Points]
    errors: tuple[LineError, ...]
    conflicts: tuple[LineError, ...]
    rows: int
    error_count: int
    conflict_count: int

    @property
    def is_complete(self) -> bool:
        """Whether ``points`` has everything that was sent."""
        return not (self.error_count or self.conflict_count or self.omission_count)

    @property
    def keep_whole(self) -> KeepWhole | None:
        """The function to apply if points are dropped, or None if all points are independent of each other."""
        return None

    @property
    def stores_rest(self) -> bool:
        """Whether the other points are stored if some are dropped."""
        return True


def reserved_name(kind: str, measurement: str) -> str:
    """Return the error for a row that has a tag named ``time``, or whose only field is named ``time``.

    ``kind`` is "tag" or "field".
    """
    key = "tag key" if kind == "tag" else "field name"
    return f'invalid {key}: input {kind} "time" on measurement "{measurement}" is invalid'


def too_many_fields() -> BodyTooLarge:
    """Return the error for a request body that has too many distinct sets of fields or tag keys."""
    return BodyTooLarge(
        f"nothing was stored: the request has more than {MAX_FIELD_SETS_PER_WRITE} distinct sets of field or tag "
        f"keys, or more than {MAX_COLUMNS_PER_WRITE} keys in these sets; send it in several requests, and put "
        "variable data in tag values, not in key names"
    )
