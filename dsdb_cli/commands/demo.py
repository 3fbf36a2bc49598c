"""`dsdb demo`: runs a local cluster of daemons until the user stops it."""

from __future__ import annotations

import atexit
import contextlib
import os
import shlex
import shutil
import signal
import socket
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path
from types import FrameType

from dsdb_cli.commands.demo_plan import (
    HOST,
    MAX_NODES,
    NodePlan,
    config_text,
    counted,
    daemon_environment,
    missing_servers,
    plan_ports,
    welcome_lines,
)
from dsdb_cli.commands.demo_sample import SampleWriter
from dsdb_cli.dispatch import find_daemon
from dsdb_cli.errors import ShellError, UsageError
from dsdb_cli.flags import parse_flags
from dsdb_cli.scratch import scratch_directory
from dsdb_cli.server.client import Client
from dsdb_cli.server.endpoint import Endpoint
from dsdbd.text.flags import Kind

USAGE = """\
Usage of dsdb demo:
  dsdb demo [-nodes 3] [-base-port P] [-keep] [-sample=false]

Starts a cluster of dsdbd processes on 127.0.0.1 with data in a temporary directory. Ctrl-C stops the cluster and
removes the data, unless you pass -keep. The nodes use ports 8088 and 8091, 8188 and 8191 … if they are free.

  -nodes N       number of nodes to start (default 3)
  -base-port P   HTTP port of the first node; each further node uses a port that is 100 higher
  -keep          keep the data directory on exit
  -sample        write live sample data to the database "sample" (default true)
"""
FLAGS: Mapping[str, Kind] = {
    "nodes": Kind.INTEGER,
    "base-port": Kind.INTEGER,
    "keep": Kind.SWITCH,
    "sample": Kind.SWITCH,
    "h": Kind.SWITCH,
    "help": Kind.SWITCH,
}
START_TIMEOUT_S = 60.0
STOP_TIMEOUT_S = 30.0
POLL_S = 0.1
LOG_TAIL_LINES = 20
_LOG_TAIL_BYTES = 64 << 10


def run_demo(args: Sequence[str]) -> int:
    """Run a demo cluster until it is interrupted. Return 0, or 1 if every node has exited."""
    parsed = parse_flags(FLAGS, args)
    if parsed.rest:
        raise UsageError(f"unknown arguments: {' '.join(parsed.rest)}")
    if parsed.switch("h") or parsed.switch("help"):
        print(USAGE, end="")
        return 0
    count = parsed.integer("nodes", 3)
    if not 1 <= count <= MAX_NODES:
        raise UsageError(f"-nodes {count}: the number of nodes must be between 1 and {MAX_NODES}")
    base_port = parsed.integer("base-port") if "base-port" in parsed.values else None
    daemon = find_daemon()
    ports = plan_ports(count, base_port, _is_free, _free_port)
    keep = parsed.switch("keep")
    with _count_signals() as signals:
        directory = Path(tempfile.mkdtemp(dir=scratch_directory(), prefix="dsdb-demo-"))
        plans = [
            NodePlan(number, port, meta_port, directory / f"node{number}")
            for number, (port, meta_port) in enumerate(ports, 1)
        ]
        cluster = Cluster(daemon, plans, signals)
        # Kill the daemons even if the interpreter exits without running the finally block below.
        atexit.register(cluster.kill)
        try:
            return _run(cluster, signals, keep=keep, sample=parsed.switch("sample") or "sample" not in parsed.values)
        finally:
            cluster.stop()
            atexit.unregister(cluster.kill)
            if keep:
                print(f"The data is kept in {directory}.")
            else:
                shutil.rmtree(directory, ignore_errors=True)


def _run(cluster: Cluster, signals: Signals, *, keep: bool, sample: bool) -> int:
    print(f"Starting {counted(len(cluster.plans))} …", flush=True)
    cluster.start()
    if sample and not signals.count:
        SampleWriter(cluster.endpoints).start(Endpoint(HOST, cluster.plans[0].port))
    if not signals.count:
        shell = "dsdb" if shutil.which("dsdb") else shlex.quote(sys.argv[0])
        print(
            "\n".join(welcome_lines(cluster.plans, cluster.process_ids, keep, sample=sample, shell=shell)), flush=True
        )
    while not signals.count:
        for message in cluster.ended():
            print(message, flush=True)
        if not cluster.running:
            print("All nodes have exited.", flush=True)
            return 1
        time.sleep(POLL_S)
    print("\nStopping the cluster …", flush=True)
    return 0


@dataclass(slots=True)
class Signals:
    """Counts termination signals. A signal does not raise an exception, so it cannot interrupt an operation."""

    count: int = 0


@dataclass(slots=True)
class _Node:
    plan: NodePlan
    process: subprocess.Popen[bytes]
    reported: bool = False


