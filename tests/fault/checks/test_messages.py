"""The messages, health checks and counters that the checkers rely on exist in the product."""

from __future__ import annotations

import ast
import re
from collections.abc import Iterator
from functools import cache

import pytest

from tests.fault.checks import health
from tests.fault.checks.messages import MESSAGES
from tests.fault.machine.sandbox import ROOT
from tests.fault.nodes.cluster import COUNTERS

pytestmark = pytest.mark.slow  # The tests parse all of the product's source.

_LEAST_CHARACTERS = 10
"""A template with less literal text, such as ``{address}: {problem}``, would match any message."""
_PREFIX = re.compile(r"(\w+: )?(10\.77\.0\.\d:8088: )?")
"""The check name and node address that precede a message."""
_VALUE = "\0"


@cache
def templates() -> frozenset[str]:
    """Return every string in the product's source, with ``_VALUE`` for each interpolated value."""
    return frozenset(text for path in (ROOT / "dsdbd").rglob("*.py") for text in _texts(ast.parse(path.read_text())))


def _texts(tree: ast.Module) -> Iterator[str]:
    for node in ast.walk(tree):
        if isinstance(node, ast.JoinedStr):
            yield "".join(str(one.value) if isinstance(one, ast.Constant) else _VALUE for one in node.values)
        elif isinstance(node, ast.Constant) and isinstance(node.value, str):
            yield node.value


def is_of_the_product(message: str) -> bool:
    text = message[_PREFIX.match(message).end() :]  # type: ignore[union-attr]
    return any(_could_make(template, text) for template in templates())


def _could_make(template: str, text: str) -> bool:
    parts = template.split(_VALUE)
    if sum(map(len, parts)) < _LEAST_CHARACTERS or not all(part in text for part in parts):
        return False
    return re.match(".+".join(map(re.escape, parts)), text) is not None


@pytest.mark.parametrize("message", MESSAGES)
def test_sample_messages_exist_in_product(message: str) -> None:
    assert is_of_the_product(message)


def test_reworded_message_is_detected() -> None:
    assert not is_of_the_product("network: 10.77.0.3:8088: the link is too slow for packets")


@pytest.mark.parametrize(
    "part",
    [*health.NO_LEADER, health.COPY_BLOCKED, health.OTHER_OWNERS_DOWN, *health.LINK_PROBLEMS, *health.WRITE_BACKLOG],
)
def test_checker_fragments_exist_in_product_messages(part: str) -> None:
    assert any(part in template for template in templates())


@pytest.mark.parametrize("name", [*health.DISK_CHECKS, health.PARTITION_CHECK, "clock"])
def test_health_check_names_exist_in_product(name: str) -> None:
    assert name in templates()


@pytest.mark.parametrize("name", [name for names in COUNTERS.values() for name in names])
def test_each_counter_of_the_sampler_exists(name: str) -> None:
    assert name in templates()
