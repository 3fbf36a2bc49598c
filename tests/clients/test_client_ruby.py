"""Tests with Debian's Ruby library for InfluxDB 1.x, which fluentd also uses."""

from __future__ import annotations

import json
import subprocess
from pathlib import Path
from typing import TYPE_CHECKING

import pytest

from dsdbd.version import INFLUXDB_VERSION
from tests.clients.conftest import PASSWORD, ROOT
from tests.helpers.tools import needs

if TYPE_CHECKING:
    from tests.live.daemons import Daemon

_SCRIPT = str(Path(__file__).with_name("ruby_client.rb"))


pytestmark = [
    pytest.mark.slow,
    pytest.mark.debian,
    needs("ruby", "/usr/share/rubygems-integration/*/gems/influxdb-*"),
]


def test_create_write_query_drop(guarded: Daemon) -> None:
    command = ["ruby", _SCRIPT, guarded.host, str(guarded.http_port), ROOT, PASSWORD]
    done = subprocess.run(command, capture_output=True, text=True, timeout=60, check=False)
    assert done.returncode == 0, done.stderr
    found = json.loads(done.stdout)
    assert "error parsing query: found FROM" in found.pop("error")
    assert found == {
        "version": INFLUXDB_VERSION,
        "policies": ["autogen", "week"],
        "rows": [
            {
                "name": "cpu",
                "tags": None,
                "values": [
                    {"time": 1, "v": 1.5, "n": 7, "text": None},
                    {"time": 2, "v": 2.5, "n": None, "text": 'x "y"'},
                ],
            }
        ],
        "groups": [{"host": "a b"}, {"host": "c"}],
        "dropped": True,
    }
