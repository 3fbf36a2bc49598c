"""A Spark data source for DSDB. Executors read a measurement's shards in parallel, each from one of its owners.

::

    dsdb.spark.register(spark)
    frame = spark.read.format("dsdb").option("url", "any-node/telegraf").load("cpu")
    frame.write.format("dsdb").mode("append").option("url", "any-node/telegraf").option("tags", "host").save("cpu_copy")
"""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from datetime import UTC, datetime, timedelta
from typing import Any

import pyarrow as pa
import pyarrow.compute as pc
from pyspark.sql import datasource as api

import dsdb
from dsdb.client import Client
from dsdb.result import Result, is_estimate

_TYPES = {
    "timestamp[us, tz=UTC]": "timestamp",
    "string": "string",
    "double": "double",
    "int64": "bigint",
    "bool": "boolean",
}
"""Maps Arrow type names to Spark type names."""
_SHARDS = """
SELECT shard_id, http_addrs FROM system.shards
WHERE database = current_database() AND retention_policy = $1 AND end_time > $2 AND start_time < $3
"""
_EARLIEST, _LATEST = datetime.min.replace(tzinfo=UTC), datetime.max.replace(tzinfo=UTC)
_EPOCH = datetime.fromtimestamp(0, UTC)
_STALE_RESULT = "may be out of date"
_QUOTED = re.compile(r"""'[^']*+'?|"[^"]*+"?""")
_SUBQUERY = re.compile(r"\bselect\b|\(\s*+(?:from|table)\b", re.IGNORECASE)


def register(spark: Any) -> None:
    """Register the ``dsdb`` format with a Spark session."""
    spark.dataSource.register(DataSource)


class DataSource(api.DataSource):  # type: ignore[misc]
    """The format ``dsdb``. Its options are listed in ``docs/guides/spark.md``."""

    @classmethod
    def name(cls) -> str:
        """Return the format name that Spark uses for this data source."""
        return "dsdb"

    def schema(self) -> str:
        """Return the measurement's columns as a Spark DDL string."""
        place = _Target(self.options)
        with place.connect() as client:
            columns = place.read(client, f"SELECT * FROM {place.table} LIMIT 0").arrow().schema  # noqa: S608
        return ", ".join(f"`{column.name.replace('`', '``')}` {_TYPES[str(column.type)]}" for column in columns)

    def reader(self, schema: Any) -> _Reader:
        """Return a reader for the columns in ``schema``."""
        return _Reader(_Target(self.options), schema.fieldNames(), self.options)

    def writer(self, schema: Any, overwrite: bool) -> _Writer:
        """Return a writer for rows with ``schema``. Raises ValueError for overwrite mode or a missing column."""
        if overwrite:
            raise ValueError('the dsdb format can only append rows: write with mode("append")')
        place, names = _Target(self.options), schema.fieldNames()
        for name in (place.time, *place.tags):
            if name not in names:
                raise ValueError(
                    f"column {name!r} does not exist; the columns are {', '.join(map(repr, names))}. Select the "
                    "columns with the options time (default 'time') and tags (such as 'host,region')."
                )
        return _Writer(place)


class _Target:
    """The measurement and connection settings given in a data source's options."""

    def __init__(self, options: Mapping[str, str]) -> None:
        if "path" not in options:
            raise ValueError('no measurement was specified: pass its name, as in load("cpu") or save("cpu")')
        self._options = dict(options)
        self.name = options["path"]
        self.policy = options.get("policy", "")
        self.tags = [name.strip() for name in options.get("tags", "").split(",") if name.strip()]
        self.downsampled = options.get("downsampled", "").lower()
        # A retried Spark task must write the same points, so a time column is required.
        self.time = options.get("time", "time")

    @property
    def table(self) -> str:
        """The measurement's quoted table name in SQL."""
        return ".".join(_quoted(part) for part in (self.policy, self.name) if part)

    def connect(self) -> Client:
        """Return a client for the configured cluster and database."""
        database, user, password = (self._options.get(name, "") for name in ("database", "user", "password"))
        return dsdb.connect(*self._options.get("url", "").split(), database=database, user=user, password=password)

    def read(self, client: Client, statement: str) -> Result:
        """Run a query. A stale result is an error unless the options allow it, because Spark shows no warnings."""
        level, stale = (self._options.get(name, "").lower() for name in ("consistency", "allow_stale"))
        # Jobs share their options between reads and writes, and a quorum read sees every write at the level "all".
        level = "quorum" if level == "all" else level
        result = client.sql(statement, consistency=level, allow_stale=stale or "false", downsampled=self.downsampled)
        if stale != "true" and _STALE_RESULT in result.warning:  # Versions before 0.4.0 only warn.
            result.close()
            raise dsdb.Unavailable(result.warning)
        return result

    def write(self, client: Client, rows: Any) -> None:
        """Write rows to the measurement."""
        consistency = self._options.get("consistency", "")
        client.write(rows, self.name, tags=self.tags, time=self.time, policy=self.policy, consistency=consistency)


