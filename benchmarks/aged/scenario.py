"""The base class of the scenarios, which builds and keeps histories and runs servers on copies of them."""

from __future__ import annotations

import contextlib
import json
import os
import shutil
import tempfile
import time
from abc import ABC, abstractmethod
from dataclasses import dataclass
from pathlib import Path
from typing import TYPE_CHECKING

from benchmarks._program import print_progress
from benchmarks.aged.results import AGES, Table
from benchmarks.aged.samples import ACTIVE_S
from benchmarks.aged.servers import SERVERS, DsdbServer
from tests.helpers.control_group import ControlGroup

if TYPE_CHECKING:
    from collections.abc import Iterator, Sequence

    from benchmarks.aged.results import Column, Target
    from benchmarks.aged.servers import Server

MIB = 1 << 20
BUILD_LIMIT_S = 1_800.0
INCOMPLETE = "Remaining measurements"
_MEMORY_LIMIT_BYTES = 1 << 30
_COMPACTION_ROUND_S = 62.0


@dataclass(frozen=True)
class Options:
    """The command line options that apply to all scenarios."""

    directory: Path
    systems: Sequence[str]
    size: float
    host: str
    programs: Path | None
    timeout_s: float


def _link_or_copy(source: str, target: str) -> None:
    if source.endswith(".parquet"):  # These files are never modified.
        os.link(source, target)
    else:
        shutil.copy2(source, target)


class Scenario(ABC):
    """A history and its measurements. The ``age`` of a history is its relative size, 1 or 10."""

    name: str
    targets: Sequence[Target] = ()
    systems: Sequence[str] = tuple(SERVERS)
    limits_memory = False
    compacts = False
    """Whether DSDB fully compacts a full-size history, as it does a day after the last write to a shard."""

    def __init__(self, options: Options) -> None:
        self.options = options
        self.table = Table()
        self.notes: set[str] = set()
        self.cases = [(system, age) for system in options.systems if system in self.systems for age in AGES]

    @abstractmethod
    def describe(self) -> str:
        """Return a sentence with the sizes of the data."""

    @abstractmethod
    def fill(self, server: Server, age: int) -> dict[str, float] | None:
        """Write the history, and return any results that were measured meanwhile."""

    @abstractmethod
    def measure(self, server: Server, age: int, column: Column) -> None:
        """Measure a server that has just started on a copy of the history."""

    def configure(self, server: DsdbServer) -> None:  # noqa: B027 - most scenarios use the defaults
        """Change DSDB's settings before it starts."""

    def create_database(self, server: Server) -> None:
        """Create the database of the history."""
        server.create_database()

    def scaled(self, count: int, minimum: int = 1) -> int:
        """Apply the size factor to a count."""
        return max(minimum, round(count * self.options.size))

    def server(self, system: str, root: Path) -> Server:
        """Return a server that has not started."""
        server = SERVERS[system](root, host=self.options.host)
        server.timeout_s = self.options.timeout_s
        server.idle_s = min(1.0, 10 * self.options.size)
        if isinstance(server, DsdbServer):
            server.programs = self.options.programs
            self.configure(server)
        return server

    def _history(self, system: str, age: int) -> Path:
        """Return the directory of a history, which is built unless a complete one exists."""
        week = time.strftime("%Y%m%d", time.gmtime(ACTIVE_S))
        root = self.options.directory / system / f"{self.name}-{age}x-size{self.options.size:g}-{week}"
        if not (root / "built.json").exists():
            print_progress(f"{self.name}: building {system} {age}x")
            shutil.rmtree(root, ignore_errors=True)
            results = self._build(self.server(system, root), age)
            (root / "built.json").write_text(json.dumps(results))
        return root

    def _build(self, server: Server, age: int) -> dict[str, float]:
        if isinstance(server, DsdbServer):
            server.daemon.monitored = False
            server.configure(DSDB_DATA_CACHE_SNAPSHOT_WRITE_COLD_DURATION="5s", DSDB_DATA_COMPACT_THROUGHPUT="0")
        with server:
            self.create_database(server)
            results = self.fill(server, age) or {}
            server.wait_idle(BUILD_LIMIT_S)
            server.stop()
            if isinstance(server, DsdbServer) and self.compacts and self.options.size >= 1:
                server.configure(DSDB_DATA_COMPACT_FULL_WRITE_COLD_DURATION="1s")
                server.start()
                time.sleep(_COMPACTION_ROUND_S)
                server.settle(BUILD_LIMIT_S)
                server.wait_idle(BUILD_LIMIT_S)
                results["Build: full compaction, CPU (s)"] = server.usage().cpu_s
                results["Build: full compaction, peak memory (MiB)"] = server.usage().peak_rss_bytes / MIB
                server.stop()
        return results | {"Build: size on disk (MiB)": server.data_bytes() / MIB}

    @contextlib.contextmanager
    def running(self, system: str, age: int) -> Iterator[Server]:
        """Run a server on a temporary copy of a history. Age 0 is an empty database."""
        with contextlib.ExitStack() as stack:
            root = Path(stack.enter_context(tempfile.TemporaryDirectory(dir=self.options.directory)))
            if age:
                shutil.copytree(self._history(system, age), root, copy_function=_link_or_copy, dirs_exist_ok=True)
            print_progress(f"{self.name}: measuring {system} {age}x")
            server = self.server(system, root)
            if self.limits_memory:
                self._limit_memory(server, stack)
            stack.enter_context(server)
            if not age:
                self.create_database(server)
            yield server

    def _limit_memory(self, server: Server, stack: contextlib.ExitStack) -> None:
        try:
            server.prefix = stack.enter_context(ControlGroup(_MEMORY_LIMIT_BYTES)).prefix
            self.notes.add("A cgroup limits each server to 1 GiB.")
        except OSError:
            self.notes.add("No cgroup could be created, so only DSDB is limited to 1 GiB, by `max-memory`.")
            if isinstance(server, DsdbServer):
                server.configure(DSDB_DATA_MAX_MEMORY=str(_MEMORY_LIMIT_BYTES))

    def build(self) -> None:
        """Build the missing histories, and record the results of all builds. A failed build is not measured."""
        for system, age in self.cases:
            column = self.table.column(system, age)
            with column.attempt("Build"):
                column.cells.update(json.loads((self._history(system, age) / "built.json").read_text()))
        self.cases = [case for case in self.cases if "Build" not in self.table.column(*case).cells]

    def run(self) -> None:
        """Measure each server with each history, one at a time."""
        for system, age in self.cases:
            column = self.table.column(system, age)
            with column.attempt(INCOMPLETE), self.running(system, age) as server:
                self.measure(server, age, column)
