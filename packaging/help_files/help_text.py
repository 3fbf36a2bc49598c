"""Splits a help text into paragraphs and list entries."""

from __future__ import annotations

import re
from dataclasses import dataclass

_MIN_DESCRIPTION_INDENT = 12


@dataclass
class Block:
    """A list entry. A paragraph has no ``term``, and a synopsis or example has no ``text``."""

    term: str
    text: str


def blocks(help_text: str) -> list[Block]:
    """Return the blocks of a help text. An entry is indented, and at least two spaces precede its description."""
    found: list[Block] = []
    in_paragraph = False
    for line in help_text.splitlines():
        text = line.strip()
        indent = len(line) - len(line.lstrip())
        if not text or text.lower().startswith("usage"):
            in_paragraph = False
            continue
        if indent >= _MIN_DESCRIPTION_INDENT or (in_paragraph and not indent and not text.startswith("Exit status")):
            found[-1].text = f"{found[-1].text} {text}".strip()
        elif indent and text.startswith("["):
            found[-1].term += f" {text}"
        elif indent:
            term, *description = re.split(r" {2,}", text)
            found.append(Block(term, " ".join(description)))
        else:
            found.append(Block("", text))
        in_paragraph = not indent
    return found
