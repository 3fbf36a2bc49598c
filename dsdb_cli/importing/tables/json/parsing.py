"""Parses a JSON file into batches of values, without loading more than one line or array element at a time.

A number with a fraction or an exponent is returned as ``bytes``, which preserves its digits and distinguishes it from a
string. NaN and Infinity are returned as None.

msgspec parses JSON Lines. Python's ``json`` module parses documents, because it reports where a value ends, and also
the lines that msgspec rejects, because it accepts NaN.
"""

from __future__ import annotations

import codecs
import json
import re
from collections.abc import Iterator, Sequence
from itertools import chain
from pathlib import Path
from typing import Any, NamedTuple

import msgspec

from dsdb_cli.importing.report import MAX_PRINTED_ERRORS
from dsdb_cli.importing.source import InputProblem, SourceError
from dsdb_cli.importing.text_input import text_chunks

MAX_VALUE_BYTES = 100_000_000
_BATCH_CHARS = 1 << 20
_EXAMINED_LINES = 50
_PADDING = b" \t\r\0\x1a\x1e"
_SPACE = re.compile(r"[ \t\r\n\0\x1a\x1e]*")
_NOT_UTF8 = "the text is not UTF-8; specify its encoding, as in -encoding cp1252"
_decode_strictly = msgspec.json.Decoder(float_hook=str.encode).decode


class Batch(NamedTuple):
    """Consecutive values and their first lines. ``in_array`` is true for the elements of a top-level array."""

    values: list[Any]
    lines: Sequence[int]
    in_array: bool


def is_json_lines(head: bytes) -> bool:
    """Return True if a text has several lines, and at least half of the first ones are complete objects or arrays."""
    lines = [text for line in head.split(b"\n", _EXAMINED_LINES)[:_EXAMINED_LINES] if (text := line.strip(_PADDING))]
    if len(lines) < 2 or (lines[0].startswith(b"[") and lines[0].endswith((b"[", b"},", b"],"))):
        return False
    return 2 * sum(map(_is_complete, lines)) >= len(lines)


def _is_complete(line: bytes) -> bool:
    try:
        return isinstance(json.loads(line.decode(errors="replace"), strict=False), dict | list)
    except (ValueError, RecursionError):
        return False


class Parser:
    """One pass over a JSON file.

    Attributes:
        is_lines: Whether the file is JSON Lines.
        problems: The lines that are not valid JSON. After the first ones, they are only counted.
        repeated_key: A key that has several different values in one object.
    """

    def __init__(self, path: Path, name: str, encoding: str) -> None:
        self._path, self._name, self._encoding = path, name, encoding
        self._decoder = json.JSONDecoder(
            parse_float=str.encode, parse_constant=lambda _: None, object_pairs_hook=self._object, strict=False
        )
        self.is_lines = False
        self.problems: list[InputProblem] = []
        self.repeated_key = ""

    def batches(self) -> Iterator[Batch]:
        """Yield all values of the file. Raise SourceError if a document is invalid."""
        chunks = (chunk for chunk, _ in text_chunks(self._path))
        if self._encoding:
            chunks = (text.encode() for text in codecs.iterdecode(chunks, self._encoding, "replace"))
        head = b""
        while len(head) < _BATCH_CHARS and (chunk := next(chunks, None)) is not None:
            head += chunk
        self.is_lines = is_json_lines(head)
        text = chain([head], chunks)
        return self._lines(text) if self.is_lines else _Document(self._name, text, self._decoder).batches()

    def _object(self, pairs: list[tuple[str, Any]]) -> dict[str, Any]:
        found = dict(pairs)
        if len(found) < len(pairs):
            self.repeated_key = next((key for key, value in pairs if found[key] != value), self.repeated_key)
        return found

    def _lines(self, chunks: Iterator[bytes]) -> Iterator[Batch]:
        pending, first = bytearray(), 1
        for chunk in chain(chunks, [b"\n"]):
            pending += chunk
            if b"\n" not in chunk:
                if len(pending) > MAX_VALUE_BYTES:
                    raise _too_large(self._name, first)
                continue
            *lines, rest = bytes(pending).split(b"\n")
            if (values := self._regular_lines(lines, pending.count(b":") - rest.count(b":"))) is not None:
                batch = Batch(values, range(first, first + len(lines)), False)
            else:
                found = [(value, at) for at, line in enumerate(lines, first) for value in self._line(line, at)]
                batch = Batch([value for value, _ in found], [at for _, at in found], False)
            yield batch
            pending, first = bytearray(rest), first + len(lines)

    def _regular_lines(self, lines: list[bytes], colons: int) -> list[Any] | None:
        """Parse lines quickly. Return None if one is invalid, or if a lost colon suggests the first repeated key."""
        try:
            values = list(map(_decode_strictly, lines))
            return values if self.repeated_key or msgspec.json.encode(values).count(b":") == colons else None
        except (ValueError, RecursionError):
            return None

    def _line(self, line: bytes, number: int) -> list[Any]:
        """Return the values on a line, or record why the line is invalid."""
        values = []
        try:
            text, at = line.decode(), 0
            while (at := _skip_space(text, at)) < len(text):
                value, at = self._decoder.raw_decode(text, at)
                values.append(value)
                at += isinstance(value, dict) and text.startswith(",", at)
        except (ValueError, RecursionError) as error:
            if len(self.problems) > MAX_PRINTED_ERRORS:
                last = self.problems.pop()
                self.problems.append(InputProblem(last.place, "invalid JSON", last.rows + 1))
            else:
                excerpt = line[:200].decode(errors="replace").strip()
                self.problems.append(InputProblem(f"{self._name}:{number}", _cause(error), 1, excerpt))
            return []
        return values


