from __future__ import annotations

import codecs
import re

import pytest
from hypothesis import given
from hypothesis import strategies as st

from dsdbd.text.typed_text import (
    COMMENT_LINES,
    SMART_QUOTED,
    TextError,
    character_name,
    decode_text,
    normalize_args,
    plain_outside,
    plain_text,
    to_utf8,
    trimmed,
    unquoted,
    utf8_chunks,
    visible,
    visible_in_json,
)

TEXT = 'title = "Zürich ☀"\nnext = 1\n'
SAVED = {
    "utf-8": TEXT.encode(),
    "utf-8 with a mark": codecs.BOM_UTF8 + TEXT.encode(),
    "utf-16-le": TEXT.encode("utf-16-le"),
    "utf-16-be": TEXT.encode("utf-16-be"),
    "utf-16-le with a mark": codecs.BOM_UTF16_LE + TEXT.encode("utf-16-le"),
    "utf-16-be with a mark": codecs.BOM_UTF16_BE + TEXT.encode("utf-16-be"),
}


@pytest.mark.parametrize("saved", SAVED.values(), ids=SAVED.keys())
def test_all_encodings_decode_to_same_string(saved: bytes) -> None:
    assert decode_text(saved) == TEXT
    assert to_utf8(saved) == TEXT.encode()
    for size in (4, 5, 1000):
        chunks = [saved[at : at + size] for at in range(0, len(saved), size)]
        assert b"".join(utf8_chunks(chunks)) == TEXT.encode()


@pytest.mark.parametrize("end", ["\r\n", "\r"])
def test_cr_and_crlf_line_endings_are_normalized(end: str) -> None:
    assert decode_text(TEXT.replace("\n", end).encode()) == TEXT


def test_byte_order_marks_in_concatenated_files_are_removed() -> None:
    marked = codecs.BOM_UTF8 + b"cpu v=1\n"
    assert to_utf8(marked + marked) == b"cpu v=1\ncpu v=1\n"


def test_plain_bytes_are_not_copied() -> None:
    for content in ("straße v=1\n".encode(), b"\0cpu v=1", b"\0\0cpu", b"a", b""):
        assert to_utf8(content) is content


@pytest.mark.parametrize(
    ("content", "line", "words"),
    [
        (
            b"a = 1\nb = 'Z\xfcrich'\n",
            2,
            "not UTF-8 text: found byte FC, which is 'ü' in Windows-1252; save it as UTF-8",
        ),
        ("a\nb\nc".encode("utf-16")[:-1], 3, "starts as UTF-16 but is invalid or truncated on this line"),
        ("a\nb".encode("utf-16") + b"\x00\xd8a\x00", 2, "starts as UTF-16"),
    ],
)
def test_undecodable_bytes_are_reported_with_line_number(content: bytes, line: int, words: str) -> None:
    with pytest.raises(TextError, match=f"line {line}: .*{words}") as caught:
        decode_text(content)
    assert (caught.value.line, str(caught.value)) == (line, f"line {line}: {caught.value.cause}")


def test_comments_may_be_in_another_encoding() -> None:
    text = "# für Zürich\na = 1\n  # schön\n".encode("cp1252")
    assert decode_text(text, comments=COMMENT_LINES) == "# f\ufffdr Z\ufffdrich\na = 1\n  # sch\ufffdn\n"
    with pytest.raises(TextError, match="line 3: not UTF-8 text: found byte FC"):
        decode_text(text.replace(b"  # sch", b"b = '\xfc' # sch"), comments=COMMENT_LINES)


@given(st.binary(max_size=40))
def test_arbitrary_bytes_decode_or_raise_with_line_number(content: bytes) -> None:
    try:
        assert "\r" not in decode_text(content)
    except TextError as error:
        assert error.line >= 1


def test_typographic_characters_are_normalized() -> None:
    pasted = "\ufeff–join\u00a0“dsdb1：8091”\u200b，‘b’ \u3000−1"
    assert plain_text(pasted) == "-join \"dsdb1:8091\",'b'  -1"
    assert plain_text("Zürich µs ☀") == "Zürich µs ☀"


def test_one_layer_of_quotes_and_whitespace_is_stripped() -> None:
    for text in ("a b", ' "a b"\r\n', "“a b”", "'a b' ", "\u200b‘a b’\u00a0"):
        assert unquoted(text) == "a b"
    assert unquoted("""'"a"'""") == '"a"'
    assert unquoted("\"a'") == "\"a'"


def test_pasted_flags_are_normalized() -> None:
    assert normalize_args(["–join", "—x", "/srv/2019–2020", "-x", ""]) == ["-join", "-x", "/srv/2019–2020", "-x", ""]
    assert normalize_args(["-join\u00a0dsdb1:8091", "-execute=a\u00a0b"]) == [
        "-join",
        "dsdb1:8091",
        "-execute=a\u00a0b",
    ]


def test_invisible_characters_are_made_visible() -> None:
    assert (
        visible("a\u00a0b\u200b\r\n")
        == "a<U+00A0 NO-BREAK SPACE>b<U+200B ZERO WIDTH SPACE><U+000D control character>\n"
    )
    assert character_name("“") == "U+201C LEFT DOUBLE QUOTATION MARK"


def test_contents_of_smart_quotes_are_unchanged() -> None:
    quoted = re.compile(r'"[^"]*"|' + SMART_QUOTED)
    pasted = 'a\u00a0= “b\u00a0–” AND "c\u00a0" ≠ ‘it\u200b’\u200b'
    assert plain_outside(quoted, pasted) == 'a = "b\u00a0–" AND "c\u00a0" ≠ \'it\u200b\''


def test_leading_and_trailing_whitespace_is_trimmed() -> None:
    assert trimmed("\ufeff\u00a0a\u00a0b \r\n") == "a\u00a0b"


def test_control_characters_are_left_for_json_to_escape() -> None:
    assert visible_in_json("a\x1b") == "a\x1b"
    assert visible_in_json("a\u00a0") == "a<U+00A0 NO-BREAK SPACE>"
