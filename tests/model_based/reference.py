"""The reference: a dictionary of points, and what each statement does to it. It uses no code of the product."""

from __future__ import annotations

import hashlib
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, NamedTuple

if TYPE_CHECKING:
    from collections.abc import Collection, Iterable, Sequence

    from tests.model_based.conditions import Condition

POLICIES = ("raw", "archive")
"""The first is the default retention policy."""
START = 1_700_438_400
"""A Monday, where a shard group starts. All times are seconds."""
WEEK = 604_800
WEEKS = 6
TYPES = ("float", "integer", "string", "boolean")
"""In order of precedence: a query returns the first of these types that a field has."""
_TYPE_NAMES = dict(zip((float, int, str, bool), TYPES, strict=True))

Value = float | int | str | bool
Tags = tuple[tuple[str, str], ...]
Fields = dict[str, Value]


class Key(NamedTuple):
    policy: str
    measurement: str
    tags: Tags
    time: int

    @property
    def week(self) -> int:
        return (self.time - START) // WEEK

    @property
    def series(self) -> str:
        return ",".join([self.measurement, *(f"{name}={value}" for name, value in self.tags)])


class Layout(NamedTuple):
    """A shard group's shards in hash order, its partition tag, the values that it spreads, and its salt."""

    shard_ids: Sequence[int]
    tag: str | None
    spread: Sequence[str]
    salt: int

    def shard_of(self, key: Key) -> int:
        value = dict(key.tags).get(self.tag)
        by_value = value is not None and value not in self.spread
        digest = hashlib.blake2b((value if by_value else key.series).encode(), digest_size=8).digest()
        hashed = int.from_bytes(digest, "little")
        if by_value and self.salt:
            hashed = hashed * (2 * self.salt + 1) * 0x9E3779B97F4A7C15 % 2**64 // 2**32
        return self.shard_ids[hashed % len(self.shard_ids)]


Points = dict[Key, Fields]
GroupField = tuple[str, int, str, str]
"""Retention policy, week, measurement and field key: the scope in which a field has one type."""


def type_of(value: Value) -> str:
    return _TYPE_NAMES[type(value)]


def group_types(points: Points) -> dict[GroupField, str]:
    return {
        (key.policy, key.week, key.measurement, name): type_of(value)
        for key, fields in points.items()
        for name, value in fields.items()
    }


def by_table(points: Points) -> dict[tuple[str, str], Points]:
    """Split points by retention policy and measurement."""
    tables: dict[tuple[str, str], Points] = {}
    for key, fields in points.items():
        tables.setdefault(key[:2], {})[key] = fields
    return tables


def field_keys(points: Points) -> set[str]:
    return {name for fields in points.values() for name in fields}


def tag_keys(points: Points) -> set[str]:
    return {name for tags in {key.tags for key in points} for name, _ in tags}


def _merge(points: Points, newer: Iterable[tuple[Key, Fields]]) -> None:
    for key, fields in newer:
        points[key] = {**points.get(key, {}), **fields}


@dataclass(eq=False)
class Dropped:
    """A dropped ``shard``, ``policy`` or ``database``.

    ``policies`` maps the retention policies that it had to their generations. ``id`` is its ID in SHOW DROPPED.
    """

    kind: str
    points: Points
    policies: dict[str, int]
    id: int = 0


