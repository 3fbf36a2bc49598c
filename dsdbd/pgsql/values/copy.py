"""Encodes the rows of ``COPY … TO STDOUT`` as text or CSV lines. This module performs no I/O."""

from __future__ import annotations

import re
from typing import TYPE_CHECKING

import msgspec
import pyarrow as pa
import pyarrow.compute as pc

from dsdbd.pgsql.values.text import to_text

if TYPE_CHECKING:
    from collections.abc import Sequence

_ESCAPES = {"\b": "b", "\f": "f", "\n": "n", "\r": "r", "\t": "t", "\v": "v"}
BINARY_HEADER = b"PGCOPY\n\xff\r\n\0" + bytes(8)
"""The file header of a binary COPY."""
BINARY_END = b"\xff\xff"


class CopyFormat(msgspec.Struct, frozen=True):
    """The options of a COPY. ``format`` is text, csv or binary, and ``null`` is the string for a null value."""

    format: str = "text"
    delimiter: str = "\t"
    null: str = r"\N"
    has_header: bool = False
    quote: str = '"'
    escape: str = '"'
    quoted: frozenset[str] | None = frozenset()
    """The columns whose values are always quoted (FORCE_QUOTE), or None for all columns."""


def encode_copy(columns: Sequence[pa.Array], names: Sequence[str], form: CopyFormat, zone: str) -> pa.Array:
    """Encode each row as a line that ends with a line feed."""
    write = _csv if form.format == "csv" else _text
    texts = [
        write(to_text(column, zone).cast(pa.string()), form, quotes_all=form.quoted is None or name in form.quoted)
        for column, name in zip(columns, names, strict=True)
    ]
    if len(texts) == 1 and form.format == "csv":
        # Unquoted and alone on a line, this value would be read as the end-of-data marker.
        texts = [pc.if_else(pc.equal(texts[0], r"\."), _quoted(texts[0], form), texts[0])]
    lines = pc.binary_join_element_wise(*texts, form.delimiter, null_handling="replace", null_replacement=form.null)
    return pc.binary_join_element_wise(lines, "\n", "").cast(pa.binary())


def header_line(names: Sequence[str], form: CopyFormat) -> bytes:
    """Return the header line, which lists the column names."""
    plain = msgspec.structs.replace(form, quoted=frozenset())
    row = [pa.array([name]) for name in names]
    line: bytes = encode_copy(row, names, plain, "")[0].as_py()
    return line


def _text(texts: pa.Array, form: CopyFormat, *, quotes_all: bool) -> pa.Array:  # noqa: ARG001 - text has no quotes
    special = "\\" + "".join(_ESCAPES) + form.delimiter
    if not pc.any(pc.match_substring_regex(texts, f"[{re.escape(special)}]")).as_py():
        return texts
    texts = pc.replace_substring(texts, "\\", "\\\\")
    for letter, name in _ESCAPES.items():
        texts = pc.replace_substring(texts, letter, "\\" + name)
    return texts if form.delimiter in _ESCAPES else pc.replace_substring(texts, form.delimiter, "\\" + form.delimiter)


def _csv(texts: pa.Array, form: CopyFormat, *, quotes_all: bool) -> pa.Array:
    if quotes_all:
        return _quoted(texts, form)
    needs_quotes = pc.or_(
        pc.match_substring_regex(texts, f"[{re.escape(form.delimiter + form.quote)}\r\n]"), pc.equal(texts, form.null)
    )
    return pc.if_else(needs_quotes, _quoted(texts, form), texts) if pc.any(needs_quotes).as_py() else texts


def _quoted(texts: pa.Array, form: CopyFormat) -> pa.Array:
    if form.escape != form.quote:
        texts = pc.replace_substring(texts, form.escape, form.escape * 2)
    escaped = pc.replace_substring(texts, form.quote, form.escape + form.quote)
    return pc.binary_join_element_wise(form.quote, escaped, form.quote, "")
