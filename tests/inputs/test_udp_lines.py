from __future__ import annotations

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from dsdbd.inputs.message import Message
from dsdbd.inputs.udp_lines import line_decoder
from dsdbd.model.line_protocol import line_reader, parser
from dsdbd.model.line_protocol.parsed import Parsed
from tests.helpers.examples import examples
from tests.helpers.parsed_points import lines_of

NOW_NS = 1_797_636_100_123_456_789


def decode(*datagrams: bytes, precision: str = "n") -> Parsed:
    return line_decoder(precision)([Message(data, NOW_NS + number) for number, data in enumerate(datagrams)])


def test_lines_without_timestamp_use_datagram_arrival_time() -> None:
    parsed = decode(b"m v=1\nm,t=a v=2\n", b"m v=3", b"n v=4\nm v=5 5", b"m v=6\r\n", precision="ms")
    assert lines_of(parsed) == [
        f"m v=1 {NOW_NS}",
        f"m v=3 {NOW_NS + 1}",
        "m v=5 5000000",
        f"m v=6 {NOW_NS + 3}",
        f"m,t=a v=2 {NOW_NS}",
        f"n v=4 {NOW_NS + 2}",
    ]
    assert len(parsed.points) == 2


def test_invalid_lines_do_not_affect_other_lines() -> None:
    parsed = decode(b"m v=1 1\nm v=\nm v=2 2", b'm v="open 3', b"m v=3 3", b"\xff\xfem", b"m,time=x v=1", b"m v=4 4")
    assert lines_of(parsed) == [f"m v={number} {number}" for number in (1, 2, 3, 4)]
    assert (parsed.error_count, parsed.conflict_count) == (3, 1)


PIECES = st.sampled_from(
    [
        b"m v=1 1",
        b"m,t=a\\",
        b'm s="a',
        b'"',
        b",",
        b" ",
        b"=",
        b"\n",
        b"\r",
        b"\\",
        b"#",
        b'm s="x"',
        b"\xef\xbb\xbf",
        b"n",
    ]
)


@pytest.mark.slow
@pytest.mark.parametrize("reader", [parser.read_bodies, line_reader.read_bodies], ids=["compiled", "python"])
@settings(max_examples=examples(200))
@given(datagrams=st.lists(st.lists(PIECES, max_size=6).map(b"".join), max_size=5))
def test_batched_datagrams_parse_like_individual_datagrams(reader: object, datagrams: list[bytes]) -> None:
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(parser, "read_bodies", reader)
        together = decode(*datagrams)
        alone = [line_decoder("n")([Message(data, NOW_NS + number)]) for number, data in enumerate(datagrams)]
    assert lines_of(together) == sorted(line for parsed in alone for line in lines_of(parsed))
    assert together.error_count == sum(parsed.error_count for parsed in alone)
    assert together.conflict_count == sum(parsed.conflict_count for parsed in alone)
