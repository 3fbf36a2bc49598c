"""Resolves the ``processes`` setting, and derives the configuration of each process from that of the service."""

from __future__ import annotations

import contextlib
import math
from typing import TYPE_CHECKING

from msgspec.structs import replace

from dsdbd.config.directories import directories_of
from dsdbd.config.optional_listeners import optional_addresses
from dsdbd.config.schema.setting import AUTO
from dsdbd.config.schema.table import SECTIONS
from dsdbd.config.values import join_address, split_address
from dsdbd.errors import ConfigError
from dsdbd.limits import MAX_PROCESSES, MIN_MEMORY_BYTES
from dsdbd.system.disk.directories import PROCESSES_DIR
from dsdbd.system.memory.memory_budget import MemoryBudget
from dsdbd.system.process.control_group import usable_cpus

if TYPE_CHECKING:
    from pathlib import Path

    from dsdbd.config.schema.sections import Config, HostProcess

_BASE_PORT_OFFSET, _MAX_PORT = 12, 65535
_AUTO_BYTES_PER_PROCESS, _MAX_AUTO = 1 << 30, 16
_DIVIDED = {
    "data": ("cache-max-memory-size", "read-cache-size", "compact-throughput"),
    "cluster": ("max-concurrent-queries",),
    "sql": ("max-concurrent-queries", "max-memory", "max-temp-size"),
    "hinted-handoff": ("max-size", "retry-rate-limit"),
    "anti-entropy": ("max-throughput",),
    "transfer": ("max-throughput",),
    "http": ("max-connection-limit",),
}
"""The limits that the processes share."""
_DEFAULT_FOR_EACH = frozenset(
    ("cache-max-memory-size", "read-cache-size", "compact-throughput", "max-concurrent-queries", "max-memory")
)
"""The limits whose defaults are not divided, because a process's share of the memory and the cores bounds them."""


def process_directory(path: Path, kind: str, number: int) -> Path:
    """Return a process's part of a configured directory. ``kind`` is meta, data, wal or hh.

    It is inside the directory, which may be a mount point. The last component keeps it from looking like a shard.
    """
    return path if number == 1 else path / PROCESSES_DIR / str(number) / kind


def stored_processes(config: Config) -> list[int]:
    """Return the numbers of the processes after the first that have a directory."""
    names: set[str] = set()
    for path in directories_of(config).values():
        with contextlib.suppress(OSError):  # The first process reports a directory that is unusable.
            names.update(one.name for one in (path / PROCESSES_DIR).iterdir())
    return [number for number in range(2, MAX_PROCESSES + 1) if str(number) in names]


