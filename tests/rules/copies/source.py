"""The database that the copiers read, and the model of its values."""

from __future__ import annotations

import asyncio
import json
import time
from collections import defaultdict
from typing import NamedTuple

from dsdbd.meta.state import lookups
from dsdbd.model.field_type import field_of
from dsdbd.model.series import parse_key
from tests.inprocess.programs import run_cli
from tests.live.daemons import wait_until

SECOND = 10**9
MINUTE, HOUR, DAY, WEEK = 60 * SECOND, 3600 * SECOND, 86_400 * SECOND, 604_800 * SECOND
HOSTS = [f"h{number}" for number in range(6)]
NO_OPTIONS = ["", "off"]
TYPES = ("float", "integer", "string", "boolean")
_TYPE_NAMES = dict(zip((float, int, str, bool), TYPES, strict=True))


class Key(NamedTuple):
    """The identity of a stored value."""

    measurement: str
    tags: tuple[tuple[str, str], ...]
    time_ns: int
    field: str
    type: str

    @property
    def series(self):
        return self.measurement, self.tags


def point(measurement, tags, time_ns, **fields):
    """Return the values of one point, in the form of the model."""
    series = measurement, tuple(sorted(tags.items()))
    return {Key(*series, time_ns, name, _TYPE_NAMES[type(value)]): value for name, value in fields.items()}


def line_protocol(values):
    fields = defaultdict(list)
    for key, value in values.items():
        text = f"{value}i" if key.type == "integer" else json.dumps(value, ensure_ascii=False)
        fields[",".join([key.measurement, *map("=".join, key.tags)]), key.time_ns].append(f"{key.field}={text}")
    return "\n".join(f"{series} {','.join(texts)} {time_ns}" for (series, time_ns), texts in fields.items())


def stored_values(nodes, database):
    """Return every value in the replicas of a database, without using the query engine or any copier."""
    newest = {}
    for node in nodes:
        rows = node.call(lambda services: asyncio.to_thread(_versioned_values, services, database))
        for key, version, value in rows:
            if key not in newest or version > newest[key][0]:
                newest[key] = version, value
    return {key: value for key, (_, value) in newest.items()}


def _owned(services, database):
    places = lookups.shards_of(lookups.database(services.node.metadata.state, database))
    return [place for place in places if services.node.data_id in place.shard.owners]


def _versioned_values(services, database):
    found = []
    for place in _owned(services, database):
        replica = services.repair.digest_server.replica(place)
        for name in replica.measurements() if replica else ():
            for table in replica.export(name, max_ns=place.group.end_ns - 1):
                series = [parse_key(table.series[index]) for index in table.series_index]
                for field, column in table.fields.items():
                    rows = zip(series, table.time_ns, table.versions, column.to_arrow().to_pylist(), strict=True)
                    found += [
                        (Key(*one, int(time_ns), field_of(field), column.type.value), int(version), value)
                        for one, time_ns, version, value in rows
                        if value is not None
                    ]
    return found


class Source:
    """The database ``db``, with one replica on two nodes. It has been dropped once, so that UNDROP can merge it.

    The measurement ``cpu`` has points in the hour from ``old_ns``, and in the current shard group. An early backup has
    these points, and no state changes those of the first host.

    Attributes:
        written: The values that were acknowledged, and neither overwritten nor deleted.
        derived: The values that queries derive from the stored values.
        summaries: The stored values that replace the written values before ``raw_from_ns``.
        missing: A pattern for the name of the data that cannot be read, which an error must contain.
        repairs: Functions that make all data readable again.
    """

    def __init__(self, cluster, directory, choose):
        cluster.shift_wall_clocks(-time.time() % (WEEK // SECOND))
        self.cluster, self.directory, self.choose = cluster, directory, choose
        self.nodes, self.repairs = [], []
        self.written, self.derived, self.summaries, self.raw_from_ns = {}, {}, {}, 0
        self.options, self.missing = NO_OPTIONS, ""
        self.now_ns = time.time_ns() // HOUR * HOUR
        self.old_ns = self.now_ns - 10 * WEEK
        self.first, self.second = self.join(), self.join()
        self.create("db")
        self.write(history := point("history", {}, self.old_ns, value=1.5))
        self.history, self.written = history, {}
        self.execute("DROP DATABASE db")
        self.create("db")
        self.write(self.readings(range(self.old_ns, self.old_ns + HOUR, 5 * MINUTE)))
        self.write(self.readings(range(self.now_ns - DAY, self.now_ns - DAY + 4 * MINUTE, MINUTE)))
        assert self.dsdb("backup", "-database", "db", directory / "backups").returncode == 0

    def join(self):
        settings = {
            "meta": [f"enabled = {str(not self.nodes).lower()}"],
            "data": ['cache-snapshot-write-cold-duration = "2s"'],
            "retention": ['check-interval = "2s"'],
            "cluster": ['balancing-delay = "1s"', "balancing-min-size = 0"],
        }
        join = [one.meta_address for one in self.nodes[:1]]
        self.nodes.append(self.cluster.add(join=join, settings=settings, balanced=True).start())
        return self.nodes[-1]

    def create(self, database):
        self.execute(f"CREATE DATABASE {database} WITH REPLICATION 1")

    def execute(self, statement):
        rows = self.first.rows(statement, db="db")
        self.cluster.barrier()
        return rows

    def dsdb(self, command, *words):
        return run_cli(command, "-host", self.first.address, *words)

    def number(self):
        """Return a float whose sums are exact."""
        return self.choose.randrange(1, 4000) / 4

    def readings(self, times_ns, hosts=HOSTS, measurement="cpu"):
        """Return a point with a float and an integer for each time and host."""
        values = {}
        for time_ns in times_ns:
            for host in hosts:
                values |= point(measurement, {"host": host}, time_ns, value=self.number(), n=self.choose.randrange(99))
        return values

    def write(self, values, node=None):
        response = (node or self.first).write(line_protocol(values), db="db")
        assert response.status == 204, response.body
        self.written |= values

    def delete(self, statement, is_deleted):
        self.execute(statement)
        kept = {key: value for key, value in self.written.items() if not is_deleted(key)}
        assert len(kept) < len(self.written), statement
        self.written = kept

    def flush(self):
        def is_flushed():
            return not any(node.metric("dsdb_storage_head_bytes") for node in self.cluster.running())

        wait_until(is_flushed, "all rows are in files", pause_s=1)

    def groups(self):
        return self.first.call(lambda services: lookups.policy(services.node.metadata.state, "db").shard_groups)

    def shards_of(self, node):
        """Return the IDs of the shards of ``db`` that a node owns."""
        return node.call(lambda services: [place.shard.id for place in _owned(services, "db")])

    def stored(self):
        """Return the model of the stored values, which includes marker fields."""
        return {key: value for key, value in self.written.items() if key.time_ns >= self.raw_from_ns} | self.summaries

    def visible(self, *types):
        """Return the model of the field ``value`` before any downsampling, as queries see it.

        If a point has values of several types, queries see the first in the order of ``TYPES``.
        """
        values, preferred = self.written | self.derived, {}
        for key in sorted(values, key=lambda key: TYPES.index(key.type)):
            if key.field == "value":
                preferred.setdefault((key.series, key.time_ns), key)
        return {key: values[key] for key in preferred.values() if key.type in (types or TYPES)}
