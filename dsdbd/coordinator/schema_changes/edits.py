"""Defines what each form of ALTER MEASUREMENT does to stored rows. This module performs no I/O."""

from __future__ import annotations

from abc import ABC, abstractmethod
from typing import TYPE_CHECKING

import numpy as np
from msgspec.structs import replace

from dsdbd.errors import RequestError
from dsdbd.influxql import ast, quote_string
from dsdbd.limits import MAX_KEY_BYTES
from dsdbd.model.field_keys import with_keys
from dsdbd.model.field_type import FieldType, field_of
from dsdbd.model.line_protocol.grammar import LineProblem, scan_point
from dsdbd.model.metric_storage import (
    BOUND_TAG,
    INFINITE_BOUND,
    NAME_LABEL,
    NATIVE,
    VALUE,
    field_of_nonfinite,
    is_marker,
)
from dsdbd.model.predicate import TagEquals, matches
from dsdbd.model.series import Series, parse_key
from dsdbd.model.summaries import with_checked_row_counts
from dsdbd.model.summary_fields import field_of_state
from dsdbd.query.histograms.decoding import BadRow, decode

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable

    from dsdbd.model.columns import Bools, Points

Alteration = ast.AlterMeasurement | ast.DropField | ast.RenameField | ast.RenameTagKey | ast.RenameTagValue
"""The five forms of ALTER MEASUREMENT."""


class Edit(ABC):
    """A change to the rows of the measurement ``source``, whose copies belong to the measurement ``target``.

    ``predicate`` selects the series whose rows are replaced, or is None for all series. ``not_found`` is the error
    message if no row is affected.
    """

    predicate: TagEquals | None = None

    def __init__(self, source: str, not_found: str) -> None:
        self.source = self.target = source
        self.not_found = not_found

    @abstractmethod
    def affects(self, points: Points) -> bool:
        """Return True if any of the rows has the old name."""

    @abstractmethod
    def apply(self, points: Points) -> list[Points]:
        """Return the rows that replace the rows of the selected series."""

    def existing(self, points: Points) -> Points | None:
        """Return the rows that already have the new measurement name or tag value, or None."""
        return None if points.measurement == self.source else points

    def check(self, points: Points) -> None:
        """Raise RequestError if the rows already have the new key, or if their copies cannot be stored."""
        if any(len(key) > MAX_KEY_BYTES for part in self.apply(points) for key in part.series):
            raise RequestError(f"the renamed points cannot be stored: a series key would exceed {MAX_KEY_BYTES} bytes")


def edit_of(statement: Alteration) -> Edit:
    """Return the edit that a statement specifies. Raises RequestError if a name is invalid."""
    match statement:
        case ast.AlterMeasurement():
            return RenameMeasurement(statement)
        case ast.DropField():
            return DropField(statement)
        case ast.RenameField():
            return _RenameField(statement)
        case ast.RenameTagKey():
            return _RenameTagKey(statement)
        case ast.RenameTagValue():
            return _RenameTagValue(statement)


# --- series keys


class _SeriesEdit(Edit):
    @abstractmethod
    def _change_tags(self, tags: dict[str, str]) -> None:
        """Change the tags of a selected series in place."""

    def _selects(self, series: Series) -> bool:
        return self.predicate is None or matches(self.predicate, series)

    def affects(self, points: Points) -> bool:
        return any(map(self._selects, map(parse_key, points.series)))

    def apply(self, points: Points) -> list[Points]:
        keys: dict[bytes, int] = {}
        positions = np.full(len(points.series), -1, dtype=np.int32)
        for position, series in enumerate(map(parse_key, points.series)):
            if self._selects(series):
                tags = dict(series.tags)
                self._change_tags(tags)
                positions[position] = keys.setdefault(Series(self.target, tuple(sorted(tags.items()))).key(), len(keys))
        index = positions[points.series_index]
        renamed = replace(points, measurement=self.target, series=list(keys), series_index=index)
        return [renamed.select(np.flatnonzero(index >= 0))]


