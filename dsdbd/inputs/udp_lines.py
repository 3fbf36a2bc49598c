"""Decodes line protocol that arrives in UDP datagrams."""

from __future__ import annotations

from typing import TYPE_CHECKING

from dsdbd.errors import RequestError
from dsdbd.model.line_protocol.parsed import LineError, Parsed
from dsdbd.model.line_protocol.parser import parse_bodies
from dsdbd.model.timestamps import PRECISION_NS

if TYPE_CHECKING:
    from collections.abc import Sequence

    from dsdbd.inputs.message import Decoder, Message


def line_decoder(precision: str) -> Decoder:
    """Return a line protocol decoder for timestamps of the given precision."""
    unit_ns = PRECISION_NS[precision]

    def decode(messages: Sequence[Message]) -> Parsed:
        """Parse all datagrams in one pass. If that fails, bisect them to isolate the invalid datagrams."""
        try:
            return parse_bodies(messages, unit_ns=unit_ns, rows=[])
        except RequestError as error:
            if len(messages) == 1:
                return Parsed((), (LineError.of(1, messages[0].data, error.message),), (), 0, 1, 0)
        half = len(messages) // 2
        return _both(decode(messages[:half]), decode(messages[half:]))

    return decode


def _both(one: Parsed, other: Parsed) -> Parsed:
    return Parsed(
        (*one.points, *other.points),
        one.errors + other.errors,
        one.conflicts + other.conflicts,
        one.rows + other.rows,
        one.error_count + other.error_count,
        one.conflict_count + other.conflict_count,
        omissions=one.omissions + other.omissions,
        omission_count=one.omission_count + other.omission_count,
    )
