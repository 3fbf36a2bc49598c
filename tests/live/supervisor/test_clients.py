"""Clients see one server, whichever process receives their connection."""

from __future__ import annotations

import contextlib
import json
import socket
from typing import TYPE_CHECKING

import pytest

from tests.live.daemons import Daemon, free_port, wait_until
from tests.live.pgsql.wire import CANCEL, Wire, fields
from tests.live.supervisor.services import PATIENT, ask, each_process, wait_count
from tests.rules.pgsql.test_protocol import ENDLESS

if TYPE_CHECKING:
    from collections.abc import Iterator

pytestmark = pytest.mark.slow


@pytest.fixture(scope="module")
def ports() -> dict[str, int]:
    return {name: free_port() for name in ("graphite", "opentsdb", "udp")}


@pytest.fixture(scope="module")
def service(tmp_path_factory: pytest.TempPathFactory, ports: dict[str, int]) -> Iterator[Daemon]:
    inputs = {
        f"[{name}]": ["enabled = true", f'bind-address = "127.0.0.1:{port}"', 'batch-timeout = "10ms"']
        for name, port in ports.items()
    }
    daemon = Daemon(tmp_path_factory.mktemp("service"), pgsql_port=free_port(), processes=2, settings=PATIENT | inputs)
    try:
        daemon.start().rows("CREATE DATABASE d")
        yield daemon
    finally:
        daemon.kill()


def test_a_change_is_visible_on_every_connection(service: Daemon) -> None:
    with each_process(service) as connections:
        for number, (writer, reader) in enumerate((connections, connections[::-1])):
            assert "error" not in ask(reader, f"CREATE DATABASE new{number}")
            writer.request("POST", f"/write?db=new{number}", "\n".join(f"m,host=h{n} v=1 1" for n in range(20)))
            assert writer.getresponse().read() == b""
            assert ask(reader, "SELECT count(v) FROM m", db=f"new{number}")["series"][0]["values"][0][1] == 20


@pytest.mark.parametrize(
    ("path", "expected"),
    [
        ("/metrics", 'process_cpu_seconds_total{process="%d"}'),
        ("/metrics", 'dsdb_process_up{process="%d"} 1'),
        ("/debug/vars", '"write:%d"'),
        ("/query?q=SHOW+STATS", '"process":"%d"'),
        ("/debug/report", r"\"ready\", \"process\": %d"),
    ],
)
def test_every_process_reports_for_all(service: Daemon, path: str, expected: str) -> None:
    with each_process(service) as connections:

        def are_complete() -> bool:
            for one in connections:
                one.request("GET", path)
            pages = [one.getresponse().read().decode() for one in connections]
            return all(expected % number in page for page in pages for number in (1, 2))

        wait_until(are_complete, "both pages cover both processes", 60)


def test_facts_about_the_host_appear_once(service: Daemon) -> None:
    assert service.metric("dsdb_build_info") == 1
    assert service.metric("dsdb_data_nodes") == 2
    assert service.get("/debug/requests", seconds="0").json == {}
    assert {json.loads(line).get("process") for line in service.log.splitlines()[:-1]} == {None, 1, 2}


def test_statements_are_cancelled_through_any_process(service: Daemon) -> None:
    def start(wire: Wire) -> int:
        wait_until(lambda: not running(), "the previous statement has ended", 60)
        wire.send((b"Q", ENDLESS.encode() + b"\0"))
        return int(wait_until(running, "the statement runs", 60)[0])

    def running() -> list[int]:
        return [row[0] for row in service.rows("SHOW QUERIES") if row[1] == ENDLESS]

    with Wire(service) as wire, each_process(service) as connections:
        key = wire.begin(user="ann", database="d")[b"K"]
        start(wire)
        with Wire(service) as other:  # The other process has fewer connections, so it receives this one.
            other.start(CANCEL, key)
            assert fields(dict(wire.until(b"Z"))[b"E"])["C"] == "57014"
        for connection in connections:
            assert "error" not in ask(connection, f"KILL QUERY {start(wire)}")
            assert b"E" in dict(wire.until(b"Z"))


def test_input_protocols(service: Daemon, ports: dict[str, int]) -> None:
    with contextlib.ExitStack() as stack:
        for second in range(1_700_000_000, 1_700_000_004):
            for name, line in (("graphite", f"m 1 {second}\n"), ("opentsdb", f"put m {second} 1 a=b\n")):
                stack.enter_context(socket.create_connection((service.host, ports[name]))).sendall(line.encode())
            with socket.socket(type=socket.SOCK_DGRAM) as sender:
                sender.sendto(b"m v=1 %d" % second, (service.host, ports["udp"]))
        for name in ports:
            wait_count(service, 4, name)
