"""Runs a real collectd that writes load and uptime with one of its plugins."""

from __future__ import annotations

import subprocess
from contextlib import contextmanager
from typing import TYPE_CHECKING

from tests.helpers.tools import needs, require

if TYPE_CHECKING:
    from collections.abc import Iterator
    from pathlib import Path

TYPES = "load shortterm:GAUGE:0:U, midterm:GAUGE:0:U, longterm:GAUGE:0:U\nuptime value:GAUGE:0:U\n"
_CONFIG = """Hostname "web1"
FQDNLookup false
BaseDir "{directory}"
PIDFile "{directory}/pid"
TypesDB "{directory}/types.db"
Interval 0.02
LoadPlugin load
LoadPlugin uptime
LoadPlugin {plugin}
<Plugin {plugin}>
{settings}
</Plugin>
"""

needs_collectd = needs("collectd")


@contextmanager
def running_collectd(directory: Path, plugin: str, settings: str) -> Iterator[None]:
    """Run collectd with the write plugin ``plugin`` during the block; ``settings`` is the plugin's configuration."""
    (directory / "types.db").write_text(TYPES)
    config = directory / "collectd.conf"
    config.write_text(_CONFIG.format(directory=directory, plugin=plugin, settings=settings))
    with subprocess.Popen([require("collectd"), "-f", "-C", str(config)], stderr=subprocess.DEVNULL) as process:
        try:
            yield
        finally:
            process.terminate()
