"""Storage engine: stores the points of one node in shards.

``Store`` is the entry point. A write goes to the WAL (``wal``) and then to the head of its shard, an in-memory table of
recent rows (``measurement``). One thread flushes heads to ``segment`` files and another compacts the files
(``background``, ``compaction``). A query reads its shards through a ``ShardSet``, which merges their heads and segments
(``scan``, ``blocks``). Large shards that no longer receive writes are not in the series index (``residency``), and are
read through their ``manifest`` (``cold``).

On disk, a shard is a directory with Parquet files for each measurement; small measurements share files. A typical
workload has thousands of small measurements spread over many shards. To make those cheap, a series has the same ID in
all shards of a retention policy (``catalog``), a scan sorts the rows of all shards together, and small measurements are
cached whole (``measurement_cache``).

Every row carries the version that the coordinator assigned to its write. The newest value therefore wins regardless of
arrival order, and replicas can compare and exchange rows (``digest``). A delete is stored as a versioned tombstone,
which immediately hides older rows from scans, even rows that arrive later. Flushes and compactions drop hidden rows.

SHOW statements read the ``live_catalog``, which lists the fields and series that currently have points. A series
catalog only grows, so shards release series by moving to a new catalog (``index_release``, ``shard.generations``).

A corrupt file does not prevent startup: it is quarantined in an adjacent ``corrupt/`` directory and reported by
``/health``, and the remaining data is served. ``quarantine`` tracks which rows may be missing.
"""

from dsdbd.storage.cold.cold_shard import ColdShard
from dsdbd.storage.inventory.table import Inventory
from dsdbd.storage.live_catalog.inventories import inventory_of
from dsdbd.storage.live_catalog.reader import CatalogReader
from dsdbd.storage.reading.shard_set import ShardSet
from dsdbd.storage.reading.value_cache import ShardSpan
from dsdbd.storage.settings import ShardKey, StoreSettings
from dsdbd.storage.shard.replica import Replica
from dsdbd.storage.shard.shard import Shard
from dsdbd.storage.shard_readers import ShardReaders, StoredReader
from dsdbd.storage.store import Store
from dsdbd.storage.wal.format import Record, RecordKind

__all__ = [
    "CatalogReader",
    "ColdShard",
    "Inventory",
    "Record",
    "RecordKind",
    "Replica",
    "Shard",
    "ShardKey",
    "ShardReaders",
    "ShardSet",
    "ShardSpan",
    "Store",
    "StoreSettings",
    "StoredReader",
    "inventory_of",
]
