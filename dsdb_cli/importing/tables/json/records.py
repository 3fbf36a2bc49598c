"""Finds the records in JSON values, below any wrappers and groups. This module performs no I/O.

A path lists the keys that lead to records. Arrays do not appear in it, and ``*`` stands for the names of groups. Each
top-level value is examined on its own, so a line of JSON Lines is read in the same way in any file.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass, field, replace
from itertools import chain
from typing import Any

from dsdb_cli.importing.options import SourceOptions
from dsdb_cli.importing.tables.cells.layout import is_value
from dsdb_cli.importing.tables.json.columns import Record, Shape, leaves
from dsdb_cli.importing.tables.json.parsing import Batch
from dsdb_cli.importing.tables.json.points import from_point, is_point
from dsdb_cli.importing.tables.json.shapes import SAMPLE, from_row, is_row, table_in, unique_names, with_named_pairs
from dsdb_cli.importing.tables.json.steps import has_start_and_step, is_step_label
from dsdb_cli.importing.tables.json.time_keys import (
    has_format,
    is_date,
    is_moment,
    is_period,
    is_time,
    name_rank,
    stated_zone,
)
from dsdb_cli.importing.tables.names import unused_name
from dsdb_cli.importing.tables.rare_layouts import rare_layouts

KeyPath = tuple[str, ...]


@dataclass(slots=True)
class Part:
    """Records that were found in the same place.

    Attributes:
        path: The path of the records, relative to the value that was searched.
        records: The records.
        is_timed: Whether the records appear to have timestamps.
        shared: The members of the enclosing objects that become columns of every record.
        omitted: The members of the enclosing objects that are not imported.
        tags: The columns that hold the names of groups.
        outer_times: The columns that may hold timestamps, but not those of the records.
        zone: The time zone that an enclosing object states.
    """

    path: KeyPath
    records: list[Record]
    is_timed: bool
    shared: Record = field(default_factory=dict)
    omitted: Record = field(default_factory=dict)
    tags: tuple[str, ...] = ()
    outer_times: tuple[str, ...] = ()
    zone: str = ""


@dataclass(frozen=True, slots=True)
class _Place:
    """The position of a value: the rest of the path in -records, and whether it is inside an array or a group."""

    wanted: str | None
    is_repeated: bool

    def below(self, key: str) -> _Place | None:
        """Return the position of a member, or None if -records excludes it."""
        if self.wanted is None:
            return self
        step = "*" if self.is_group else key
        if not f"{self.wanted}.".startswith(f"{step}."):
            return None
        return _Place(self.wanted[len(step) + 1 :], self.is_repeated or self.is_group)

    @property
    def is_group(self) -> bool:
        return f"{self.wanted}.".startswith("*.")


@dataclass(slots=True)
class _Array:
    """The state of an array that may be read in several batches: its header row, and the inner arrays so far."""

    header: list[str] = field(default_factory=list)
    inner_arrays: int = 0


class RecordFinder:
    """Finds the records in the consecutive batches of one file."""

    def __init__(self, options: SourceOptions, existing_tags: Sequence[str]) -> None:
        table = options.table
        self._wanted = table.records.replace("[]", "").removeprefix(".") if table.records else None
        self._times = {name.strip().casefold() for name in table.time.split(",") if name}
        self._requested = {name.strip().casefold() for name in (*options.tags, *existing_tags, *table.types)}
        self._fields = {name.casefold() for name in (*table.types, *table.units)}
        self._names, self._detects_header = table.names, table.header != 0
        self._format = table.time_format
        self._top = _Array()
        self.unselected = 0
        """The number of array elements and top-level values that have nothing at the path in -records."""

    def parts(self, batch: Batch) -> Iterator[tuple[Part, Sequence[int]]]:
        """Yield the records of a batch, with the line on which the top-level value of each record starts."""
        place = _Place(self._wanted, batch.in_array)
        for part, index in self._elements(batch.values, place, self._top):
            yield part, batch.lines if index is None else [batch.lines[index]] * len(part.records)

    def _is_time(self, name: str, value: Any) -> bool:
        return name.casefold() in self._times or is_time(name, value) or has_format(value, self._format)

    def _table(self, shape: Shape, *path: str) -> Part:
        part = self._part(shape.records)
        part.path, part.tags = path, shape.tags
        if shape.tags and "time" in shape.records[0]:
            # The format identifies the time, so no other date replaces it.
            part.is_timed, part.outer_times = True, tuple(set(chain.from_iterable(shape.records)) - {"time"})
        return part

    def _part(self, records: list[Record]) -> Part:
        sample = records if len(records) <= SAMPLE else chain(records[:SAMPLE], records[:: len(records) // SAMPLE])
        members = chain.from_iterable(map(leaves, sample))
        return Part((), records, is_point(records[0]) or any(self._is_time(*member) for member in members))

    def _elements(self, values: list[Any], place: _Place, array: _Array) -> Iterator[tuple[Part, int | None]]:
        """Yield the records in an array, with the index of their element, or with None if each element is a record."""
        if not place.wanted and set(map(type, values)) == {dict} and self._are_plain(values, place):
            yield self._part([from_point(one) if "fields" in one else one for one in values]), None
            return
        match values:
            case [dict(metadata), [dict(), *_] as records] if place.is_repeated:
                yield from ((part, 1) for part in self._wrap(self._search(records, place), metadata, inherits=False))
                return
        if values and not place.wanted and all(map(is_row, values)) and not any(map(self._is_header, values)):
            yield self._rows(values, array.header), None
            return
        for index, value in enumerate(values):
            parts = []
            if isinstance(value, dict):
                parts = self._object(value, place, is_element=True)
            elif isinstance(value, list) and not is_row(value):
                array.inner_arrays += 1
                parts = self._inner_array(value, place, array.inner_arrays)
            elif place.wanted or value is None:
                continue
            elif not isinstance(value, list):
                parts = [Part((), [{}], False)]
            elif self._is_header(value) and (any(map(name_rank, value)) or not (array.header or index)):
                array.header = unique_names(value)
            else:
                parts = [self._rows([value], array.header)]
            self.unselected += bool(place.wanted and isinstance(value, dict) and not parts)
            yield from ((part, index) for part in parts)

    def _inner_array(self, values: list[Any], place: _Place, number: int) -> list[Part]:
        """Return the records of an array within an array, with the number of the inner array as their wrapper."""
        match values:
            case [{"entity_id": entity}, *_]:
                # The minimal form of Home Assistant's history names the entity only in the first state.
                return self._search(
                    [{"entity_id": entity, **one} if isinstance(one, dict) else one for one in values], place
                )
        parts = self._search(values, place)
        return self._wrap(parts, {"group": number}, inherits=False) if place.is_repeated else parts

    def _is_header(self, row: list[Any]) -> bool:
        return self._detects_header and all(isinstance(cell, str) and not is_value(cell) for cell in row)

    def _rows(self, rows: list[list[Any]], header: list[str]) -> Part:
        part = self._part([from_row(self._names or header, row) for row in rows])
        part.is_timed = part.is_timed or any(is_moment(row[0]) or is_moment(row[-1]) for row in rows[:SAMPLE])
        return part

    def _are_plain(self, objects: list[Record], place: _Place) -> bool:
        """Return True if no object can contain records. This is much faster than searching each object."""
        while objects:
            keys = set(chain.from_iterable(objects))
            if any(key.isdigit() or is_period(key) for key in keys):
                return False
            members = list(chain.from_iterable(map(dict.values, objects)))
            types = set(map(type, members))
            if dict in types and not place.is_repeated and any(map(_has_only_objects, objects)):
                return False
            if list in types and has_start_and_step(keys) and any(table_in(one, self._is_time) for one in objects):
                return False
            if dict in types and "dimension" in keys and any(map(rare_layouts().from_cube, objects)):
                return False
            arrays: dict[str, list[Any]] = {}
            for key, member in chain.from_iterable(map(dict.items, objects)) if list in types else ():
                if type(member) is list:
                    arrays.setdefault(key, []).extend(member)
            for key, cells in arrays.items():
                is_named = name_rank(key) or key.casefold() in (*self._times, "index", "x")
                if (cells and is_named) or {dict, list} & set(map(type, cells)) or any(map(is_date, set(cells))):
                    return False
            objects = [member for member in members if type(member) is dict] if dict in types else []
        return True

    def _search(self, value: Any, place: _Place) -> list[Part]:
        if isinstance(value, dict):
            return self._object(value, place, is_element=False)
        if not isinstance(value, list) or is_row(value):
            return []
        return [part for part, _ in self._elements(value, replace(place, is_repeated=True), _Array())]

    def _object(self, value: Record, place: _Place, *, is_element: bool) -> list[Part]:
        """Return the records in an object. If it can be either a record or a wrapper, return both readings."""
        value = with_named_pairs(value)
        if (
            place.wanted
            and all(map(is_period, value))
            and not any(map(place.below, value))
            and (outer := table_in(value, self._is_time))
        ):
            return self._search(outer.records, place)  # A path omits keys that are times, as it omits arrays.
        shape = table_in(value, self._is_time) if not place.wanted or place.wanted in value else None
        if shape and is_element and self._is_measurement(value):
            # The object is also a record, so its table is selected by the name of one of the table's members.
            key = min(value.keys() - shape.rest.keys())
            table = self._wrap([self._table(shape, key)], shape.rest, inherits=place.is_repeated)
            readings = {"": self._part([from_point(value)]), key: table[0]}
            if chosen := [part for path, part in readings.items() if place.wanted in (None, path)]:
                return chosen
        elif shape and not place.wanted:
            return self._members(shape.rest, place, [self._table(shape)])
        elif shape and place.wanted and place.wanted not in shape.rest and isinstance(value[place.wanted], list):
            # An array of a table is not read without its header or its times.
            return self._wrap([self._table(shape, place.wanted)], shape.rest, inherits=place.is_repeated)
        if not place.wanted and not place.is_repeated and (keyed := self._keyed_records(value)):
            return [keyed]
        if place.wanted == "" and not is_element and not self._is_measurement(value):
            return self._object(value, replace(place, wanted=None), is_element=True)
        parts = [] if place.wanted == "" else self._members(value, place, [])
        if place.wanted or not (is_element or place.wanted == ""):
            return parts
        own = self._part([from_point(value)])
        if any(part.is_timed for part in parts):
            return [own, *parts] if self._is_measurement(value) else parts
        return [own] if own.is_timed else [own, *parts]

    def _is_measurement(self, value: Record) -> bool:
        """Return True if an object has both a timestamp of its own and a number that is not in an array."""
        times = [key for key, member in value.items() if name_rank(key) == 2 and is_time(key, member)]
        return bool(times) and any(type(member) in (int, bytes) and key not in times for key, member in leaves(value))

    def _keyed_records(self, value: Record) -> Part | None:
        """Read ``{"id1": {"time": 0}, "id2": {"time": 1}}``, in which each member is a record."""
        if not _has_only_objects(value):
            return None
        members = list(value.values())
        times = [key for key, member in members[0].items() if self._is_time(key, member)]
        if not any(all(key in member for member in members[:SAMPLE]) for key in times):
            return None
        if any(part.is_timed for member in members[:SAMPLE] for part in self._search(member, _Place(None, True))):
            return None
        return Part((), [{**member, unused_name("key", member): key} for key, member in value.items()], True)

    def _members(self, value: Record, place: _Place, parts: list[Part]) -> list[Part]:
        """Add the records in the members of an object to ``parts``, and attach the other members to all of them."""
        found = {
            key: inner
            for key, member in value.items()
            if isinstance(member, dict | list)
            and (below := place.below(key))
            and (inner := self._search(member, below))
        }
        timed = {key: inner for key, inner in found.items() if any(part.is_timed for part in inner)}
        if place.wanted == "*":
            timed = self._without_metadata(value, timed)
        if timed or parts:
            found = timed
        rest = {key: member for key, member in value.items() if key not in found}
        is_group = place.is_group or (not parts and not any(rest.values()) and _are_alike(timed.values()))
        if is_group and not place.is_group and not place.is_repeated:
            found = {key: self._search(value[key], _Place(None, True)) or inner for key, inner in found.items()}
        for key, inner in found.items():
            taken = {name for part in inner for one in (part.shared, *part.records) for name in one} if is_group else ()
            tag = unused_name("group", taken)
            for part in inner:
                part.path = ("*" if is_group else key, *part.path)
                if is_group:
                    part.shared[tag], part.tags = key, (*part.tags, tag)
            parts += inner
        return self._wrap(parts, rest, inherits=place.is_repeated) if parts else parts

    def _without_metadata(self, value: Record, groups: dict[str, list[Part]]) -> dict[str, list[Part]]:
        """Remove the single objects, such as a range of dates, that share no field with the sets of records."""
        single = {key for key, parts in groups.items() if parts[0].records[0] is value[key]}
        if len(single) in (0, len(groups)):
            return groups
        records = (one for key in groups.keys() - single for part in groups[key] for one in part.records[:SAMPLE])
        fields = {name for one in records for name, member in one.items() if not self._is_time(name, member)}
        return {key: parts for key, parts in groups.items() if key not in single or fields & value[key].keys()}

    def _wrap(self, parts: list[Part], wrapper: Record, *, inherits: bool) -> list[Part]:
        """Attach the members of a wrapper to its records, as columns if they inherit them or a flag names them."""
        members = dict(_described(wrapper, ""))
        zone, times = stated_zone(members), {name for name, value in members.items() if self._is_time(name, value)}
        are_timed = any(part.is_timed for part in parts)
        for part in parts if members else ():
            part.zone = part.zone or zone
            taken = {*chain.from_iterable(part.records), *part.shared}
            # Records without a time of their own belong to the object that has it.
            takes_all = (inherits and not is_point(part.records[0])) or (bool(times) and not are_timed)
            for name, value in members.items():
                is_taken = name in taken or name.partition(".")[0] in taken
                is_clash = is_taken or (name in times and are_timed and name.casefold() not in self._times)
                key = unused_name(f"parent.{name}", taken) if is_clash else name
                is_wanted = key.casefold() in self._requested or key.casefold() in self._times
                is_column = is_wanted or (takes_all and (not isinstance(value, list) or len(value) <= SAMPLE))
                (part.shared if is_column else part.omitted)[key] = value
                if is_column and name in times and part.is_timed:
                    part.outer_times += (key,)
                if is_column and key.casefold() not in self._fields and is_step_label(name, value):
                    part.tags += (key,)
        return parts


def _described(wrapper: Record, parent: str) -> Iterator[tuple[str, Any]]:
    """Yield the non-empty members of a wrapper. An array of one object is flattened like the object."""
    for name, value in leaves(wrapper, parent):
        match value:
            case [dict(only)]:
                yield from _described(only, name)
            case _ if value not in (None, []):
                yield name, value


def _has_only_objects(value: Record) -> bool:
    for member in value.values():
        if type(member) is not dict:
            return False
    return len(value) > 1


def _are_alike(groups: Iterable[list[Part]]) -> bool:
    """Return True if there are several groups, and their records have the same path and mostly the same keys."""
    firsts = [next(part for part in parts if part.is_timed) for parts in groups]
    keys = [set(part.records[0]) for part in firsts]
    is_similar = all(2 * len(keys[0] & own) > min(len(keys[0]), len(own)) for own in keys)
    return len(firsts) > 1 and len({part.path for part in firsts}) == 1 and is_similar
