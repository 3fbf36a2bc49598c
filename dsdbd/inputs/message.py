"""The messages that a listener passes to a decoder."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import NamedTuple

from dsdbd.model.line_protocol.parsed import Parsed


class Message(NamedTuple):
    """A datagram, or one or more complete lines from a connection.

    ``received_ns`` is the arrival time, which is the default timestamp for the message's points.
    """

    data: bytes
    received_ns: int


Decoder = Callable[[Sequence[Message]], Parsed]
"""A pure, thread-safe function that converts messages, in order of arrival, to points."""
