"""A cluster of real nodes in the test process. See docs/development/in-process-cluster.md."""

from __future__ import annotations

import asyncio
import contextlib
import functools
import inspect
import signal
import tempfile
import time
from concurrent.futures import Future
from dataclasses import dataclass, field
from pathlib import Path
from typing import TYPE_CHECKING, Any

from dsdbd.config import HostProcess
from tests.inprocess.network import Network
from tests.inprocess.node_process import NodeProcess
from tests.inprocess.scheduler import Process, Scheduler
from tests.inprocess.simulation import Simulation
from tests.live.daemons import START_TIMEOUT_S, Cluster, Daemon, wait_until

if TYPE_CHECKING:
    from collections.abc import Callable, Coroutine, Iterable, Iterator, Sequence

    from dsdbd.coordinator.services import Services


@dataclass(eq=False, repr=False, kw_only=True)
class Node(Daemon):
    """A node in the test process, with the interface of a daemon."""

    cluster: InProcessCluster
    host_process: HostProcess = field(default_factory=HostProcess)
    clock_offset_s: float = 0.0
    """The error of this node's wall clock. It can be changed at any time."""
    on_sync: Callable[[int], object] = field(default_factory=lambda: lambda _: None)
    """Is called with the descriptor instead of each ``fsync`` and ``fdatasync``. It may sleep or raise OSError."""

    __eq__, __hash__ = object.__eq__, object.__hash__

    def __repr__(self) -> str:
        return f"<{self.root.name} at {self.address}>"

    @property
    def network(self) -> Network:
        return self.cluster.network

    def _spawn(self, arguments: Sequence[str]) -> NodeProcess:
        assert not self.prefix and "PYTHONPATH" not in self.environ, "this node needs a real process; use tests/live"
        started = NodeProcess(self.cluster.scheduler, self, arguments, self.environ)
        self.cluster.processes.append(started)
        return started

    def wait_ready(self, timeout_s: float = START_TIMEOUT_S) -> None:
        self.cluster.scheduler.run(lambda: Daemon.wait_ready(self, timeout_s))

    @contextlib.contextmanager
    def frozen(self) -> Iterator[None]:
        with contextlib.ExitStack() as stack:
            if self.process is not None:
                self.process.send_signal(signal.SIGSTOP)
                stack.callback(self.process.send_signal, signal.SIGCONT)
            yield

    def call(self, function: Callable[[Services], Any], timeout_s: float = 60.0) -> Any:
        """Call a function or coroutine function with the node's services on its event loop, and return the result."""
        assert self.process is not None and self.process.poll() is None, f"{self} is not running"

        async def call() -> Any:
            result = function(self.process.services)
            return await result if inspect.isawaitable(result) else result

        return self.cluster.scheduler.run(
            lambda: asyncio.run_coroutine_threadsafe(call(), self.process.loop).result(timeout_s)
        )


class Background:
    """A function that runs concurrently with the test, on the cluster's clock."""

    def __init__(self, scheduler: Scheduler, process: Process, function: Callable[[], Any]) -> None:
        self._scheduler, self._future = scheduler, scheduler.run(Future)
        self.unseen_error: BaseException | None = None

        def run() -> None:
            try:
                self._future.set_result(function())
            except BaseException as error:
                if process.returncode is None:
                    self.unseen_error = error
                    self._future.set_exception(error)

        scheduler.run(lambda: scheduler.spawn(process, run))

    def done(self) -> bool:
        return self._scheduler.run(self._future.done)

    def result(self, timeout_s: float = 120.0) -> Any:
        """Wait for the function, and return its result or raise its exception."""
        try:
            return self._scheduler.run(lambda: self._future.result(timeout_s))
        finally:
            self.unseen_error = None


class InProcessCluster(Cluster):
    """Nodes whose directories are in ``root``, with their clock and network. Use it in a ``with`` block."""

    def __init__(self, root: Path) -> None:
        super().__init__(root)
        self._simulation = Simulation.acquire()
        self.scheduler = self._simulation.scheduler
        self.network = Network()
        self._clients = Process()
        self._background: list[Background] = []
        self.processes = [self._clients]

    def __enter__(self) -> InProcessCluster:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def add(self, root: Path | None = None, **options: Any) -> Node:
        """Add a node without starting it."""
        node = Node(root or self.root / f"node{len(self.daemons) + 1}", cluster=self, **{"monitored": False, **options})
        self.daemons.append(node)
        return node

    @property
    def now_s(self) -> float:
        """The monotonic time of the nodes."""
        return self.scheduler.now_s

    def advance(self, seconds: float) -> None:
        """Let time pass. Every timer that becomes due runs, including each heartbeat."""
        assert seconds >= 0, "only wall clocks can go back; use shift_wall_clocks()"
        self.scheduler.run(lambda: time.sleep(seconds), jumps=True)

    def shift_wall_clocks(self, seconds: float) -> None:
        """Change the time of day of the test and of all nodes, without running any timers."""
        self._simulation.wall.origin_ns += int(seconds * 1e9)

    @contextlib.contextmanager
    def real_time(self) -> Iterator[None]:
        """Make the clock follow real time, so that the test can wait for another program."""
        reason = object()
        self.scheduler.run(lambda: self.scheduler.outside_work.add(reason))
        try:
            yield
        finally:
            self.scheduler.outside_work.discard(reason)

    def background(self, function: Callable[..., Any], *args: Any, **kwargs: Any) -> Background:
        """Start a concurrent client. It may send requests and call ``time.sleep``, but must not run programs."""
        self._background.append(Background(self.scheduler, self._clients, lambda: function(*args, **kwargs)))
        return self._background[-1]

    def map(self, function: Callable[[Any], Any], items: Iterable[Any]) -> list[Any]:
        """Start one concurrent client for each item at the same moment, and return their results."""
        clients = self.scheduler.run(lambda: [self.background(function, item) for item in items])
        return [client.result() for client in clients]

    def barrier(self, *nodes: Node, timeout_s: float = 20.0) -> None:
        """Wait until the given nodes, or all running nodes, have applied all metadata changes made so far."""

        def applied(process: NodeProcess | None) -> int:
            return process.services.node.metadata.state.index if process and process.services else 0

        index = max(map(applied, self.processes[1:]), default=0)
        for node in nodes or self.running():
            wait_until(
                lambda node=node: applied(node.process) >= index,
                f"{node} has applied metadata index {index}",
                timeout_s,
            )

    def close(self) -> None:
        """Kill all nodes. Raises the exceptions of background functions whose result was never requested."""
        if self.processes:
            self.network.heal()
            processes, self.processes = self.processes, []
            self._simulation.release(processes)
            super().close()
            if errors := [one.unseen_error for one in self._background if one.unseen_error]:
                raise BaseExceptionGroup("a background function failed", errors)


def simulated(function: Callable[..., Any]) -> Callable[..., Any]:
    """Make a function and its threads run on the simulated clock, for a test of one component."""

    @functools.wraps(function)
    def run(*args: Any, **kwargs: Any) -> Any:
        with tempfile.TemporaryDirectory() as root, InProcessCluster(Path(root)) as cluster:
            return cluster.background(function, *args, **kwargs).result()

    return run


@simulated
def run_simulated(main: Coroutine[Any, Any, Any]) -> Any:
    """Like ``asyncio.run``, but on the simulated clock, for a test of one component that waits for timers."""
    with asyncio.Runner(loop_factory=asyncio.SelectorEventLoop) as runner:
        return runner.run(main)