class RenameMeasurement(_SeriesEdit):
    """Renames a measurement, and the ``__name__`` tag in which a Prometheus metric also stores its name."""

    def __init__(self, statement: ast.AlterMeasurement) -> None:
        super().__init__(statement.name, f'measurement not found: "{statement.name}"')
        self.target = statement.new_name
        _check_name("measurement name", self.target, Series(self.target, ()))
        if self.target == self.source:
            raise RequestError("the new measurement name must differ from the old name")

    def _change_tags(self, tags: dict[str, str]) -> None:
        if tags.get(NAME_LABEL) == self.source:
            tags[NAME_LABEL] = self.target


class _RenameTagKey(_SeriesEdit):
    def __init__(self, statement: ast.RenameTagKey) -> None:
        super().__init__(statement.name, f'tag key not found: "{statement.key}" in measurement "{statement.name}"')
        self._key, self._new_key = statement.key, statement.new_key
        self.predicate = TagEquals(self._key, "", negated=True)
        _check_key("tag key", self._new_key)

    def check(self, points: Points) -> None:
        _check_unused(self._new_key, points)
        if self._key == BOUND_TAG and _native_histograms(points):
            raise _needed_by_histograms(f'the tag "{BOUND_TAG}"', points)
        super().check(points)

    def _change_tags(self, tags: dict[str, str]) -> None:
        tags[self._new_key] = tags.pop(self._key)


class _RenameTagValue(_SeriesEdit):
    def __init__(self, statement: ast.RenameTagValue) -> None:
        tag = f'"{statement.key}" = {quote_string(statement.value)}'
        super().__init__(statement.name, f'tag value not found: {tag} in measurement "{statement.name}"')
        self._key, self._value, self._new_value = statement.key, statement.value, statement.new_value
        self.predicate = TagEquals(self._key, statement.value)
        if not statement.value:
            raise RequestError("the old tag value must not be empty")
        if statement.value == statement.new_value:
            raise RequestError("the new tag value must differ from the old value")
        _check_name("tag value", self._new_value, Series("m", (("k", self._new_value),)))

    def check(self, points: Points) -> None:
        if self._is_native_bound(points):
            raise _needed_by_histograms(f"the bound {quote_string(self._value)}", points)
        super().check(points)

    def affects(self, points: Points) -> bool:
        return super().affects(points) or self._is_native_bound(points)

    def _is_native_bound(self, points: Points) -> bool:
        if self._key != BOUND_TAG or not (texts := _native_histograms(points)):
            return False
        try:
            return self._value == INFINITE_BOUND or any(self._value in one.bounds for one in decode(texts))
        except BadRow as error:
            raise RequestError(f"nothing was renamed: a field {NATIVE} is invalid: {error.args[1]}") from error

    def existing(self, points: Points) -> Points | None:
        has_value = np.array([parse_key(key).tag(self._key) == self._new_value for key in points.series], np.bool_)
        return points.select(np.flatnonzero(has_value[points.series_index])) if has_value.any() else None

    def _change_tags(self, tags: dict[str, str]) -> None:
        tags[self._key] = self._new_value


# --- fields


class FieldEdit(Edit):
    """Changes a field. Tombstones delete whole rows, so the copies include all other fields."""

    def __init__(self, statement: ast.DropField | ast.RenameField) -> None:
        super().__init__(statement.name, f'field not found: "{statement.field}" in measurement "{statement.name}"')
        self._field = statement.field
        if is_marker(self._field):
            raise RequestError(f'"{self._field}" is a marker field, which changes only with its field or its point')

    def _is_changed(self, key: str) -> bool:
        return _owner(key) == self._field

    def affects(self, points: Points) -> bool:
        """Return True if any of the rows has the field."""
        return any(map(self._is_changed, points.fields))

    def rows_with_field(self, points: Points) -> Bools:
        """Return a mask of the rows that have the field."""
        return _rows_with(points, filter(self._is_changed, points.fields))

    def is_tag(self, points: Points) -> bool:
        """Return True if any of the rows has a tag with the field's name."""
        return _has_tag(points, self._field)


class DropField(FieldEdit):
    """Drops a field. A point that has no other field is removed together with its markers."""

    def apply(self, points: Points) -> list[Points]:
        """Return the rows without the field."""
        kept = replace(points, fields={key: one for key, one in points.fields.items() if not self._is_changed(key)})
        kept = replace(kept, fields=with_checked_row_counts(kept.fields))
        is_emptied = _in_points_with(points, self._is_changed) & ~_in_points_with(kept, _owner)
        return [kept.select(np.flatnonzero(_rows_with(kept, kept.fields) & ~is_emptied))]


