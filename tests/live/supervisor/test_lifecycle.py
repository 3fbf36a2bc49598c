"""Signals, failures and membership apply to all processes of a service."""

from __future__ import annotations

import contextlib
import json
import os
import shutil
import signal
import socket
import ssl
import subprocess
import urllib.parse
import urllib.request
from typing import TYPE_CHECKING

import pytest

from benchmarks.tsbs.processes import process_family
from tests.helpers.certificates import make_certificate
from tests.live.daemons import free_port, request, wait_until
from tests.live.preloaded import DSDBD
from tests.live.released import released_environ
from tests.live.supervisor.services import PATIENT, ask, each_process, fill, is_running, wait_count
from tests.live.timing import with_constants

if TYPE_CHECKING:
    from tests.live.daemons import Cluster

pytestmark = pytest.mark.slow


def test_crashed_processes_restart_behind_an_open_port(cluster: Cluster) -> None:
    service = cluster.add(processes=2, settings=PATIENT).start()
    fill(service)
    for victims in ([2], [1], [1, 2]):
        pids = [service.process_ids()[number] for number in victims]
        for pid in pids:
            os.kill(pid, signal.SIGKILL)
        wait_until(lambda pids=pids: not any(map(is_running, pids)), "the processes have ended")
        assert service.get("/ping", timeout_s=60).status == 204
        with each_process(service):
            wait_count(service, 40)
    assert request("POST", service.url("/sql", db="d"), b"SELECT 1", timeout_s=60).status == 200
    assert service.process is not None
    family = process_family(service.process.pid)
    assert len(family) > 3
    os.kill(service.process.pid, signal.SIGKILL)
    wait_until(lambda: not any(map(is_running, family)), "neither a node nor an SQL worker survives")


def test_a_frozen_process_is_replaced_and_the_service_stops_cleanly(cluster: Cluster) -> None:
    environ = with_constants({"dsdbd.supervisor.service._CHECK_S": 1.5})
    service = cluster.add(processes=2, settings=PATIENT, environ=environ).start()
    fill(service)
    pids = service.process_ids()
    os.kill(pids[2], signal.SIGSTOP)
    wait_until(lambda: "had not responded" in service.log, "the process is killed", 150)
    wait_count(service, 40)
    assert is_running(pids[1]) and not is_running(pids[2])
    assert service.stop(60) == 0
    assert "Traceback" not in service.log


def test_the_service_manager_sees_one_process(cluster: Cluster) -> None:
    pidfile, name = cluster.root / "pid", f"dsdb-test-{free_port()}"
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as manager:
        manager.bind("\0" + name)
        manager.settimeout(60)
        service = cluster.add(processes=2, arguments=["-pidfile", str(pidfile)], environ={"NOTIFY_SOCKET": "@" + name})
        service.start()
        assert manager.recv(4096) == b"READY=1"
        assert service.process is not None
        assert int(pidfile.read_text()) == service.process.pid
        assert service.stop(60) == 0
        assert not any(b"READY" in one for one in iter(lambda: manager.recv(4096), b"STOPPING=1"))
    assert service.log.count('"event": "stopped"') == 2
    assert not pidfile.exists()


def test_a_reload_reaches_every_process_and_outlasts_a_crash(cluster: Cluster) -> None:
    service = cluster.add(processes=2).start()
    service.rows("CREATE USER ann WITH PASSWORD 'secret' WITH ALL PRIVILEGES")
    service.settings = {"http": ["auth-enabled = true"]}
    path = service.write_config()
    assert service.process is not None
    service.process.send_signal(signal.SIGHUP)
    wait_until(lambda: service.log.count("configuration reloaded") == 2, "both processes have reloaded")
    path.write_text("an unfinished edit")
    pid = service.process_ids()[2]
    os.kill(pid, signal.SIGKILL)
    wait_until(lambda: not is_running(pid), "the process has ended")
    with each_process(service, u="ann", p="secret") as connections:
        assert all("credentials" in ask(one, "SHOW DATABASES")["error"] for one in connections)
    os.kill(service.process_ids()[1], signal.SIGKILL)  # With authentication, it generates a secret when it starts.
    wait_until(lambda: len(list(service.root.glob("meta/**/cluster.secret"))) == 2, "both have the secret", 60)


