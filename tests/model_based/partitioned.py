"""Steps that place series again, each followed by the pruned reads that would miss a misplaced series."""

from __future__ import annotations

import re
from typing import TYPE_CHECKING

from tests.model_based import queries
from tests.model_based.checks import verify
from tests.model_based.operations import Operations
from tests.model_based.reference import POLICIES, by_table, tag_keys
from tests.model_based.system import DATABASE, Difference

if TYPE_CHECKING:
    import random
    from collections import Counter

    from tests.model_based.reference import Layout, Reference
    from tests.model_based.simulated_system import SimulatedSystem

_WEIGHTS = {
    "write_fleet": 8,
    "change_layout": 10,
    "rename_partition_tag": 8,
    "restore": 5,
    "downsample": 5,
    "move_shards": 4,
    "drop_shard": 5,
    "write": 4,
    **dict.fromkeys(("rename_tag_key", "rename_tag_value", "rename_field", "drop_field"), 4),
    **dict.fromkeys(("flush", "compact", "expire_tombstones"), 0),
}
_TOUR = "rename_partition_tag rename_tag_value restore downsample move_shards drop_shard"
"""Every run has these steps after its first writes, in a random order, so that a short run covers them."""
_PARTITIONS = ("BY host", "BY host", "BY id", "BY t0", "BY state", "AUTO", "OFF")
_SHARDS = ("AUTO", "AUTO", 1, 2, 3, 7)
_VALUES_PER_TAG = 3


class PartitionOperations(Operations):
    """``covered`` counts the situations in which a read that skipped shards returned the expected points."""

    _system: SimulatedSystem

    def __init__(
        self, source: random.Random, reference: Reference, system: SimulatedSystem, covered: Counter[str]
    ) -> None:
        super().__init__(source, reference, system, real_sizes=False, alters=False)
        self._weights |= _WEIGHTS
        self._covered = covered
        tour = _TOUR.split()
        source.shuffle(tour)
        tour.insert(tour.index("drop_shard") + 1, "undrop")
        self._follow_ups = ["write_fleet", "write", "change_layout", *tour]

    def step(self) -> tuple[str, str]:
        name, measurement = super().step()
        self._check(name)
        return name, measurement

    def flush(self) -> None:
        """Skip the steps that need a maintenance port."""

    expire_tombstones = flush

    def write_fleet(self) -> str:
        return self._write(self._workload.fleet(self._policy(), self._reference.points))

    def change_layout(self) -> str:
        policy = self._policy()
        self._system.execute(self._node(), f"ALTER RETENTION POLICY {policy} ON {DATABASE} {self._clauses()}")
        return self._write(self._workload.fleet(policy, self._reference.points))

    def _clauses(self) -> str:
        return f"PARTITION {self._random.choice(_PARTITIONS)} SHARDS {self._random.choice(_SHARDS)}"

    def rename_partition_tag(self, *, is_raw: bool = True) -> str | None:
        """Rename the partition tag of a point's shard group, and then another tag to the partition tag."""
        layouts = self._layouts()
        keys = [key for key in self._reference.points if layouts[key.policy, key.week].tag in dict(key.tags)]
        if not keys:
            return None
        key = self._random.choice(keys)
        tag, used = layouts[key.policy, key.week].tag, tag_keys(self._reference.points)
        unused = next(name for number in range(len(used) + 1) if (name := f"t{number}") not in used)
        other = next((name for name, _ in key.tags if name != tag), unused)
        for old, new, direction in ((tag, unused, "from"), (other, tag, "to")):
            accepted = self._reference.rename_tag_key(key.measurement, old, new)
            self._alter(key, f"RENAME TAG {old} TO {new}", accepted=accepted)
            if accepted:
                self._covered[f"rename {direction} the partition tag"] += 1
                self._check("rename_partition_tag" if is_raw else "renamed summaries", is_raw=is_raw)
        return key.measurement

    def restore(self) -> str | None:
        """Replace the database with its backup, possibly in a different layout."""
        if not self._reference.points:
            return None
        node = self._node()
        self._system.back_up(node)
        self._system.execute(node, f"DROP DATABASE {DATABASE} NOW")
        self._reference.dropped.clear()
        self._reference.written_fields.clear()
        self._free_unknown(node)
        if self._random.random() < 0.5:
            terms = f"REPLICATION {self._replicas} {self._clauses()} NAME {POLICIES[0]}"
            self._system.execute(node, f"CREATE DATABASE {DATABASE} WITH {terms}")
        self._system.restore(node, DATABASE)
        return ""

    def downsample(self) -> str | None:
        """Downsample, restore a copy of the summaries and rename tags in them, then bring the raw points back."""
        if (key := self._some_key()) is None:
            return None
        node = self._node()
        dropped, before = self._system.dropped_ids(node), self._layouts()
        self._system.downsample(node, key.policy)
        if any(layout[1:] != before[group][1:] for group, layout in self._layouts().items()):
            raise Difference(f"downsampling changed the partitions from {before} to {self._layouts()}")
        self._check("summaries", is_raw=False)
        self._system.back_up(node)
        self._system.restore(node, "restored")
        self._check("restored summaries", "restored", is_raw=False)
        self._system.execute(node, "DROP DATABASE restored NOW")
        self.rename_partition_tag(is_raw=False)
        for dropped_id in sorted(self._system.dropped_ids(node) - dropped):
            self._system.execute(node, f"UNDROP {dropped_id}")
        self._free_unknown(node)
        return key.measurement

    # --- pruned reads

    def _layouts(self, database: str = DATABASE) -> dict[tuple[str, int], Layout]:
        # Only one node starts a SQL worker for this.
        return self._system.layouts(self._system.nodes[0], database) if self._reference.points else {}

    def _check(self, situation: str, database: str = DATABASE, *, is_raw: bool = True) -> None:
        """Read some values of each partition tag, including all spread values, from up to four measurements."""
        layouts, tables = self._layouts(database), sorted(by_table(self._reference.points).items())
        for (policy, name), points in self._random.sample(tables, min(4, len(tables))):
            table, own = (
                queries.Table(policy, name, points),
                [layouts[policy, week] for week in {key.week for key in points}],
            )
            tags = sorted({layout.tag for layout in own if layout.tag})
            for tag in tags:
                values = sorted({value for key in points for other, value in key.tags if other == tag})
                spread = {value for layout in own if layout.tag == tag for value in layout.spread} & {*values}
                chosen = sorted({*self._random.sample(values, min(_VALUES_PER_TAG, len(values))), *spread})
                if chosen and self._check_values(table, tag, chosen, database, is_raw=is_raw):
                    self._covered[situation] += 1
                    self._covered["spread values"] += bool(spread)
                    self._covered["different tags"] += len(tags) > 1

    def _check_values(self, table: queries.Table, tag: str, values: list[str], database: str, *, is_raw: bool) -> bool:
        """Compare the points of each value with the reference. Return whether a read of points skipped shards."""
        totals = [queries.tag_value_totals(table, tag, some, database) for some in (*zip(values), values[:2])]
        for query in totals:
            verify(self._node(), query)
        for value in values if is_raw else ():
            every_point, *others = queries.tag_value_queries(table, tag, value, self._reference.points)
            verify(self._node(), every_point)
            verify(self._system.nodes[0], self._random.choice(others))
        plans = (
            self._system.nodes[0].rows(f"EXPLAIN {query.text}", db=database) for query in totals if query.expected()
        )
        return any(re.search(rf"partition tag {tag}, 1 of \d+ shards", str(plan)) for plan in plans)