class _Reader(api.DataSourceReader):  # type: ignore[misc]
    """Reads the rows that the options ``since``, ``until`` and ``where`` select, with one partition per shard.

    ``pushFilters`` is deliberately not implemented. Spark caches the reader of a loaded DataFrame, so the filters of
    one query would also apply to later queries that have no filters.
    """

    def __init__(self, place: _Target, columns: Sequence[str], options: Mapping[str, str]) -> None:
        self._place = place
        self._columns = columns
        self._since, self._until = _timestamp(options, "since"), _timestamp(options, "until")
        if self._since and self._until and self._since > self._until:
            raise ValueError(f"since ({self._since}) is later than until ({self._until}); swap the two options")
        self._where = options.get("where", "").strip()
        if _SUBQUERY.search(_QUOTED.sub("", self._where)):
            raise ValueError(
                "the 'where' option cannot contain a subquery, because each shard is read separately; use a join "
                "in Spark"
            )

    def partitions(self) -> list[Any]:
        """Return one partition per shard, with the shard's ID and owners and the state in which they were listed."""
        with self._place.connect() as client:
            policies = {row["name"]: row["default"] for row in client.influxql("SHOW RETENTION POLICIES").rows()}
            policy = self._place.policy or next((name for name, is_default in policies.items() if is_default), "")
            if policy not in policies:
                raise ValueError(
                    f"retention policy {policy!r} does not exist; the retention policies are {', '.join(policies)}"
                )
            marker = self._check_unchanged(client, policy, "")
            shards = client.sql(_SHARDS, policy, self._since or _EARLIEST, self._until or _LATEST).rows()
            self._check_unchanged(client, policy, marker)
        return [api.InputPartition((shard["shard_id"], shard["http_addrs"], policy, marker)) for shard in shards]

    def read(self, partition: Any) -> Iterator[Any]:
        """Yield a shard's record batches. If the response is interrupted, Spark retries the task with another owner."""
        if partition.value is None:
            return  # Spark's placeholder partition if there are no shards
        number, owners, policy, marker = partition.value
        first = number % max(len(owners), 1)  # spread the shards across their owners
        with self._place.connect().of_shard(number, owners[first:] + owners[:first]) as client:
            self._check_unchanged(client, policy, marker)
            table = f"{_quoted(policy)}.{_quoted(self._place.name)}"  # The default retention policy may have changed.
            result = self._place.read(client, self._statement(table))
            if is_estimate(result) and self._place.downsampled != "estimates":
                result.close()
                raise dsdb.StatementError(
                    f"{self._place.name} is downsampled in shard {number}, so the job would read estimated points "
                    "instead of the raw points; select a later time range with the 'since' option, or set the "
                    "'downsampled' option to 'estimates' if the job computes only counts, sums, means or extremes, or "
                    "to 'stored' for only the real points"
                )
            yield from result.batches()
            self._check_unchanged(client, policy, marker)

    def _check_unchanged(self, client: Client, policy: str, marker: str) -> str:
        bounds = self._since or _EARLIEST, self._until or _LATEST
        start, end = ((bound - _EPOCH) // timedelta(microseconds=1) * 1000 for bound in bounds)
        return client.check_unchanged(marker, rp=policy, measurement=self._place.name, start=start, end=end)

    def _statement(self, table: str) -> str:
        bounds = ((">=", self._since), ("<", self._until))
        conditions = [f"time {operator} TIMESTAMPTZ '{bound.isoformat()}'" for operator, bound in bounds if bound]
        if self._where:
            # The newline terminates any SQL comment at the end of the user's condition.
            conditions.append(f"({self._where}\n)")
        where = f" WHERE {' AND '.join(conditions)}" if conditions else ""
        return f"SELECT {', '.join(map(_quoted, self._columns))} FROM {table}{where}"  # noqa: S608


@dataclass
class _Written(api.WriterCommitMessage):  # type: ignore[misc]
    """The timestamps that a Spark partition has written, as Arrow arrays, for detecting rows that overwrite each other.

    The timestamps are collected only if the rows have no tags.
    """

    timestamps: list[Any]


class _Writer(api.DataSourceArrowWriter):  # type: ignore[misc]
    """Writes the rows of each Spark partition to DSDB in batches as they arrive."""

    def __init__(self, place: _Target) -> None:
        self._place = place

    def write(self, iterator: Iterator[Any]) -> Any:
        """Write the rows of a Spark partition to the measurement."""
        written = _Written([])
        with self._place.connect() as client:
            for rows in iterator:
                if not self._place.tags:
                    # Copy the column, so that the other columns can be freed.
                    timestamps = pa.concat_arrays([rows.column(self._place.time).drop_null()])
                    _check_unique([timestamps])
                    written.timestamps.append(timestamps)
                self._place.write(client, rows)
        return written

    def commit(self, messages: list[Any]) -> None:
        """Fail the Spark job if rows without tags have the same timestamp and have therefore overwritten each other.

        The check covers all batches and partitions.
        """
        if timestamps := [array for message in messages for array in message.timestamps]:
            _check_unique(timestamps)


def _check_unique(timestamps: Sequence[Any]) -> None:
    """Raise ValueError if a timestamp occurs more than once in the Arrow arrays."""
    values = pa.chunked_array(timestamps)
    if duplicates := len(values) - pc.count_distinct(values).as_py():
        raise ValueError(
            f"the 'tags' option is not set, so rows with the same timestamp overwrite each other ({duplicates} or "
            'more rows). List the columns that identify a series, as in option("tags", "host,region"). Rows '
            "that were already written remain in the measurement; delete them before you run the job again."
        )


def _timestamp(options: Mapping[str, str], name: str) -> datetime | None:
    """Return the value of a timestamp option in UTC, or None if the option is not set."""
    if name not in options:
        return None
    try:
        value = datetime.fromisoformat(options[name].strip())
    except ValueError:
        raise ValueError(
            f"the '{name}' option is not a timestamp: {options[name]!r}; use ISO 8601, such as 2026-01-01T00:00:00Z"
        ) from None
    return value.astimezone(UTC) if value.tzinfo else value.replace(tzinfo=UTC)


def _quoted(name: str) -> str:
    return '"' + name.replace('"', '""') + '"'
