"""Assigns a role to each column of a Parquet schema, and converts the columns to tags, times and fields."""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Collection, Iterator
from pathlib import Path
from typing import Any

import numpy as np
import pyarrow as pa
import pyarrow.compute as pc

from dsdb_cli.importing.options import SourceOptions
from dsdb_cli.importing.source import NoTimeSeries, SourceError
from dsdb_cli.importing.tables.arrays import to_numpy
from dsdb_cli.importing.tables.cells.numbers import first_rounded
from dsdb_cli.importing.tables.cells.plan import listed_time, require_detection, time_settings
from dsdb_cli.importing.tables.cells.review import rounding_remark
from dsdb_cli.importing.tables.existing_fields import ExistingFields
from dsdb_cli.importing.tables.flags import TAG, Setting
from dsdb_cli.importing.tables.names import (
    EXISTING_TAG,
    existing_tags,
    find_columns,
    require_columns,
    require_tags,
    unlisted_column,
    unused_name,
    usable_key,
    wanted_type,
    wanted_units,
)
from dsdb_cli.importing.tables.times.column_finder import TimeColumnFinder
from dsdb_cli.importing.tables.times.column_names import named_time_columns
from dsdb_cli.importing.tables.times.columns import TimeColumns
from dsdb_cli.importing.tables.times.parts import Times
from dsdb_cli.importing.tables.times.strings import TimeStrings
from dsdb_cli.output.table import counted
from dsdbd.model.columns import Bools
from dsdbd.model.timestamps import MAX_TIME_NS, PRECISION_NS

_TYPES = {"float": pa.float64(), "integer": pa.int64(), "string": pa.string(), "boolean": pa.bool_()}
_PANDAS_INDEX = re.compile(r"__index_level_\d+__")
_SAMPLE_ROWS = 2_000


def flattened(batch: Any) -> Any:
    """Flatten struct columns into uniquely named top-level columns, such as ``position.lat``."""
    names: list[str] = []
    arrays = []
    pending = list(zip(batch.schema.names, batch.columns, strict=True))[::-1]
    while pending:
        name, values = pending.pop()
        if isinstance(values, pa.ExtensionArray):
            pending.append((name, values.storage))
        elif pa.types.is_struct(values.type):
            members = zip(values.type, values.flatten(), strict=True)
            pending += [(f"{name}.{member.name}", own) for member, own in members][::-1]
        else:
            names.append(unused_name(name, names) if name in names else name)
            arrays.append(values)
    return pa.RecordBatch.from_arrays(arrays, names)