@dataclass
class Reference:
    """``policies`` maps each existing retention policy to a number that changes when it is dropped and created."""

    points: Points = field(default_factory=dict)
    policies: dict[str, int] = field(default_factory=dict)
    dropped: list[Dropped] = field(default_factory=list)
    written_fields: set[tuple[str, str]] = field(default_factory=set)
    """The measurement and key of each field that was written since the last drop or rename."""
    _generations: int = 0

    def create_policy(self, name: str) -> None:
        self._generations += 1
        self.policies[name] = self._generations

    def write(self, batch: Sequence[tuple[Key, Fields]]) -> bool:
        """Store the points that agree with the field types of their shard groups; return whether any did not."""
        types = group_types(self.points)
        accepted = [
            (key, fields)
            for key, fields in batch
            if all(
                types.get((key.policy, key.week, key.measurement, name)) in (None, type_of(value))
                for name, value in fields.items()
            )
        ]
        _merge(self.points, accepted)
        self.written_fields |= {(key.measurement, name) for key, fields in accepted for name in fields}
        return len(accepted) < len(batch)

    def deletable(self) -> list[Points]:
        """Return the live points and the points of each dropped shard and retention policy."""
        return [self.points, *(entry.points for entry in self.dropped if entry.kind != "database")]

    def matching(
        self, measurements: Collection[str], condition: Condition, contested: set[str], *, by_value: bool = True
    ) -> list[list[Key]] | None:
        """Return the points of each ``deletable`` set that a delete removes, or None if it must be rejected.

        ``contested`` are the names that are or were fields of these measurements. Such a name matches only points that
        have a field or tag of that name. DROP SERIES (not ``by_value``) rejects fields.
        """
        uncast = [one for one in condition.comparisons() if not one.cast]
        weeks, found = condition.weeks(), []
        for points in self.deletable():
            found.append([])
            scope = {
                key: fields for key, fields in points.items() if key.measurement in measurements and key.week in weeks
            }
            for table in by_table(scope).values():
                fields, tags = field_keys(table), tag_keys(table)
                if any(one.name in fields & tags and isinstance(one.literal, str) for one in uncast):
                    return None
                if not by_value and any(one.name in fields for one in uncast):
                    return None
                found[-1] += [key for key, values in table.items() if condition.matches(key, values, fields, contested)]
        return found

    def delete(self, matching: Sequence[Sequence[Key]]) -> None:
        for points, keys in zip(self.deletable(), matching, strict=True):
            for key in keys:
                del points[key]

    def drop_measurement(self, name: str) -> None:
        self.written_fields.clear()
        self.delete([[key for key in points if key.measurement == name] for points in self.deletable()])

    def rename(self, old: str, new: str) -> bool:
        """Rename the live points, unless the statement must be rejected. Dropped points keep their name."""
        renamed = {key._replace(measurement=new): fields for key, fields in self._table(old).items()}
        if not renamed or renamed.keys() & self.points.keys() or not self._has_types_of(renamed):
            return False
        self.written_fields.clear()
        self.points = {
            key._replace(measurement=new) if key.measurement == old else key: fields
            for key, fields in self.points.items()
        }
        return True

    def _table(self, measurement: str) -> Points:
        return {key: fields for key, fields in self.points.items() if key.measurement == measurement}

    def drop_field(self, measurement: str, name: str) -> None:
        """Remove a field from live and dropped points. A point without another field disappears."""
        for points in self.deletable():
            for key in [key for key in points if key.measurement == measurement]:
                points[key] = {other: value for other, value in points[key].items() if other != name}
                if not points[key]:
                    del points[key]

    def rename_field(self, measurement: str, old: str, new: str) -> bool:
        """Rename a field of the live points, unless the statement must be rejected."""
        table = self._table(measurement)
        if old not in field_keys(table) or new in field_keys(table) | tag_keys(table):
            return False
        self.written_fields.add((measurement, new))
        for key, fields in table.items():
            self.points[key] = {new if name == old else name: value for name, value in fields.items()}
        return True

    def rename_tag_key(self, measurement: str, old: str, new: str) -> bool:
        """Rename a tag key of the live points, unless the statement must be rejected."""
        table = self._table(measurement)
        if old not in tag_keys(table) or new in field_keys(table) | tag_keys(table):
            return False
        self._replace_tags(table, {tag: (new, tag[1]) for key in table for tag in key.tags if tag[0] == old})
        return True

    def rename_tag_value(self, measurement: str, name: str, old: str, new: str) -> bool:
        """Change a tag value of the live points, unless the statement must be rejected."""
        table = self._table(measurement)
        renamed = {
            key._replace(tags=tuple((dict(key.tags) | {name: new}).items())) for key in table if (name, old) in key.tags
        }
        if not renamed or renamed & table.keys():
            return False
        self._replace_tags(table, {(name, old): (name, new)})
        return True

    def _replace_tags(self, table: Points, changes: dict[tuple[str, str], tuple[str, str]]) -> None:
        for key in table:
            tags = tuple(sorted(changes.get(tag, tag) for tag in key.tags))
            self.points[key._replace(tags=tags)] = self.points.pop(key)

    def drop(self, kind: str, keys: Iterable[Key], policies: Sequence[str]) -> Dropped:
        self.written_fields.clear()
        points = {key: self.points.pop(key) for key in list(keys)}
        entry = Dropped(kind, points, {name: self.policies[name] for name in policies})
        if kind != "shard":
            for name in policies:
                del self.policies[name]
        self.dropped.append(entry)
        return entry

    def can_undrop(self, entry: Dropped) -> bool:
        """Return whether UNDROP restores everything in place, rather than into a separate retention policy."""
        if entry.kind == "shard" and not entry.policies.items() <= self.policies.items():
            return False
        return self._has_types_of(entry.points)

    def _has_types_of(self, points: Points) -> bool:
        live = group_types(self.points)
        return all(live.get(scope, kind) == kind for scope, kind in group_types(points).items())

    def undrop(self, entry: Dropped) -> None:
        """Restore dropped points; values that were written since the drop take precedence."""
        self.written_fields.clear()
        self.dropped.remove(entry)
        _merge(entry.points, self.points.items())
        self.points = entry.points
        self.policies |= entry.policies
