"""The PostgreSQL wire protocol between a client and a node, message by message."""

from __future__ import annotations

import contextlib
import struct
from typing import TYPE_CHECKING

import pytest

from tests.helpers.examples import by_profile
from tests.inprocess.cluster import InProcessCluster
from tests.live.daemons import Daemon, free_port, wait_until
from tests.live.pgsql.wire import CANCEL, ENCRYPTION, VERSION, Wire, fields, letters

if TYPE_CHECKING:
    from collections.abc import Iterator

ENDLESS = "SELECT sum(a.range * b.range) FROM range(300000) a, range(1000000) b"


@pytest.fixture(scope="module")
def node(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Daemon]:
    with InProcessCluster(tmp_path_factory.mktemp("pgsql")) as cluster:
        daemon = cluster.add(pgsql_port=free_port()).start()
        daemon.query("CREATE DATABASE d")
        daemon.write("m v=1,w=2 1", db="d")
        yield daemon
        assert "Traceback" not in daemon.log


@pytest.fixture(scope="module")
def one_slot(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Daemon]:
    """A node that runs one statement at a time, so that a single occupied slot blocks all other clients."""
    settings = {"sql": ["max-concurrent-queries = 1"]}
    with InProcessCluster(tmp_path_factory.mktemp("one_slot")) as cluster:
        daemon = cluster.add(pgsql_port=free_port(), settings=settings).start()
        daemon.query("CREATE DATABASE d")
        yield daemon
        assert "Traceback" not in daemon.log


@pytest.fixture
def wire(node: Daemon) -> Iterator[Wire]:
    with Wire(node) as made:
        yield made


def running(node: Daemon) -> int:
    return sum("a.range" in row[1] for row in node.rows("SHOW QUERIES"))


def test_session_startup(node: Daemon, wire: Wire) -> None:
    wire.start(ENCRYPTION + 1)  # GSSAPI encryption request
    wire.start(ENCRYPTION)
    assert wire.bytes(2) == b"NN"
    found = wire.begin(VERSION + 2, user="ann", database="d", TimeZone="Asia/Tokyo", **{"_pq_.option": "1"})
    assert found[b"v"] == struct.pack(">II", VERSION, 1) + b"_pq_.option\0"
    assert found[b"S"] == b"TimeZone\0Asia/Tokyo\0"
    assert found[b"Z"] == b"I"
    with Wire(node) as other:
        other.start(VERSION, b"user\0ann\0\0")
        error = fields(other.message()[1])
        assert (error["S"], error["C"], error["H"]) == ("FATAL", "3D000", "Available databases: d.")
        assert other.message() == (b"", b"")


def test_prepared_statements_and_portals(wire: Wire) -> None:
    wire.begin(user="ann", database="d")
    execute_two = (b"E", b"\0\0\0\0\2")
    wire.send(
        (b"P", b"s\0SELECT range + $1 AS n FROM range(5)\0\0\1\0\0\0\x14"),
        (b"D", b"Ss\0"),
        (b"B", b"\0s\0\0\0\0\1\0\0\0\x0210\0\0"),
        *[execute_two] * 3,
        (b"S", b""),
    )
    assert letters(wire.until(b"Z")) == "1tT2DDsDDsDCZ"
    # After an error, all messages are skipped until the client sends Sync.
    wire.send((b"P", b"\0SELECT missing\0\0\0"), (b"B", b"\0\0\0\0\0\0\0\0"), execute_two, execute_two, (b"H", b""))
    assert letters(wire.until(b"E")) == "12E"
    wire.send((b"P", b"\0SELECT 1\0\0\0"), (b"S", b""), (b"B", b"\0gone\0\0\0\0\0\0\0"), (b"S", b""))
    assert letters(wire.until(b"Z") + wire.until(b"Z")) == "ZEZ"


def test_transactions(wire: Wire) -> None:
    wire.begin(user="ann", database="d")
    for text, expected, status in (
        ("BEGIN; SELECT 1; SELECT 2", "CTDCTDCZ", b"T"),
        ("BEGIN; SAVEPOINT a", "NCCZ", b"T"),
        ("SELECT 1; SELECT missing; SELECT 2", "TDCEZ", b"E"),
        ("SELECT 1", "EZ", b"E"),
        ("ROLLBACK TO a", "CZ", b"T"),
        ("DECLARE c CURSOR FOR SELECT range FROM range(3); FETCH 2 FROM c; MOVE 1 FROM c; FETCH c", "CTDDCCTCZ", b"T"),
        ("COMMIT", "CZ", b"I"),
        ("FETCH c", "EZ", b"I"),
        ("ROLLBACK", "NCZ", b"I"),
        ("", "IZ", b"I"),
        ("SET TimeZone = 'UTC'; SHOW TimeZone; SET threads = 1", "SCTDCNCZ"[1:], b"I"),
    ):
        found = wire.ask(text)
        assert (letters(found), found[-1][1]) == (expected, status), text


