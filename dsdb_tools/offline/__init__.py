"""`dsdb import DIR` for the directories of a DSDB node: reads them offline and writes the rows into a cluster.

- ``directories`` finds the data directory, the WAL and the metadata that belong together.
- ``wal_index`` finds the WAL records of each shard without changing the WAL.
- ``shard_reader`` opens one shard at a time with the storage engine, on links in a temporary directory.
- ``survey`` reads every shard once before anything is written: names, field types, timestamps and corrupt files.
- ``conflicts`` finds the shards that cannot be imported together when the metadata is missing.
- ``losses`` finds the shards and files that the daemon has recorded, but that are not there.
- ``target`` decides which databases, retention policies and field keys the rows get in the cluster.
- ``omissions`` names the options that the cluster does not take over.
- ``importer`` sends the rows to the endpoints of `dsdb restore`.

Rows keep their versions, so newer values and tombstones in the cluster win, and a second run changes nothing.
Tombstones are applied while reading and are never sent: in the cluster they could hide points of another origin.
"""
