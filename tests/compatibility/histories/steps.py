"""The steps of a history, and their outcomes."""

from __future__ import annotations

from dataclasses import dataclass, field
from typing import Any

from tests.live.released import RELEASES


@dataclass(frozen=True)
class Step:
    """A request, a command or a restart. ``kind`` names a method of ``Player``, and ``data`` is its further input.

    ``rule`` says what this version must return if the release returned a result:

    - ``same``: that result.
    - ``stored``: that result if it reads the release's summaries, and any result if it reads its own.
    - ``estimate``: that result if the release gave no warning, and otherwise any result.

    If ``readings`` has pairs of a time and a value, the rows of an InfluxQL result must be among them.
    """

    kind: str
    text: str = ""
    params: dict[str, str] = field(default_factory=dict)
    data: Any = None
    rule: str = "same"
    readings: frozenset[tuple[int, Any]] | None = None

    @property
    def is_read(self) -> bool:
        return self.kind in ("influxql", "sql", "promql", "remote_read", "export", "parquet")

    def __str__(self) -> str:
        params = " ".join(f"{name}={value}" for name, value in self.params.items())
        return f"{self.kind} {self.text}".rstrip() + (f" [{params}]" if params else "")


@dataclass(frozen=True)
class Outcome:
    """A response without its wording. In ``value``, a table is a dictionary with the keys ``columns`` and ``rows``."""

    value: Any = None
    error: str = ""
    has_warning: bool = False


def is_at_least(release: str, first: str) -> bool:
    return list(RELEASES).index(release) >= list(RELEASES).index(first)


def write(lines: list[str] | tuple[str, ...], **params: str) -> Step:
    return Step("write", f"{len(lines)} lines, such as {lines[0][:100]!r}", params, lines)
