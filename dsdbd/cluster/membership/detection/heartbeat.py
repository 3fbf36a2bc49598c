"""The heartbeat with which a node responds to a probe."""

from __future__ import annotations

import msgspec

from dsdbd.cluster.membership.detection.link_reports import LinkReport
from dsdbd.cluster.membership.detection.slowness import Latency
from dsdbd.meta.state.lineage import Lineage


class ProbeResponse(msgspec.Struct, frozen=True):
    """The response to ``GET /cluster/pulse``: the responder's identity, clock and state.

    - ``serves``: whether its storage is open.
    - ``settled``: whether its replicas matched those on all other owners at the last comparison.
    - ``clear_index``: the metadata index at which it held no stale replica (``StaleReplicas.clear_index``).
    - ``kept_for_s``: the maximum age of a hint that it still delivers.
    - ``version``: the newest write or delete version that it has issued or seen.
    - ``started_ns``: the start time of its process, by its own clock.
    - ``feature_level``: the feature level that it supports.
    - ``disk_number``: the generation number of its directories (``DiskMarks.number``).
    - ``remembered``: the generation number that it remembers for the probing node.
    - ``left_out``: whether it considers the probing node down.
    - ``owes``: whether it accepted writes that the probing node may be missing; None if it stores no hints.
    - ``cluster_file``: the digest of its cluster file.
    - ``recovered_ns``: the time of the last recovery in its metadata.
    - ``full``: whether its disks are too full to accept points.
    - ``known_at``: the address that it has for the probing node.
    - ``restricts_series``: whether it can currently reject new series; None from versions without a series check.
    """

    uuid: str
    now_ns: int
    serves: bool
    settled: bool = True
    clear_index: int = -1
    kept_for_s: float = -1.0
    version: int = 0
    started_ns: int = 0
    feature_level: int = 0
    disk_number: int = 0
    remembered: int = 0
    remembered_generation: tuple[int, int] = (0, 0)
    """The generation that the probing node has last reported."""
    is_witness: bool = True
    """Whether the node has a leader, or has received a generation from the probing node since its own startup."""
    left_out: bool = False
    owes: bool | None = None
    cluster_file: str = ""
    recovered_ns: int = 0
    full: bool = False
    known_at: str = ""
    restricts_series: bool | None = None
    expects_leader: bool = True
    """Whether the node is a Raft voter that has a leader or expects one shortly. Earlier releases omit this field."""
    protections: dict[str, bool] = {}
    """The node's encryption settings, as returned by ``own_protections``."""
    accepts_batch_lists: bool = False
    """Whether the node accepts the points of several shards and writes in a single request.

    Earlier releases do not.
    """
    links: list[LinkReport] | None = None
    """The node's own and relayed reports of broken links. Releases before 0.4.0 omit this field."""
    lineage: Lineage | None = None
    series_epoch: int | None = None
    """A number that changes when the node may have lost series. Releases before 0.4.0 omit this field."""
    generation: tuple[int, int] | None = None
    """The responder's ``DiskMarks.last_step``. Releases before 0.4.0 omit this field."""
    lag_s: float | None = None
    """The recent lag of the node's event loop. Releases before 0.4.0 omit this field, and cannot be set aside."""
    sync: Latency | None = None
    """The latency of the node's disk, if it is being measured."""
    sets_aside: bool = False
    """Whether the node's writes may not wait for the probing node, because that node is slow."""
    is_set_aside: bool = False
    """Whether any peer has set the node aside."""
    behind: frozenset[int] | None = None
    """The shards whose replicas on the node may be missing writes, or None if any of them may."""
    testimony: dict[str, frozenset[int]] = {}
    """The node's ``outages.Testimony`` about the probing node."""
    lost_data: bool = False
    """The responder's ``DiskMarks.may_have_lost_data``."""
    lost_shards: frozenset[int] = frozenset()
    """The shards that have lost points with the responder's disk, until an administrator acknowledges the loss."""
