"""Holds this node's storage engine, which is opened after the other services have been created."""

from __future__ import annotations

from typing import TYPE_CHECKING

from dsdbd.cluster.disks.losses import Losses
from dsdbd.cluster.health import FAIL, NOTICE, WARN, Check
from dsdbd.errors import Unavailable
from dsdbd.storage.problems import Quarantined

if TYPE_CHECKING:
    from collections.abc import Iterator

    from dsdbd.cluster.disks.marks import DiskMarks
    from dsdbd.cluster.local_node import LocalNode
    from dsdbd.storage import Store


class LocalStore:
    """Holds this node's storage engine and reports its health.

    ``opened`` is the engine, or None while it is opening, while a disk is missing, or if the node has no data role.
    ``progress`` describes how far opening has got. ``losses`` tracks unresolved consequences of accepted disk losses.
    """

    def __init__(self, node: LocalNode, marks: DiskMarks) -> None:
        self._node = node
        self._marks = marks
        self.opened: Store | None = None
        self.progress = ""
        self.losses = Losses(node.config.meta.dir)
        node.health.register(self._checks)

    @property
    def waiting(self) -> str:
        """The reason why this node cannot store points yet, or "" if it can or if it has no data role."""
        if self.opened is not None or not self._node.config.data.enabled:
            return ""
        lost = dict.fromkeys(text for kind, text in self._marks.problems.items() if kind != "hh")
        if lost:
            return "this node cannot store or read points: " + "; ".join(lost)
        return "the storage is still opening" + (f": {self.progress}" if self.progress else "")

    @property
    def lacks_disk(self) -> bool:
        """Whether the data or WAL directory is unusable."""
        return any(kind != "hh" for kind in self._marks.problems)

    @property
    def refusal(self) -> str:
        """The error message for requests that need the storage engine while it is not open."""
        if self.waiting and self._marks.problems:
            # Other nodes pass this error on, and its advice must not be applied to them.
            return f"{self._node.addresses.tcp} reports: {self.waiting}"
        return self.waiting or "this node is not a data node and does not store points"

    def require(self) -> Store:
        """Return the storage engine, or raise Unavailable if it is not open."""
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
        # Directories in the same situation share one message.
        if hints not in waiting:
            yield Check("handoff", WARN, hints)
        log = [] if self.opened is None else self.opened.log_problems()
        for problem in dict.fromkeys([*marks.unwritable.values(), *log, *self._node.disks.warnings()]):
            yield Check("disk", WARN, problem)
        for problem in [] if self.opened is None else self.opened.problems():
            # Repair reports quarantined files, because it knows whether their rows are still missing.
            if problem not in log and not isinstance(problem, Quarantined):
                yield Check("storage", WARN, str(problem))  # A subclass of str cannot be encoded.
