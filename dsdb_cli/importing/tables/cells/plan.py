"""Assigns a role to each column of a header: time, tag or field. This module performs no I/O."""

from __future__ import annotations

import re
from collections.abc import Callable, Iterator, Sequence
from functools import partial
from typing import Any

import numpy as np
import pyarrow as pa
import pyarrow.compute as pc

from dsdb_cli.importing.options import SourceOptions
from dsdb_cli.importing.source import NoTimeSeries, SourceError
from dsdb_cli.importing.table_options import TableOptions
from dsdb_cli.importing.tables.arrays import NO_STRING, matches
from dsdb_cli.importing.tables.cells.blocks import Block, CellReader
from dsdb_cli.importing.tables.flags import Setting
from dsdb_cli.importing.tables.names import existing_tags, find_columns, require_columns, unused_name, usable_key
from dsdb_cli.importing.tables.sparse import dense
from dsdb_cli.importing.tables.times.column_finder import TimeColumnFinder
from dsdb_cli.importing.tables.times.columns import ZONED_MIDNIGHT, TimeColumns
from dsdb_cli.importing.tables.times.patterns import are_dates
from dsdbd.model.columns import Bools
from dsdbd.text.spreadsheet_cells import unescape, unescape_text

_SAMPLE_ROWS = 2_000
_PANDAS_PLACEHOLDER = re.compile(r"Unnamed: \d+")


def are_periods(cells: Any) -> Bools:
    """Return a mask of the cells that are dates or years."""
    found: Bools = are_dates(cells) | matches(cells, r"^(?:1[7-9]|2[01])\d\d$")
    return found


def split_tags(texts: Any) -> dict[str, Any]:
    """Split a column of tag sets such as ``host=a,region=eu`` into one column per tag key."""
    encoded = texts.dictionary_encode()
    distinct = [dict(_pairs(text)) for text in encoded.dictionary.to_pylist()]
    keys = sorted({key for tags in distinct for key in tags})
    return {key: pa.array([tags.get(key) for tags in distinct], pa.string()).take(encoded.indices) for key in keys}


def _pairs(text: str) -> list[tuple[str, str]]:
    """Parse a tag set that uses line protocol escapes into (key, value) pairs."""
    pairs, key, part = [], "", ""
    letters = iter(f"{text},")
    for letter in letters:
        if letter == "\\":
            following = next(letters)
            part += following if following in ",= " else letter + following
        elif letter == "=" and not key:
            key, part = part, ""
        elif letter == ",":
            if key:
                pairs.append((key, part))
            elif pairs:
                # The influx shell does not escape commas in values.
                pairs[-1] = pairs[-1][0], f"{pairs[-1][1]},{part}"
            key, part = "", ""
        else:
            part += letter
    return pairs