def fitting_processes(budget_bytes: int) -> int:
    """Return the largest number of processes that a memory budget allows."""
    return max(1, budget_bytes // MIN_MEMORY_BYTES)


def automatic_count(cpus: float, budget_bytes: int, present: int) -> int:
    """Return the number of processes for "auto". A small decrease in memory keeps the ``present`` processes."""
    by_memory = max(budget_bytes // _AUTO_BYTES_PER_PROCESS, min(present, 2 * budget_bytes // _AUTO_BYTES_PER_PROCESS))
    return max(1, min(int(cpus), by_memory, _MAX_AUTO))


def process_count(config: Config) -> int:
    """Return the number of processes that the service should have on this host. Raises ConfigError."""
    if config.processes == 1 or not config.data.enabled:
        return 1
    budget = MemoryBudget(config.data.max_memory_bytes)
    if config.processes == AUTO:
        count = automatic_count(usable_cpus(), budget.total_bytes, 1 + len(stored_processes(config)))
        return next((number - 1 for number in range(2, count + 1) if _port_problem(config, number)), count)
    setting = f"{config.origins.get('processes', 'configuration')}: processes = {config.processes}"
    if config.processes > (fitting := fitting_processes(budget.total_bytes)):
        raise ConfigError(
            f"{setting}: the {budget} allows at most {fitting}, because each process needs "
            f'{MIN_MEMORY_BYTES >> 20} MiB; set processes = {fitting} or "auto", or raise the budget'
        )
    for number in range(2, config.processes + 1):
        if problem := _port_problem(config, number):
            raise ConfigError(f"{setting}: {problem}; choose other ports with process-base-port")
    return config.processes


def _peer_address(config: Config, address: str, number: int) -> tuple[str, int]:
    """Return a process's counterpart of the bound or advertised node-to-node ``address``."""
    host, port = split_address(address)
    base = config.process_base_port
    return host, port + (base - split_address(config.bind_address)[1] if base else _BASE_PORT_OFFSET) + number


def _port_problem(config: Config, number: int) -> str:
    for address in (config.advertise_address or config.bind_address, config.bind_address):
        _, port = _peer_address(config, address, number)
        if not 0 < port <= _MAX_PORT:
            return f"process {number} would need port {port}, which does not exist"
    listeners = [
        ("bind-address", config.bind_address, True),
        ("[meta] http-bind-address", config.meta.http_bind_address, config.meta.enabled),
        ("[http] bind-address", config.http.bind_address, config.http.enabled),
        *((one.setting, one.address, True) for one in optional_addresses(config)),
        *(("[[graphite]]", one.bind_address, one.enabled and one.protocol == "tcp") for one in config.graphite),
        *(("[[opentsdb]]", one.bind_address, one.enabled) for one in config.opentsdb),
    ]
    for name, address, is_enabled in listeners:
        if is_enabled and split_address(address)[1] == port:
            return f"process {number} needs port {port} for other nodes, but {name} uses that port"
    return ""


def process_config(service: Config, process: HostProcess) -> Config:
    """Return the configuration of one process. The supervisor adds the addresses of the first process."""
    config, number = _divided(replace(service, host_process=process), process.count), process.number
    if number == 1:
        return config
    data, handoff, advertised = config.data, config.hinted_handoff, config.advertise_address
    address = join_address(*_peer_address(config, config.bind_address, number))
    meta_dir = process_directory(config.meta.dir, "meta", number)
    return replace(
        config,
        service_paths=(*directories_of(service).values(), *([file.path] if (file := service.cluster_file) else ())),
        bind_address=address,
        advertise_address=advertised and join_address(*_peer_address(config, advertised, number)),
        invitation="",
        cluster_file=None,
        warnings=(),
        meta=replace(config.meta, enabled=False, bind_address=address, dir=meta_dir),
        data=replace(
            data,
            dir=process_directory(data.dir, "data", number),
            wal_dir=process_directory(data.wal_dir, "wal", number),
        ),
        hinted_handoff=replace(handoff, dir=process_directory(handoff.dir, "hh", number)),
        # The first process reads all datagrams, so that a sender's points are written in order.
        graphite=tuple(replace(one, enabled=one.enabled and one.protocol == "tcp") for one in config.graphite),
        collectd=(),
        udp=(),
    )


def _divided(config: Config, count: int) -> Config:
    for name, keys in _DIVIDED.items():
        section = SECTIONS[name]
        values = getattr(config, section.attribute)
        shares = {
            setting.attribute: max(math.ceil(value / count), int(setting.minimum or 0))
            for key, setting in section.settings.items()
            if key in keys
            and (value := getattr(values, setting.attribute)) != setting.maximum
            and (value != setting.default or key not in _DEFAULT_FOR_EACH)
        }
        config = replace(config, **{section.attribute: replace(values, **shares)})
    data = replace(
        config.data,
        max_memory_bytes=MemoryBudget(config.data.max_memory_bytes).total_bytes // count,
        cache_snapshot_memory_size_bytes=min(
            config.data.cache_snapshot_memory_size_bytes, math.ceil(config.data.cache_max_memory_size_bytes / 2)
        ),
    )
    return replace(config, data=data)
