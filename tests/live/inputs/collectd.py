"""Runs a real collectd that writes load and uptime with one of its plugins."""

from __future__ import annotations

import shutil
import subprocess
from contextlib import contextmanager
from typing import TYPE_CHECKING

import pytest

if TYPE_CHECKING:
    from collections.abc import Iterator
    from pathlib import Path

_PROGRAM = shutil.which("collectd", path="/usr/sbin:/usr/local/sbin")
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

needs_collectd = pytest.mark.skipif(_PROGRAM is None, reason="collectd (Debian package collectd-core) is not installed")


@contextmanager
def running_collectd(directory: Path, plugin: str, settings: str) -> Iterator[None]:
    """Run collectd with the write plugin ``plugin`` during the block; ``settings`` is the plugin's configuration."""
    (directory / "types.db").write_text(TYPES)
    config = directory / "collectd.conf"
    config.write_text(_CONFIG.format(directory=directory, plugin=plugin, settings=settings))
    with subprocess.Popen([str(_PROGRAM), "-f", "-C", str(config)], stderr=subprocess.DEVNULL) as process:
        try:
            yield
        finally:
            process.terminate()