class HeaderPlan:
    """The roles of the columns under one header. A file that contains several tables has several headers.

    Attributes:
        names: A unique name for each column.
        renamed: The original name of each column that had to be renamed.
        time: The timestamp columns.
        time_names: Their names.
        has_zoned_dates: Whether the first timestamps are all midnight with a UTC offset.
        tags: The position of each tag column.
        fields: The position of each other column.
        existing_tags: For each measurement so far, the keys of ``fields`` that are tags in the target.
        is_influx: Whether this is a result from InfluxDB, in which the first column holds the measurement.
        index: The generated name of the first column if it is unnamed in the file, because it may be a row index.
    """

    def __init__(self, reader: CellReader, block: Block, options: SourceOptions, own_tags: Sequence[str]) -> None:
        self._options = options
        self._measurement = options.measurement or reader.measurement
        self._has_given_measurement = bool(options.measurement)
        self._missing = pa.array(options.table.missing, pa.string())
        original = plain_names(block.names)
        self.is_influx = original[:2] == ["name", "time"] or original[:3] == ["name", "tags", "time"]
        self.is_influx |= block.tags is not None
        self.names = unique_names(original)
        self.time = self._find_time(reader, block, options, [not name for name in original])
        self.time_names = tuple(self.names[position] for position in self.time.positions)
        dates = block.columns[self.time.positions[0]].slice(0, _SAMPLE_ROWS)
        self.has_zoned_dates = len(self.time_names) == 1 and bool(matches(dates, ZONED_MIDNIGHT).all())
        self._packed_tags = 1 if self.is_influx and original[1] == "tags" else None
        packed = () if self._packed_tags is None else split_tags(unescape(dense(block.columns[self._packed_tags])))
        self._declared_tags = set(packed)
        taken = {*self.time.positions, *([0, self._packed_tags] if self.is_influx else [])}
        if block.names == reader.layout.names and not self.is_influx:
            self._keep_former_names(reader.layout.former_names, block)
        self.existing_tags: dict[str, list[str]] = {}
        tags = find_columns(self.names, [*options.tags, *own_tags, *(block.tags or ())])[0]
        self.tags: dict[str, int] = {}
        self.fields: dict[str, int] = {}
        self.renamed: dict[str, str] = {}
        self.index = "" if original[0] or 0 in taken or not block.header_line else self.names[0]
        for position, name in enumerate(self.names):
            if position not in taken:
                key = usable_key(name, self.names)
                (self.tags if position in tags else self.fields)[key] = position
                if original[position] and key != original[position]:
                    self.renamed[key] = original[position]

    def _keep_former_names(self, former: Sequence[str], block: Block) -> None:
        """Name the columns as version 0.3.0 did, if the flags or the target use those names and not the current."""
        old = unique_names(plain_names([*former, *[""] * len(self.names)][: len(self.names)]))
        changed = [at for at, name in enumerate(self.names) if name != old[at] and at not in self.time.positions]
        if not former or not changed:
            return
        table, measurement = self._options.table, self._measurement

        def is_listed(name: str) -> bool:
            return bool(find_columns([name], [*self._options.tags, *table.types, *table.units])[0])

        def is_stored(name: str) -> bool:
            target = table.target
            return target is not None and (
                bool(target.types(measurement, name)) or name in target.tag_keys(measurement)
            )

        if any(is_listed(name) or is_stored(name) for name in {self.names[at] for at in changed} - set(old)):
            return
        # A column without values has no field, and a single field such as "temp" can come from another table.
        stored = [is_stored(old[at]) for at in changed if is_stored(old[at]) or matches(block.columns[at], r"\d").any()]
        if 2 * sum(stored) > len(stored) or any(map(is_listed, {old[at] for at in changed} - set(self.names))):
            for at in changed:
                self.names[at] = old[at]

    def _find_time(self, reader: CellReader, block: Block, options: SourceOptions, unnamed: list[bool]) -> TimeColumns:
        table = options.table
        if self.is_influx and not table.time:
            return TimeColumns(((2 if self.names[1] == "tags" else 1, "date"),))
        place = f"{reader.prefix}{max(1, block.header_line)}"
        sample = [cells.slice(0, _SAMPLE_ROWS) for cells in block.columns]
        for position in () if table.time else block.inherited:
            sample[position] = pa.repeat("", len(sample[position]))
        if table.time:
            # The time column below pandas' levels can also be selected by the name of a level.
            wanted, rows = table.time.split(","), (self.names, *reader.layout.header_rows)
            rows += (unique_names(reader.layout.former_names),)
            names = next((row for row in rows if not find_columns(row[: len(self.names)], wanted)[1]), self.names)
            positions = require_columns(reader.name, "-time", names, wanted)
            return listed_time(positions, table, partial(TimeColumnFinder, self.names, sample, unnamed, place))
        require_detection(reader.name, table)
        finder = TimeColumnFinder(self.names, sample, unnamed, place)
        found = finder.find(has_format=table.has_time_format or bool(self._options.precision))
        found = found or finder.with_format(table.time_format)
        if found is None and (flags := finder.suggestions()):
            raise NoTimeSeries(
                f"{place}: no column is recognized as the time, but some cells look like times. If they are, use "
                f"{' or '.join(flags[:3])}. The columns are: {', '.join(self.names)}."
            )
        if found is None:
            raise NoTimeSeries(
                f"{place}: no column contains recognizable timestamps. Select one "
                "or more columns with -time, as in -time 'Date,Time', and if necessary use -time-format. The "
                f"columns are: {', '.join(self.names)}."
                + (" If this line is not the header, use -header." if block.header_line or any(unnamed) else "")
            )
        return finder.given(found.positions, has_format=True) if table.has_time_format else found

    def chosen_tags(self) -> list[str]:
        """Return the names of the columns that are tags because of -tags or the target, and not of the format."""
        existing = [self.fields[key] for keys in self.existing_tags.values() for key in keys]
        return [self.names[at] for at in (*find_columns(self.names, self._options.tags)[0], *existing)]

    def fields_of(self, measurement: str) -> dict[str, int]:
        """Return the position of each column that is a field in a measurement."""
        tags = self._tags_of(measurement)
        return {key: position for key, position in self.fields.items() if key not in tags}

    def _tags_of(self, measurement: str) -> dict[str, int]:
        if measurement not in self.existing_tags:
            keys = [key for key in self.fields if key not in self._declared_tags]
            self.existing_tags[measurement] = existing_tags(measurement, keys, self._options)
        return self.tags | {key: self.fields[key] for key in self.existing_tags[measurement]}

    def tag_values(self, measurement: str, columns: Sequence[Any]) -> dict[str, Any]:
        """Return the tag values of a block of rows, as one array per tag key."""
        tags = {key: unescape(dense(columns[position])) for key, position in self._tags_of(measurement).items()}
        if len(self._missing):
            tags = {key: pc.if_else(pc.is_in(cells, self._missing), NO_STRING, cells) for key, cells in tags.items()}
        return tags if self._packed_tags is None else tags | split_tags(unescape(dense(columns[self._packed_tags])))

    def measurements(self, columns: Sequence[Any]) -> Iterator[tuple[str, Any]]:
        """Yield each measurement in a block with the indices of its rows, or with None if it covers all rows."""
        if not self.is_influx or self._has_given_measurement:
            yield self._measurement, None
            return
        names = dense(columns[0])
        for name in pc.unique(names).to_pylist():
            yield unescape_text(name) or self._measurement, np.flatnonzero(pc.equal(names, name))


