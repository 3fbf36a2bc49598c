"""Decides which tests of a release check external behaviour, by the rules in ``selection.toml``."""

from __future__ import annotations

import fnmatch
import functools
import inspect
import re
import sys
import tomllib
from collections.abc import Callable, Iterable
from pathlib import Path

SELECTION = tomllib.loads(Path(__file__).with_name("selection.toml").read_text())


def matches(test: str, patterns: Iterable[str]) -> bool:
    """Return whether a pattern names a test, its function, its file or one of its directories. ``*`` is a wildcard."""
    return any(re.match(_expression(pattern), test) for pattern in patterns)


@functools.cache
def _expression(pattern: str) -> str:
    return fnmatch.translate(pattern.replace("[", "[[]")).removesuffix(r"\Z") + r"(\Z|[/:\[])"


def is_in_scope(path: str) -> bool:
    """Return whether a test module is worth importing."""
    excluded = [pattern for rule in SELECTION["exclude"] for pattern in rule.get("tests", ())]
    return matches(path, SELECTION["include"]) and not matches(path, excluded)


def exclusion(test: str, source: str) -> str | None:
    """Return the reason for not running a test, given its source and that of its fixtures and helpers."""
    for rule in SELECTION["exclude"]:
        if matches(test, rule.get("tests", ())) or ("source" in rule and re.search(rule["source"], source)):
            return rule["reason"]
    return None if re.search(SELECTION["programs"], source) else "They use neither a program nor the Python client."


def source_of(functions: Iterable[Callable], is_helper: Callable[[str], bool]) -> str:
    """Return the source of the functions, and of the functions and classes in helper files that they use."""
    seen, pending = {}, list(functions)
    while pending:
        one = inspect.unwrap(pending.pop())
        module = sys.modules.get(one.__module__)
        if one in seen or not is_helper(getattr(module, "__file__", None) or ""):
            continue
        seen[one], names = _read(one)
        scopes = [vars(module)]
        scopes += [vars(used) for name in names if inspect.ismodule(used := scopes[0].get(name))]
        used = (scope[name] for scope in scopes for name in names & scope.keys())
        pending += [found for found in used if inspect.isfunction(found) or inspect.isclass(found)]
    return "\n".join(seen.values())


@functools.cache
def _read(definition: Callable) -> tuple[str, set[str]]:
    if inspect.isclass(definition):  # inspect would parse the whole file for each class
        text = inspect.getsource(sys.modules[definition.__module__])
        found = re.search(rf"(?ms)^class {definition.__name__}\b.*?(?=^[^\s)]|\Z)", text)
        source = found[0] if found else ""
    else:
        source = inspect.getsource(definition)
    return source, set(re.findall(r"\w+", source))
