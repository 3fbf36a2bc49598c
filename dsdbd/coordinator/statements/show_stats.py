"""SHOW STATS and SHOW DIAGNOSTICS: this node's statistics and diagnostic information, one table per module."""

from __future__ import annotations

import os
import platform
import socket
from typing import TYPE_CHECKING

from msgspec.structs import replace

from dsdbd.coordinator.statements.context import table_rows
from dsdbd.model.line_protocol.parser import IS_COMPILED
from dsdbd.model.timestamps import format_rfc3339nano
from dsdbd.system.process.control_group import cpu_count
from dsdbd.text.times import duration_text
from dsdbd.version import INFLUXDB_VERSION, VERSION

if TYPE_CHECKING:
    from dsdbd.coordinator.statements.context import StatementContext
    from dsdbd.query import SeriesRows


async def show_stats(context: StatementContext, module: str | None) -> list[SeriesRows]:
    """Return this node's statistics since startup, optionally limited to one ``module``."""
    return [
        replace(table_rows(name, tuple(values), [tuple(values.values())]), tags=tags or None)
        for name, tags, values in await context.services.figures.gather_service(with_shards=False)
        if module in (None, name)
    ]


def show_diagnostics(context: StatementContext, module: str | None) -> list[SeriesRows]:
    """Return diagnostic information about this node, optionally limited to one ``module``."""
    node = context.node
    cluster: dict[str, object] = {
        "clusterID": node.cluster_id,
        "leader": node.metadata.leader(),
        "metadataIndex": node.metadata.state.index,
        "tcpAddr": node.addresses.tcp,
        "version": VERSION,
    }
    tables: dict[str, dict[str, object]] = {
        "build": {"Branch": "", "Build Time": "", "Commit": "", "Version": INFLUXDB_VERSION},
        "cluster": cluster,
        "network": {"hostname": socket.gethostname()},
        "runtime": {
            "GOARCH": platform.machine(),
            "GOMAXPROCS": cpu_count(),
            "GOOS": platform.system().lower(),
            "version": f"python{platform.python_version()}",
        },
        "system": {
            "PID": os.getpid(),
            "currentTime": format_rfc3339nano(context.now_ns),
            "started": format_rfc3339nano(node.started_ns),
            "uptime": duration_text(int(node.uptime_s) * 10**9),
        },
    }
    if not IS_COMPILED:
        tables["runtime"]["lineProtocolReader"] = "python"
    return _tables(tables, module)


def _tables(tables: dict[str, dict[str, object]], module: str | None) -> list[SeriesRows]:
    return [
        table_rows(name, tuple(values), [tuple(values.values())])
        for name, values in sorted(tables.items())
        if module in (None, name)
    ]
