"""Storage engine: the points of one node, in shards.

``Store`` is the entry point. A write goes to the write-ahead log (``wal``) and then to the head of its shard, a table
of recent rows in memory (``measurement``). A thread flushes heads to ``segment`` files, another merges these
(``background``, ``compaction``). A query reads the shards it needs as one (``ShardSet``), and in each head and segments
as one (``scan``, ``blocks``).

On disk a shard is a directory of Parquet files for each measurement; small measurements share files. Most of what
people store are thousands of measurements with few rows in many shards. So a series has one number in all shards of a
policy (``catalog``), a scan sorts the rows of all shards at once, and whole small measurements stay in memory
(``measurement_cache``): what has few rows costs little. Every row has the version that the coordinator gave its write.
So the newest value wins in whatever order writes arrive, and replicas can compare and exchange rows (``digest``). A
deletion is a tombstone with a version: it hides older rows from scans at once, whenever they arrive, and flushes and
merges leave them out.

SHOW reads the ``live_catalog``, which lists the fields and series that currently have points.

A catalog only grows. To release series, shards move to a new catalog (``index_release``, ``shard.generations``).

A damaged file stops no start: it is moved to ``corrupt/`` beside it and named in ``/health``, and the rest is served.
"""

from dsdbd.storage.live_catalog.reader import CatalogReader
from dsdbd.storage.reading.shard_set import ShardSet
from dsdbd.storage.reading.value_cache import ShardSpan
from dsdbd.storage.settings import ShardKey, StoreSettings
from dsdbd.storage.shard.replica import Replica
from dsdbd.storage.shard.shard import Shard
from dsdbd.storage.store import Store
from dsdbd.storage.wal.format import Record, RecordKind

__all__ = [
    "CatalogReader",
    "Record",
    "RecordKind",
    "Replica",
    "Shard",
    "ShardKey",
    "ShardSet",
    "ShardSpan",
    "Store",
    "StoreSettings",
]
