"""`dsdb backup` and `dsdb restore`: clients of the daemon's HTTP API that write and read backups.

- ``create`` asks a node for the shards, and one owner of each shard for its segment files. The owner holds the files
  under a lease meanwhile. Files that an earlier backup of the place has are not copied again. Every shard is read
  back, and the digests of its points compared with the owner's, before the manifest makes the backup complete.
- ``restore`` checks all files first and creates missing databases, policies and users. It sends the rows through the
  ordinary write path with their original versions, so a second run is harmless, and compares digests at the end.
- ``moment`` says what two backups know of a moment between them.
- ``shard`` opens copied files with the storage engine itself: no second reader of the format can disagree with it.
- ``files`` writes to a directory or a bucket.
- ``directory`` keeps the manifests and files consistent: a manifest carries its own digest, is written last and is
  renamed before its files are removed, so that a crash never leaves a backup without its files.

The daemon runs the same program for ``[backup]`` (``services/backups.py``). Its side of the API is
``coordinator/backup``; docs/format/backup.md describes the files.
"""
