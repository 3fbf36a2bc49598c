"""Derives the limits, temporary directory and user-defined functions of new workers from the configuration."""

from __future__ import annotations

import itertools
import os
from pathlib import Path
from typing import TYPE_CHECKING

import msgspec
import structlog

from dsdbd.config.initial_objects import value_files
from dsdbd.sql.protocol import FunctionsSource, InstanceLimits, Ready, Setup
from dsdbd.system.disk.free_space import space_of
from dsdbd.system.installation.config_discovery import find_service
from dsdbd.system.installation.service_settings import FILE_VARIABLE
from dsdbd.system.memory.memory_budget import MemoryBudget, Share
from dsdbd.system.process.control_group import cpu_count
from dsdbd.system.process.interpreter import module_environment

if TYPE_CHECKING:
    from collections.abc import Iterator

    from dsdbd.config import Config

log = structlog.get_logger("sql")
WORKER_BYTES = 56 << 20
"""The memory usage of an idle worker."""
_MIN_STATEMENT_BYTES = 32 << 20
_MIN_BYTES_PER_THREAD = 64 << 20
_PRIVATE_VARIABLES = ("DSDB", "INFLUX", "AWS_", "CREDENTIALS_DIRECTORY", "NOTIFY_SOCKET")
"""Prefixes of the environment variables that are hidden from SQL workers, as they may hold settings or secrets."""
_FILE_VARIABLES = (FILE_VARIABLE, "CREDENTIALS_DIRECTORY", "DSDB_PASSWORD_FILE", "AWS_SHARED_CREDENTIALS_FILE")


class WorkerSetups:
    """Builds the ``Setup`` message that configures each new SQL worker process.

    ``[sql] functions-file``, which holds the user-defined functions, is read once per configuration. The last version
    that loaded successfully is retained as a fallback.
    """

    def __init__(self, budget: MemoryBudget) -> None:
        self._budget = budget
        self._numbers = itertools.count(1)
        self._config: Config | None = None
        self._functions: FunctionsSource | None = None
        self._loaded_functions: FunctionsSource | None = None
        self._logged: set[object] = set()

    def next_setup(self, config: Config) -> Setup:
        """Return the ``Setup`` message that configures a new SQL worker process."""
        root = temp_root(config)
        if config is not self._config:
            self._config, self._functions = config, _read_functions(config.sql.functions_file)
        versions = () if self._functions is None else dict.fromkeys((self._functions, self._loaded_functions))
        temp_dir = root / str(next(self._numbers))
        return Setup(_limits(config, self._budget), str(temp_dir), tuple(one for one in versions if one is not None))

    def note_ready(self, setup: Setup, ready: Ready) -> None:
        """Record whether a worker could load the user-defined functions, and log each problem once."""
        if ready.sandbox_problem and ready.sandbox_problem not in self._logged:
            self._logged.add(ready.sandbox_problem)
            log.warning("the kernel does not restrict the file access of SQL workers", reason=ready.sandbox_problem)
        if not setup.functions:
            return
        newest = setup.functions[0]
        if not ready.functions_problem:
            self._loaded_functions = newest
            return
        if newest is self._functions and newest != self._loaded_functions and not newest.problem:
            # New workers skip this version of the file, because it may crash them.
            problem = ready.functions_problem.removeprefix(f"{newest.path}: ")
            self._functions = FunctionsSource(newest.path, b"", problem)
            self._logged.add(self._functions)
        if newest not in self._logged:
            self._logged.add(newest)
            log.error("functions of SQL cannot be read", file=newest.path, reason=ready.functions_problem)


def temp_root(config: Config) -> Path:
    """Return the directory for temporary SQL files, inside the data directory, which has the most space."""
    return (config.data.dir if config.data.enabled else config.meta.dir).absolute() / ".sql-temp"


def hidden_paths(config: Config) -> list[Path]:
    """Return the paths that SQL worker processes must not open.

    These are the configuration files and all paths that they refer to, except ``[sql] functions-file``.
    """
    paths = {*_paths_in(config), *(Path(os.environ[name]) for name in _FILE_VARIABLES if os.environ.get(name))}
    paths.update(value_files(os.environ))
    if config.source is not None and (service := find_service(config.source, {})):
        paths.add(service.settings_file)
    return sorted(path for path in paths if path != config.sql.functions_file)


def worker_environment(temp_dir: str) -> dict[str, str]:
    """Return the environment of a confined process, which has none of the daemon's settings."""
    return module_environment(hidden_prefixes=_PRIVATE_VARIABLES) | {
        "TMPDIR": temp_dir,
        # By default the allocators retain freed memory, which would count against the limit.
        "ARROW_DEFAULT_MEMORY_POOL": "system",
        "DUCKDB_JE_MALLOC_CONF": "narenas:1,dirty_decay_ms:100,muzzy_decay_ms:0",
        "MALLOC_ARENA_MAX": "1",
        "OPENBLAS_NUM_THREADS": "1",
    }


def _paths_in(value: object) -> Iterator[Path]:
    if isinstance(value, Path):
        yield value
    elif isinstance(value, msgspec.Struct | tuple):
        for part in value if isinstance(value, tuple) else msgspec.structs.astuple(value):
            yield from _paths_in(part)


def _read_functions(path: Path | None) -> FunctionsSource | None:
    if path is None:
        return None
    try:
        return FunctionsSource(str(path), path.read_bytes())
    except OSError as error:
        return FunctionsSource(str(path), b"", f"{type(error).__name__}: {error}")


def slot_count(config: Config, budget: MemoryBudget) -> int:
    """Return the number of statements that can run at once.

    This is ``max-concurrent-queries``, or fewer if there is not enough memory.
    """
    fitting = budget.limit_bytes(Share.SQL) // (WORKER_BYTES + _MIN_STATEMENT_BYTES)
    return max(min(config.sql.max_concurrent_queries, fitting), 1)


def _limits(config: Config, budget: MemoryBudget) -> InstanceLimits:
    sql, slots = config.sql, slot_count(config, budget)
    fitting_bytes = max(budget.limit_bytes(Share.SQL) // slots - WORKER_BYTES, _MIN_STATEMENT_BYTES)
    share_bytes = min(sql.max_memory_bytes // slots, fitting_bytes)
    # Reserve half of the free disk space for stored data.
    total_temp_bytes = min(sql.max_temp_size_bytes, space_of(temp_root(config)).free // 2 // config.host_process.count)
    return InstanceLimits(
        memory_bytes=share_bytes,
        threads=max(min(cpu_count() // 2, share_bytes // _MIN_BYTES_PER_THREAD), 1),
        temp_bytes=total_temp_bytes // slots,
    )
