"""Parses a write body of line protocol into columns of points."""

from __future__ import annotations

import re
from collections.abc import Sequence

from dsdbd.errors import RequestError
from dsdbd.model.line_protocol import line_reader
from dsdbd.model.line_protocol.parsed import Parsed
from dsdbd.model.timestamps import PRECISION_NS
from dsdbd.text.typed_text import TextError, to_utf8

try:
    from dsdbd.model.line_protocol.compiled import read_bodies
except ImportError:
    read_bodies = line_reader.read_bodies

_COMMENT_STRING_OR_RETURN = re.compile(rb'(?<![^\r])#[^\r]*+|"(?:\\.|[^"\\])*+"?|\r', re.DOTALL)
IS_COMPILED = read_bodies is not line_reader.read_bodies
"""Whether the compiled reader was built for this interpreter; without it writes take many times the processor time."""


def _with_line_ends(body: bytes) -> bytes:
    r"""``body`` with ``\n`` where a comment hides all lines that follow, because ``\r`` alone ends them."""
    if not body.startswith(b"#") or b"\n" in body:
        return body
    return _COMMENT_STRING_OR_RETURN.sub(lambda found: b"\n" if found[0] == b"\r" else found[0], body)


def parse_lines(body: bytes, *, precision: str, default_time_ns: int) -> Parsed:
    """Parse a write body.

    ``precision`` is the unit of the times in the body (``PRECISION_NS``); a line without a time gets
    ``default_time_ns``, cut down to that unit. Raises RequestError for an unknown precision and broken UTF-16, and
    BodyTooLarge for too many different fields; a bad line never raises.
    """
    if precision not in PRECISION_NS:
        raise RequestError(f'invalid precision "{precision}" (use n, ns, u, us, µ, ms, s, m or h)')
    unit_ns = PRECISION_NS[precision]
    return read_bodies([(_as_text(body), default_time_ns - default_time_ns % unit_ns)], unit_ns, [])


def parse_bodies(bodies: Sequence[tuple[bytes, int]], *, unit_ns: int, rows: list[int]) -> Parsed:
    """Parse several bodies into one result, and append the number of rows of each body to ``rows``.

    Each body comes with the timestamp of its lines that have none, which is not truncated to the unit. Line numbers in
    errors start at 1 in each body. Raises as ``parse_lines`` does.
    """
    return read_bodies([(_as_text(body), default_time_ns) for body, default_time_ns in bodies], unit_ns, rows)


def _as_text(body: bytes) -> bytes:
    # Two letters start neither a comment nor UTF-16, and every byte order mark of UTF-8 has 0xEF.
    if body[:2].isalpha() and 0xEF not in body:
        return body
    try:
        return _with_line_ends(to_utf8(body))
    except TextError as error:
        raise RequestError(f"the points cannot be read: {error}") from error
