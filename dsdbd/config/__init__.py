"""The daemon's configuration: one table of settings, loaded from file, environment and flags into frozen objects.

``schema`` is the table: one class per section, one annotated attribute per setting with its default, bounds and help.
Parser, environment names, `dsdbd config`, docs/reference/config.md and etc/dsdb.conf.example all come from it.
``toml_file`` reads the file, ``sources`` environment and flags, each with its own checks; ``cluster_file`` the file for
all machines. ``load`` merges them, applies the ``rules`` between settings and reports all mistakes in one error.
``ineffective`` finds the settings that another setting disables. ``reload`` says what a running daemon takes over.

To add a setting, add its line to ``schema/sections.py`` and run ``python -m dsdbd.config.docs --write``. A setting that
loses its effect moves to ``schema/removed.py``, so that old files still load.
"""

from dsdbd.config.advertised_host import AdvertisedHost, advertised_address, advertised_host
from dsdbd.config.directories import directories_of
from dsdbd.config.load import PACKAGED_BASE, Flags, cluster_file_digest, cluster_file_secret, load_config
from dsdbd.config.readable_secrets import hiding_command, readable_secret_warnings
from dsdbd.config.reload import Reload, take_over
from dsdbd.config.render import changed_settings, render_config, shown_settings
from dsdbd.config.schema.sections import ClusterFile, Config
from dsdbd.config.values import join_address, split_address

__all__ = [
    "PACKAGED_BASE",
    "AdvertisedHost",
    "ClusterFile",
    "Config",
    "Flags",
    "Reload",
    "advertised_address",
    "advertised_host",
    "changed_settings",
    "cluster_file_digest",
    "cluster_file_secret",
    "directories_of",
    "hiding_command",
    "join_address",
    "load_config",
    "readable_secret_warnings",
    "render_config",
    "shown_settings",
    "split_address",
    "take_over",
]
