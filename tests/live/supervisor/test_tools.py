"""The tools cover all processes of a service."""

from __future__ import annotations

import json
import shutil

import pytest

from dsdb_tools.diagnosis.doctor.examination import _findings, _further_processes
from dsdbd.config import load_config
from tests.live.backup.programs import must_run
from tests.live.offline.imports import run_import
from tests.live.supervisor.services import PATIENT, each_process, fill, kill_service, wait_count

pytestmark = pytest.mark.slow


def test_tools_cover_all_processes(cluster, tmp_path):
    service = cluster.add(processes=2, settings=PATIENT).start()
    fill(service)
    config = load_config(service.root / "dsdb.conf", {})
    ports = {one.subject: one.measured for one in _findings(config, _further_processes(config))}
    for port in (service.http_port, service.meta_port, service.process_base_port + 2):
        assert ports[f"port {port}"].startswith("this node")
    with each_process(service) as connections:
        connections[1].request("GET", "/debug/report")
        disks = json.loads(json.load(connections[1].getresponse())["disks.json"])
    assert disks["data"]["path"] == str(service.root / "data")

    must_run("backup", "-host", service.address, tmp_path / "backup")
    fill_wal = "\n".join(f"m,host=h{n} v=1 1" for n in range(40))
    assert service.write(fill_wal, db="d", timeout_s=90).status == 204
    kill_service(service)
    assert any(service.root.glob("data/d/autogen/*.link/*/*.parquet"))
    target = cluster.add(settings=PATIENT).start()
    must_run("restore", "-host", target.address, tmp_path / "backup")
    wait_count(target, 40)

    run_import(target, service.root)
    wait_count(target, 80)
    assert "Total: 80 rows" in run_import(None, service.root / "data/d")
    assert "wal/.processes/2/wal" in run_import(None, service.root / "data/.processes/2/data")
    shutil.rmtree(service.root / "wal/.processes")
    assert "points of process 2 may be missing" in run_import(None, service.root, code=1)
