"""The ``[sql]`` settings. Used by ``sections.py``."""

# Do not import annotations from __future__: the annotations define the settings and must be evaluated.
from pathlib import Path
from typing import Annotated

import msgspec

from dsdbd.config.schema.setting import RELOADED, address, boolean, choice, file, integer, size


class SqlConfig(msgspec.Struct, frozen=True, kw_only=True):
    """``[sql]``: SQL queries."""

    enabled: Annotated[bool, boolean("enabled", True, "Accept SQL queries.")]
    pgsql_bind_address: Annotated[
        str,
        address(
            "pgsql-bind-address",
            ":9071",
            "Address for PostgreSQL clients, such as psql and Grafana. The default host is the host of [http] "
            "bind-address, or localhost if [http] enabled is false. A port in use is only a warning. Empty: off.",
            optional=True,
        ),
    ]
    pgsql_dialect: Annotated[
        str,
        choice(
            "pgsql-dialect",
            "duckdb",
            "SQL dialect of PostgreSQL clients. With postgresql, a statement returns PostgreSQL's result or an error. "
            "A connection can override it with the setting dsdb.dialect.",
            "duckdb",
            "postgresql",
        ),
    ]
    max_concurrent_queries: Annotated[
        int,
        integer(
            "max-concurrent-queries",
            4,
            "Maximum concurrent SQL statements on this node; additional statements are queued.",
            least=1,
            most=64,
            unit="queries",
        ),
    ]
    max_memory_bytes: Annotated[
        int,
        size(
            "max-memory",
            1 << 30,
            "Total memory for SQL statements, capped by the memory budget. Each statement may use an equal "
            "share. A worker process that exceeds its share by 128 MB is killed.",
            least=64 << 20,
        ),
    ]
    max_temp_size_bytes: Annotated[
        int,
        size(
            "max-temp-size",
            10 << 30,
            "Total temporary disk space, next to the data, for large SQL sorts and joins. Capped at half of the "
            "free space. 0: disabled.",
        ),
    ]
    functions_file: Annotated[
        Path | None,
        file(
            "functions-file",
            "",
            "Python file with user-defined SQL functions, which run as the daemon's user. Reloading the "
            "configuration rereads the file. Empty: none.",
        ),
        RELOADED,
    ]
