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
            "Rack, room or data centre of this node: replicas of a shard lie in different ones. Empty: none.",
        ),
    ]
    encryption: Annotated[
        str,
        choice(
            "encryption",
            "auto",
            "Encrypt the connections that this node opens to others. auto: beyond loopback, but to nodes of version "
            "0.1.0, which do not know it. always: never without it. never: connections of others are still taken.",
            *("auto", "always", "never"),
        ),
    ]
    encryption_certificate: Annotated[
        Path | None,
        file(
            "encryption-certificate",
            "",
            "PEM file with this node's chain, and the private key where no key file is given; it names the host that "
            "others reach this node by. Empty: certificates that follow from the cluster secret.",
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
            "PEM file with the authority that signs the nodes' certificates; empty: one that this machine trusts.",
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
        float, duration("shard-mapper-timeout", "5s", "How long a remote shard may stay silent during a query.")
    ]
    max_remote_write_connections: Annotated[
        int,
        integer(
            "max-remote-write-connections",
            16,
            "Connections to each node that carry writes; each has one request at a time, and further requests wait.",
            least=1,
            most=1000,
        ),
    ]
    max_concurrent_queries: Annotated[
        int,
        integer(
            "max-concurrent-queries",
            0,
            "Queries this node answers at once; a further one is refused. 0: no limit.",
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
            "Time after which the shards of a data node that is down are copied to other nodes. 0s: never.",
            least="0s",
        ),
    ]
    query_timeout_s: Annotated[
        float,
        duration("query-timeout", "0s", "A query that takes longer is ended. 0s: no limit.", least="0s"),
        RELOADED,
    ]
    log_queries_after_s: Annotated[
        float,
        duration("log-queries-after", "0s", "A query that takes longer is logged. 0s: none is.", least="0s"),
        RELOADED,
    ]
    max_select_point: Annotated[
        int,
        integer(
            "max-select-point",
            0,
            "Values one SELECT may read on its coordinator, and in each request to another node. 0: no limit.",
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
            "Series of a measurement one SELECT may choose in a shard. 0: no limit.",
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
            "GROUP BY time buckets of one SELECT; without a lower bound it reads as many of the last. 0: no limit.",
            least=0,
            most=1_000_000_000,
            unit="buckets",
        ),
        RELOADED,
    ]