class _RenameField(FieldEdit):
    def __init__(self, statement: ast.RenameField) -> None:
        super().__init__(statement)
        self._new_field = statement.new_field
        _check_key("field key", self._new_field)

    def check(self, points: Points) -> None:
        _check_unused(self._new_field, points)
        if self._field == VALUE and _native_histograms(points):
            raise _needed_by_histograms(f'the field "{VALUE}"', points)

    def apply(self, points: Points) -> list[Points]:
        return with_keys(points, [self._renamed(key) if self._is_changed(key) else key for key in points.fields])

    def _renamed(self, key: str) -> str:
        """Replace the field name between a marker's prefix and a type suffix."""
        name = field_of(key)
        return name.removesuffix(self._field) + self._new_field + key.removeprefix(name)


def _owner(key: str) -> str | None:
    """Return the field that a stored column belongs to, or None for a marker that belongs to its whole point."""
    name = field_of(key)
    while (inner := field_of_state(name) or field_of_nonfinite(name)) is not None:
        name = inner
    return None if is_marker(name) else name


def _rows_with(points: Points, keys: Iterable[str]) -> Bools:
    found: Bools = np.zeros(len(points), dtype=np.bool_)
    for key in keys:
        valid = points.fields[key].valid
        found |= True if valid is None else valid
    return found


def _in_points_with(points: Points, is_wanted: Callable[[str], object]) -> Bools:
    """Return the rows whose point has a value in a wanted column. Each write to a point is an adjacent row."""
    is_first = np.append(True, (np.diff(points.series_index) != 0) | (np.diff(points.time_ns) != 0))
    found: Bools = np.logical_or.reduceat(
        _rows_with(points, filter(is_wanted, points.fields)), np.flatnonzero(is_first)
    )
    rows: Bools = found[np.cumsum(is_first) - 1]
    return rows


# --- native histograms


def _native_histograms(points: Points) -> list[str]:
    """Return the stored histograms from which queries derive bucket series."""
    columns = [one for key, one in points.fields.items() if field_of(key) == NATIVE and one.type is FieldType.STRING]
    if not columns:
        return []
    is_infinite = np.array([parse_key(key).tag(BOUND_TAG) == INFINITE_BOUND for key in points.series], np.bool_)
    rows = np.flatnonzero(is_infinite[points.series_index])
    return [text for one in columns for text in one.take(rows).to_arrow().drop_null().to_pylist()]


def _needed_by_histograms(what: str, points: Points) -> RequestError:
    return RequestError(
        f'nothing was renamed: {what} is part of the native histograms in "{points.measurement}"; copy their buckets '
        "to ordinary series with SELECT value INTO ... GROUP BY *, and rename it in the copy, or add "
        "histograms=classic to the remote write URL to store the buckets of future histograms separately"
    )


# --- new names


def _check_unused(name: str, points: Points) -> None:
    """Reject the name of any field or tag, because a field hides a tag of the same name in queries."""
    if name in map(_owner, points.fields):
        raise RequestError(f'measurement "{points.measurement}" already has a field "{name}"; nothing was renamed')
    if _has_tag(points, name):
        raise RequestError(f'measurement "{points.measurement}" already has a tag "{name}"; nothing was renamed')


def _has_tag(points: Points, name: str) -> bool:
    return any(parse_key(key).tag(name) for key in points.series)


def _check_key(kind: str, name: str) -> None:
    if name == "time" or is_marker(name):
        raise RequestError(f'the {kind} "{name}" is reserved; choose another name')
    _check_name(kind, name, Series("m", ((name, "v"),)))


def _check_name(kind: str, name: str, example: Series) -> None:
    """Reject a name that line protocol cannot express. ``example`` is a series that contains the name."""
    if not name:
        raise RequestError(f"the new {kind} must not be empty")
    try:
        is_valid = "\n" not in name and scan_point(f"{example.key().decode()} v=1").series == example
    except LineProblem:
        is_valid = False
    if not is_valid:
        raise RequestError(
            f"the new {kind} cannot be stored: it must not contain a line break, end with a backslash, or make a "
            f"series key longer than {MAX_KEY_BYTES} bytes"
        )
