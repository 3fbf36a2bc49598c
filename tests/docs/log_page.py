"""Updates the table of log events in docs/reference/log.md: ``python -m tests.docs.log_page --write``.

Component, event and level come from the source; the advice is written by hand in the page itself.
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
TABLE_HEAD = "| Component | Event | Level | Action |\n| --- | --- | --- | --- |\n"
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


def around_rows(page: str) -> tuple[str, str, str]:
    """The text before the rows of the table, the rows, and the sections after them."""
    before, head, rest = page.partition(TABLE_HEAD)
    rows, heading, after = rest.partition("\n## ")
    return before + head, rows, heading + after


def advice(page: str) -> dict[tuple[str, str], str]:
    """The advice on the page by component and event."""
    rows = [re.split(r" *\| *", line.strip("| ")) for line in around_rows(page)[1].splitlines()]
    return {(row[0].strip("`"), row[1].strip("`")): row[3] if len(row) > 3 else "" for row in rows if len(row) > 2}


def renewed(page: str) -> str:
    """The page with a row for each current event; each event keeps its advice."""
    known = advice(page)
    rows = [
        f"| `{event.component}` | `{event.text}` | {event.level} | {known.get(event[:2], '')} |\n"
        for event in events(ROOT / "dsdbd")
    ]
    before, _, after = around_rows(page)
    return before + "".join(rows) + after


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
    for (component, text), said in before.items():
        if (component, text) not in after:
            sys.stderr.write(f"no longer logged: {component}: {text}\n    {said}\n")
    for (component, text), said in after.items():
        if not said:
            sys.stderr.write(f"needs advice: {component}: {text}\n")


if __name__ == "__main__":
    main()
