"""A daemon works without the compiled line protocol parser, and reports that it is missing."""

from __future__ import annotations

from pathlib import Path

import pytest

from dsdbd.model.line_protocol.parser import IS_COMPILED
from tests.helpers.tools import NOT_COMPILED
from tests.live.daemons import Cluster
from tests.live.preloaded import run_cli

pytestmark = pytest.mark.slow

TEXT = "compiled reader of line protocol is missing"


def test_daemon_without_compiled_parser_works_and_warns(cluster: Cluster, tmp_path: Path) -> None:
    (tmp_path / "sitecustomize.py").write_text('import sys\nsys.modules["dsdbd.model.line_protocol.compiled"] = None\n')
    daemon = cluster.add(environ={"PYTHONPATH": str(tmp_path), "REQUIRE_COMPILED_MODULES": ""}).start()
    daemon.query("CREATE DATABASE d")
    assert daemon.write('m,t=a v=1.5,s="x" 1\nbad', db="d").status == 400
    assert daemon.rows("SELECT s, v FROM m", db="d", epoch="ns") == [[1, "x", 1.5]]
    assert TEXT in daemon.log
    assert "lineProtocolReader" in str(daemon.query("SHOW DIAGNOSTICS FOR 'runtime'"))
    health = daemon.get("/health")
    assert (health.status, health.json["status"]) == (200, "warn")
    assert [check["name"] for check in health.json["checks"]] == ["compiled"]
    assert "compiled modules are missing" in run_cli("status", "-host", daemon.address).stdout
    daemon.stop()
    daemon.environ["REQUIRE_COMPILED_MODULES"] = "0"
    daemon.start()
    assert "compiled" not in daemon.get("/health").body.decode()


@pytest.mark.skipif(not IS_COMPILED, reason=NOT_COMPILED)
def test_daemon_with_compiled_parser_does_not_warn(cluster: Cluster) -> None:
    daemon = cluster.add().start()
    assert TEXT not in daemon.log
    assert "lineProtocolReader" not in str(daemon.query("SHOW DIAGNOSTICS"))
