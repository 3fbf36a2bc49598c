"""Expands the variable and panel queries of a dashboard, as Grafana's InfluxQL data source does.

Grafana versions differ in how they escape a variable without an explicit format, so every variable must specify one.
"""

from __future__ import annotations

import json
import re
from typing import TYPE_CHECKING, Any, NamedTuple

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator, Mapping, Sequence
    from pathlib import Path

Ask = Callable[[str], list[dict[str, Any]]] if TYPE_CHECKING else object
"""A function that sends a query and returns the series of the result."""
_VARIABLE = re.compile(r"\$\{(\w+):(raw|regex)\}")
_SPECIAL = re.compile(r"[\\^$*+?.()|\[\]{}/]")
_UNIT_MS = {"s": 1000, "h": 3_600_000, "d": 86_400_000}


class Range(NamedTuple):
    """A panel's time range, and the GROUP BY interval that its width allows."""

    begin_ms: int
    end_ms: int
    interval: str


def load(path: Path) -> dict[str, Any]:
    dashboard: dict[str, Any] = json.loads(path.read_text(encoding="utf-8"))
    return dashboard


def expand(text: str, values: Mapping[str, Sequence[str]], shown: Range | None) -> str:
    """Return a query with its variables expanded, as Grafana would send it."""

    def of_variable(match: re.Match[str]) -> str:
        chosen = values[match[1]]
        if match[2] == "raw":
            return ",".join(chosen)
        escaped = [_SPECIAL.sub(r"\\\g<0>", value) for value in chosen]
        return escaped[0] if len(escaped) == 1 else f"({'|'.join(escaped)})"

    filled = _VARIABLE.sub(of_variable, text)
    if shown is not None:
        filled = filled.replace("$timeFilter", f"time >= {shown.begin_ms}ms and time <= {shown.end_ms}ms")
        filled = filled.replace("$__interval", shown.interval)
    assert not re.search(r"\$[\w{]", filled), f"Grafana does not fill this, or not in every version: {filled}"
    return filled


def choices(variable: dict[str, Any], values: Mapping[str, Sequence[str]], ask: Ask) -> list[str]:
    """Return the values that a user can select for a variable."""
    if variable["type"] == "textbox":
        return [variable["query"]]
    column = -1 if "TAG VALUES" in variable["query"] else 0
    found = [row[column] for series in ask(expand(variable["query"], values, None)) for row in series["values"]]
    wanted = re.compile(variable["regex"].strip("/"))
    return sorted({name for name in found if wanted.search(name)})


def variables(dashboard: dict[str, Any], ask: Ask) -> dict[str, list[str]]:
    """Return the initial value of each variable except the data source: its first choice, or all for multi-value."""
    values: dict[str, list[str]] = {}
    for variable in dashboard["templating"]["list"]:
        if variable["type"] != "datasource":
            found = choices(variable, values, ask)
            values[variable["name"]] = found if variable.get("multi") else found[:1]
    return values


def queries(
    dashboard: dict[str, Any], values: dict[str, list[str]], end_ms: int, interval: str
) -> Iterator[tuple[str, str, str]]:
    """Yield the panel title, query and alias of each query; a repeated panel appears once per value."""
    for panel in dashboard["panels"]:
        amount, unit = re.fullmatch(
            r"(?:now-)?(\d+)([shd])", panel.get("timeFrom") or dashboard["time"]["from"]
        ).groups()  # type: ignore[union-attr]
        shown = Range(end_ms - int(amount) * _UNIT_MS[unit], end_ms, interval)
        repeated = panel.get("repeat")
        for scoped in [{repeated: [value]} for value in values[repeated]] if repeated else [{}]:
            for target in panel["targets"]:
                yield panel["title"], expand(target["query"], values | scoped, shown), target["alias"]
