"""Extracts commands and settings from the pages of the manual, so that tests run them as they are written."""

from __future__ import annotations

import re
import textwrap
from pathlib import Path

_DOCS = Path(__file__).resolve().parents[3] / "docs"
_BLOCK = re.compile(r"^( *)```\w*\n(.*?)^\1```$", re.MULTILINE | re.DOTALL)
_SPAN = re.compile(r"`([^`]+)`")


def block(page: str, marker: str) -> str:
    """Return the first code block of a page that contains ``marker``."""
    return _first(page, marker, _blocks(page))


def command(page: str, marker: str) -> str:
    """Return the first line of a code block, otherwise the first inline code, that contains ``marker``."""
    lines = [line.removeprefix("$ ") for found in _blocks(page) for line in found.splitlines()]
    spans = [" ".join(span.split()) for span in _SPAN.findall(_BLOCK.sub("", _text(page)))]
    return _first(page, marker, [*lines, *spans])


def fill(text: str, values: dict[str, str]) -> str:
    """Replace the example values in a command, which a reader would also replace. Each one must occur."""
    for example, value in values.items():
        assert example in text, f"the manual no longer has {example!r} in:\n{text}"
        text = text.replace(example, value)
    return text


def _text(page: str) -> str:
    return (_DOCS / f"{page}.md").read_text(encoding="utf-8")


def _blocks(page: str) -> list[str]:
    return [textwrap.dedent(found[2]) for found in _BLOCK.finditer(_text(page))]


def _first(page: str, marker: str, candidates: list[str]) -> str:
    found = next((one for one in candidates if marker in one), None)
    assert found is not None, f"docs/{page}.md has no code with {marker!r}"
    return found
