"""The steps of a run. Each step applies one random change to both the reference and the system."""

from __future__ import annotations

import re
from typing import TYPE_CHECKING

from tests.model_based.conditions import EVERYTHING, Comparison, Junction, where
from tests.model_based.reference import POLICIES, START, WEEK, WEEKS
from tests.model_based.system import DATABASE
from tests.model_based.workload import MEASUREMENTS, Workload, line_of

if TYPE_CHECKING:
    import random
    from collections.abc import Callable

    from tests.model_based.conditions import Condition
    from tests.model_based.reference import Dropped, Fields, Key, Reference
    from tests.model_based.system import Node, System
    from tests.model_based.workload import Batch

_WEIGHTS = {
    "write": 12,
    "write_many": 6,
    "stream": 3,
    "overwrite": 6,
    "change_type": 3,
    "reuse_name": 3,
    "write_conflict": 1,
    "delete_point": 1,
    "delete_by_time": 3,
    "delete_by_tag": 2,
    "delete_by_value": 6,
    "drop_series": 1,
    "replace_field": 2,
    "rename": 2,
    "drop_measurement": 1,
    "drop_shard": 3,
    "drop_policy": 1,
    "drop_database": 0.5,
    "undrop": 5,
    "flush": 5,
    "compact": 3,
    "expire_tombstones": 1,
    "stop_and_start": 1,
    "kill_and_start": 1.5,
    "move_shards": 1.5,
}
_FOLLOW_UPS = {
    "write_many": ("overwrite", "flush overwrite", "delete_by_value", "flush delete_by_time compact"),
    "stream": ("delete_point", "delete_point", "delete_point delete_point", "overwrite"),
    "change_type": ("delete_by_value", "delete_by_value", "rename"),
    "reuse_name": ("delete_by_value", "delete_by_value", "delete_by_value delete_point"),
    "flush": ("overwrite", "overwrite", "delete_point", "replace_field compact expire_tombstones"),
    "drop_shard": (
        "rename undrop delete_point",
        "rename undrop drop_measurement",
        "delete_by_value undrop",
        "drop_measurement write undrop",
        "kill_and_start delete_by_tag undrop",
    ),
    "drop_policy": ("delete_by_value undrop", "delete_point write undrop", "rename undrop delete_by_time"),
}
"""Sequences that often follow an operation and apply to the same points; independent choices rarely produce them."""
_SCHEMA_CHANGES = ("drop_field", "rename_field", "rename_tag_key", "rename_tag_value")
"""Operations that can follow any other operation, also in the middle of a sequence of ``_FOLLOW_UPS``."""
_MAX_POINTS = 30_000
_MAX_DELETED_BY_VALUE = 2_000
"""Each point that is deleted by value leaves a tombstone, and thousands of these make every later step slow."""


