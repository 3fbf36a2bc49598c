"""Settings for hinted handoff, anti-entropy repair and shard transfers. Used by ``sections.py``."""

# Do not import annotations from __future__: the annotations define the settings and must be evaluated.
from pathlib import Path
from typing import Annotated

import msgspec

from dsdbd.config.schema.setting import boolean, directory, duration, integer, size


class HintedHandoffConfig(msgspec.Struct, frozen=True, kw_only=True):
    """``[hinted-handoff]``: hints, which are writes queued for nodes that are unreachable."""

    enabled: Annotated[bool, boolean("enabled", True, "Store hints for nodes that do not answer.")]
    dir: Annotated[Path, directory("dir", "{base}/hh", "Holds the hints, one directory per node.")]
    max_size_bytes: Annotated[int, size("max-size", 1_073_741_824, "Limit of the hints for one node.", least=1)]
    max_age_s: Annotated[float, duration("max-age", "168h", "Older hints are deleted.", least="1s")]
    retry_rate_limit_bytes: Annotated[
        int, size("retry-rate-limit", 0, "Limit of the delivery to one node; 0: no limit.", unit="bytes per second")
    ]
    retry_interval_s: Annotated[
        float, duration("retry-interval", "1s", "First pause before trying a node again; it doubles.", least="10ms")
    ]
    retry_max_interval_s: Annotated[
        float, duration("retry-max-interval", "1m", "Longest pause before trying a node again.", least="10ms")
    ]
    purge_interval_s: Annotated[
        float, duration("purge-interval", "1h", "Pause between two checks for hints that are too old.", least="1s")
    ]


class AntiEntropyConfig(msgspec.Struct, frozen=True, kw_only=True):
    """``[anti-entropy]``: comparison and repair of this node's replicas."""

    enabled: Annotated[
        bool, boolean("enabled", True, "Compare replicas and fetch the points that this node is missing.")
    ]
    check_interval_s: Annotated[
        float, duration("check-interval", "10s", "Pause between two comparisons of a shard.", least="100ms")
    ]
    max_throughput_bytes: Annotated[
        int,
        size(
            "max-throughput",
            33_554_432,
            "Limit of the repair traffic to this node; 0: no limit.",
            unit="bytes per second",
        ),
    ]


class TransferConfig(msgspec.Struct, frozen=True, kw_only=True):
    """``[transfer]``: transfers of whole shards to this node, when shards move or have lost a replica."""

    max_shards: Annotated[
        int, integer("max-shards", 2, "Shards that are copied at the same time.", least=1, most=100, unit="shards")
    ]
    max_throughput_bytes: Annotated[
        int,
        size(
            "max-throughput",
            92_274_688,
            "Limit of the copy traffic to this node; 0: no limit.",
            unit="bytes per second",
        ),
    ]
    retry_interval_s: Annotated[
        float, duration("retry-interval", "1s", "First pause after a copy that failed; it doubles.", least="10ms")
    ]
    retry_max_interval_s: Annotated[
        float, duration("retry-max-interval", "30s", "Longest pause after a copy that failed.", least="10ms")
    ]
