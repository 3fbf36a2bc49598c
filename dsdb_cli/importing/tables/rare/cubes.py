"""Converts statistical data, whose values refer to their dimensions by position. This module performs no I/O."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable
from itertools import repeat
from math import prod
from typing import Any

from dsdb_cli.importing.tables.json.columns import Record, Shape, ShapeError
from dsdb_cli.importing.tables.json.time_keys import is_period, name_rank
from dsdb_cli.importing.tables.names import unused_name


def from_cube(value: Record) -> Shape | None:
    """Convert JSON-stat or SDMX-JSON of version 1 or 2. The dimensions other than the time are tags."""
    match value:
        case {"dimension": dict(), "value": list() | dict()} if {"id", "size"} <= {*value, *value["dimension"]}:
            name, convert = "JSON-stat", _json_stat
        case {"dataSets": list()} if value.keys() & {"structure", "structures"}:
            name, convert = "SDMX", _sdmx
        case _:
            return None
    try:
        shape = convert(value)
    except (LookupError, TypeError, ValueError, AttributeError, ZeroDivisionError):
        raise ShapeError(f"the values of the {name} dataset do not match its dimensions") from None
    if not shape.records:
        raise ShapeError(f"the {name} dataset has no values")
    return shape


def _json_stat(dataset: Record, /) -> Shape:
    layout = dataset if "size" in dataset else dataset["dimension"]
    times = (layout.get("role") or {}).get("time") or [name for name in layout["id"] if name_rank(name)]
    axes: dict[str, list[str]] = {}
    for name in layout["id"]:
        category = dataset["dimension"][name]["category"]
        index, labels = category.get("index") or list(category["label"]), category.get("label", {})
        codes = sorted(index, key=index.__getitem__) if isinstance(index, dict) else index
        if name in times[:1]:
            axes["time"] = [label if is_period(label := labels.get(code, code)) else code for code in codes]
        else:
            axes[unused_name(name, {"time", "value", "status", *axes})] = codes
    sizes, values, status = list(map(len, axes.values())), dataset["value"], dataset.get("status")
    if sizes != list(map(int, layout["size"])) or (isinstance(values, list) and len(values) != prod(sizes)):
        raise ValueError
    records = []
    for key, value in values.items() if isinstance(values, dict) else enumerate(values):
        record, position = {"value": value, "status": _status(status, int(key))}, int(key)
        for name, codes in reversed(axes.items()):
            position, own = divmod(position, len(codes))
            record[name] = codes[own]
        if position:
            raise ValueError
        records.append({name: cell for name, cell in record.items() if cell is not None})
    rest: Record = {key: dataset[key] for key in ("label", "source") if key in dataset}
    return Shape(records, rest, tuple(name for name in axes if name != "time"))


def _status(status: Any, position: int) -> Any:
    if isinstance(status, list) and status:
        return status[position if len(status) > 1 else 0]
    return status.get(str(position)) if isinstance(status, dict) else status


def _sdmx(message: Record, /) -> Shape:
    records: list[Record] = []
    tags: dict[str, None] = {}
    rest: Record = {}
    for dataset in message["dataSets"]:
        if dataset.get("action") == "Delete":
            raise ShapeError("the SDMX message deletes observations. Download the complete data instead of its changes")
        structure = message.get("structure") or message["structures"][dataset.get("structure", 0)]
        dimensions, attributes = (
            defaultdict(list, {level.lower(): found for level, found in structure.get(key, {}).items()})
            for key in ("dimensions", "attributes")
        )
        measures = structure.get("measures", {}).get("observation") or [{"id": "OBS_VALUE"}]
        tags |= {one["id"]: None for level in dimensions.values() for one in level if one["id"] != "TIME_PERIOD"}
        rest |= {one["id"]: one["id"] for one in attributes["dimensiongroup"]}
        shared = _decoded(dimensions["dataset"], repeat(0)) | _decoded(attributes["dataset"], dataset.get("attributes"))
        for key, series in (dataset.get("series") or {"": {"observations": dataset.get("observations", {})}}).items():
            own = shared | _decoded(attributes["series"], series.get("attributes"))
            for position, cells in series.get("observations", {}).items():
                axes, indexes = (
                    dimensions["series"] + dimensions["observation"],
                    f"{key}:{position}".strip(":").split(":"),
                )
                if len(axes) != len(indexes):
                    raise ValueError
                record = own | _decoded(axes, map(int, indexes)) | _decoded(measures + attributes["observation"], cells)
                records.append({"time" if name == "TIME_PERIOD" else name: cell for name, cell in record.items()})
    return Shape(records, rest, tuple(tags))


def _decoded(components: list[Record], cells: Iterable[Any] | None) -> Record:
    """Name the cells of SDMX. A cell is a position if its component lists values, and otherwise the value itself."""
    found = {one["id"]: one["default"] for one in components if "default" in one}
    for one, cell in zip(components, cells or (), strict=False):
        if type(cell) is int and one.get("values"):
            entry = one["values"][cell] or {}
            found[one["id"]] = next((entry[key] for key in ("id", "value", "values", "name") if key in entry), None)
        elif cell is not None:
            found[one["id"]] = cell
    return found