def test_a_crash_during_a_failed_certificate_renewal_spares_the_others(cluster: Cluster) -> None:
    service = cluster.add(processes=2)
    pem = service.write_config().with_name("server.pem")
    make_certificate(pem)
    service.settings = {"http": ["https-enabled = true", f'https-certificate = "{pem}"']}
    service.start(wait=False)
    context = ssl.create_default_context(cafile=pem)

    def is_ready() -> bool:
        url = f"https://{service.address}/ready"
        with contextlib.suppress(OSError), urllib.request.urlopen(url, timeout=60, context=context):
            return True
        return False

    wait_until(is_ready, "both processes are ready", 90)
    pids, valid = service.process_ids(), pem.rename(pem.with_name("valid.pem"))
    pem.write_text("junk")
    os.kill(pids[2], signal.SIGKILL)
    wait_until(lambda: "cannot use the certificate" in service.log, "the restart fails", 90)
    offset = len(service.log)
    valid.replace(pem)
    wait_until(lambda: '"event": "ready", "process": 2' in service.log[offset:], "process 2 returns", 90)
    assert is_running(pids[1])


def test_a_port_in_use_ends_the_service(cluster: Cluster) -> None:
    service = cluster.add(processes=2)
    service.reserve_process_ports()
    with socket.create_server((service.host, service.process_base_port + 2)):
        assert service.start(wait=False).wait_exit(90) == 14
    assert "dsdbd: process 2: cannot listen" in service.log
    assert "process-base-port" in service.log


def test_a_service_joins_with_one_invitation(cluster: Cluster) -> None:
    settings = {"http": ["auth-enabled = true"], "cluster": ['encryption = "always"']}
    first = cluster.add(processes=2, settings=settings).start()
    first.rows("CREATE USER ann WITH PASSWORD 'secret' WITH ALL PRIVILEGES")
    login = {"u": "ann", "p": "secret"}
    with each_process(first, **login) as (_, connection):
        connection.request("POST", "/cluster/invite?" + urllib.parse.urlencode(login))
        invited = json.loads(connection.getresponse().read())
    arguments = ["-join", invited["join"], "-invitation", invited["invitation"]]
    second = cluster.add(processes=2, settings=settings, arguments=arguments).start()
    wait_until(lambda: len(second.rows("SHOW SERVERS", **login)) == 6, "there are four data nodes and two meta nodes")


def test_a_service_changes_its_addresses(cluster: Cluster) -> None:
    service = cluster.add(processes=2, settings=PATIENT).start()
    fill(service)
    service.stop(60)
    service.http_port, service.meta_port, service.process_base_port = free_port(), free_port(), 0
    wait_count(service.start(), 40)


def test_a_detached_copy_has_the_points_of_all_processes(cluster: Cluster) -> None:
    original = cluster.add(processes=2, settings=PATIENT).start()
    fill(original)
    original.stop(60)
    copy = cluster.add(processes=2, settings=PATIENT)
    shutil.copytree(original.root, copy.root)
    assert any(copy.root.glob("data/.processes/2/data/d/*"))
    output = subprocess.check_output([DSDBD, "detach", "-yes", "-config", copy.write_config()], text=True)
    assert "missing shards: none" in output
    wait_count(original.start(), 40)
    wait_count(copy.start(), 40)
    assert copy.status()["cluster_id"] != original.status()["cluster_id"]


def test_processes_wait_for_the_end_of_an_upgrade(cluster: Cluster) -> None:
    old = cluster.add(environ=released_environ("0.3.0"), settings=PATIENT).start()
    service = cluster.add(processes=2, join=[old.meta_address], settings=PATIENT).start()
    fill(old)
    wait_count(service, 40)
    assert list(service.process_ids()) == [1]
    old.stop(60)
    old.environ = {}
    old.start()
    with each_process(service):
        wait_count(service, 40)
