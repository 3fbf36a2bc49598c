from __future__ import annotations

import math
import random
from pathlib import Path

import pytest

from dsdbd.inputs.collectd.decoder import CollectdDecoder
from dsdbd.inputs.collectd.packet_security import AuthFile, SecurityLevel
from dsdbd.inputs.message import Message
from dsdbd.model.line_protocol.parsed import Parsed
from tests.helpers.captures import read_capture
from tests.helpers.examples import examples
from tests.helpers.parsed_points import lines_of
from tests.inputs.collectd.packets import ABSOLUTE, COUNTER, DERIVE, GAUGE, NOON_S, number, packet, part, text, values

TYPES = dict.fromkeys(("gauge", "absolute", "counter", "derive", "memory", "uptime"), ("value",)) | {
    "load": ("shortterm", "midterm", "longterm"),
    **dict.fromkeys(("if_octets", "if_packets", "if_errors", "if_dropped"), ("rx", "tx")),
}
DATA = Path(__file__).parent / "data"
NOON = NOON_S * 10**9
RECEIVED = 7


def decode(*packets: bytes, joined: bool = False) -> Parsed:
    decoder = CollectdDecoder(TYPES, AuthFile(None, SecurityLevel.NONE), SecurityLevel.NONE, joined=joined)
    return decoder([Message(one, RECEIVED) for one in packets])


@pytest.mark.parametrize(
    ("sent", "series", "value", "time"),
    [
        (packet("a b", host="é"), r"a\ b_value,host=é,type=gauge", 1.5, NOON),
        (
            packet("cpu", type_instance="idle", instance="0"),
            "cpu_value,host=web1,instance=0,type=gauge,type_instance=idle",
            1.5,
            NOON,
        ),
        (packet("c", (COUNTER, 2**30), type_="counter"), "c_value,host=web1,type=counter", 2**30, NOON),
        (packet("d", (DERIVE, -5), type_="derive"), "d_value,host=web1,type=derive", -5, NOON),
        (packet("e", (ABSOLUTE, 7), type_="absolute"), "e_value,host=web1,type=absolute", 7, NOON),
        (packet(time=(NOON_S << 30) + 123_456_789), "p_value,host=web1,type=gauge", 1.5, NOON + 114_978_095),
        (text(2, "p") + text(4, "gauge") + number(1, NOON_S) + values((GAUGE, 1)), "p_value,type=gauge", 1, NOON),
        (text(2, "p") + text(4, "gauge") + values((GAUGE, 1)), "p_value,type=gauge", 1, RECEIVED),
        (packet() + part(0x777, b"?"), "p_value,host=web1,type=gauge", 1.5, NOON),
    ],
)
def test_points(sent: bytes, series: str, value: float, time: int) -> None:
    parsed = decode(sent)
    assert lines_of(parsed) == [f"{series} value={value} {time}"]
    assert parsed.error_count == 0


@pytest.mark.parametrize(
    "sent", [text(0, "h") + number(0x101, 1) + text(0x100, "disk full"), packet("p", (GAUGE, math.nan))]
)
def test_notifications_and_missing_values_are_skipped(sent: bytes) -> None:
    parsed = decode(sent)
    assert (parsed.rows, parsed.error_count) == (0, 0)


LOAD = packet("load", (GAUGE, 1), (GAUGE, math.nan), (GAUGE, 3), type_="load")


def test_multi_value_types_are_split_or_joined() -> None:
    split = [f"load_longterm,host=web1,type=load value=3 {NOON}", f"load_shortterm,host=web1,type=load value=1 {NOON}"]
    assert lines_of(decode(LOAD)) == split
    assert lines_of(decode(LOAD, joined=True)) == [f"load,host=web1,type=load longterm=3,shortterm=1 {NOON}"]


@pytest.mark.parametrize(
    ("bad", "reason"),
    [
        (packet(type_="mine"), 'type "mine" is not defined in typesdb'),
        (packet(type_="load"), 'type "load" has 3 values in typesdb, but 1 were received'),
        (packet("p", (GAUGE, math.inf)), "a value is infinite"),
        (packet(time=2**64 - 1), "the timestamp is after the year 2262"),
    ],
)
def test_unstorable_values_do_not_affect_other_values(bad: bytes, reason: str) -> None:
    parsed = decode(packet("before") + bad + packet("after"))
    assert (parsed.rows, parsed.error_count) == (2, 1)
    assert (parsed.errors[0].text.split("/")[:2], parsed.errors[0].reason) == (["web1", "p"], reason)


@pytest.mark.parametrize(
    "bad",
    [
        packet()[:-1],
        packet() + b"\0\0",
        packet() + b"\0\0\0\4",
        packet() + part(4, b"gauge"),
        packet() + text(2, "p" * 300),
        packet() + part(8, b"1234"),
        packet() + part(6, b"\0\1\1"),
        packet() + part(6, b"\0\1\7" + bytes(8)),
        packet() + part(0x0200, bytes(40)),
        b"",
    ],
)
def test_malformed_packet_yields_no_points(bad: bytes) -> None:
    parsed = decode(bad, packet("good"))
    assert (parsed.rows, parsed.error_count, parsed.errors[0].line_number) == (1, 1, 1)


def test_captured_collectd_packet() -> None:
    lines = lines_of(decode(read_capture(DATA / "plain.b64")))
    assert len(lines) == 41
    assert "load_shortterm,host=web1,type=load value=1.53271484375 1797636100129848716" in lines
    assert "interface_rx,host=web1,instance=lo,type=if_octets value=1.5556285449e+10 1797636100130007213" in lines


@pytest.mark.slow
def test_altered_packets_never_raise() -> None:
    good = read_capture(DATA / "plain.b64")
    for seed in range(examples(2_000)):
        choose = random.Random(seed)
        bad = bytearray(good[: choose.randrange(len(good) + 1)])
        for _ in range(choose.randrange(4) if bad else 0):
            bad[choose.randrange(len(bad))] = choose.randrange(256)
        for joined in (False, True):
            parsed = decode(bytes(bad), joined=joined)
            assert parsed.rows == len(lines_of(parsed)) <= 41
