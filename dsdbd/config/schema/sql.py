"""The ``[sql]`` settings. Used by ``sections.py``."""

# Do not import annotations from __future__: the annotations define the settings and must be evaluated.
from pathlib import Path
from typing import Annotated

import msgspec

from dsdbd.config.schema.setting import RELOADED, address, boolean, choice, file, integer, size


class SqlConfig(msgspec.Struct, frozen=True, kw_only=True):
    """``[sql]``: SQL queries."""

    enabled: Annotated[bool, boolean("enabled", True, "Answer SQL.")]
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
            "SQL statements that run at the same time on this node; further ones wait for their turn.",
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
            "Memory of all SQL statements together, within the memory budget; each may use an equal share. "
            "A worker process that exceeds its share by 128 MB is killed.",
            least=64 << 20,
        ),
    ]
    max_temp_size_bytes: Annotated[
        int,
        size(
            "max-temp-size",
            10 << 30,
            "Disk space, beside the data, for large sorts and joins of all SQL statements together, at most half of "
            "what is free. 0: none.",
        ),
    ]
    functions_file: Annotated[
        Path | None,
        file(
            "functions-file",
            "",
            "Python file with functions for SQL, which the node runs as its own user; empty: none. "
            "A reload of the configuration reads it again.",
        ),
        RELOADED,
    ]
