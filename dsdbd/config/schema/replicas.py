"""Settings for hinted handoff, anti-entropy repair and shard transfers. Used by ``sections.py``."""

# Do not import annotations from __future__: the annotations define the settings and must be evaluated.
from pathlib import Path
from typing import Annotated

import msgspec

from dsdbd.config.schema.setting import boolean, directory, duration, integer, size


class HintedHandoffConfig(msgspec.Struct, frozen=True, kw_only=True):
    """``[hinted-handoff]``: hints, which are writes queued for nodes that are unreachable."""

    enabled: Annotated[bool, boolean("enabled", True, "Store hints for nodes that are unreachable.")]
    dir: Annotated[
        Path, directory("dir", "{base}/hh", "Directory for the hint queues, with one subdirectory per node.")
    ]
    max_size_bytes: Annotated[
        int, size("max-size", 1_073_741_824, "Maximum size of the hint queue for each node.", least=1)
    ]
    max_age_s: Annotated[float, duration("max-age", "168h", "Hints older than this are deleted.", least="1s")]
    retry_rate_limit_bytes: Annotated[
        int,
        size(
            "retry-rate-limit", 0, "Maximum rate of hint delivery to each node. 0: no limit.", unit="bytes per second"
        ),
    ]
    retry_interval_s: Annotated[
        float,
        duration(
            "retry-interval", "1s", "Initial delay before retrying a node. It doubles after each failure.", least="10ms"
        ),
    ]
    retry_max_interval_s: Annotated[
        float, duration("retry-max-interval", "1m", "Maximum delay before retrying a node.", least="10ms")
    ]
    purge_interval_s: Annotated[
        float, duration("purge-interval", "1h", "Interval between checks for expired hints.", least="1s")
    ]


class AntiEntropyConfig(msgspec.Struct, frozen=True, kw_only=True):
    """``[anti-entropy]``: comparison and repair of this node's replicas."""

    enabled: Annotated[
        bool, boolean("enabled", True, "Compare replicas and fetch the points that this node is missing.")
    ]
    check_interval_s: Annotated[
        float, duration("check-interval", "10s", "Interval between comparisons of a shard's replicas.", least="100ms")
    ]
    max_throughput_bytes: Annotated[
        int,
        size(
            "max-throughput",
            33_554_432,
            "Maximum rate of repair traffic to this node. 0: no limit.",
            unit="bytes per second",
        ),
    ]


class TransferConfig(msgspec.Struct, frozen=True, kw_only=True):
    """``[transfer]``: transfers of whole shards to this node, when shards move or have lost a replica."""

    max_shards: Annotated[
        int, integer("max-shards", 2, "Maximum number of concurrent shard transfers.", least=1, most=100, unit="shards")
    ]
    max_throughput_bytes: Annotated[
        int,
        size(
            "max-throughput",
            92_274_688,
            "Maximum rate of shard transfer traffic to this node. 0: no limit.",
            unit="bytes per second",
        ),
    ]
    retry_interval_s: Annotated[
        float,
        duration(
            "retry-interval",
            "1s",
            "Initial delay before retrying a failed transfer. It doubles after each failure.",
            least="10ms",
        ),
    ]
    retry_max_interval_s: Annotated[
        float, duration("retry-max-interval", "30s", "Maximum delay before retrying a failed transfer.", least="10ms")
    ]
