"""Reads the files of InfluxDB 1.x without InfluxDB: a backup, or the data directory of a server that is stopped.

::

    directory_source                        the source for `dsdb import`
    directories, backups, shard_files       which files belong to which database, retention policy and shard
    metadata, missing_shards                databases, retention policies, users; listed shards without files
    archives, history                       unpack the backups of a shard and combine them
    opened_shard, layers, shard             merge the files of a shard; the later file wins
    tsm_file, tombstones, write_ahead_log   the content of one file
    number_blocks, value_blocks             the encodings of timestamps and values
    keys, lines, tally                      names and points as line protocol; their counts and sums

A TSM file has an index in the order of its keys, each a series and a field, and blocks of up to some thousand values.
Reading block after block in Python would take microseconds for each value. So some hundred blocks are decoded together:
one NumPy operation then does a step for all of them.
"""
