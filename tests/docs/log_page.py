"""Updates the lists of log events in docs/reference/log.md: ``python -m tests.docs.log_page --write``.

Event and level come from the source; the advice is written by hand in the page itself. Events that report a bug share
their advice, and are listed together.
"""

from __future__ import annotations

import argparse
import ast
import re
import sys
from pathlib import Path
from typing import NamedTuple

ROOT = Path(__file__).resolve().parents[2]
PAGE = ROOT / "docs" / "reference" / "log.md"
COMMAND = "python -m tests.docs.log_page --write"
TABLES = {"Errors": ("error", "critical"), "Warnings": ("warning",)}
"""The levels of the events in the table below each heading."""
BUGS = "Bugs"
BUG_PREFIX = "internal error"
LOGGER_FACTORIES = ("get_logger", "getLogger")
LEVELS = {"warning": "warning", "error": "error", "exception": "error", "critical": "critical"}


class Event(NamedTuple):
    """A log event of a component of the daemon, with ``…`` for the variable parts of its text."""

    component: str
    text: str
    level: str


def loggers(module: ast.Module, name: str) -> dict[str, str]:
    """Variables of a module that hold a logger, with the name of its component."""
    found = {}
    for node in ast.walk(module):
        if not (isinstance(node, ast.Assign) and isinstance(node.value, ast.Call)):
            continue
        called, target = ast.unparse(node.value.func), node.targets[0]
        if called.rpartition(".")[2] in LOGGER_FACTORIES and isinstance(target, ast.Name) and node.value.args:
            (given,) = node.value.args
            found[target.id] = given.value if isinstance(given, ast.Constant) else name
    return found


def texts_of(event: ast.expr) -> list[str]:
    """The constant part of a logged text, or of both branches of a conditional; empty for a variable."""
    match event:
        case ast.Constant(value):
            return [re.sub(r"%[sd]", "…", str(value))]
        case ast.JoinedStr(parts):
            return ["".join(str(part.value) if isinstance(part, ast.Constant) else "…" for part in parts)]
        case ast.IfExp(_, one, other):
            return texts_of(one) + texts_of(other)
    return []


def events(package: Path, levels: dict[str, str] = LEVELS) -> list[Event]:
    """The events of a package at the given levels, by default from WARNING up, each once."""
    found = set()
    for path in package.rglob("*.py"):
        source = path.read_text(encoding="utf-8")
        if not any(name in source for name in (*LOGGER_FACTORIES, "ConfigWarning")):
            continue
        module = ast.parse(source)
        known = loggers(module, ".".join(path.relative_to(package.parent).with_suffix("").parts))
        for node in ast.walk(module):
            match node:
                case ast.Call(ast.Attribute(ast.Name(logger), method), [event, *_]) if logger in known:
                    if method in levels:
                        found |= {Event(known[logger], text, levels[method]) for text in texts_of(event)}
                case ast.Call(ast.Name("ConfigWarning"), [event, *_]):
                    found |= {Event("daemon", text, "warning") for text in texts_of(event)}
    return sorted(found)


def around_rows(page: str, title: str) -> tuple[str, str, str]:
    """The text before the rows of a section's table or list, the rows, and the text after them."""
    found = re.search(rf"^## {title}\n(?:(?!## ).*\n)*?((?:(?:\| |- )`.*\n)+)", page, re.MULTILINE)
    assert found is not None, f"no events below the heading {title!r}"
    return page[: found.start(1)], found[1], page[found.end(1) :]


def advice(page: str) -> dict[str, str]:
    """The advice in the tables of the page, by event."""
    lines = [line for title in TABLES for line in around_rows(page, title)[1].splitlines()]
    rows = [re.split(r" *\| *", line.strip("| ")) for line in lines]
    return {row[0].strip("`"): row[1] if len(row) > 1 else "" for row in rows}


def renewed(page: str) -> str:
    """The page with a row for each current event, in alphabetical order; each event keeps its advice."""
    known = advice(page)
    current = sorted({(event.text.lower(), event.text, event.level) for event in events(ROOT / "dsdbd")})
    bugs = dict.fromkeys(text for _, text, _ in current if text.startswith(BUG_PREFIX))
    sections = {BUGS: [f"- `{text}`\n" for text in bugs]}
    for title, levels in TABLES.items():
        texts = [text for _, text, level in current if level in levels and text not in bugs]
        sections[title] = [f"| `{text}` | {known.get(text, '')} |\n" for text in texts]
    for title, rows in sections.items():
        before, _, after = around_rows(page, title)
        page = before + "".join(rows) + after
    return page


def main() -> None:
    """Write the page; print the events that need advice, and removed events with the advice they had."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--write", action="store_true", help=f"write {PAGE.name} instead of printing it")
    write = parser.parse_args().write
    old = PAGE.read_text(encoding="utf-8")
    new = renewed(old)
    if write:
        PAGE.write_text(new, encoding="utf-8")
    else:
        sys.stdout.write(new)
    before, after = advice(old), advice(new)
    for text, said in before.items():
        if text not in after:
            sys.stderr.write(f"no longer logged: {text}\n    {said}\n")
    for text, said in after.items():
        if not said:
            sys.stderr.write(f"needs advice: {text}\n")


if __name__ == "__main__":
    main()
