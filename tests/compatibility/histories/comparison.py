"""Decides whether this version's outcome of a step is compatible with a release's outcome."""

from __future__ import annotations

import json
import math
import re
from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    from collections.abc import Iterator

    from tests.compatibility.histories.steps import Outcome, Step

_TOLERANCE = 1e-9
"""Versions may add floats in a different order."""


def differences(step: Step, released: Outcome, found: Outcome, *, has_released_files: bool) -> list[str]:
    """Describe each difference from a successful outcome in one line. See ``Step.rule``."""
    if found.error:
        return [f"fails: {found.error}"]
    is_exact = {"same": True, "stored": has_released_files, "estimate": not released.has_warning}[step.rule]
    if is_exact:
        lines = list(_compare(released.value, found.value, "result"))
    else:
        lines = ["returns no values"] if _has_values(released.value) and not _has_values(found.value) else []
    if step.readings is not None:
        rows = (tuple(row) for table in found.value for row in table["rows"])
        lines += [f"was never written: {shown(row)}" for row in rows if row not in step.readings][:1]
    return lines


def is_match(entry: dict[str, Any], step: Step, difference: str) -> bool:
    """Return True if an entry of ``accepted.toml`` covers one difference."""
    return bool(re.search(entry["step"], str(step)) and re.search(entry["difference"], difference))


def shown(value: Any, length: int = 200) -> str:
    text = json.dumps(value, ensure_ascii=False, default=str)
    return text if len(text) <= length else f"{text[:length]}… ({len(text)} characters)"


def _compare(old: Any, new: Any, path: str) -> Iterator[str]:
    if old == new and repr(old) == repr(new):  # True equals 1
        return
    if isinstance(old, dict) and isinstance(new, dict):
        if "columns" in old:
            old, new = _project(old, old["columns"]), _project(new, old["columns"])
            if old["columns"] == new["columns"] and len(old["rows"]) == len(new["rows"]):
                for number, rows in enumerate(zip(old.pop("rows"), new["rows"], strict=True)):
                    for name, *cells in zip(old["columns"], *rows, strict=True):
                        yield from _compare(*cells, f"{path}.rows[{number}].{name}")
        for key in old:
            if key in new:
                yield from _compare(old[key], new[key], f"{path}.{key}")
            else:
                yield f"{path}.{key}: is missing"
    elif isinstance(old, list | tuple) and isinstance(new, list | tuple):
        if len(old) == len(new):
            for number, pair in enumerate(zip(old, new, strict=True)):
                yield from _compare(*pair, f"{path}[{number}]")
        else:
            pairs = enumerate(zip(old, new, strict=False))
            first = next((number for number, pair in pairs if any(_compare(*pair, ""))), min(len(old), len(new)))
            rest = f"{shown(old[first : first + 2])} is now {shown(new[first : first + 2])}"
            yield f"{path}: {len(old)} items are now {len(new)}; from item {first}, {rest}"
    elif not _is_same_number(old, new):
        yield f"{path}: {shown(old)} is now {shown(new)}"


def _is_same_number(old: Any, new: Any) -> bool:
    if not {type(old), type(new)} <= {int, float} or (type(old) is type(new) is int and old != new):
        return False
    return (math.isnan(old) and math.isnan(new)) or math.isclose(old, new, rel_tol=_TOLERANCE, abs_tol=_TOLERANCE)


def _project(table: dict[str, Any], names: list[str]) -> dict[str, Any]:
    """Remove the additional columns, and sort the rows unless their order is defined."""
    columns, rows = table["columns"], table["rows"]
    if len(columns) > len(names):
        kept = [number for number, name in enumerate(columns) if name in names]
        columns, rows = [columns[number] for number in kept], [[row[number] for number in kept] for row in rows]
    if not table["is_ordered"]:
        rows = sorted(rows, key=lambda row: [f"{one:.9g}" if isinstance(one, float) else str(one) for one in row])
    return table | {"columns": columns, "rows": rows}


def _has_values(value: Any) -> bool:
    """Return True if a result has a sample, or a value other than a time."""
    if isinstance(value, list):
        return any(map(_has_values, value))
    if "rows" in value:
        pairs = (pair for row in value["rows"] for pair in zip(value["columns"], row, strict=True))
        return any(name != "time" and cell is not None for name, cell in pairs)
    return bool(value.get("series", value))
