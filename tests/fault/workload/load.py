"""The load: client threads that write, overwrite, delete, query and change metadata, each over all nodes."""

from __future__ import annotations

import contextlib
import http.client
import itertools
import json
import random
import threading
import time
import urllib.parse
from collections.abc import Callable, Sequence
from dataclasses import dataclass

from tests.fault.nodes.node import HTTP_PORT, FaultNode
from tests.fault.workload.counting import AT_QUORUM, STALE, WAYS, single
from tests.fault.workload.history import OK, REFUSED, UNKNOWN, History
from tests.fault.workload.points import DAY_NS, doomed_lines, shared_lines, unique_lines

_TIMEOUT_S = 4.0
_PROBE_S = 0.2
CAUGHT_UP_S = 20.0
"""The time within which a node must recover the points that it missed during a fault."""
_KEY_OPS = 150
"""The number of operations on a register before the workload moves to the next register."""


class Client:
    """An HTTP client with a persistent connection to each node, for one thread."""

    def __init__(self, nodes: Sequence[FaultNode], timeout_s: float = _TIMEOUT_S) -> None:
        self._nodes = nodes
        self._hosts: dict[int, str] = {}
        self._timeout_s = timeout_s
        self._open: dict[int, http.client.HTTPConnection] = {}
        self.is_warned = False
        """Whether the last response warned that its result may be out of date."""

    def request(self, number: int, method: str, path: str, body: bytes, **params: str) -> tuple[str, int, bytes]:
        """Send a request and return the outcome, status and body.

        If there is no response, the outcome is unknown unless the connection could not be established.
        """
        connection = self._open.pop(number, None)
        fresh = connection is None
        if connection is None:
            connection = http.client.HTTPConnection(self._host(number), HTTP_PORT, timeout=self._timeout_s)
        try:
            if fresh:
                try:
                    connection.connect()
                except OSError as error:
                    connection.close()
                    return REFUSED, 0, str(error).encode()
            headers = {"Content-Type": "application/x-www-form-urlencoded"} if path == "/query" else {}
            connection.request(method, path + "?" + urllib.parse.urlencode(params), body, headers)
            answer = connection.getresponse()
            content = answer.read()
        except (OSError, http.client.HTTPException) as error:
            connection.close()
            return UNKNOWN, 0, str(error).encode()
        self.is_warned = STALE in answer.headers.get("X-DSDB-Warning", "") or STALE.encode() in content
        if answer.will_close:
            connection.close()
        else:
            self._open[number] = connection
        return _outcome(answer.status), answer.status, content

    def _host(self, number: int) -> str:
        """Return the host of a node, including nodes that have since joined or left."""
        if number not in self._hosts:
            self._hosts |= {node.number: node.host for node in self._nodes}
        return self._hosts[number]

    def statement(self, number: int, statement: str, **params: str) -> tuple[str, bytes]:
        """Run one statement and return its outcome and the response, which may report an error with status 200."""
        body = urllib.parse.urlencode({"q": statement, **params}).encode()
        outcome, status, content = self.request(number, "POST", "/query", body)
        if status == 0:
            return outcome, content
        with contextlib.suppress(ValueError, KeyError, IndexError):
            document = json.loads(content)
            failed = document.get("error") or document["results"][0].get("error")
            if failed:
                # The status does not indicate whether a failed statement took effect.
                return UNKNOWN, content
        return outcome, content

    def close(self) -> None:
        """Close all connections."""
        for connection in self._open.values():
            connection.close()
        self._open.clear()


def _outcome(status: int) -> str:
    if status in (200, 204):
        return OK
    return REFUSED if status in (400, 401, 403, 404, 413, 503) else UNKNOWN


