"""Formats the output of input protocol decoders as line protocol."""

from __future__ import annotations

from dsdbd.model.line_protocol.parsed import Parsed
from dsdbd.model.line_protocol.writer import format_lines


def lines_of(parsed: Parsed) -> list[str]:
    """Return the points as sorted lines of line protocol."""
    return sorted(line.rstrip("\n") for part in parsed.points for line in format_lines(part, 0, len(part)).to_pylist())
