"""The server side of backup and restore. The client commands are in ``dsdb_tools.backup``.

``snapshot`` lists and streams the files of one up-to-date replica of each shard, and ``manifest`` describes those
files. ``restore`` creates the missing metadata (planned by ``restore_plan``) and writes the rows. Restored rows use the
normal write path and keep their original versions.
"""