@dataclass
class Load:
    """The client threads of one round. ``points_s`` is the total target rate of ``unique`` points per second."""

    nodes: Sequence[FaultNode]
    history: History
    database: str
    base_ns: int
    seed: int
    writers: int = 4
    rows: int = 300
    points_s: float = 3000.0
    has_broken_link: Callable[[], bool] = lambda: False

    def __post_init__(self) -> None:
        self._ending = threading.Event()
        self._threads: list[threading.Thread] = []
        self._error: BaseException | None = None
        self.issued: dict[int, int] = {}
        self.shared_issued: dict[int, int] = {}
        self._link_values = itertools.count(1)
        self._link_writes: list[tuple[int, float]] = []
        """The value and start time of each acknowledged write during a broken link."""
        self._strong: dict[int, list[tuple[float, int]]] = {number: [(0.0, 0)] for number in range(self.writers)}
        """For each writer, pairs of a time and the number of points acknowledged at quorum or all by that time."""

    @property
    def acknowledged(self) -> int:
        """The number of ``unique`` points acknowledged so far at quorum or all, as in the report."""
        return sum(counts[-1][1] for counts in self._strong.values())

    def start(self) -> None:
        """Start the threads."""
        jobs = [(self._write, number) for number in range(self.writers)]
        jobs += [(self._overwrite, 100 + number) for number in range(3)]
        jobs += [(self._probe, node.number) for node in self.nodes]
        jobs += [(self._register, number) for number in range(3)]
        jobs += [(self._delete, 200), (self._declare, 201), (self._read, 202), (self._count, 203)]
        jobs += [(self._write_during_link_fault, 204 + number) for number in range(3)]
        jobs += [(self._read_during_link_fault, 210 + number) for number in range(3)]
        for job, number in jobs:
            name = f"{job.__name__}{number}"
            thread = threading.Thread(target=self._run, args=(job, number), name=name, daemon=True)
            thread.start()
            self._threads.append(thread)

    def stop(self) -> None:
        """Stop the threads after their current requests."""
        self._ending.set()
        for thread in self._threads:
            thread.join(60)
            if thread.is_alive():
                raise RuntimeError(f"the load thread {thread.name} does not end")
        if self._error is not None:
            raise RuntimeError("a load thread failed: the run is void") from self._error

    def _run(self, job: Callable[[int], None], number: int) -> None:
        try:
            job(number)
        except BaseException as error:
            self._error = error
            raise

    def _random(self, number: int) -> random.Random:
        return random.Random(self.seed * 1000 + number)

    def _numbers(self) -> list[int]:
        return [node.number for node in self.nodes]

    def _write(self, writer: int) -> None:
        chance, client = self._random(writer), Client(self.nodes)
        pause_s = self.rows * self.writers / self.points_s
        first = 0
        while not self._ending.is_set():
            begun_s = time.monotonic()
            lines = unique_lines(self.base_ns, writer, first, self.rows)
            level = chance.choices(["quorum", "all", "one", "any"], [80, 10, 5, 5])[0]
            self.issued[writer] = first + self.rows
            for attempt in range(30):
                node = chance.choice(self._numbers())
                if attempt > 2:
                    level = "quorum"
                outcome = self._send(client, node, lines, level, kind="write", writer=writer, first=first)
                if outcome == OK and level in ("quorum", "all"):
                    self._strong[writer].append((time.monotonic(), self._strong[writer][-1][1] + self.rows))
                if outcome == OK or self._ending.is_set():
                    break
                self._ending.wait(0.1 + 0.1 * min(attempt, 10))
            first += self.rows
            self._ending.wait(max(0.0, begun_s + pause_s - time.monotonic()))
        client.close()

    def _send(self, client: Client, node: int, lines: bytes, level: str, **what: object) -> str:
        begun_s = time.monotonic()
        params = {"db": self.database, "consistency": level}
        outcome, status, content = client.request(node, "POST", "/write", lines, **params)
        rows = lines.count(b"\n") + 1
        why = {} if outcome == OK else {"status": status, "why": content[:160].decode(errors="replace")}
        self.history.add(
            **what,
            node=node,
            level=level,
            rows=rows,
            begun=round(begun_s, 4),
            outcome=outcome,
            **why,  # type: ignore[arg-type]
        )
        return outcome

    def _overwrite(self, writer: int) -> None:
        chance, client = self._random(writer), Client(self.nodes)
        first, rows = 0, 20
        while not self._ending.is_set():
            lines = shared_lines(self.base_ns, writer, first, rows)
            self.shared_issued[writer] = first + rows
            for attempt in range(10):
                node = chance.choice(self._numbers())
                outcome = self._send(client, node, lines, "quorum", kind="shared", writer=writer, first=first)
                if outcome == OK or self._ending.is_set():
                    break
                self._ending.wait(0.1 + 0.1 * attempt)
            first += rows
            self._ending.wait(chance.uniform(0.02, 0.2))
        client.close()

    def _probe(self, node: int) -> None:
        """Send small quorum writes to a node until it leaves the cluster, to measure availability."""
        client, number = Client(self.nodes, timeout_s=1.5), 0
        while not self._ending.is_set() and node in self._numbers():
            number += 1
            line = f"probe,node=n{node} value={number}i {self.base_ns + number * 1000}".encode()
            self._send(client, node, line, "quorum", kind="probe")
            self._ending.wait(_PROBE_S)
        client.close()

    def _delete(self, number: int) -> None:
        chance, client, series = self._random(number), Client(self.nodes), 0
        while not self._ending.is_set():
            series += 1
            lines = doomed_lines(self.base_ns, series, 30)
            sent = self._send(client, chance.choice(self._numbers()), lines, "quorum", kind="doom", series=series)
            # A write with an unknown outcome may arrive after the delete, so its series is not deleted.
            while sent == OK and not self._ending.is_set():
                begun_s = time.monotonic()
                node = chance.choice(self._numbers())
                text = f"DELETE FROM doomed WHERE s = 'd{series}'"
                outcome, content = client.statement(node, text, db=self.database)
                why = {} if outcome == OK else {"why": content[:160].decode(errors="replace")}
                self.history.add("delete", series=series, node=node, begun=round(begun_s, 4), outcome=outcome, **why)
                if outcome == OK:
                    break
                self._ending.wait(0.3)
            self._ending.wait(chance.uniform(0.3, 1.0))
        client.close()

    def _register(self, number: int) -> None:
        """Read and write registers, which are durations of retention policies; three clients share each."""
        chance, client = self._random(300 + number), Client(self.nodes)
        done, key = 0, -1
        while not self._ending.is_set():
            wanted = done * 3 // _KEY_OPS
            name = f"{self.database}r{wanted}"
            node = chance.choice(self._numbers())
            if wanted != key:
                if client.statement(node, f"CREATE DATABASE {name}")[0] == OK:
                    key = wanted
                self._ending.wait(0.05)
                continue
            done += 1
            begun_s = time.monotonic()
            if chance.random() < 0.4:
                hours = 1_000 + done * 3 + number
                text = f"ALTER RETENTION POLICY autogen ON {name} DURATION {hours}h"
                outcome, _ = client.statement(node, text)
                operation, value = "write", hours
            else:
                text = f"SHOW RETENTION POLICIES ON {name}"
                outcome, content = client.statement(node, text, consistency="linearizable")
                operation, value = "read", _duration_h(content) if outcome == OK else -1
            self.history.add(
                "register", key=name, op=operation, value=value, node=node, begun=round(begun_s, 4), outcome=outcome
            )
            self._ending.wait(chance.uniform(0.05, 0.25))
        client.close()

    def _declare(self, number: int) -> None:
        """Create databases, and drop every second one."""
        chance, client, made = self._random(number), Client(self.nodes), 0
        while not self._ending.is_set():
            made += 1
            name = f"{self.database}s{made}"
            for statement, operation in ((f"CREATE DATABASE {name}", "create"), (f"DROP DATABASE {name}", "drop")):
                if operation == "drop" and made % 2:
                    continue
                node = chance.choice(self._numbers())
                outcome, _ = client.statement(node, statement)
                self.history.add("declare", name=name, op=operation, node=node, outcome=outcome)
            self._ending.wait(chance.uniform(0.4, 0.8))
        client.close()

    def _read(self, number: int) -> None:
        chance, client = self._random(number), Client(self.nodes)
        while not self._ending.is_set():
            node, writer = chance.choice(self._numbers()), chance.randrange(self.writers)
            begun_s = time.monotonic()
            text = f"SELECT last(value) FROM unique WHERE writer = 'w{writer}' AND s = '{chance.randrange(10)}'"
            outcome, content = client.statement(node, text, db=self.database, epoch="ns")
            issued = self.issued.get(writer, 0)
            value = single(content) if outcome == OK else None
            invented = value is not None and (value >> 40 != writer or value & ((1 << 40) - 1) >= issued)
            why = {} if outcome == OK else {"why": content[:160].decode(errors="replace")}
            self.history.add(
                "read", node=node, begun=round(begun_s, 4), outcome=outcome, invented=value if invented else None, **why
            )
            self._ending.wait(chance.uniform(0.1, 0.4))
        client.close()

    def _assigned_node(self, thread: int, chance: random.Random) -> int:
        """Divide the nodes among three threads, so that a node that delays its responses holds up only one thread."""
        numbers = self._numbers()
        return chance.choice(numbers[thread % 3 :: 3] or numbers)

    def _write_during_link_fault(self, thread: int) -> None:
        """While a link is broken, write points at the default level."""
        chance, client = self._random(thread), Client(self.nodes)
        while not self._ending.wait(0.3):
            if not self.has_broken_link():
                continue
            number = next(self._link_values)
            # The day changes regularly, so that some shard groups are created during a fault.
            time_ns = self.base_ns - (number // 45 % 20) * DAY_NS + number * 1000
            line, begun_s = f"probe,node=link value={number}i {time_ns}".encode(), time.monotonic()
            if self._send(client, self._assigned_node(thread, chance), line, "", kind="link write") == OK:
                self._link_writes.append((number, round(begun_s, 4)))
        client.close()

    def _read_during_link_fault(self, thread: int) -> None:
        """While a link is broken, read the most recently acknowledged points at the default level."""
        chance, client = self._random(thread), Client(self.nodes)
        while not self._ending.wait(0.2):
            if not (self.has_broken_link() and (written_s := dict(self._link_writes[-100:]))):
                continue
            text = f"SELECT time, value FROM probe WHERE node = 'link' AND value >= {min(written_s)}"
            node = self._assigned_node(thread, chance)
            way, begun_s = chance.choice(("InfluxQL", "SQL")), time.monotonic()
            outcome, found = self._values(client, node, way, text)
            self.history.add(
                "link read",
                node=node,
                way=way,
                begun=round(begun_s, 4),
                outcome=outcome,
                warned=client.is_warned,
                missed=[at_s for value, at_s in written_s.items() if outcome == OK and value not in found],
            )
        client.close()

    def _values(self, client: Client, node: int, way: str, text: str) -> tuple[str, set[int]]:
        """Return the outcome of a query and the values in its second column."""
        if way == "SQL":
            outcome, _, content = client.request(node, "POST", "/sql", text.encode(), db=self.database)
            document = json.loads(content) if outcome == OK else {}
            return UNKNOWN if "error" in document else outcome, {row[1] for row in document.get("rows", ())}
        outcome, content = client.statement(node, text, db=self.database)
        series = json.loads(content)["results"][0].get("series", ()) if outcome == OK else ()
        return outcome, {row[1] for one in series for row in one["values"]}

    def _count(self, number: int) -> None:
        """Run count queries, whose results must include every previously acknowledged point exactly once.

        Without a consistency level, a node that was isolated may be missing recent points for ``CAUGHT_UP_S``.
        """
        chance, client = self._random(number), Client(self.nodes)
        while not self._ending.is_set():
            node, writer = chance.choice(list(self.nodes)), chance.randrange(self.writers)
            way = chance.choices(list(WAYS), [often for _, often in WAYS.values()])[0]
            begun_s = time.monotonic()
            until_s = begun_s if way == AT_QUORUM else begun_s - CAUGHT_UP_S
            expected = next(total for when_s, total in reversed(self._strong[writer]) if when_s <= until_s)
            outcome, found, doubled = WAYS[way][0](client, node, self.database, writer)
            self.history.add(
                "count",
                node=node.number,
                begun=round(begun_s, 4),
                way=way,
                warned=client.is_warned and way != AT_QUORUM,
                writer=writer,
                outcome=outcome,
                expected=expected,
                issued=self.issued.get(writer, 0),
                found=found,
                doubled=doubled,
            )
            self._ending.wait(chance.uniform(0.3, 0.8))
        client.close()


def _duration_h(content: bytes) -> int:
    """Return the duration of a retention policy in hours, or 0 if it is infinite."""
    series = json.loads(content)["results"][0]["series"][0]
    text = str(dict(zip(series["columns"], series["values"][0], strict=True))["duration"])
    hours, unit, _ = text.partition("h")
    return int(hours) if unit else 0
