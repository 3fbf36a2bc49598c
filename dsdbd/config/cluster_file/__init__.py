"""The cluster file, which lists all hosts of a cluster and the settings that they share.

``document`` parses TOML or JSON, ``machine`` reads one host entry, ``reader`` reads the whole file, and ``local_host``
finds the entry of the local host. The result is a source of settings with lower precedence than dsdb.conf, the
environment and flags.
"""