class Operations:
    """Each method of ``_WEIGHTS`` returns the measurement that it changed, an empty string, or None if not applicable.

    Random choices depend only on the seed and the reference, so a seed replays the same steps. The one exception is
    the set of points in a dropped shard, which depends on the partition that the system chose.
    """

    def __init__(
        self, source: random.Random, reference: Reference, system: System, *, real_sizes: bool, alters: bool
    ) -> None:
        self._alters = alters
        self._random, self._reference, self._system = source, reference, system
        self._workload = Workload(source, real_sizes=real_sizes)
        self._weights = {name: weight * source.choice((0.3, 1, 1, 2)) for name, weight in _WEIGHTS.items()}
        self._weights["write"] = _WEIGHTS["write"]
        self._follow_ups = ["write", "write_many", "write"]
        self._is_follow_up = False
        self._recent: set[Key] = set()
        """The points of the last write, drop or undrop."""
        self._replicas = min(2, len(system.nodes))

    def step(self) -> tuple[str, str]:
        """Apply one operation; return its name and the measurement that it changed."""
        while True:
            self._is_follow_up = bool(self._follow_ups)
            if self._alters and self._random.random() < 0.25:
                name = self._random.choice(_SCHEMA_CHANGES)
            elif self._is_follow_up:
                name = self._follow_ups.pop(0)
            else:
                (name,) = self._random.choices(list(self._weights), list(self._weights.values()))
            measurement = getattr(self, name)()
            if measurement is not None:
                if not self._is_follow_up and name in _FOLLOW_UPS and self._random.random() < 0.7:
                    self._follow_ups = self._random.choice(_FOLLOW_UPS[name]).split()
                return name, measurement

    def _node(self) -> Node:
        return self._random.choice(self._system.nodes)

    def _some_nodes(self) -> list[Node]:
        return self._random.choice((self._system.nodes, [self._node()]))

    def _some_point(self, *, or_dropped: bool = False) -> tuple[Key, Fields] | None:
        """Choose a point, preferably a recent one. A week with few points is as likely as a week with many."""
        sets = self._reference.deletable() if or_dropped else [self._reference.points]
        every = [point for points in sets for point in points.items()]
        if self._is_follow_up or self._random.random() < 0.3:
            names = {key.measurement for key in self._recent}
            recent = [point for point in every if point[0] in self._recent]
            every = recent or [point for point in every if point[0].measurement in names] or every
        groups: dict[tuple[str, str, int], list[tuple[Key, Fields]]] = {}
        for key, fields in every:
            name = key.measurement if key.measurement in MEASUREMENTS else ""
            groups.setdefault((key.policy, name, key.week), []).append((key, fields))
        return self._random.choice(self._random.choice(list(groups.values()))) if groups else None

    def _some_key(self, *, or_dropped: bool = False) -> Key | None:
        point = self._some_point(or_dropped=or_dropped)
        return point and point[0]

    # --- writes

    def _policy(self) -> str:
        """Choose a retention policy to write to, and create it if necessary, as an agent would."""
        policy = self._random.choice((POLICIES[0], *POLICIES))
        terms = f"DURATION INF REPLICATION {self._replicas} SHARD DURATION 1w"
        if not self._reference.policies:
            self._system.execute(self._node(), f"CREATE DATABASE {DATABASE} WITH {terms} NAME {POLICIES[0]}")
            self._reference.create_policy(POLICIES[0])
        if policy not in self._reference.policies:
            self._system.execute(self._node(), f"CREATE RETENTION POLICY {policy} ON {DATABASE} {terms}")
            self._reference.create_policy(policy)
        return policy

    def _write(self, batch: Batch) -> str:
        conflict = self._reference.write(batch)
        key, self._recent = batch[0][0], {key for key, _ in batch}
        self._system.write(self._node(), key.policy, [line_of(*point) for point in batch], conflict=conflict)
        return key.measurement

    def write(self) -> str:
        return self._write(self._workload.small_batch(self._policy(), self._reference.points))

    def write_many(self) -> str | None:
        if len(self._reference.points) > _MAX_POINTS:
            return None
        return self._write(self._workload.large_batch(self._policy(), self._reference.points))

    def stream(self) -> str:
        """Write to one series point by point while querying it, so that its rows end up in many small blocks."""
        batches = self._workload.stream(self._policy(), self._reference.points)
        key = batches[0][0][0]
        for batch in batches:
            self._write(batch)
            self._system.execute(self._node(), f"SELECT count(value) FROM {key.policy}.{key.measurement}")
        self._recent = {key for batch in batches for key, _ in batch}
        return key.measurement

    def overwrite(self) -> str | None:
        key = self._some_key()
        return key and self._write(self._workload.overwrites(key.policy, self._reference.points))

    def change_type(self) -> str | None:
        """Write a field with a different type to another week, which is a conflict if that week has the field."""
        if (point := self._some_point()) is None:
            return None
        key, fields = point
        name = "value" if "value" in fields else next(iter(fields))
        key = key._replace(time=START + self._random.randrange(WEEKS) * WEEK)
        return self._write(self._workload.other_type(key, name, fields[name]))

    def reuse_name(self) -> str:
        """Write a point with the string field ``state``, after a point that has a tag of that name or lacks it."""
        other, point = self._workload.points_sharing_a_name(self._policy(), self._policy(), self._reference.points)
        self._write(other)
        return self._write(point)

    def write_conflict(self) -> str | None:
        if (key := self._some_key()) is None:
            return None
        name, value = self._random.choice(list(self._reference.points[key].items()))
        return self._write(self._workload.other_type(key, name, value))

    # --- deletes

    def _delete(self, verb: str, key: Key, condition: Condition, *, regex: bool = True) -> str | None:
        """Skip a statement whose outcome depends on whether a drop or rename made the system forget a former field."""
        reference = self._reference
        sources = [key.measurement] * 4 + ["/^(pump|room|m1.*)$/", "/./"] * regex
        source = self._random.choice(sources)
        pattern = source.strip("/") if "/" in source else f"^{source}$"
        known = reference.written_fields | {
            (point.measurement, name)
            for points in reference.deletable()
            for point, fields in points.items()
            for name in fields
        }
        measurements = {measurement for measurement, _ in known if re.search(pattern, measurement)}
        contested = {name for measurement, name in known if measurement in measurements}
        names = {comparison.name for comparison in condition.comparisons()}
        possibly = contested | (names - {"time", "host", "id"})
        matching, otherwise = (
            reference.matching(measurements, condition, fields, by_value=verb == "DELETE")
            for fields in (contested, possibly)
        )
        if matching != otherwise or (names & contested and sum(map(len, matching or ())) > _MAX_DELETED_BY_VALUE):
            return None
        if matching and len(matching[0]) > len(reference.points) / 3 and self._random.random() < 0.8:
            return None  # so that data accumulates
        self._system.execute(self._node(), f"{verb} FROM {source}{where(condition)}", rejected=matching is None)
        if matching is not None:
            reference.delete(matching)
        return key.measurement

    def _narrowed(self, condition: Condition, *others: Callable[[], Condition]) -> Condition:
        parts = [other() for other in others if self._random.random() < 0.3]
        return Junction("AND", (condition, *parts)) if parts else condition

    def delete_point(self) -> str | None:
        key = self._some_key(or_dropped=True)
        return key and self._delete("DELETE", key, Comparison("time", "=", key.time), regex=False)

    def delete_by_time(self) -> str | None:
        if (key := self._some_key(or_dropped=True)) is None:
            return None
        condition = self._narrowed(self._workload.time_condition(key), lambda: self._workload.tag_condition(key))
        return self._delete("DELETE", key, condition)

    def delete_by_tag(self) -> str | None:
        if (key := self._some_key(or_dropped=True)) is None:
            return None
        return self._delete(
            "DELETE", key, self._workload.tag_condition(key) if self._random.random() < 0.9 else EVERYTHING
        )

    def delete_by_value(self) -> str | None:
        if (point := self._some_point(or_dropped=True)) is None:
            return None
        workload, (key, fields) = self._workload, point
        condition = workload.value_condition(fields)
        if self._random.random() < 0.2:
            other = self._random.choice((workload.value_condition(fields), workload.tag_condition(key)))
            condition = Junction("OR", (condition, other))
        condition = self._narrowed(condition, lambda: workload.tag_condition(key), lambda: workload.time_condition(key))
        return self._delete("DELETE", key, condition)

    def drop_series(self) -> str | None:
        key = self._some_key(or_dropped=True)
        return key and self._delete("DROP SERIES", key, self._workload.tag_condition(key))

    def replace_field(self) -> str | None:
        """Delete all values of a field in a shard group, then write the field with a different type."""
        if (key := self._some_key()) is None:
            return None
        name, value = self._random.choice(list(self._reference.points[key].items()))
        operator, literal = ("=~", ".") if isinstance(value, str) else (">", -100)
        present = Comparison(name, operator, literal, "field")
        if isinstance(value, bool):
            present = Junction("OR", (Comparison(name, "=", True, "field"), Comparison(name, "=", False, "field")))
        start = START + key.week * WEEK
        condition = Junction("AND", (present, Comparison("time", ">=", start), Comparison("time", "<", start + WEEK)))
        if len(self._reference.points) > _MAX_DELETED_BY_VALUE or not self._delete(
            "DELETE", key, condition, regex=False
        ):
            return None
        return self._write(self._workload.other_type(key, name, value))

    def drop_measurement(self) -> str | None:
        if (key := self._some_key(or_dropped=True)) is None:
            return None
        self._system.execute(self._node(), f"DROP MEASUREMENT {key.measurement}")
        self._reference.drop_measurement(key.measurement)
        return key.measurement

    def rename(self) -> str | None:
        if (key := self._some_key()) is None:
            return None
        new = self._random.choice([name for name in MEASUREMENTS if name != key.measurement])
        renamed = self._reference.rename(key.measurement, new)
        self._system.execute(self._node(), f"ALTER MEASUREMENT {key.measurement} RENAME TO {new}", rejected=not renamed)
        return new

    # --- changes to fields and tags

    def _alter(self, key: Key, change: str, *, accepted: bool) -> str:
        self._system.execute(self._node(), f"ALTER MEASUREMENT {key.measurement} {change}", rejected=not accepted)
        return key.measurement

    def drop_field(self) -> str | None:
        if (point := self._some_point(or_dropped=True)) is None:
            return None
        key, name = point[0], self._random.choice(list(point[1]))
        self._reference.drop_field(key.measurement, name)
        self._alter(key, f"DROP FIELD {name}", accepted=True)
        if key.policy in self._reference.policies and self._random.random() < 0.3:
            self._write(self._workload.other_type(key, name, point[1][name]))
        return key.measurement

    def rename_field(self) -> str | None:
        if (point := self._some_point()) is None:
            return None
        key, old, new = point[0], self._random.choice(list(point[1])), self._random.choice(("value", "f0", "f1", "f2"))
        accepted = self._reference.rename_field(key.measurement, old, new)
        return self._alter(key, f"RENAME FIELD {old} TO {new}", accepted=accepted)

    def rename_tag_key(self) -> str | None:
        if (key := self._some_key()) is None or not key.tags:
            return None
        (old, _), new = self._random.choice(key.tags), self._random.choice(("host", "id", "state", "t0", "t1"))
        accepted = self._reference.rename_tag_key(key.measurement, old, new)
        return self._alter(key, f"RENAME TAG {old} TO {new}", accepted=accepted)

    def rename_tag_value(self) -> str | None:
        if (key := self._some_key()) is None or not key.tags:
            return None
        (name, old), new = self._random.choice(key.tags), self._random.choice(("a", "b", "c", "d", "ok"))
        accepted = self._reference.rename_tag_value(key.measurement, name, old, new)
        return self._alter(key, f"RENAME TAG {name} VALUE '{old}' TO '{new}'", accepted=accepted)

    # --- drops that can be undone

    def _drop(self, node: Node, statement: str, entry: Dropped) -> None:
        before, self._recent = self._system.dropped_ids(node), set(entry.points)
        self._system.execute(node, statement)
        (entry.id,) = self._system.dropped_ids(node) - before

    def _free_unknown(self, node: Node) -> None:
        """Permanently remove the dropped objects that the reference does not track."""
        for dropped_id in sorted(self._system.dropped_ids(node) - {entry.id for entry in self._reference.dropped}):
            self._system.execute(node, f"DROP DROPPED {dropped_id}")

    def drop_shard(self) -> str | None:
        if (key := self._some_key()) is None:
            return None
        node, group = self._node(), (key.policy, key.week)
        layout = self._system.layouts(node)[group]
        shard = layout.shard_of(key)
        keys = [
            one for one in self._reference.points if (one.policy, one.week) == group and layout.shard_of(one) == shard
        ]
        self._system.trace.append(f"  shard {shard} holds {key.policy}.{key.series} in week {key.week}")
        self._drop(node, f"DROP SHARD {shard}", self._reference.drop("shard", keys, [key.policy]))
        return key.measurement

    def drop_policy(self) -> str | None:
        policy = POLICIES[1]
        if policy not in self._reference.policies:
            return None
        entry = self._reference.drop(
            "policy", (key for key in self._reference.points if key.policy == policy), [policy]
        )
        self._drop(self._node(), f"DROP RETENTION POLICY {policy} ON {DATABASE}", entry)
        return ""

    def drop_database(self) -> str | None:
        if not self._reference.points:
            return None
        node = self._node()
        self._reference.dropped.clear()
        self._free_unknown(node)
        entry = self._reference.drop("database", self._reference.points, list(self._reference.policies))
        self._drop(node, f"DROP DATABASE {DATABASE}", entry)
        return self.undrop() if self._random.random() < 0.5 else ""

    def undrop(self) -> str | None:
        entries = [entry for entry in self._reference.dropped if self._reference.can_undrop(entry)]
        if not entries:
            return None
        node, entry = self._node(), entries[-1] if self._is_follow_up else self._random.choice(entries)
        if entry.kind == "database":
            self._reference.dropped[:] = [entry]
            self._free_unknown(node)
        measurement = next((key.measurement for key in entry.points), "")
        self._recent = set(entry.points)
        self._system.execute(node, f"UNDROP {entry.id}")
        self._reference.undrop(entry)
        # UNDROP drops whatever had replaced the object, after copying its points.
        self._free_unknown(node)
        return measurement

    # --- maintenance, which must not change any result

    def flush(self) -> str | None:
        if not self._reference.points:
            return None
        for node in self._some_nodes():
            self._system.maintain(node, "flush")
        return ""

    def compact(self) -> str | None:
        if self.flush() is None:
            return None
        command = self._random.choice(("merge", "full merge", "full merge", "purge"))
        for node in self._some_nodes():
            self._system.maintain(node, command)
        return ""

    def expire_tombstones(self) -> str | None:
        """Drop tombstones, as the daemon does an hour after a delete, once neither files nor the WAL need them."""
        if not self._reference.points:
            return None
        self._system.restart(self._system.nodes, kill=False)
        for command in ("flush", "purge", "expire"):
            for node in self._system.nodes:
                self._system.maintain(node, command)
        return self.stop_and_start() if self._random.random() < 0.5 else ""

    def stop_and_start(self) -> str:
        self._system.restart(self._some_nodes(), kill=False)
        return ""

    def kill_and_start(self) -> str:
        self._system.restart(self._some_nodes(), kill=True)
        return ""

    def move_shards(self) -> str | None:
        if len(self._system.nodes) == 1 or not self._reference.points:
            return None
        self._system.move_shards(self._node())
        return ""