def listed_time(positions: Sequence[int], options: TableOptions, finder: Callable[[], TimeColumnFinder]) -> TimeColumns:
    """Return the columns of -time with their roles."""
    if options.detects and not options.time_parts:
        return finder().given(positions, has_format=options.has_time_format)
    if len(roles := options.time_parts or ["text"] * len(positions)) != len(positions):
        raise SourceError(f"-time-parts needs one part for each of the {len(positions)} columns of -time.")
    return TimeColumns(tuple(zip(positions, roles, strict=True)))


def require_detection(file: object, options: TableOptions) -> None:
    """Raise SourceError if the time column may not be searched for."""
    if not options.detects:
        raise SourceError(f"{file}: -no-detection needs the table's time columns in -time. -dry-run prints all flags.")


def time_settings(time: TimeColumns, names: Sequence[str]) -> Iterator[Setting]:
    """Yield the flags that select time columns."""
    roles = [role for _, role in time.parts]
    yield Setting("time", ",".join(names))
    yield Setting("time-parts", "" if roles == ["date"] or set(roles) == {"text"} else ",".join(roles))


def plain_names(names: Sequence[str]) -> list[str]:
    """Return the names without escapes and without pandas' placeholders."""
    return ["" if _PANDAS_PLACEHOLDER.fullmatch(name) else unescape_text(name) for name in names]


def unique_names(names: Sequence[str]) -> list[str]:
    """Return a unique name for each column. Unnamed columns get a generated name, and duplicates get a number."""
    unique: list[str] = []
    for position, name in enumerate(names):
        name = name or f"column{position + 1}"
        unique.append(name if name not in unique else unused_name(name, [*unique, *names]))
    return unique
