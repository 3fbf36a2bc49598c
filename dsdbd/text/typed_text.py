"""Normalizes text that users save, type or paste: encodings, byte-order marks and invisible characters.

This module performs no I/O.

Use ``to_utf8`` and ``utf8_chunks`` for text that is then parsed as bytes, such as line protocol, and ``decode_text``
otherwise. ``plain_text`` converts typographic characters to ASCII, ``unquoted`` strips surrounding quotes, and
``visible`` reveals invisible characters in error messages.
"""

from __future__ import annotations

import codecs
import re
import unicodedata
from collections.abc import Iterable, Iterator
from itertools import chain


def _range(first: int, last: int) -> str:
    return "".join(map(chr, range(first, last + 1)))


_DOUBLE_QUOTES = '"“”„‟″«»'
_SINGLE_QUOTES = "'‘’‚‛′´"
_UNICODE_SPACES = "\u00a0\u1680\u202f\u205f\u3000" + _range(0x2000, 0x200A)
_ZERO_WIDTH = "\u00ad\u061c\u180e\ufeff" + _range(0x200B, 0x200F) + _range(0x202A, 0x202E) + _range(0x2060, 0x2069)
_DASHES = (*_range(0x2010, 0x2015), "\u2212")
_FLAG_AND_VALUE = re.compile(f"^(-[a-z-]+)[{_UNICODE_SPACES}]+(.+)")
_AROUND = " \t\r\n" + _UNICODE_SPACES + _ZERO_WIDTH
SMART_QUOTED = (
    f"[{_DOUBLE_QUOTES[1:]}](?P<double>[^{_DOUBLE_QUOTES}\n]*)[{_DOUBLE_QUOTES}]"
    f"|[{_SINGLE_QUOTES[1:]}](?P<single>[^{_SINGLE_QUOTES}\n]*)[{_SINGLE_QUOTES}]"
)
"""A regex fragment that matches a string in typographic quotes, for use in patterns passed to ``plain_outside``."""
_INVISIBLE = re.compile(f"[{_UNICODE_SPACES}{_ZERO_WIDTH}\u2028\u2029\x00-\x08\x0b-\x1f\x7f-\x9f]")
_PLAIN = (
    {code: code - 0xFEE0 for code in range(0xFF01, 0xFF5F)}  # full-width forms
    | dict.fromkeys(map(ord, _UNICODE_SPACES), " ")
    | dict.fromkeys(map(ord, _ZERO_WIDTH), "")
    | dict.fromkeys(map(ord, _DOUBLE_QUOTES), '"')
    | dict.fromkeys(map(ord, _SINGLE_QUOTES), "'")
    | dict.fromkeys(map(ord, _DASHES), "-")
)


COMMENT_LINES = re.compile(rb"^[ \t]*#.*", re.MULTILINE)


class TextError(ValueError):
    """The input is not valid text. ``line`` is the 1-based line number; ``cause`` gives the reason and a fix."""

    def __init__(self, line: int, cause: str) -> None:
        super().__init__(f"line {line}: {cause}")
        self.line = line
        self.cause = cause


_MARKS = ((codecs.BOM_UTF8, "utf-8"), (codecs.BOM_UTF16_LE, "utf-16-le"), (codecs.BOM_UTF16_BE, "utf-16-be"))


def encoding_of(head: bytes) -> tuple[str, int]:
    """Detect the encoding from a file's first bytes (``head``), and return the codec and byte-order mark length."""
    start = head[:2]
    if start.isascii() and b"\0" not in start:  # fast path: this runs for every write
        return "utf-8", 0
    for mark, codec in _MARKS:
        if head.startswith(mark):
            return codec, len(mark)
    # Input normally starts with ASCII characters, in which every second byte of UTF-16 is zero.
    even, odd = head[:4:2], head[1:4:2]
    if even and odd:
        if all(even) and not any(odd):
            return "utf-16-le", 0
        if all(odd) and not any(even):
            return "utf-16-be", 0
    return "utf-8", 0


def to_utf8(content: bytes) -> bytes:
    """Convert ``content`` to UTF-8 without byte-order marks. It is returned unchanged if no conversion is needed.

    Marks at the start of later lines, which occur in concatenated files, are also removed. UTF-8 input is not
    validated. Raises TextError for invalid UTF-16.
    """
    codec, mark_bytes = encoding_of(content)
    if codec != "utf-8":
        content = b"".join(utf8_chunks([content]))
    elif mark_bytes:
        content = content[mark_bytes:]
    # Searching for a single byte first is ten times faster.
    if b"\xef" in content:
        return content.replace(b"\n" + codecs.BOM_UTF8, b"\n")
    return content


