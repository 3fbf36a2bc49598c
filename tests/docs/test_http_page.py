"""Tests that the HTTP reference has every route, and every error code with its status."""

from __future__ import annotations

import importlib
import pkgutil
import re
from pathlib import Path

import pytest

import dsdbd
from dsdbd.errors import DSDBError, StartError

ROOT = Path(__file__).parents[2]
PAGE = (ROOT / "docs" / "reference" / "http.md").read_text()
ROUTE_PAGES = ("reference/http.md", "reference/http-cluster.md", "development/internal-routes.md")
ROUTE = re.compile(r'web\.(get|post|options)\(\s*"([^"]+)"')


def classes(root: type[DSDBError]) -> list[type[DSDBError]]:
    return [root, *(found for child in root.__subclasses__() for found in classes(child))]


# Modules define errors of their own.
for _module in pkgutil.walk_packages(dsdbd.__path__, "dsdbd."):
    if not _module.name.endswith("__main__"):
        importlib.import_module(_module.name)

# Only the daemon's errors can appear in an HTTP response.
KINDS = {kind for kind in classes(DSDBError) if kind.__module__.startswith("dsdbd.")}


@pytest.mark.parametrize("kind", sorted(KINDS, key=lambda kind: kind.__name__))
def test_page_names_code_and_status(kind: type[DSDBError]) -> None:
    if issubclass(kind, StartError):
        assert f"`{kind.code}`" in PAGE
    else:
        assert f"| `{kind.code}` | {kind.http_status} |" in PAGE


def test_page_names_every_route() -> None:
    listed = "".join((ROOT / "docs" / name).read_text() for name in ROUTE_PAGES)
    found = 0
    for path in (ROOT / "dsdbd" / "http").rglob("*.py"):
        for method, route in ROUTE.findall(path.read_text()):
            found += 1
            named = re.sub(r":[^{}]*(\{[^}]*\})?", "", route)
            pattern = rf"`[^`]*\b{method.upper()}\b[^|]*{re.escape(named)}`"
            assert re.search(pattern, listed), f"{method.upper()} {route} of {path.name}"
    assert found > 20
