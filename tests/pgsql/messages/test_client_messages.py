"""Parsing of valid and malformed PostgreSQL client messages."""

from __future__ import annotations

import random
import struct
from typing import TYPE_CHECKING

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from dsdbd.limits import MAX_SQL_MESSAGE_BYTES
from dsdbd.pgsql.messages import client
from dsdbd.pgsql.messages.reader import MAX_LOGIN_BYTES, MessageReader, ProtocolViolation
from tests.helpers.examples import examples

if TYPE_CHECKING:
    from collections.abc import Callable

PARSERS: tuple[Callable[[bytes], object], ...] = (
    client.parse_startup,
    client.parse_text,
    client.parse_parse,
    client.parse_bind,
    client.parse_target,
    client.parse_execute,
)
GOOD = (
    b"\0\3\0\0user\0ann\0database\0d\0\0",
    b"select 1\0",
    b"name\0select $1\0\0\1\0\0\0\x17",
    b"portal\0name\0\0\1\0\1\0\2\0\0\0\2ab\xff\xff\xff\xff\0\0",
    b"Sname\0",
    b"portal\0\0\0\0\5",
)


def message(letter: bytes, content: bytes) -> bytes:
    return letter + struct.pack(">I", len(content) + 4) + content


def test_messages_are_read() -> None:
    assert [parse(content) for parse, content in zip(PARSERS, GOOD, strict=True)] == [
        client.Startup(client.PROTOCOL, {"user": "ann", "database": "d"}),
        "select 1",
        client.Parse("name", "select $1", (23,)),
        client.Bind("portal", "name", (1,), (b"ab", None), ()),
        client.Target(is_portal=False, name="name"),
        client.Execute("portal", 5),
    ]
    assert client.parse_startup(struct.pack(">III", 80877102, 1, 2)) == client.CancelRequest(1, 2)
    assert client.parse_startup(struct.pack(">I", 80877103)) == client.EncryptionRequest(is_tls=True)


@settings(max_examples=examples(100))
@given(st.lists(st.tuples(st.sampled_from([b"Q", b"P", b"S"]), st.binary(max_size=20))), st.integers(1, 9))
def test_messages_are_reassembled_from_arbitrary_fragments(messages: list[tuple[bytes, bytes]], size: int) -> None:
    reader, found = MessageReader(), []
    data = b"".join(message(letter, content) for letter, content in messages)
    for start in range(0, len(data), size):
        reader.feed(data[start : start + size])
        while (one := reader.take()) is not None:
            found.append(one)
    assert found == messages
    assert not len(reader)


def test_oversized_message_is_rejected_from_its_header() -> None:
    reader = MessageReader()
    reader.feed(b"Q" + struct.pack(">I", MAX_LOGIN_BYTES + 1))
    with pytest.raises(ProtocolViolation):
        reader.take()
    reader.mark_authenticated()
    assert reader.take() is None
    reader = MessageReader()
    reader.mark_authenticated()
    reader.feed(b"Q" + struct.pack(">I", MAX_SQL_MESSAGE_BYTES + 1))
    with pytest.raises(ProtocolViolation):
        reader.take()


def test_http_request_is_a_protocol_violation() -> None:
    reader = MessageReader()
    reader.feed(b"GET / HTTP/1.1\r\nHost: localhost:9071\r\n\r\n")
    with pytest.raises(ProtocolViolation):
        reader.take_startup()


@pytest.mark.slow
@pytest.mark.parametrize("parse", PARSERS, ids=lambda parse: parse.__name__)
def test_malformed_messages_are_rejected(parse: Callable[[bytes], object]) -> None:
    """Mutate valid messages by changing, removing and inserting bytes."""
    chance = random.Random(7)
    for _ in range(3_000):
        content = bytearray(chance.choice(GOOD))
        for _ in range(chance.randrange(4)):
            place = chance.randrange(len(content) + 1)
            content[place : place + chance.randrange(3)] = chance.randbytes(chance.randrange(4))
        try:
            parse(bytes(content))
        except ProtocolViolation as error:
            assert error.message


@pytest.mark.parametrize(
    ("formats", "expected"),
    [((), [False, False]), ((1,), [True, True]), ((0, 1), [False, True]), ((1, 1, 1), None), ((2,), None)],
)
def test_formats(formats: tuple[int, ...], expected: list[bool] | None) -> None:
    if expected is None:
        with pytest.raises(ProtocolViolation):
            client.binary_flags(formats, 2)
    else:
        assert client.binary_flags(formats, 2) == expected