def utf8_chunks(chunks: Iterable[bytes]) -> Iterator[bytes]:
    """Yield the chunks converted to UTF-8, without a leading byte-order mark.

    The first chunk must have at least four bytes. Raises TextError for invalid UTF-16.
    """
    chunks = iter(chunks)
    first = next(chunks, b"")
    codec, mark_bytes = encoding_of(first)
    chunks = chain([first[mark_bytes:]], chunks)
    if codec == "utf-8":
        yield from chunks
        return
    decoder = codecs.getincrementaldecoder(codec)()
    line = 1
    try:
        for chunk in chunks:
            text = decoder.decode(chunk)
            line += text.count("\n")
            yield text.encode()
        decoder.decode(b"", final=True)
    except UnicodeDecodeError as error:
        line += bytes(error.object[: error.start]).decode(codec, "replace").count("\n")
        raise TextError(
            line, "the text starts as UTF-16 but is invalid or truncated on this line; save it as UTF-8"
        ) from None


def decode_text(content: bytes, *, comments: re.Pattern[bytes] | None = None) -> str:
    r"""Decode a small file, removing byte-order marks and converting line endings to ``\n``.

    Raises TextError for invalid bytes, unless they are inside a match of the ``comments`` pattern.
    """
    content = to_utf8(content)
    try:
        return unix_lines(content.decode())
    except UnicodeDecodeError as error:
        if comments is not None:
            return decode_text(comments.sub(lambda line: line[0].decode(errors="replace").encode(), content))
        byte = content[error.start]
        meant = bytes((byte,)).decode("cp1252", "replace")
        line = content.count(b"\n", 0, error.start) + 1
        cause = f"not UTF-8 text: found byte {byte:02X}, which is {meant!r} in Windows-1252; save it as UTF-8"
        raise TextError(line, cause) from None


def unix_lines(text: str) -> str:
    r"""Return ``text`` with all line endings converted to ``\n``."""
    return text.replace("\r\n", "\n").replace("\r", "\n") if "\r" in text else text


def plain_text(text: str) -> str:
    """Convert typographic spaces, quotes and dashes to ASCII, and remove zero-width characters.

    Use this only for text outside quotes. Inside quotes, such characters may be intentional.
    """
    return text if text.isascii() else text.translate(_PLAIN)


def plain_outside(quoted: re.Pattern[str], text: str) -> str:
    """Apply ``plain_text`` to everything outside the matches of ``quoted``.

    ``quoted`` matches the string literals and similar tokens of the text's language, and may include SMART_QUOTED.
    Matches are kept, but their typographic quotes become straight quotes. To keep only part of a match, capture that
    part in the group ``rest`` and the text before it in the group ``before``.
    """
    parts: list[str] = []
    at = 0
    for piece in quoted.finditer(text):
        parts.append(plain_text(text[at : piece.start()]))
        match piece.lastgroup:
            case "double":
                parts.append(f'"{piece["double"]}"')
            case "single":
                parts.append(f"'{piece['single']}'")
            case "rest":
                parts += plain_text(piece["before"]), piece["rest"]
            case _:
                parts.append(piece[0])
        at = piece.end()
    return "".join(parts) + plain_text(text[at:])


def trimmed(text: str) -> str:
    """Return ``text`` without leading and trailing whitespace and zero-width characters."""
    return text.strip(_AROUND)


def unquoted(text: str) -> str:
    """Return ``text`` without surrounding whitespace, zero-width characters and one pair of quotes of any style."""
    text = trimmed(text)
    for quotes in (_DOUBLE_QUOTES, _SINGLE_QUOTES):
        if len(text) > 1 and text[0] in quotes and text[-1] in quotes:
            return trimmed(text[1:-1])
    return text


def normalize_args(words: Iterable[str]) -> list[str]:
    """Repair command-line arguments pasted from a web page.

    A pasted flag may start with a typographic dash, or be followed by a no-break space.
    """
    flags = [f"-{word[1:]}" if word[:1] in _DASHES else word for word in words]
    return [part for word in flags for part in (_FLAG_AND_VALUE.findall(word) or [(word,)])[0]]


def first_invisible(text: str) -> str:
    """Return the code point and name of the first invisible character, or an empty string if there is none."""
    found = _INVISIBLE.search(text)
    return character_name(found[0]) if found else ""


def visible(text: str) -> str:
    """Return ``text`` with each invisible character spelled out, as in ``<U+00A0 NO-BREAK SPACE>``."""
    return _INVISIBLE.sub(lambda found: f"<{character_name(found[0])}>", text)


def visible_in_json(text: str) -> str:
    """Apply ``visible`` to non-ASCII text. ASCII text is left unchanged, because JSON escapes control characters."""
    return text if text.isascii() else visible(text)


def character_name(character: str) -> str:
    """Return the code point and name of a character, such as ``U+00A0 NO-BREAK SPACE``."""
    return f"U+{ord(character):04X} {unicodedata.name(character, 'control character')}"