@pytest.mark.slow
def test_open_cursors_do_not_block_other_statements(node: Daemon, wire: Wire) -> None:
    """A node runs four statements at a time."""
    wire.begin(user="ann", database="d")
    names = [f"c{number}" for number in range(9)]
    wire.ask("BEGIN")
    for name in names:
        found = wire.ask(f"DECLARE {name} CURSOR FOR SELECT range AS {name} FROM range(200000); FETCH {name}")
        assert letters(found) == "CTDCZ"
    for name in names:
        assert wire.ask(f"FETCH 2 FROM {name}")[2][1].endswith(b"2")
        assert wire.ask(f"MOVE ALL FROM {name}")[0] == (b"C", b"MOVE 199997\0")


def test_cursor_with_a_complete_result_is_not_a_running_query(node: Daemon, wire: Wire) -> None:
    wire.begin(user="ann", database="d")
    assert letters(wire.ask("BEGIN; DECLARE c CURSOR FOR SELECT a.range FROM range(5) a; FETCH c")) == "CCTDCZ"
    assert running(node) == 0


@pytest.mark.slow
def test_disconnected_clients_release_their_slots(one_slot: Daemon) -> None:
    for _ in range(by_profile(quick=2, full=8)):
        with Wire(one_slot) as wire:
            wire.begin(user="ann", database="d")
            wire.ask("BEGIN; DECLARE c CURSOR FOR SELECT range FROM range(1000000000); FETCH c")
            wire.send((b"Q", b"CLOSE c\0"))
    with Wire(one_slot) as wire:
        wire.begin(user="ann", database="d")
        assert letters(wire.ask("BEGIN; DECLARE c CURSOR FOR SELECT range FROM range(200000); FETCH c")) == "CCTDCZ"
        assert wire.ask("MOVE ALL FROM c")[0] == (b"C", b"MOVE 199999\0")


@pytest.mark.slow
def test_idle_cursors_free_their_slots_for_other_clients(one_slot: Daemon) -> None:
    with contextlib.ExitStack() as stack:
        wires = [stack.enter_context(Wire(one_slot)) for _ in range(3)]
        for wire in wires:
            wire.begin(user="ann", database="d")
            found = wire.ask("BEGIN; DECLARE c CURSOR FOR SELECT range FROM range(200000); FETCH c")
            assert letters(found) == "CCTDCZ"
        for wire in wires:
            assert wire.ask("MOVE ALL FROM c")[0] == (b"C", b"MOVE 199999\0")
        # The rows that a session retains for its own cursor are limited.
        wires[0].ask("ROLLBACK; BEGIN; DECLARE c CURSOR FOR SELECT range FROM range(100000000); FETCH c")
        assert "close a cursor" in fields(wires[0].ask("SELECT 1")[-2][1])["M"]


def test_errors_include_position(wire: Wire) -> None:
    wire.begin(user="ann", database="d")
    for text, state, place in (
        ("SELECT 1; SELECT missing FROM m", "42703", "18"),
        ("SELECT 1; SELEC 2", "42601", "11"),
        ("COPY (SELECT * FROM missing) TO STDOUT", "42P01", "21"),
        ("DROP TABLE m", "25006", None),
    ):
        (error,) = [fields(content) for letter, content in wire.ask(text) if letter == b"E"]
        assert (error["C"], error.get("P")) == (state, place), text


def test_statement_is_cancelled_by_key_or_disconnect(node: Daemon, wire: Wire) -> None:
    process, key = struct.unpack(">II", wire.begin(user="ann", database="d")[b"K"])
    wire.send((b"Q", ENDLESS.encode() + b"\0"))
    wait_until(lambda: running(node) == 1, "the statement runs")
    for sent in (key ^ 1, key):
        with Wire(node) as other:
            other.start(CANCEL, struct.pack(">II", process, sent))
            assert other.message() == (b"", b"")
        assert running(node) == 1 or sent == key
    (letter, content), _ = wire.until(b"Z")
    assert (letter, fields(content)["C"]) == (b"E", "57014")
    wire.send((b"Q", ENDLESS.encode() + b"\0"))
    wait_until(lambda: running(node) == 1, "the statement runs")
    wire.socket.close()
    wait_until(lambda: running(node) == 0, "the statement has ended")