class _Document:
    """Reads one or more concatenated JSON values. An array of objects or arrays is read element by element."""

    def __init__(self, name: str, chunks: Iterator[bytes], decoder: json.JSONDecoder) -> None:
        self._name = name
        self._chunks = codecs.iterdecode(chunks, "utf-8")
        self._decode = decoder.raw_decode
        self._text, self._at, self._line = "", 0, 1
        self._batch_chars = 0

    def batches(self) -> Iterator[Batch]:
        """Yield the values. Unless it is the last one, a batch has at least three, which shows an array's layout."""
        values: list[Any] = []
        lines: list[int] = []
        was_in_array = False
        for in_array in self._starts():
            if values and (in_array != was_in_array or (self._batch_chars > _BATCH_CHARS and len(values) > 2)):
                yield Batch(values, lines, was_in_array)
                values, lines, self._batch_chars = [], [], 0
            was_in_array = in_array
            lines.append(self._line)
            values.append(self._value())
        yield Batch(values, lines, was_in_array)

    def _starts(self) -> Iterator[bool]:
        """Advance to the start of each value, and yield whether it is an element of an array."""
        while char := self._peek():
            if char == "[" and self._text.startswith(("{", "[", "null"), _skip_space(self._text, self._at + 1)):
                self._at += 1
                while self._peek() != "]":
                    yield True
                    if (char := self._peek()) not in (",", "]"):
                        raise self._invalid(json.JSONDecodeError("Expecting ',' or ']'", self._text, self._at))
                    self._at += char == ","
                self._at += 1
            else:
                yield False
            if self._peek() == ",":
                self._at += 1

    def _peek(self) -> str:
        """Skip whitespace, and return the next character, or an empty string at the end of the file."""
        while (char := self._text[self._at : self._at + 1]) <= " ":
            end = _skip_space(self._text, self._at)
            if end > self._at:
                self._advance(end)
            elif char or not self._read(1):
                break
        return char

    def _advance(self, end: int) -> None:
        self._line += self._text.count("\n", self._at, end)
        self._batch_chars += end - self._at
        self._at = end

    def _value(self) -> Any:
        while True:
            size = len(self._text) - self._at
            try:
                value, end = self._decode(self._text, self._at)
            except json.JSONDecodeError as error:
                # The text may end in the middle of a token, such as -Infinity.
                may_continue = error.pos > len(self._text) - 16 or error.msg.startswith("Unterminated")
                if may_continue and size > MAX_VALUE_BYTES:
                    raise _too_large(self._name, self._line) from None
                if not may_continue or not self._read(min(7 * size, MAX_VALUE_BYTES - size)):
                    raise self._invalid(error) from None
            except (ValueError, RecursionError) as error:
                raise SourceError(f"{self._name}:{self._line}: {_cause(error)}.") from None
            else:
                if end < len(self._text) or not isinstance(value, int | bytes) or not self._read(1):
                    self._advance(end)
                    return value

    def _read(self, chars: int) -> bool:
        """Append more than ``chars`` characters to the unparsed text. Return False at the end of the file."""
        parts = [self._text[self._at :]]
        try:
            while chars >= 0 and (chunk := next(self._chunks, "")):
                parts.append(chunk)
                chars -= len(chunk)
        except UnicodeDecodeError as error:
            line = self._line + sum(part.count("\n") for part in parts) + error.object.count(b"\n", 0, error.start)
            raise SourceError(f"{self._name}:{line}: {_NOT_UTF8}.") from None
        if len(parts) > 1:
            self._text, self._at = "".join(parts), 0
        return len(parts) > 1

    def _invalid(self, error: json.JSONDecodeError) -> SourceError:
        line = self._line + self._text.count("\n", self._at, error.pos)
        excerpt = self._text[error.pos : error.pos + 40].partition("\n")[0].strip()
        return SourceError(f"{self._name}:{line}: {_cause(error)}" + (f", at: {excerpt}" if excerpt else "."))


def _skip_space(text: str, at: int) -> int:
    space = _SPACE.match(text, at)
    assert space is not None
    return space.end()


def _cause(error: Exception) -> str:
    if isinstance(error, json.JSONDecodeError):
        if error.pos >= len(error.doc) or error.msg.startswith("Unterminated"):
            return "invalid JSON: the text ends in the middle of a value"
        return f"invalid JSON: {error.msg[0].lower()}{error.msg[1:]}"
    if isinstance(error, RecursionError):
        return "the JSON value is nested too deeply"
    return _NOT_UTF8 if isinstance(error, UnicodeError) else "a number has too many digits"


def _too_large(name: str, line: int) -> SourceError:
    return SourceError(
        f"{name}:{line}: this JSON value is larger than {MAX_VALUE_BYTES // 10**6} MB. Only JSON Lines and top-level "
        "arrays can have any size. Write one record per line, for example with: jq -c '.data[]'"
    )
