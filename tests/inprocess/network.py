"""The faults that a test has injected between nodes, and the requests that the nodes have sent to each other."""

from __future__ import annotations

import enum
import itertools
import re
from dataclasses import dataclass
from functools import cache
from pathlib import Path
from typing import TYPE_CHECKING, NamedTuple

import dsdbd

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable

    from tests.inprocess.cluster import Node

RAFT = "raft"
"""The route of Raft connections."""


class Request(NamedTuple):
    """A request between two nodes. ``route`` is its path."""

    source: Node
    target: Node
    route: str

    def matches(self, source: Node | None, target: Node | None, route: str) -> bool:
        return source in (None, self.source) and target in (None, self.target) and route in self.route


def _require_nodes(*nodes: Node | None) -> None:
    assert all(node is None or hasattr(node, "cluster") for node in nodes), f"expected nodes or None, got {nodes}"


@cache
def _known_routes() -> str:
    sources = b"".join(path.read_bytes() for path in Path(dsdbd.__file__).parent.rglob("*.py"))
    return b" ".join(re.findall(rb'"(/[\w/-]*)', sources)).decode()


def _require_route(route: str) -> None:
    is_known = route in ("", RAFT) or route.rstrip("0123456789") in _known_routes()
    assert is_known, f"no route contains {route}; see docs/development/internal-routes.md"


class Effect(enum.Enum):
    BLOCK = enum.auto()
    DROP = enum.auto()
    DELAY = enum.auto()


@dataclass(eq=False)
class Fault:
    """An injected fault. It lasts until it is healed, or until its ``with`` block ends."""

    network: Network
    effect: Effect
    applies: Callable[[Request, bool], bool]
    """Whether the fault affects a request or, if the second argument is true, its response."""
    delay_s: float = 0.0
    hits: int = 0
    """The number of times that the fault has affected a connection."""

    def heal(self) -> None:
        self.network.faults = [one for one in self.network.faults if one is not self]

    def __enter__(self) -> Fault:
        return self

    def __exit__(self, *_: object) -> None:
        self.heal()


class Network:
    """The links between the nodes of one cluster. The test itself can always reach every node.

    A fault affects the connections that ``source`` opens to ``target``; None stands for any node. ``route`` limits it
    to requests whose path contains that string. With ``responses``, requests arrive and only responses are affected.
    """

    def __init__(self) -> None:
        self.faults: list[Fault] = []
        self.requests: list[Request] = []
        """The HTTP requests that were sent, whether or not they arrived. Clear the list to start counting again."""
        self.has_encrypted_links = False

    def block(self, source: Node | None, target: Node | None, route: str = "", *, responses: bool = False) -> Fault:
        """Deliver nothing, like a link that loses all packets. As with TCP, the bytes arrive after healing."""
        _require_nodes(source, target)
        if route or responses:
            return self._add(Effect.BLOCK, source, target, route, responses)
        return self._inject(Fault(self, Effect.BLOCK, lambda request, _: request.matches(source, target, "")))

    def drop(self, source: Node | None, target: Node | None, route: str = "", *, responses: bool = False) -> Fault:
        """Discard each message and close its connection. Without a route, new connections are refused too."""
        return self._add(Effect.DROP, source, target, route, responses)

    def delay(
        self, source: Node | None, target: Node | None, seconds: float, route: str = "", *, responses: bool = False
    ) -> Fault:
        """Deliver each message late."""
        return self._add(Effect.DELAY, source, target, route, responses, seconds)

    def partition(self, *groups: Iterable[Node]) -> Fault:
        """Block all links between nodes of different groups. A node that is in no group keeps its links."""
        assert len(groups) > 1, "a partition needs at least two groups; to cut off one node, use isolate()"
        cut = {pair for sides in itertools.permutations(map(list, groups), 2) for pair in itertools.product(*sides)}
        _require_nodes(*itertools.chain(*cut))
        return self._inject(Fault(self, Effect.BLOCK, lambda request, _: request[:2] in cut))

    def isolate(self, node: Node) -> Fault:
        """Block all links of one node."""
        _require_nodes(node)
        return self._inject(Fault(self, Effect.BLOCK, lambda request, _: node in request[:2]))

    def heal(self) -> None:
        """Remove all faults."""
        self.faults = []

    def count(self, route: str = "", *, source: Node | None = None, target: Node | None = None) -> int:
        """Return the number of requests whose path contains ``route``."""
        assert not self.has_encrypted_links, "requests on encrypted links cannot be counted"
        assert route != RAFT, "only HTTP requests are counted, and Raft does not use HTTP"
        _require_route(route)
        _require_nodes(source, target)
        return sum(request.matches(source, target, route) for request in self.requests)

    def affecting(self, request: Request, is_response: bool) -> list[Fault]:
        return [
            one for one in self.faults if request.source is not request.target and one.applies(request, is_response)
        ]

    def _add(
        self,
        effect: Effect,
        source: Node | None,
        target: Node | None,
        route: str,
        responses: bool,
        delay_s: float = 0.0,
    ) -> Fault:
        assert not (route and self.has_encrypted_links), "the routes on encrypted links are not visible"
        _require_route(route)
        _require_nodes(source, target)

        def applies(request: Request, is_response: bool) -> bool:
            return is_response == responses and request.matches(source, target, route)

        return self._inject(Fault(self, effect, applies, delay_s))

    def _inject(self, fault: Fault) -> Fault:
        self.faults = [*self.faults, fault]
        return fault
