"""Chunked responses in MessagePack and JSON, with strings in any encoding."""

from __future__ import annotations

import msgspec
import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from dsdb_cli.importing.running_server.lenient_msgpack import decode
from dsdb_cli.importing.running_server.responses import MSGPACK, documents
from tests.helpers.examples import examples

TEXTS = st.text(max_size=40) | st.just("\u2067results")
VALUES = (
    st.none()
    | st.booleans()
    | st.floats(allow_nan=False, allow_infinity=False)
    | st.integers(-(2**63), 2**64 - 1)
    | TEXTS
)
ANSWERS = st.builds(
    lambda rows, tags: {"results": [{"statement_id": 0, "series": [{"tags": tags, "values": rows}]}]},
    st.lists(st.lists(VALUES, max_size=20), max_size=20),
    st.dictionaries(TEXTS, TEXTS, max_size=3),
)


def pieces(text: bytes, size: int) -> list[bytes]:
    return [text[at : at + size] for at in range(0, len(text), size)]


@pytest.mark.slow
@settings(deadline=None, max_examples=examples(100))
@given(st.lists(ANSWERS, max_size=4), st.integers(1, 200))
def test_responses_are_split_at_document_boundaries(answers: list[dict[str, object]], size: int) -> None:
    packed = b"".join(map(msgspec.msgpack.encode, answers))
    assert list(documents(pieces(packed, size), MSGPACK)) == answers
    lines = b"".join(msgspec.json.encode(answer) + b"\n" for answer in answers)
    assert list(documents(pieces(lines, size), "application/json")) == answers


@pytest.mark.slow
@settings(deadline=None, max_examples=examples(100))
@given(ANSWERS)
def test_tolerant_decoder_matches_standard_decoder(answer: dict[str, object]) -> None:
    assert decode(msgspec.msgpack.encode(answer)) == answer


def test_windows_1252_string_is_decoded() -> None:
    packed = msgspec.msgpack.encode({"results": [{"a": "K?che"}]}).replace(b"?", b"\xfc")
    assert list(documents([packed], MSGPACK)) == [{"results": [{"a": "Küche"}]}]


@pytest.mark.parametrize("size", [1, 15, 16, 40, 300, 70_000])
def test_invalid_strings_and_keys_of_every_length_are_decoded(size: int) -> None:
    def document(text: str) -> object:
        return [{**dict.fromkeys("abcdefghijklmnopqrst"[: size - 1], 1.5), text: [None, text, "\xe9"]}]

    found: list[str] = []
    packed = msgspec.msgpack.encode(document("~" * size))
    assert decode(packed.replace(b"~" * size, b"\xfc" * size), found.append) == document("ü" * size)
    assert found == ["ü" * size] * 2
    with pytest.raises(ValueError, match="truncated"):
        decode(packed.replace(b"~" * size, b"\xfc" * size)[:-1])


def test_truncated_response_is_rejected() -> None:
    packed = msgspec.msgpack.encode({"results": [1, 2, 3]})
    for content_type in (MSGPACK, "application/json"):
        with pytest.raises(ValueError, match=r"truncated|malformed"):
            list(documents([packed[:-1]], content_type))
