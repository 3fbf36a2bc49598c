"""The ``[cluster]`` settings: zone, encryption, and write and query limits. Used by ``sections.py``."""

# Do not import annotations from __future__: the annotations define the settings and must be evaluated.
from pathlib import Path
from typing import Annotated

import msgspec

from dsdbd.config.schema.setting import RELOADED, choice, duration, file, integer, string


class ClusterConfig(msgspec.Struct, frozen=True, kw_only=True):
    """``[cluster]``: this node's zone, inter-node encryption, and timeouts and limits for writes and queries."""

    zone: Annotated[
        str,
        string(
            "zone",
            "",
            "Rack, room or data centre of this node. A shard's replicas are placed in different zones. Empty: no zone.",
        ),
    ]
    encryption: Annotated[
        str,
        choice(
            "encryption",
            "auto",
            "When to encrypt outgoing connections to other nodes. auto: except over loopback and to nodes of "
            "version 0.1.0, which do not support it. always: never connect unencrypted. never: do not encrypt, "
            "but still accept encrypted connections.",
            *("auto", "always", "never"),
        ),
    ]
    encryption_certificate: Annotated[
        Path | None,
        file(
            "encryption-certificate",
            "",
            "PEM file with this node's certificate chain, and its private key unless encryption-private-key is "
            "set. The certificate must list the node's advertised host. Empty: derive certificates from the "
            "cluster secret.",
        ),
    ]
    encryption_private_key: Annotated[
        Path | None, file("encryption-private-key", "", "PEM file with the private key of encryption-certificate.")
    ]
    encryption_authority: Annotated[
        Path | None,
        file(
            "encryption-authority",
            "",
            "PEM file with the certificate authority that signs the nodes' certificates. Empty: use the system "
            "trust store.",
        ),
    ]
    write_timeout_s: Annotated[
        float,
        duration("write-timeout", "5s", "How long a write waits for the replicas that its consistency level requires."),
    ]
    shard_writer_timeout_s: Annotated[
        float, duration("shard-writer-timeout", "5s", "How long a write to one remote replica may take.")
    ]
    shard_mapper_timeout_s: Annotated[
        float,
        duration("shard-mapper-timeout", "5s", "How long a query waits without receiving data from a remote shard."),
    ]
    max_remote_write_connections: Annotated[
        int,
        integer(
            "max-remote-write-connections",
            16,
            "Maximum write connections to each peer. Each connection carries one request at a time; additional "
            "requests wait.",
            least=1,
            most=1000,
        ),
    ]
    max_concurrent_queries: Annotated[
        int,
        integer(
            "max-concurrent-queries",
            0,
            "Maximum concurrent queries on this node; additional queries are rejected. 0: no limit.",
            least=0,
            most=1_000_000,
            unit="queries",
        ),
        RELOADED,
    ]
    restore_grace_s: Annotated[
        float,
        duration(
            "restore-grace",
            "30m",
            "How long a data node may be down before its shards are re-replicated to other nodes. 0s: never.",
            least="0s",
        ),
    ]
    query_timeout_s: Annotated[
        float,
        duration("query-timeout", "0s", "Cancel queries that run longer than this. 0s: no limit.", least="0s"),
        RELOADED,
    ]
    log_queries_after_s: Annotated[
        float,
        duration("log-queries-after", "0s", "Log queries that run longer than this. 0s: disabled.", least="0s"),
        RELOADED,
    ]
    max_select_point: Annotated[
        int,
        integer(
            "max-select-point",
            0,
            "Maximum values that one SELECT may read on its coordinator, and in each request to another node. 0: "
            "no limit.",
            least=0,
            most=1_000_000_000_000,
            unit="values",
        ),
        RELOADED,
    ]
    max_select_series: Annotated[
        int,
        integer(
            "max-select-series",
            0,
            "Maximum series that one SELECT may match per measurement and shard. 0: no limit.",
            least=0,
            most=1_000_000_000,
            unit="series",
        ),
        RELOADED,
    ]
    max_select_buckets: Annotated[
        int,
        integer(
            "max-select-buckets",
            0,
            "Maximum GROUP BY time buckets in one SELECT. A query without a lower time bound reads this many of "
            "the latest buckets. 0: no limit.",
            least=0,
            most=1_000_000_000,
            unit="buckets",
        ),
        RELOADED,
    ]
