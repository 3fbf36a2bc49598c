"""The storage engine of this node, which opens after the other services exist."""

from __future__ import annotations

from typing import TYPE_CHECKING

from dsdbd.cluster.health import FAIL, NOTICE, WARN, Check
from dsdbd.errors import Unavailable
from dsdbd.meta.refusals import shard_list
from dsdbd.storage.problems import Quarantined

if TYPE_CHECKING:
    from collections.abc import Iterator

    from dsdbd.cluster.disks.marks import DiskMarks
    from dsdbd.cluster.local_node import LocalNode
    from dsdbd.storage import Store


class LocalStore:
    """``opened`` is the engine: None while it opens, while a disk is missing, and on a node without the data role.

    ``progress``: how far opening has come. ``lost_shards``: those whose only replica was on a disk that this start was
    told to be lost.
    """

    def __init__(self, node: LocalNode, marks: DiskMarks) -> None:
        self._node = node
        self._marks = marks
        self.opened: Store | None = None
        self.progress = ""
        self.lost_shards: tuple[int, ...] = ()
        node.health.register(self._checks)

    @property
    def waiting(self) -> str:
        """Why this node cannot store points yet; empty when it can or has no data role."""
        if self.opened is not None or not self._node.config.data.enabled:
            return ""
        lost = dict.fromkeys(text for kind, text in self._marks.problems.items() if kind != "hh")
        if lost:
            return "no points are stored or read here: " + "; ".join(lost)
        return "the storage is still opening" + (f": {self.progress}" if self.progress else "")

    @property
    def refusal(self) -> str:
        """The error text for requests that need the engine while ``opened`` is None."""
        return self.waiting or "this node stores no points"

    def require(self) -> Store:
        """The engine. Raises Unavailable while ``opened`` is None."""
        if self.opened is None:
            raise Unavailable(self.refusal)
        return self.opened

    def _checks(self) -> Iterator[Check]:
        marks, waiting = self._marks, self.waiting
        if waiting and self._node.is_member:
            is_paused = self._node.data_id in self._node.paused_nodes()
            yield Check("storage", FAIL if marks.problems else NOTICE if is_paused else WARN, waiting)
        if marks.old_metadata:
            yield Check("metadata", WARN, marks.old_metadata)
        hints = marks.problems.get("hh", "")
        # Directories that are alike share a sentence.
        if hints not in waiting:
            yield Check("handoff", WARN, hints)
        if self.lost_shards:
            shards = shard_list(self.lost_shards)
            yield Check("lost", WARN, f"points are lost: this node had the only copy of shards {shards}")
        log = [] if self.opened is None else self.opened.log_problems()
        for problem in dict.fromkeys([*marks.unwritable.values(), *log, *self._node.disks.warnings()]):
            yield Check("disk", WARN, problem)
        for problem in [] if self.opened is None else self.opened.problems():
            # Repair reports quarantined files, because it knows whether their rows are still missing.
            if problem not in log and not isinstance(problem, Quarantined):
                yield Check("storage", WARN, problem)