class Cluster:
    """The daemons of a demo. Each runs in its own session, so that Ctrl-C reaches this process only."""

    def __init__(self, daemon: Path, plans: Sequence[NodePlan], signals: Signals) -> None:
        self.plans = plans
        self._signals = signals
        self._daemon = daemon
        self._nodes: list[_Node] = []

    @property
    def process_ids(self) -> list[int]:
        """The process ID of each node."""
        return [node.process.pid for node in self._nodes]

    @property
    def running(self) -> bool:
        """True if at least one node is still running."""
        return any(node.process.poll() is None for node in self._nodes)

    def endpoints(self) -> list[Endpoint]:
        """Return the addresses of the nodes that are not known to have exited."""
        return [Endpoint(HOST, node.plan.port) for node in self._nodes if node.process.returncode is None]

    def start(self) -> None:
        """Start the nodes in order and wait until each node lists all members, or until a signal arrives.

        Raises ShellError, with the last lines of the node's log, if a node exits or does not become ready in time.
        """
        deadline_s = time.monotonic() + START_TIMEOUT_S
        for index, plan in enumerate(self.plans):
            if self._signals.count:
                return
            self._launch(plan)
            # The first node bootstraps the cluster. Each later node is started once the previous node has joined.
            self._wait_for(self._nodes[-1], index + 1, deadline_s)
        for node in self._nodes:
            self._wait_for(node, len(self.plans), deadline_s)

    def _launch(self, plan: NodePlan) -> None:
        plan.directory.mkdir(mode=0o750)
        plan.config_path.write_text(config_text(plan, _free_port()), encoding="utf-8")
        args = [str(self._daemon), "run", "-config", str(plan.config_path)]
        if plan.number > 1:
            args += ["-join", self.plans[0].meta_address]
        with plan.log_path.open("wb") as log:
            process = subprocess.Popen(  # noqa: S603 - the daemon executable, without a shell
                args,
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=subprocess.STDOUT,
                env=daemon_environment(os.environ),
                start_new_session=True,
            )
        self._nodes.append(_Node(plan, process))

    def _wait_for(self, node: _Node, count: int, deadline_s: float) -> None:
        client = Client(Endpoint(HOST, node.plan.port))
        missing: str | None = "it is unreachable"
        try:
            while missing is not None and not self._signals.count:
                status = node.process.poll()
                if status is not None:
                    raise ShellError(
                        f"Node {node.plan.number} exited with {_exit_text(status)}.\n{_log_tail(node.plan)}"
                    )
                if time.monotonic() > deadline_s:
                    raise ShellError(
                        f"Node {node.plan.number} was not ready within {START_TIMEOUT_S:.0f} s: {missing}\n"
                        f"{_log_tail(node.plan)}"
                    )
                time.sleep(POLL_S)
                try:
                    missing = missing_servers(client.query("SHOW SERVERS", timeout_s=5.0), count)
                except ShellError as error:
                    missing = error.message.partition("\n")[0]
        finally:
            client.close()

    def ended(self) -> list[str]:
        """Return a message for each node that has exited since the last call."""
        messages = []
        for node in self._nodes:
            status = node.process.poll()
            if status is not None and not node.reported:
                node.reported = True
                messages.append(f"Node {node.plan.number} exited with {_exit_text(status)}; log: {node.plan.log_path}")
        return messages

    def stop(self) -> None:
        """Terminate all nodes, and kill any node that does not exit in time."""
        for node in reversed(self._nodes):
            if node.process.poll() is None:
                node.process.terminate()
        deadline_s = time.monotonic() + STOP_TIMEOUT_S
        signals_before = self._signals.count
        # A second Ctrl-C skips the wait.
        while self.running and time.monotonic() < deadline_s and self._signals.count == signals_before:
            time.sleep(POLL_S)
        self.kill()

    def kill(self) -> None:
        """Kill every node that is still running."""
        for node in self._nodes:
            if node.process.poll() is None:
                node.process.kill()
                node.process.wait()


@contextlib.contextmanager
def _count_signals() -> Iterator[Signals]:
    """Count SIGINT, SIGTERM and SIGHUP signals while the context is active."""
    signals = Signals()

    def count_signal(number: int, frame: FrameType | None) -> None:
        del number, frame
        signals.count += 1

    numbers = (signal.SIGINT, signal.SIGTERM, signal.SIGHUP)
    before = [signal.signal(number, count_signal) for number in numbers]
    try:
        yield signals
    finally:
        for number, handler in zip(numbers, before, strict=True):
            signal.signal(number, handler)


def _exit_text(status: int) -> str:
    return f"exit status {status}" if status >= 0 else f"signal {-status} ({signal.Signals(-status).name})"


def _log_tail(plan: NodePlan) -> str:
    try:
        with plan.log_path.open("rb") as file:
            file.seek(max(0, file.seek(0, 2) - _LOG_TAIL_BYTES))
            lines = file.read().decode("utf-8", errors="replace").splitlines()[-LOG_TAIL_LINES:]
    except OSError:
        lines = []
    if not lines:
        return "Its log is empty."
    return "\n".join([f"The end of its log, {plan.log_path}:", *(f"  {line}" for line in lines)])


def _is_free(port: int) -> bool:
    # Bind to all interfaces, so that a server listening on any of them is detected.
    with socket.socket() as probe:
        probe.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        try:
            probe.bind(("", port))
        except OSError:
            return False
    return True


def _free_port() -> int:
    with socket.socket() as probe:
        probe.bind((HOST, 0))
        return int(probe.getsockname()[1])