class ParquetColumns:
    """The column roles and types of the Parquet files that share one schema.

    Call ``examine`` with all record batches, and then ``check`` and ``continue_fields``.

    Attributes:
        path: The first file with this schema.
        time_names: The columns that make up the timestamp.
        tags: The tag key of each column that is imported as a tag.
        fields: The field key of each column that is imported as a field.
        string_tags: The tag columns that can be read as Arrow dictionaries without a conversion.
        key_columns: The top-level columns that contain the time and the tags.
        examined: The top-level columns whose values determine how they are converted.
        adapted: The field key of each column that must be read like CSV cells, to get another type or unit.
    """

    def __init__(self, path: Path, file: Any, options: SourceOptions, partition_tags: Collection[str]) -> None:
        self.path = path
        self._options = options
        schema = file.schema_arrow
        empty = pa.RecordBatch.from_pylist([], schema=schema)
        sample = flattened(next(file.iter_batches(_SAMPLE_ROWS), empty))
        self._types = dict(zip(sample.schema.names, sample.schema.types, strict=True))
        if find_columns(list(self._types), options.table.fill_down)[0]:
            raise SourceError(f"{path}: -fill-down does not apply to Parquet files. Import this file separately.")
        self._time, self.time_names = self._find_time(sample)
        is_typed = (
            len(self.time_names) == 1 and not options.table.period_ns and _is_moment(self._types[self.time_names[0]])
        )
        self._strings = None if is_typed else TimeStrings(options.table, options.precision)
        self._findings: Counter[tuple[str, str]] = Counter()
        self._rows = 0
        self.tags: dict[str, str] = {}
        self.fields: dict[str, str] = {}
        self.adapted: dict[str, str] = {}
        self._roundings: dict[str, str] = {}
        self._too_large: dict[str, str] = {}
        self._omitted: dict[str, str] = {}
        self._existing_tags = existing_tags(options.measurement, self._types, options)
        self._assign_roles(partition_tags)
        doubtful = [name for name in (*self.tags, *self.fields) if self._depends_on_values(name)]
        self.string_tags = [name for name in self.tags if name in schema.names and self._types[name] == pa.string()]
        self.key_columns = _top_level(schema, [*self.time_names, *self.tags])
        self.examined = _top_level(schema, doubtful if is_typed else [*self.time_names, *doubtful])

    def _find_time(self, sample: Any) -> tuple[TimeColumns, list[str]]:
        """Find the Parquet columns that make up the timestamp, and return their roles and their names.

        The column positions in the first result are indexes into the list of names.
        """
        table = self._options.table
        names = [name for name, kind in self._types.items() if _field_type(kind) not in ("", "binary")]
        typed = [position for position, name in enumerate(names) if _is_moment(self._types[name])]
        named = [position for position in named_time_columns(names) if position in typed] or typed
        if not table.time:
            require_detection(self.path, table)
        if named and not table.time and pa.types.is_timestamp(self._types[names[named[0]]]):
            return TimeColumns(((0, "date"),)), [names[named[0]]]

        def finder() -> TimeColumnFinder:
            cells = [_time_strings(sample.column(name)) for name in names]
            return TimeColumnFinder(names, cells, [False] * len(names), str(self.path))

        found = None
        if names and table.time:
            found = listed_time(require_columns(self.path, "-time", names, table.time.split(",")), table, finder)
        elif names:
            found = finder().find(has_format=table.has_time_format or bool(self._options.precision)) or (
                TimeColumns(((named[0], "date"),)) if named else None
            )
        if found is None:
            raise NoTimeSeries(f"{self.path} has no timestamp column. Select one with -time: {', '.join(names)}.")
        parts = tuple((index, role) for index, (_, role) in enumerate(found.parts))
        return TimeColumns(parts), [names[position] for position in found.positions]

    def _assign_roles(self, partition_tags: Collection[str]) -> None:
        names, tags = [*self._types, *partition_tags], [*self._options.tags, *self._existing_tags]
        wanted = {names[position] for position in require_tags(self.path, names, tags, self._options.table)}
        finds_tags = self._options.table.detects and not self._options.tags
        for name, kind in self._types.items():
            key = usable_key(name, self._types)
            if name in self.time_names:
                continue
            if not _field_type(kind):
                self._omitted[name] = (
                    f"{kind} cannot be stored in a field" if not pa.types.is_null(kind) else "no values"
                )
            elif name in wanted or (pa.types.is_dictionary(kind) and finds_tags and not self._wanted(name)):
                self.tags[name] = key
            elif _PANDAS_INDEX.fullmatch(name) and pa.types.is_integer(kind) and not self._wanted(name):
                self._omitted[name] = "row index"
            else:
                self.fields[name] = key

    def _wanted(self, name: str) -> str:
        """Return the type to which -types casts a column. With -no-detection, text is read like CSV cells instead."""
        table = self._options.table
        is_text = not table.detects and _field_type(self._types[name]) == "string"
        return "" if is_text else wanted_type(table.types, name)

    def _depends_on_values(self, name: str) -> bool:
        kind = self._types[name]
        return _field_type(kind) in ("binary", "float") or kind == pa.uint64() or bool(self._wanted(name))

    def examine(self, batch: Any, prefix: str, first_row: int) -> None:
        """Collect evidence about the column types from a batch. Raise SourceError if -types cannot be applied."""
        self._rows += len(batch)
        if self._strings is not None:
            self._strings.add(self._time_cells(batch))
        for name in filter(self._depends_on_values, set(batch.schema.names) & {*self.tags, *self.fields}):
            values = _decoded(batch.column(name))
            self._findings[name, "null"] += values.null_count
            if _field_type(values.type) == "binary":
                self._findings[name, "not UTF-8"] += not _can_cast(values, pa.string())
            elif values.type == pa.uint64() and not _can_cast(values, pa.int64()):
                at = pc.greater(values, pa.scalar(2**63 - 1, pa.uint64())).index(True).as_py()
                self._too_large.setdefault(name, f"{prefix}{first_row + at}: the value {values[at]}")
            elif pa.types.is_floating(values.type):
                self._findings[name, "not finite"] += pc.sum(
                    pc.invert(pc.is_finite(values.cast(pa.float64()))), min_count=0
                ).as_py()
            if self._wanted(name) and name in self.fields:
                try:
                    self._cast(name, values, self._kind(name))
                except pa.ArrowException as error:
                    raise SourceError(f"{self.path}: column {name} cannot be {self._wanted(name)}: {error}") from error
            if name in self.fields and self._kind(name) == "float" and not pa.types.is_floating(values.type):
                self._note_rounding(name, self._cast(name, values, "string"))

    def _note_rounding(self, name: str, numbers: Any) -> None:
        if name not in self._roundings and (at := first_rounded(numbers)) is not None:
            self._roundings[name] = rounding_remark(str(numbers[at]), str(numbers[at]))

    def continue_fields(self, measurement: str, existing: ExistingFields) -> None:
        """Choose the ``adapted`` columns. Raise SourceError if another column cannot be written to its field."""
        for name, key in self.fields.items():
            if self._is_empty(name):
                continue  # pandas gives an empty column the type float.
            kind, wanted = self._kind(name), wanted_type(self._options.table.types, name)
            if not (wanted or self._options.table.detects):
                raise unlisted_column(self.path, name)
            continued = wanted or existing.kind(measurement, key) or kind
            if name in self._too_large and continued == "integer":
                raise SourceError(f"{self._too_large[name]} {existing.overflow(name)}")
            if continued != kind or wanted_units(self._options.table.units, key):
                self.adapted[name] = key
            elif stored := existing.claim(measurement, key, kind):
                raise SourceError(f"{self.path}: {existing.conflict(measurement, key, stored, kind)}")

    def settings(self) -> Iterator[Setting]:
        """Yield the flags that select the time, the tags and the fields that are not adapted."""
        zone = self._options.table.zone
        yield from time_settings(self._time, self.time_names)
        yield from self._strings.settings(zone) if self._strings else ()
        yield from (Setting("types", TAG, name) for name in self.tags)
        for name in self.fields:
            if name not in self.adapted and not self._is_empty(name):
                yield Setting("types", self._kind(name), name)

    def _is_empty(self, name: str) -> bool:
        return 0 < self._rows == self._findings[name, "null"] + self._findings[name, "not finite"]

    def adapted_cells(self, batch: Any) -> Iterator[tuple[str, Any, Bools | None]]:
        """Yield the field key, the cells and the mask of typed numbers for each adapted column of a record batch."""
        for name, key in self.adapted.items():
            values = _decoded(batch.column(name))
            values = self._cast(name, values, "float" if pa.types.is_floating(values.type) else "string")
            is_number = _field_type(self._types[name]) in ("float", "integer")
            yield key, values.cast(pa.string()).fill_null(""), np.ones(len(values), np.bool_) if is_number else None

    def check(self) -> None:
        """Raise SourceError if the format of the time column is ambiguous or not recognized."""
        if self._strings is not None and self._rows and (problem := self._strings.problem()):
            raise SourceError(f"{self.path}: the time column {' + '.join(self.time_names)} {problem}.")

    def describe(self) -> Iterator[str]:
        """Yield one line per column that describes its role and type."""
        if self._strings is None:
            form, is_local = "", getattr(self._types[self.time_names[0]], "tz", None) is None
        else:
            form, is_local = f", {self._strings.description()}" if self._rows else "", self._strings.has_local_times
        zone = f", in {self._options.table.zone or 'UTC'}" if is_local else ""
        yield f"  {' + '.join(self.time_names)}: time{form}{zone}"
        if self._strings is not None and self._strings.warning:
            yield f"  warning: {self._strings.warning}"
        for name, key in (self.tags | self.fields).items():
            if name in self.adapted:
                continue
            parts = [EXISTING_TAG if name in self._existing_tags else "tag" if name in self.tags else self._kind(name)]
            if pa.types.is_duration(self._types[name]):
                parts.append(f"a number of {self._types[name].unit}")
            if self._findings[name, "not UTF-8"]:
                parts.append("in hexadecimal because it is not UTF-8")
            if name in self._roundings:
                parts.append(self._roundings[name])
            if count := self._findings[name, "not finite"]:
                parts.append(f"{counted(count, 'cell')} read as missing (NaN or infinite)")
            yield f"  {key}: {', '.join(parts)}" + (f', renamed from "{name}"' if key != name else "")
        for name, reason in self._omitted.items():
            yield f"  {name}: {reason}, not imported"

    def _time_cells(self, batch: Any) -> Any:
        return self._time.cells([_time_strings(batch.column(name)) for name in self.time_names])

    def times(self, batch: Any) -> Times:
        """Return the timestamps of a record batch."""
        if self._strings is not None:
            return self._strings.convert(self._time_cells(batch))
        values = batch.column(self.time_names[0])
        values = values.cast(pa.timestamp("ms")) if pa.types.is_date(values.type) else values
        unit_ns, numbers = PRECISION_NS[values.type.unit], to_numpy(values.cast(pa.int64()).fill_null(0))
        limit = MAX_TIME_NS // unit_ns
        is_valid = to_numpy(values.is_valid()) & (numbers <= limit) & (numbers >= -limit)
        return Times(numbers * unit_ns, is_valid, np.full(len(values), values.type.tz is None))

    def tag_values(self, batch: Any) -> dict[str, Any]:
        """Return the tag values of a record batch, as one array per tag key."""
        return {
            key: batch.column(name) if name in self.string_tags else self._strings_of(name, batch.column(name))
            for name, key in self.tags.items()
        }

    def field_values(self, batch: Any) -> dict[str, Any]:
        """Return the values of the fields that are not adapted, as one array per field key."""
        return {
            key: self._cast(name, _decoded(batch.column(name)), self._kind(name))
            for name, key in self.fields.items()
            if name not in self.adapted
        }

    def _kind(self, name: str) -> str:
        return self._wanted(name) or _field_type(self._types[name]).replace("binary", "string")

    def _cast(self, name: str, values: Any, kind: str) -> Any:
        missing = self._options.table.missing
        if missing:
            is_missing = pc.is_in(self._strings_of(name, values), pa.array(missing))
            values = values.take(pc.if_else(is_missing, None, pa.array(np.arange(len(values)))))
        if kind == "string":
            return self._strings_of(name, values)
        if pa.types.is_decimal(values.type) and kind == "float":
            values = values.cast(pa.string())  # Arrow's direct conversion is not correctly rounded.
        elif pa.types.is_floating(values.type):
            values = values.cast(pa.float64())
            if self._findings[name, "not finite"]:
                values = pc.if_else(pc.is_finite(values), values, None)
        values = values.cast(_TYPES[kind], safe=not (kind == "float" and pa.types.is_integer(values.type)))
        return pc.if_else(pc.is_finite(values), values, None) if kind == "float" and self._wanted(name) else values

    def _strings_of(self, name: str, values: Any) -> Any:
        if self._findings[name, "not UTF-8"]:
            return pa.array([None if one is None else one.hex() for one in values.to_pylist()], pa.string())
        return _decoded(values).cast(pa.string())


