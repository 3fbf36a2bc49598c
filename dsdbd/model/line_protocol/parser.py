"""The entry point for parsing a line protocol request body into columnar points."""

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

_COMMENT_STRING_OR_RETURN = re.compile(rb'(?<![^\r])#[^\r]*+|"(?>\\.|[^"\\])*+"?|\r', re.DOTALL)
IS_COMPILED = read_bodies is not line_reader.read_bodies
"""True if the compiled reader is available. Without it, writes use far more CPU."""


def _with_line_ends(body: bytes) -> bytes:
    r"""Convert ``\r`` line endings to ``\n`` if a leading comment would otherwise hide all the following lines."""
    if not body.startswith(b"#") or b"\n" in body:
        return body
    return _COMMENT_STRING_OR_RETURN.sub(lambda found: b"\n" if found[0] == b"\r" else found[0], body)


def parse_lines(body: bytes, *, precision: str, default_time_ns: int) -> Parsed:
    """Parse the line protocol body of a write request.

    ``precision`` is the unit of the timestamps in the body (see ``PRECISION_NS``). A line without a timestamp gets
    ``default_time_ns``, truncated to that unit. Invalid lines are reported in the result and never raise.

    Raises:
        RequestError: The precision is unknown, or the body is invalid UTF-16.
        BodyTooLarge: The body has too many distinct fields.
    """
    if precision not in PRECISION_NS:
        raise RequestError(f'invalid precision "{precision}" (use n, ns, u, us, µ, ms, s, m or h)')
    unit_ns = PRECISION_NS[precision]
    return read_bodies([(as_text(body), default_time_ns - default_time_ns % unit_ns)], unit_ns, [])


def parse_bodies(bodies: Sequence[tuple[bytes, int]], *, unit_ns: int, rows: list[int]) -> Parsed:
    """Parse several request bodies into one result, and append the row count of each body to ``rows``.

    Each body is paired with the default timestamp for its lines, which is not truncated to the unit. Line numbers in
    errors start at 1 in each body. Raises the same errors as ``parse_lines``.
    """
    return read_bodies([(as_text(body), default_time_ns) for body, default_time_ns in bodies], unit_ns, rows)


def as_text(body: bytes) -> bytes:
    """Return a body as UTF-8 without byte-order marks. Raises RequestError if it is invalid UTF-16."""
    # Fast path: a body that starts with two letters is not a comment or UTF-16, and a UTF-8 BOM contains 0xEF.
    if body[:2].isalpha() and 0xEF not in body:
        return body
    try:
        return _with_line_ends(to_utf8(body))
    except TextError as error:
        raise RequestError(f"the points cannot be read: {error}") from error
