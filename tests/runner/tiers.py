"""A pytest plugin that keeps each tier, ``-m slow`` and ``-m 'not slow'``, from importing the other tier's modules.

The decision is based on the text of a module. At least one tier imports each module, and that tier checks that the
other tier does not overlook any of its tests.

``@pytest.mark.slow_except(name=[values], ...)`` divides a parametrized test between the tiers. A case is fast only if
each named parameter has one of the listed values.
"""

from __future__ import annotations

import functools
import re
from collections.abc import Generator
from pathlib import Path

import pytest

FAST, SLOW = "not slow", "slow"
_SLOW_MODULE = re.compile(r"^pytestmark = (\[[^\]]*)?pytest\.mark\.slow\b", re.MULTILINE)


@functools.cache
def _tiers(module: Path) -> set[str]:
    text = module.read_text(encoding="utf-8")
    if _SLOW_MODULE.search(text):
        return {SLOW}
    return {FAST, SLOW} if "mark.slow" in text else {FAST}


def pytest_configure(config: pytest.Config) -> None:
    config.addinivalue_line("markers", "slow_except(**values): the cases with other parameter values are slow")


@pytest.hookimpl(wrapper=True)
def pytest_pycollect_makeitem() -> Generator[None, object, object]:
    made = yield
    if isinstance(made, list) and made and (mark := made[0].get_closest_marker("slow_except")):
        for name, values in mark.kwargs.items():
            known = [case.callspec.params[name] for case in made]
            if unknown := [value for value in values if value not in known]:
                pytest.fail(f"slow_except of {made[0].originalname}: {name} is never {unknown[0]!r}", pytrace=False)
        for case in made:
            if any(case.callspec.params[name] not in values for name, values in mark.kwargs.items()):
                case.add_marker(pytest.mark.slow)
    return made


def pytest_ignore_collect(collection_path: Path, config: pytest.Config) -> bool | None:
    tier = config.option.markexpr
    if tier in (FAST, SLOW) and collection_path.match("test_*.py") and tier not in _tiers(collection_path):
        return True
    return None


@pytest.hookimpl(wrapper=True)
def pytest_collection_modifyitems(items: list[pytest.Item]) -> Generator[None]:
    """Keep the tests that their own tier would overlook, so that they fail instead of never running."""
    collected = list(items)
    yield
    items += [item for item in collected if _is_overlooked(item) and item not in items]


def pytest_runtest_setup(item: pytest.Item) -> None:
    if _is_overlooked(item):
        pytest.fail(f"no tier runs this test: write `pytest.mark.slow` in {item.path.name} itself", pytrace=False)


def _is_overlooked(item: pytest.Item) -> bool:
    tier = SLOW if item.get_closest_marker("slow") else FAST
    return tier not in _tiers(item.path) and item.path.name.startswith("test_")