def _top_level(schema: Any, names: Collection[str]) -> list[str]:
    """Return the columns of a schema that contain the given flattened columns."""
    return [top for top in dict.fromkeys(schema.names) if any(name.startswith(top) for name in names)]


def _decoded(values: Any) -> Any:
    return values.dictionary_decode() if pa.types.is_dictionary(values.type) else values


def _can_cast(values: Any, kind: Any) -> bool:
    try:
        values.cast(kind)
    except pa.ArrowInvalid:
        return False
    return True


def _is_moment(kind: Any) -> bool:
    return bool(pa.types.is_timestamp(kind) or pa.types.is_date(kind))


def _time_strings(values: Any) -> Any:
    """Convert a column to the strings that it would have in a CSV file."""
    values = _decoded(values)
    if pa.types.is_floating(values.type):
        # Arrow writes large floats with an exponent.
        texts = [None if one is None else np.format_float_positional(one, trim="-") for one in values.to_pylist()]
        values = pa.array(texts, pa.string())
    return values.cast(pa.string()).fill_null("")


def _field_type(arrow_type: Any) -> str:
    """Return the field type for an Arrow type, ``binary`` for bytes, or an empty string if no field can store it."""
    kind = arrow_type.value_type if pa.types.is_dictionary(arrow_type) else arrow_type
    types = pa.types
    if types.is_integer(kind):
        return "integer"
    if types.is_floating(kind) or types.is_decimal(kind):
        return "float"
    if types.is_boolean(kind):
        return "boolean"
    if types.is_string(kind) or types.is_large_string(kind) or types.is_string_view(kind) or types.is_temporal(kind):
        return "string"
    binary = (types.is_binary, types.is_large_binary, types.is_binary_view, types.is_fixed_size_binary)
    return "binary" if any(test(kind) for test in binary) else ""
