"""Compares the failures of a release's tests with the ``[[test]]`` entries of ``accepted.toml``."""

from __future__ import annotations

from collections.abc import Mapping, Sequence

from tests.compatibility.suites.selection import matches


def explains(entry: dict, test: str, failure: str) -> bool:
    """Return whether an entry names a test, and has a part of its failure message."""
    return "now" in entry and matches(test, entry["tests"]) and entry["now"] in failure


def unused(entries: Sequence[dict], used: Mapping[str, set[int]], *, is_complete: bool) -> list[str]:
    """Return the patterns that no test has needed. ``used`` has the indices of the entries that each test needed.

    After an incomplete run, only the patterns that name exactly one of the tests that ran can be judged.
    """
    return [
        pattern
        for index, entry in enumerate(entries)
        for pattern in entry["tests"]
        if (is_complete or pattern in used)
        and not any(index in indices and matches(test, [pattern]) for test, indices in used.items())
    ]
