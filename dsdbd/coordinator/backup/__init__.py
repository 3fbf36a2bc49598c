"""The cluster's side of backup and restore; the programs that use it are in ``dsdb_tools.backup``.

``snapshot`` lists and streams the files of one good replica of each shard, ``manifest`` describes them, ``restore``
creates what is missing (``restore_plan``) and writes the rows. Restored rows take the ordinary write path with the
versions they had.
"""
