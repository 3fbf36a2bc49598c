"""The nemesis: injects faults, heals them, and records when each node and link was healthy."""

from __future__ import annotations

import contextlib
import json
import threading
import time
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass, field

from tests.fault.faults.changer import MembershipChanger
from tests.fault.faults.schedule import ALONE, LINKS, MEMBERSHIP, RESTARTS, Fault
from tests.fault.machine.netns import Network, between
from tests.fault.nodes.node import HTTP_PORT, READY_TIMEOUT_S, FaultNode
from tests.fault.workload.history import History

_PAUSE_S = 0.1
_OTHER_PORT = 8089
_DELAY_MS = (20.0, 150.0)
_SLOW_LINK_MS = 600.0
_WRONG_YEAR_S = 400 * 86400.0
"""A clock offset at which every point of the campaign has expired."""


@dataclass
class Nemesis:
    """Injects faults, sometimes concurrently. A fault reserves its victims until they are healed and ready."""

    nodes: list[FaultNode]
    network: Network
    history: History
    grow: Callable[[int], None]
    """Adds the given number of nodes to the cluster."""
    busy: set[int] = field(default_factory=set)
    faults: int = 0
    kinds: dict[str, int] = field(default_factory=dict)
    clock_stepped: bool = False
    _lock: threading.Lock = field(default_factory=threading.Lock)

    def __post_init__(self) -> None:
        self.changer = MembershipChanger(self)
        self._error: BaseException | None = None
        self._injecting = threading.Lock()

    # --- members

    def hold(self, node: FaultNode) -> None:
        """Reserve a node, waiting until no other fault holds it. Raises TimeoutError."""
        deadline_s = time.monotonic() + READY_TIMEOUT_S
        while time.monotonic() < deadline_s:
            with self._lock:
                if node.number not in self.busy:
                    self.busy.add(node.number)
                    return
            time.sleep(_PAUSE_S)
        raise TimeoutError(f"node {node.number} is still the victim of another fault")

    def release(self, node: FaultNode) -> None:
        """Release a node that ``hold`` reserved."""
        with self._lock:
            self.busy.discard(node.number)

    @contextlib.contextmanager
    def suspended(self) -> Iterator[None]:
        """Wait until the current faults are healed, and inject no further faults within the block."""
        with self._injecting:
            yield

    def join(self) -> FaultNode:
        """Add a node, which becomes eligible for faults once it has joined."""
        number = self.network.nodes + 1
        with self._lock:
            self.busy.add(number)
        self.grow(1)
        self.history.add("member", node=number, joined=True)
        with self._lock:
            self.busy.discard(number)
        return next(node for node in self.nodes if node.number == number)

    def leave(self, node: FaultNode) -> None:
        """Remove an exited node from the test cluster and delete its disk."""
        self.nodes.remove(node)
        self.history.add("member", node=node.number, joined=False)
        node.disk.drop()

    def count(self, kind: str) -> None:
        """Increment the fault counters."""
        with self._lock:
            self.faults += 1
            self.kinds[kind] = self.kinds.get(kind, 0) + 1

    # --- the schedule

    def run(self, faults: Iterator[Fault], until_s: float, most: int, ending: Callable[[], bool]) -> None:
        """Inject faults, sometimes in pairs, until ``until_s``, ``most`` faults, or ``ending()`` returns True.

        Membership changes run concurrently with the faults. All faults are healed on return.
        """
        while time.monotonic() < until_s and self.faults < most and not ending():
            self.changer.finish_if_overdue()
            self.changer.start_deferred()
            group = [next(faults)]
            if group[0].kind in MEMBERSHIP:
                self.changer.request(group[0].kind, group[0].victims[0])
                time.sleep(group[0].pause_s)
                continue
            if group[0].with_next:
                second = next(faults)
                if second.kind in MEMBERSHIP:
                    self.changer.request(second.kind, second.victims[0])
                elif second.kind not in ALONE | LINKS:
                    group.append(second)
            time.sleep(group[0].pause_s)
            threads = [threading.Thread(target=self._inject_or_fail, args=(fault,), daemon=True) for fault in group]
            with self._injecting:
                for thread in threads:
                    thread.start()
                for thread in threads:
                    thread.join()
                if self._error is not None:
                    raise RuntimeError("a fault could not be injected") from self._error
                self.revive()
        self.changer.end()

    def _inject_or_fail(self, fault: Fault) -> None:
        try:
            self.inject(fault)
        except BaseException as error:
            self._error = error
            raise

    def inject(self, fault: Fault) -> None:
        """Inject one fault, heal it, and wait until its victims are ready."""
        victims = self._reserve(fault)
        if not victims:
            return
        numbers = [node.number for node in victims]
        links = self._links(fault, victims[0])
        far = {number for pair in links for number in pair} if fault.kind in {"bridge", *LINKS} else set()
        begun_s = struck_s = time.monotonic()
        try:
            struck_s = self._begin(fault, victims, links)
            self._record_health(fault, numbers, links, healthy=False)
            time.sleep(fault.length_s)
        finally:
            healed_s = time.monotonic()
            self._heal(fault, victims, links)
            self.count(fault.kind)
        if fault.kind in RESTARTS:
            for node in victims:
                node.wait_listening(READY_TIMEOUT_S)
        launch_s = time.monotonic() - healed_s if fault.kind in RESTARTS else 0.0
        if fault.kind == "disk_full" and not victims[0].wait_ready(READY_TIMEOUT_S):
            # A node that could not store its vote exits, as documented. That can take a few seconds.
            self.revive()
        ready = [node.wait_ready(READY_TIMEOUT_S) for node in victims]
        ready_s = time.monotonic()
        self._record_health(fault, numbers, links, healthy=True)
        with self._lock:
            self.busy -= set(numbers)
        self.history.add(
            "fault",
            name=fault.kind,
            nodes=numbers,
            touched=sorted({*numbers, *far}),
            begun=round(begun_s, 3),
            struck=round(struck_s, 3),
            healed=round(healed_s, 3),
            launch_s=round(launch_s, 3),
            ready_s=round(ready_s - healed_s, 3),
            ready=all(ready),
        )

    def revive(self) -> None:
        """Restart daemons that exited unexpectedly, as a service manager would, and record their exits."""
        for node in tuple(self.nodes):
            with node.lock:
                if not node.wanted or node.alive:
                    continue
                code = node.process.poll() if node.process else None
                self.history.add("exit", node=node.number, code=code, log=node.log_tail())
                node.start()
            node.wait_ready(READY_TIMEOUT_S)

    def _reserve(self, fault: Fault) -> list[FaultNode]:
        leader = self.leader() if fault.kind.endswith("_leader") else 0
        with self._lock:
            nodes = tuple(self.nodes)
            free = [node for node in nodes if node.number not in self.busy]
            if not free or (fault.kind in ALONE and len(free) < len(nodes)):
                return []
            if fault.kind == "kill_zone":
                chosen = [node for node in nodes if node.zone == nodes[fault.victims[0] % len(nodes)].zone]
            elif fault.kind in ALONE:
                chosen = list(nodes)
            else:
                first = next((node for node in nodes if node.number == leader), nodes[fault.victims[0] % len(nodes)])
                chosen = [first if first in free else free[fault.victims[1] % len(free)]]
            self.busy |= {node.number for node in chosen}
        return chosen

    def leader(self) -> int:
        """Return the Raft leader's number as reported by the first reachable node, or 0 if it is unknown."""
        for node in tuple(self.nodes):
            if not node.alive or node.paused:
                continue
            with contextlib.suppress(OSError, ValueError, KeyError, TypeError):
                leader = json.loads(node.request("GET", "/cluster/status", timeout_s=2)[1])["leader"]["tcp_addr"]
                return next((one.number for one in self.nodes if leader.startswith(one.host + ":")), 0)
        return 0

    # --- the faults

    def _links(self, fault: Fault, node: FaultNode) -> set[tuple[int, int]]:
        """Return the links between current nodes that the fault breaks."""
        victim = node.number
        others = [one.number for one in tuple(self.nodes) if one is not node]
        other = others[fault.victims[1] % len(others)]
        match fault.kind:
            case "isolate" | "isolate_leader":
                return between([victim], others)
            case "one_way":
                # Drop either all outgoing or all incoming packets of the node, with equal probability.
                return {(victim, one) if fault.amount < 0.5 else (one, victim) for one in others}
            case "link_one_way":
                return {(victim, other)}
            case "bridge" | "link":
                return between([victim], [other])
            case "loss":
                return between([victim], others)
            case _:
                return set()

    def _begin(self, fault: Fault, nodes: list[FaultNode], links: set[tuple[int, int]]) -> float:
        """Start a fault and return the time at which it took effect."""
        match fault.kind:
            case "kill" | "kill_leader" | "kill_all" | "kill_zone":
                for node in nodes:
                    node.kill()
            case "rename":
                nodes[0].kill()
                nodes[0].port = _OTHER_PORT if nodes[0].port == HTTP_PORT else HTTP_PORT
            case "reload":
                nodes[0].reload()
            case "pause" | "pause_leader":
                nodes[0].pause()
            case "power_cut" | "power_cut_all":
                return self._cut_power(nodes)
            case "isolate" | "isolate_leader" | "one_way" | "bridge":
                self.network.cut(links)
            case "link" | "link_one_way":
                self.network.block(links, reject=fault.amount > 2 / 3)
            case "loss":
                self.network.lose(links, 0.1 + 0.3 * fault.amount)
            case "delay":
                low_ms, high_ms = _DELAY_MS
                self.network.delay(nodes[0].number, low_ms + (high_ms - low_ms) * fault.amount)
            case "slow_link":
                # The delay applies either to the round trip or to each direction.
                self.network.delay(nodes[0].number, _SLOW_LINK_MS / 2 if fault.amount < 0.5 else _SLOW_LINK_MS)
            case "slow_disk":
                nodes[0].slow_syncs.start()
            case "disk_full":
                nodes[0].disk.fill()
            case "disk_stall":
                nodes[0].disk.freeze()
            case "clock":
                self.clock_stepped = True
                nodes[0].clock.shift((fault.amount - 0.5) * 2 * 300)
            case "clock_leader":
                self.clock_stepped = True
                nodes[0].clock.shift(_WRONG_YEAR_S if fault.amount < 0.75 else -_WRONG_YEAR_S)
            case "unmounted":
                nodes[0].kill()
                nodes[0].hide_data()
                nodes[0].start()
            case "rolling":
                self._roll(nodes)
        return time.monotonic()

    def _heal(self, fault: Fault, nodes: list[FaultNode], links: set[tuple[int, int]]) -> None:
        match fault.kind:
            case "kill" | "kill_leader" | "kill_all" | "kill_zone" | "rename":
                for node in nodes:
                    node.start()
            case "power_cut" | "power_cut_all":
                for node in nodes:
                    node.disk.become_copy()
                    node.start()
            case "pause" | "pause_leader":
                nodes[0].resume()
            case "isolate" | "isolate_leader" | "one_way" | "bridge" | "link" | "link_one_way" | "loss":
                self.network.heal(links)
            case "slow_disk":
                nodes[0].slow_syncs.stop()
            case "delay" | "slow_link":
                self.network.undelay(nodes[0].number)
            case "disk_full":
                nodes[0].disk.free()
            case "disk_stall":
                nodes[0].disk.thaw()
            case "clock" | "clock_leader":
                nodes[0].clock.shift(0)
            case "unmounted":
                nodes[0].kill()
                nodes[0].show_data()
                nodes[0].start()

    @staticmethod
    def _cut_power(nodes: Sequence[FaultNode]) -> float:
        """Cut the power to all ``nodes`` simultaneously, losing unsynced writes, and return the time of the cut."""
        for node in nodes:
            node.pause()
        stopped_s = time.monotonic()
        for node in nodes:
            node.disk.copy_as_after_power_cut()
        for node in nodes:
            node.kill()
        return stopped_s

    def _roll(self, nodes: Sequence[FaultNode]) -> None:
        """Perform a rolling restart, waiting for each node to become ready."""
        for node in nodes:
            self.history.add("state", node=node.number, healthy=False)
            code = node.stop()
            if code != 0:
                self.history.add("exit", node=node.number, code=code, log=node.log_tail())
            node.start()
            node.wait_ready(READY_TIMEOUT_S)
            self.history.add("state", node=node.number, healthy=True)

    # --- the health of nodes and links

    def _record_health(self, fault: Fault, victims: list[int], links: set[tuple[int, int]], *, healthy: bool) -> None:
        """Record the health of nodes or links. Clock skew and short delays do not make a node unhealthy."""
        if fault.kind in ("clock", "clock_leader", "delay", "rolling", "reload"):
            return
        for source, to in sorted(links):
            self.history.add("link", source=source, to=to, healthy=healthy)
        if not links:
            for number in victims:
                self.history.add("state", node=number, healthy=healthy)
