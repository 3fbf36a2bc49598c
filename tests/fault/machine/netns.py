"""The network under test: one namespace for each node, joined by a bridge, with the clients at the bridge.

Faults affect traffic between nodes only: clients always reach every node.
"""

from __future__ import annotations

import subprocess
import sys
import threading
from collections.abc import Iterable
from dataclasses import dataclass, field

from tests.fault.machine import delay
from tests.fault.machine.sandbox import command

_NET = "10.77.0"
_JITTER = 0.25
"""The jitter as a fraction of the delay. It causes packet reordering."""

_SERVER_PORTS = "1:32767"
"""All ports below the ephemeral range."""
_HOLD = ("-j", "NFQUEUE", "--queue-num", "0", "--queue-bypass")


def address(number: int) -> str:
    """Return the IP address of node ``number``, counting from 1."""
    return f"{_NET}.{number}"


@dataclass
class Network:
    """The links between nodes and their current faults.

    ``cuts`` holds the (from, to) pairs that drop all packets, and ``lossy`` the pairs that drop a fraction. ``slow``
    maps each node with delayed traffic to the process (delay.py) that delays it. ``blocked`` holds the pairs
    whose first node cannot connect to the second, and whether its packets are rejected instead of dropped.
    """

    nodes: int = 0
    cuts: set[tuple[int, int]] = field(default_factory=set)
    blocked: dict[tuple[int, int], bool] = field(default_factory=dict)
    lossy: dict[tuple[int, int], float] = field(default_factory=dict)
    slow: dict[int, subprocess.Popen[str]] = field(default_factory=dict)
    _lock: threading.Lock = field(default_factory=threading.Lock)

    def open(self) -> None:
        """Create the bridge; called once, inside the sandbox."""
        command("ip", "link", "set", "lo", "up")
        command("ip", "link", "add", "bridge0", "type", "bridge")
        command("ip", "address", "add", f"{_NET}.254/24", "dev", "bridge0")
        command("ip", "link", "set", "bridge0", "up")

    def add(self) -> int:
        """Create a network namespace for a node and return the node's number."""
        self.nodes += 1
        number, name = self.nodes, f"n{self.nodes}"
        command("ip", "netns", "add", name)
        command("ip", "link", "add", f"v{number}", "type", "veth", "peer", "name", "eth0", "netns", name)
        command("ip", "link", "set", f"v{number}", "master", "bridge0", "up")
        command("ip", "-n", name, "address", "add", f"{address(number)}/24", "dev", "eth0")
        command("ip", "-n", name, "link", "set", "eth0", "up")
        command("ip", "-n", name, "link", "set", "lo", "up")
        return number

    def can_delay(self) -> bool:
        """Return True if the kernel supports NFQUEUE, which is required for delays."""
        try:
            command("iptables", "-A", "OUTPUT", "-d", address(0), *_HOLD)
            command(sys.executable, "-I", "-S", delay.__file__, "0", "1", "0", data="")
        except RuntimeError:
            return False
        command("iptables", "-F", "OUTPUT")
        return True

    def inside(self, number: int) -> list[str]:
        """Return the prefix that runs a command in a node's namespace without changing its process ID."""
        return ["nsenter", f"--net=/run/netns/n{number}", "--"]

    def cut(self, pairs: Iterable[tuple[int, int]]) -> None:
        """Drop all packets from the first node of each pair to the second."""
        with self._lock:
            self.cuts |= set(pairs)
            self._apply()

    def block(self, pairs: Iterable[tuple[int, int]], *, reject: bool) -> None:
        """Break the connections from the first node of each pair to the second, as a firewall rule would.

        Unlike with ``cut``, connections in the other direction still receive their responses.
        """
        with self._lock:
            self.blocked |= dict.fromkeys(pairs, reject)
            self._apply()

    def lose(self, pairs: Iterable[tuple[int, int]], share: float) -> None:
        """Drop a random fraction ``share`` of the packets on the given links."""
        with self._lock:
            self.lossy |= dict.fromkeys(pairs, share)
            self._apply()

    def delay(self, number: int, delay_ms: float) -> None:
        """Delay all packets between a node and its peers in both directions. Raises RuntimeError without NFQUEUE."""
        jitter_ms = delay_ms * _JITTER
        holder = subprocess.Popen(
            [*self.inside(number), sys.executable, "-I", "-S", delay.__file__, "0", str(delay_ms), str(jitter_ms)],
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            text=True,
        )
        assert holder.stdout is not None
        said = holder.stdout.readline().strip()
        if said != "ready":
            self._end(holder)
            raise RuntimeError(f"packets cannot be delayed: {said}")
        with self._lock:
            self.slow[number] = holder
            self._apply()

    def undelay(self, number: int) -> None:
        """Stop delaying a node's packets."""
        with self._lock:
            holder = self.slow.pop(number, None)
            self._apply()
        if holder is not None:
            self._end(holder)

    @staticmethod
    def _end(holder: subprocess.Popen[str]) -> None:
        with holder:
            assert holder.stdin is not None
            holder.stdin.close()
            holder.wait(30)

    def heal(self, pairs: Iterable[tuple[int, int]] | None = None) -> None:
        """Heal the links in ``pairs``, or all links and delays if ``pairs`` is None."""
        if pairs is None:
            for number in list(self.slow):
                self.undelay(number)
        with self._lock:
            gone = set(pairs) if pairs is not None else self.cuts | set(self.lossy) | set(self.blocked)
            self.cuts -= gone
            self.blocked = {pair: reject for pair, reject in self.blocked.items() if pair not in gone}
            self.lossy = {pair: share for pair, share in self.lossy.items() if pair not in gone}
            self._apply()

    def _apply(self) -> None:
        for number in range(1, self.nodes + 1):
            rules = ["*filter", ":INPUT ACCEPT [0:0]", ":OUTPUT ACCEPT [0:0]"]
            rules += [f"-A INPUT -s {address(source)} -j DROP" for source, to in sorted(self.cuts) if to == number]
            for (source, to), reject in sorted(self.blocked.items()):
                if to == number:
                    action = "REJECT --reject-with tcp-reset" if reject else "DROP"
                    rules.append(f"-A INPUT -s {address(source)} -p tcp --dport {_SERVER_PORTS} -j {action}")
            for (source, to), share in sorted(self.lossy.items()):
                if to == number:
                    chance = f"-m statistic --mode random --probability {share:.3f}"
                    rules.append(f"-A INPUT -s {address(source)} {chance} -j DROP")
            if number in self.slow:
                others = [address(one) for one in range(1, self.nodes + 1) if one != number]
                hold = " ".join(_HOLD)
                rules += [f"-A {chain} {one} {hold}" for other in others for chain, one in _directions(other)]
            command(*self.inside(number), "iptables-restore", data="\n".join([*rules, "COMMIT", ""]))


def _directions(other: str) -> list[tuple[str, str]]:
    return [("INPUT", f"-s {other}"), ("OUTPUT", f"-d {other}")]


def both(pairs: Iterable[tuple[int, int]]) -> set[tuple[int, int]]:
    """Return the pairs in both directions."""
    return {pair for a, b in pairs for pair in ((a, b), (b, a))}


def between(left: Iterable[int], right: Iterable[int]) -> set[tuple[int, int]]:
    """Return all links between two groups of nodes, in both directions."""
    others = list(right)
    return both((a, b) for a in left for b in others if a != b)
