"""The image on its own, as ``docker run`` starts it."""

from __future__ import annotations

import json
import signal
import time
from pathlib import Path

import pytest

from tests.containers.clients import Client
from tests.containers.image import Image
from tests.containers.runtime import STATE_DIR, Engine, Spec
from tests.helpers.certificates import make_certificate
from tests.live.daemons import wait_until

pytestmark = pytest.mark.timeout(300, func_only=True)
PASSWORD = "a test password"
_IMPORT_EVERYTHING = """
import importlib, pkgutil
from pyarrow.fs import S3FileSystem
for root in "dsdbd", "dsdb_cli", "dsdb_tools":
    for module in pkgutil.walk_packages(importlib.import_module(root).__path__, root + "."):
        if not module.name.endswith("__main__"):
            importlib.import_module(module.name)
"""


def node(engine: Engine, **env: str) -> Spec:
    return Spec("first", {"DSDB_ADMIN_PASSWORD": PASSWORD, "DSDB_DB": "metrics"} | env, {STATE_DIR: engine.volume()})


def test_image_contents(image: Image, engine: Engine) -> None:
    print(f"the image has {image.size_bytes / 1e6:.0f} MB")
    assert image.size_bytes <= 500e6
    assert image.config["User"] == "10001:10001"
    assert "Apache License" in (image.root / "opt/dsdb/THIRD-PARTY-NOTICES").read_text()
    assert not (image.root / "usr/bin/g++").exists()
    container = engine.run(Spec("imports", {}, args=["python", "-c", _IMPORT_EVERYTHING]))
    assert container.process.wait(120) == 0, container.log


@pytest.mark.parametrize("user", ["", "123456:0"], ids=["default-user", "unnamed-user"])
def test_data_survives_a_new_container_with_another_host_name(engine: Engine, user: str) -> None:
    spec = node(engine, DSDB_USERNAME="admin", DSDB_PASSWORD=PASSWORD, DSDB_ADMIN_PORT="tcp://10.77.0.254:8083")
    spec.user = user
    container = engine.run(spec)
    client = Client(container.ip, PASSWORD)
    wait_until(client.is_ready, "the node is ready", 60)
    assert Client(container.ip).request("/write?db=metrics", "load value=1")[0] == 401
    assert client.request("/write?db=metrics", "load value=4711")[0] == 204
    assert "Read-only" in container.execute("touch", "/tmp/file").stderr
    assert container.stop() == 0
    engine.disconnect(container)

    spec.name = "second"
    container = engine.run(spec)
    client = Client(container.ip, PASSWORD)
    wait_until(client.is_ready, "the node is ready", 60)
    for query in (["-execute", "SELECT * FROM load"], ["-sql", 'SELECT * FROM "load"'], ["-promql", "load"]):
        done = container.execute("dsdb", "-database", "metrics", *query)
        assert "4711" in done.stdout, done.stderr
    # Missing compiled modules would cause a warning.
    wait_until(lambda: json.loads(client.request("/health")[1])["status"] == "pass", "the node is healthy")


@pytest.mark.parametrize("tls", [False, True])
def test_health_check_follows_readiness(engine: Engine, tls: bool) -> None:
    check = engine.image.config["Healthcheck"]["Test"][1:]
    specs = [node(engine, DSDB_CLUSTER_SECRET="s" * 32, DSDB_HOSTNAME=name) for name in "ab"]
    pem = engine.work / "node.pem"
    make_certificate(pem)
    pem.chmod(0o644)
    for spec in specs:
        spec.name, spec.args = spec.env["DSDB_HOSTNAME"], ["-join", "a:8091,b:8091"]
        if tls:
            spec.read_only_mounts["/run/secrets/pem"] = pem
            spec.env["DSDB_HTTP_BIND_ADDRESS"] = ":9000"
            spec.env |= {"DSDB_HTTP_HTTPS_ENABLED": "true", "DSDB_HTTP_HTTPS_CERTIFICATE": "/run/secrets/pem"}
    container = engine.run(specs[0])
    wait_until(lambda: container.log, "the daemon has started", 60)
    wait_until(lambda: "b:8091" in container.execute(*check).stderr, "the check reports the missing peer", 60)
    assert container.execute(*check).returncode == 1
    engine.run(specs[1])
    wait_until(lambda: container.execute(*check).returncode == 0, "the check passes", 60)


@pytest.mark.parametrize("delay_s", [0, 0.05, 0.3, 1])
def test_sigterm_during_startup(engine: Engine, delay_s: float) -> None:
    spec = node(engine)
    container = engine.run(spec)
    task = Path(f"/proc/{container.pid}/task/{container.pid}")
    wait_until(lambda: (task / "comm").read_text() == "tini\n" and (task / "children").read_text(), "tini", 20, 0.001)
    time.sleep(delay_s)
    assert container.stop() in (0, 128 + signal.SIGTERM)
    client = Client(engine.run(spec).ip, PASSWORD)
    wait_until(client.is_ready, "the node starts on the same volume", 60)
    assert client.request("/write?db=metrics", "load value=1")[0] == 204


def assert_fails(engine: Engine, spec: Spec, message: str) -> None:
    container = engine.run(spec)
    status = container.process.wait(60)
    print(f"status {status}: {container.log}")
    assert 0 < status < 128
    assert message in container.log.splitlines()[-1]


@pytest.mark.parametrize(
    ("env", "message"),
    [
        ({"DSDB_ADMIN_PASSWORD": ""}, "DSDB_ADMIN_PASSWORD"),
        ({"DSDB_JOIN": "first:8091,second:8091"}, "DSDB_CLUSTER_SECRET"),
        ({"DSDB_CLUSTER_SECRET": "short"}, "16"),
        ({"DSDB_CLUSTER_SECRET_FILE": "/run/secrets/missing"}, "/run/secrets/missing"),
    ],
)
def test_missing_secret(engine: Engine, env: dict[str, str], message: str) -> None:
    assert_fails(engine, node(engine, **env), message)


@pytest.mark.parametrize("read_only", [False, True])
def test_unwritable_volume(engine: Engine, read_only: bool) -> None:
    spec = node(engine)
    if read_only:
        spec.read_only_mounts, spec.mounts = spec.mounts, {}
    else:
        spec.mounts[STATE_DIR] = engine.directory("owned-by-root")
    assert_fails(engine, spec, STATE_DIR)


@pytest.mark.parametrize("limit_mib", [32, 64, 128])
def test_memory_limit_too_small(engine: Engine, limit_mib: int) -> None:
    spec = node(engine)
    spec.memory_bytes = limit_mib << 20
    assert_fails(engine, spec, "memory")
