"""A browser and a tab for all tests of a process."""

from __future__ import annotations

from typing import TYPE_CHECKING

import pytest

from tests.helpers.browser import PROGRAM, Browser
from tests.helpers.tools import require

if TYPE_CHECKING:
    from collections.abc import Iterator

    from tests.helpers.browser import Page


@pytest.fixture(scope="package")
def browser() -> Iterator[Browser]:
    if PROGRAM is None:
        require("chromium")
    made = Browser()
    yield made
    made.close()


@pytest.fixture(scope="package")
def idle_tabs() -> list[Page]:
    """The tabs that tests can reuse, because opening a tab costs Chromium more than a second of CPU time."""
    return []


@pytest.fixture
def page(browser: Browser, idle_tabs: list[Page]) -> Iterator[Page]:
    """A blank tab without stored data; any JavaScript or console error in it fails the test."""
    tab = idle_tabs.pop() if idle_tabs else browser.new_page()
    yield tab
    tab.js("if (location.protocol === 'http:') { localStorage.clear(); sessionStorage.clear(); }")
    tab.open("about:blank")
    problems, tab.problems = tab.problems, []
    idle_tabs.append(tab)
    assert problems == []
