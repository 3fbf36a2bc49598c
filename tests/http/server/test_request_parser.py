"""The decoding of request bodies, and the limits of the request parser."""

from __future__ import annotations

import random

import pytest

from dsdbd.http.server.request_parser import CHUNKED, BodyReader, MalformedRequest, read_head


def test_chunked_body_ends_exactly_however_it_is_split() -> None:
    choice = random.Random(56)
    for _ in range(300):
        chunks = [bytes(choice.choices(b"0a\r\n", k=choice.randrange(1, 30))) for _ in range(choice.randrange(4))]
        ends = [b"\r\n", b"\n", b" \r\n", b";a=b\r\n", b";a=b c\r\n"]
        data = b"".join(b"%X%b%b\r\n" % (len(one), choice.choice(ends), one) for one in chunks)
        data += b"0\r\n" + choice.choice([b"", b"A: b\r\n"]) + b"\r\nGET /"
        parts: list[bytes] = []
        reader, rest = BodyReader(CHUNKED, parts.append), None
        while rest is None and data:
            size = choice.randrange(1, 40)
            rest, data = reader.feed(data[:size]), data[size:]
        assert (b"".join(parts), rest + data) == (b"".join(chunks), b"GET /")


@pytest.mark.parametrize("data", [b"x\r\n", b"-1\r\n", b"1;a\nb\r\n", b"1\r\nab\r\n", b"0" * 5000, b"f" * 17 + b"\r\n"])
def test_invalid_chunk_is_rejected(data: bytes) -> None:
    with pytest.raises(MalformedRequest):
        BodyReader(CHUNKED, len).feed(data)


def test_first_value_of_a_repeated_header_counts() -> None:
    headers = read_head(b"GET / HTTP/1.1\nE:\nA: 1 \na: 2\nA: 3\nB: x\n\ty\n\n").envelope.headers
    assert (headers["e"], headers["a"], headers["b"]) == ("", "1", "x y")


def test_damaged_request_is_parsed_or_rejected_without_being_quoted() -> None:
    choice, reasons = random.Random(56), set()
    usual = b"POST /write?p=Sesame HTTP/1.1\r\nAuthorization: Token a:Sesame\r\nContent-Length: 4\r\n\r\n"
    for _ in range(3000):
        at = choice.randrange(len(usual))
        try:
            read_head(usual[:at] + bytes(choice.choices(b" \t\r\n:0\0\xff", k=2)) + usual[at + choice.randrange(2) :])
        except MalformedRequest as error:
            reasons.add(str(error))
    assert len(reasons) > 5
    assert not [reason for reason in reasons if "Sesame" in reason]
