"""Points have the names, tags, times and values that a real InfluxDB 1.x stores for the same bytes."""

from __future__ import annotations

import socket
from collections.abc import Iterator
from pathlib import Path
from typing import NamedTuple

import pytest

from dsdbd.inputs.collectd.decoder import CollectdDecoder
from dsdbd.inputs.collectd.packet_security import AuthFile, SecurityLevel
from dsdbd.inputs.collectd.types_db import read_types
from dsdbd.inputs.message import Message
from dsdbd.inputs.opentsdb.lines import decode_lines
from dsdbd.inputs.opentsdb.put_body import decode_put
from dsdbd.model.line_protocol.parsed import Parsed
from dsdbd.model.series import Series
from tests.helpers.captures import read_capture
from tests.inputs.collectd.packets import (
    COUNTER,
    DERIVE,
    GAUGE,
    NOON_S,
    encrypted,
    number,
    packet,
    part,
    signed,
    values,
)
from tests.live.daemons import free_port, request, wait_until
from tests.reference.servers.influxd import Influxd, influxd, needs_influxd

pytestmark = [pytest.mark.debian, pytest.mark.slow, needs_influxd]

Rows = dict[tuple[bytes, int], dict[str, float]]
INPUTS = Path(__file__).parent
TYPES = """load shortterm:GAUGE:0:5000, midterm:GAUGE:0:5000, longterm:GAUGE:0:5000
""" + "".join(
    f"{name} {values}\n"
    for names, values in (
        ("gauge memory", "value:GAUGE:U:U"),
        ("counter", "value:COUNTER:U:U"),
        ("derive uptime", "value:DERIVE:U:U"),
        ("if_octets if_packets if_errors if_dropped", "rx:DERIVE:0:U, tx:DERIVE:0:U"),
    )
    for name in names.split()
)
SPLIT, JOINED, SIGNED, LINES = range(4)


class Listeners(NamedTuple):
    """An influxd with input listeners. ``ports`` lists the split, joined and signed collectd ports, then OpenTSDB."""

    server: Influxd
    ports: list[int]
    directory: Path


def rows_of(parsed: Parsed) -> Rows:
    rows: Rows = {}
    for points in parsed.points:
        for row, time in enumerate(points.time_ns.tolist()):
            key = points.series[int(points.series_index[row])], time
            rows.setdefault(key, {}).update(
                {name: float(column.values[row]) for name, column in points.fields.items() if column.valid is None}
            )
    return rows


def stored(server: Influxd, database: str) -> Rows:
    result = server.result("SELECT * FROM /.*/ GROUP BY *", db=database, epoch="ns")
    rows: Rows = {}
    for series in result.get("series", []):
        tags = tuple(sorted((key, value) for key, value in series["tags"].items() if value))
        for time, *cells in series["values"]:
            found = zip(series["columns"][1:], cells, strict=True)
            rows[Series(series["name"], tags).key(), time] = {name: value for name, value in found if value is not None}
    return rows


@pytest.fixture(scope="module")
def listeners(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Listeners]:
    directory = tmp_path_factory.mktemp("influxd")
    (directory / "types.db").write_text(TYPES)
    (directory / "auth").write_text("alice: secret\nbob: hunter2\n")
    ports = [free_port("127.0.0.1") for _ in range(4)]
    common = 'enabled = true\nbatch-timeout = "10ms"\nbind-address = "127.0.0.1:{}"\ndatabase = "{}"\n'
    sections = "".join(
        "[[collectd]]\n"
        + common.format(port, name)
        + f'typesdb = "{directory}/types.db"\nauth-file = "{directory}/auth"\n'
        + f'security-level = "{level}"\nparse-multivalue-plugin = "{multiple}"\n'
        for port, name, level, multiple in zip(
            ports, ("split", "joined", "signed"), ("none", "none", "sign"), ("split", "join", "split"), strict=False
        )
    )
    sections += "[[opentsdb]]\n" + common.format(ports[LINES], "lines")
    with influxd(directory, sections=sections) as server:
        yield Listeners(server, ports, directory)


PACKETS = [
    read_capture(INPUTS / "collectd/data/plain.b64"),
    packet("a b", host="é"),
    packet("c", (COUNTER, 2**40 + 1), type_="counter", instance="x", type_instance="y"),
    packet("d", (DERIVE, -5), type_="derive"),
    packet("e", time=(NOON_S << 30) + 123_456_789) + part(0x777, b"?") + part(0x100, b"text\0"),
    packet("f", time=(NOON_S << 30) + (1 << 29) + 1),
    packet("g")[:-1],
    packet("h") + number(1, NOON_S + 1) + values((GAUGE, 2)),
    packet("j", (GAUGE, 1), (GAUGE, 2), type_="load"),
    packet("k", type_="mine"),
    signed("alice", "secret", packet("l")),
    signed("bob", "secret", packet("m")),
    encrypted("bob", "hunter2", packet("n")),
    encrypted("bob", "secret", packet("o")),
    encrypted("carol", "secret", packet("p")),
    packet("last"),
]


@pytest.mark.parametrize("which", [SPLIT, JOINED, SIGNED], ids=["split", "joined", "signed"])
def test_collectd(listeners: Listeners, which: int) -> None:
    level = SecurityLevel.SIGN if which == SIGNED else SecurityLevel.NONE
    decoder = CollectdDecoder(
        read_types(listeners.directory / "types.db"),
        AuthFile(listeners.directory / "auth", level),
        level,
        joined=which == JOINED,
    )
    expected = rows_of(decoder([Message(one, 7) for one in PACKETS]))
    with socket.socket(type=socket.SOCK_DGRAM) as sender:
        for one in PACKETS:
            sender.sendto(one, ("127.0.0.1", listeners.ports[which]))
    database = ("split", "joined", "signed")[which]
    wait_until(lambda: len(stored(listeners.server, database)) >= len(expected), "influxd has the points", 30)
    assert stored(listeners.server, database) == expected


def test_opentsdb(listeners: Listeners) -> None:
    lines = (INPUTS / "opentsdb/data/collectd.txt").read_bytes()
    lines += f"""put a {NOON_S} 1e3 word b= c=d\r
put b,c {NOON_S} 5 é=ü
put d {NOON_S} x
stats
put e {NOON_S} 1 f=1 f=2
""".encode()
    body = (INPUTS / "opentsdb/data/netdata.json").read_bytes()
    address = "127.0.0.1", listeners.ports[LINES]
    with socket.create_connection(address) as sender:
        sender.sendall(lines)
    wait_until(lambda: bool(stored(listeners.server, "lines")), "influxd has a point", 30)
    assert request("POST", "http://{}:{}/api/put".format(*address), body).status == 204
    expected = rows_of(decode_lines([Message(lines, 7)])) | rows_of(decode_put(body))
    wait_until(lambda: len(stored(listeners.server, "lines")) >= len(expected), "influxd has the points", 30)
    assert stored(listeners.server, "lines") == expected
