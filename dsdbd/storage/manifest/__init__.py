"""Shard manifests, which describe the files of a shard so that they need not be opened.

A manifest (``contents``) is derived from the shard's directory (``listing``) and from the metadata in its files
(``description``). It is stored in one checksummed file (``manifest_file``), and is compared with the directory before
it is used (``shard_manifest``). The data files are the only source of truth, so a manifest is never synced to disk.
"""
