"""Storage engine: stores the points of one node in shards.

``Store`` is the entry point. A write goes to the WAL (``wal``) and then to the head of its shard, an in-memory table of
recent rows (``measurement``). One thread flushes heads to ``segment`` files and another compacts the files
(``background``, ``compaction``). A query reads its shards through a ``StoredReader``, which merges their heads and
segments (``scan``, ``blocks``). Large shards that no longer receive writes are not in the series index (``residency``),
and are read through their ``manifest`` (``cold``). Code outside this package cannot tell the two kinds apart.

On disk, a shard is a directory with Parquet files for each measurement; small measurements share files. A typical
workload has thousands of small measurements spread over many shards. To make those cheap, a series has the same ID in
all shards of a retention policy (``catalog``), a scan sorts the rows of all shards together, and small measurements are
cached whole (``measurement_cache``).

Every row carries the version that the coordinator assigned to its write. The newest value therefore wins regardless of
arrival order, and replicas can compare and exchange rows (``digest``). A delete is stored as a versioned tombstone,
which immediately hides older rows from scans, even rows that arrive later. Flushes and compactions drop hidden rows.

Each file and each portion of the head has a table of its series, from which lists (``inventory``) and counts
(``usage``) are derived. A series catalog only grows, so shards release series by moving to a new catalog
(``index_release``, ``shard.generations``).

A corrupt file does not prevent startup: it is quarantined in an adjacent ``corrupt/`` directory and reported by
``/health``, and the remaining data is served. ``quarantine`` tracks which rows may be missing.
"""

from dsdbd.storage.inventory.table import Inventory
from dsdbd.storage.reading.reader import InventoryRequest, StoredReader, Token
from dsdbd.storage.settings import ShardKey, StoreSettings
from dsdbd.storage.shard.replica import Replica
from dsdbd.storage.shard.shard import Shard
from dsdbd.storage.shard_readers import ShardReaders, bulk_reader
from dsdbd.storage.store import Store
from dsdbd.storage.wal.format import Record, RecordKind
from dsdbd.storage.wal.log import Durability

__all__ = [
    "Durability",
    "Inventory",
    "InventoryRequest",
    "Record",
    "RecordKind",
    "Replica",
    "Shard",
    "ShardKey",
    "ShardReaders",
    "Store",
    "StoreSettings",
    "StoredReader",
    "Token",
    "bulk_reader",
]
