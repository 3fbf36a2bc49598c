"""The daemon's configuration: one table of settings, loaded from files, environment and flags into frozen objects.

``schema`` defines the table, with one class per section and one annotated attribute per setting. The parser, the
environment variable names, `dsdbd config`, docs/reference/config.md and etc/dsdb.conf.example are all derived from it.
``toml_file`` reads dsdb.conf, ``sources`` reads the environment and flags, and ``cluster_file`` reads the cluster file.
``load`` merges these sources, checks the cross-setting ``rules`` and reports all errors together. ``ineffective`` finds
the settings that another setting disables. ``reload`` determines which changes a running daemon can apply.

To add a setting, add it to ``schema/sections.py`` and run ``python -m dsdbd.config.docs --write``. Move an obsolete
setting to ``schema/removed.py``, so that old files still load.
"""

from dsdbd.config.advertised_host import advertised_address, advertised_host
from dsdbd.config.directories import directories_of
from dsdbd.config.load import PACKAGED_BASE, Flags, cluster_file_digest, cluster_file_secret, load_config
from dsdbd.config.readable_secrets import is_container_secret, readable_secret_warnings, restrict_access_command
from dsdbd.config.reload import apply_reload
from dsdbd.config.render import changed_settings, render_config, shown_settings
from dsdbd.config.schema.sections import ClusterFile, Config, HostProcess
from dsdbd.config.values import join_address, split_address

__all__ = [
    "PACKAGED_BASE",
    "ClusterFile",
    "Config",
    "Flags",
    "HostProcess",
    "advertised_address",
    "advertised_host",
    "apply_reload",
    "changed_settings",
    "cluster_file_digest",
    "cluster_file_secret",
    "directories_of",
    "is_container_secret",
    "join_address",
    "load_config",
    "readable_secret_warnings",
    "render_config",
    "restrict_access_command",
    "shown_settings",
    "split_address",
]
