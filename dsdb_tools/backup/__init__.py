"""`dsdb backup` and `dsdb restore`: clients of the daemon's HTTP API that write and read backups.

- ``create`` lists the shards and downloads each shard's segment files from one owner, which keeps the files under a
  lease. Files that an earlier backup in the destination already has are not copied again. Every shard is read back and
  its digests are compared with the owner's digests before the manifest completes the backup.
- ``restore`` checks all files first, and creates missing databases, retention policies and users. It sends the rows
  through the normal write path with their original versions, so a restore is idempotent. Finally it compares digests.
- ``point_in_time`` combines two backups for a point-in-time restore.
- ``shard`` opens the copied files with the storage engine, so that the format has only one reader.
- ``files`` stores the files in a directory or an S3 bucket.
- ``directory`` keeps manifests and files consistent. A manifest contains its own digest, is written last, and is
  renamed before its files are removed, so a crash never leaves a backup without its files.

The daemon runs this program for scheduled backups (``services/backups.py``). The server side of the API is in
``coordinator/backup``, and docs/format/backup.md describes the files.
"""
