"""The cluster secret, the first database and the first users come from variables."""

from __future__ import annotations

import contextlib

import pytest

from dsdbd.errors import ConfigError, SecretError
from tests.inprocess.programs import run_cli
from tests.live.daemons import wait_until

SECRET, PASSWORD = "the secret of this cluster", 'it\'s a \\ "pässword"'
ADMIN = {"u": "root", "p": PASSWORD}
AUTH = {"INFLUXDB_HTTP_AUTH_ENABLED": "true", "INFLUXDB_ADMIN_USER": "root"}


@pytest.mark.slow
def test_cluster_has_its_users_before_it_serves_any_client(cluster, tmp_path):
    (tmp_path / "secret").write_text(SECRET + "\n")
    (tmp_path / "secret").chmod(0o600)
    common = AUTH | {"INFLUXDB_ADMIN_PASSWORD": PASSWORD, "INFLUXDB_DB": "d"}
    common |= {"DSDB_READ_USER": "grafana", "DSDB_READ_USER_PASSWORD": "g", "DSDB_USER": "without-password"}
    secrets = [{"DSDB_CLUSTER_SECRET": SECRET}] * 2 + [{"DSDB_CLUSTER_SECRET_FILE": str(tmp_path / "secret")}]
    nodes = [cluster.add(environ=common | secret) for secret in secrets]
    for node in nodes:
        node.join = [one.meta_address for one in nodes]
        node.start(wait=False)

    def try_to_be_first(node):
        with contextlib.suppress(OSError):
            node.query("CREATE USER other WITH PASSWORD 'x' WITH ALL PRIVILEGES")
            return node.get("/ready").status == 200

    wait_until(lambda: sum(map(bool, map(try_to_be_first, nodes))) == 3, "all nodes are ready", 60, 0.002)
    for node in nodes:
        assert node.rows("SHOW USERS", **ADMIN) == [["root", True], ["grafana", False]]
        assert node.write("m v=1 1", db="d", **ADMIN).status == 204
        assert node.write("m v=2 1", db="d", u="grafana", p="g").status == 403
        assert node.rows("SELECT v FROM m", db="d", epoch="ns", u="grafana", p="g") == [[1, 1]]
        assert SECRET not in node.log and "pässword" not in node.log
    wait_until(lambda: nodes[0].rows("SHOW RETENTION POLICIES ON d", **ADMIN)[0][3] == 3, "three replicas")
    renewal = run_cli("node", "renew-secret", "-host", nodes[0].address, "-username", "root", "-password", PASSWORD)
    assert renewal.returncode and "reads the secret from" in renewal.stderr


@pytest.mark.slow
def test_restart_keeps_later_changes(cluster):
    node = cluster.add(environ=AUTH | {"DSDB_ADMIN_PASSWORD": PASSWORD, "DSDB_DB": "d"}).start()
    node.rows("DROP DATABASE d; SET PASSWORD FOR root = 'new'", **ADMIN)
    for environ in (node.environ, AUTH):
        node.stop()
        node.environ = environ
        assert node.start().rows("SHOW DATABASES", u="root", p="new") == []


def test_administrator_is_created_when_authentication_is_enabled_later(cluster):
    node = cluster.add(environ=AUTH | {"DSDB_HTTP_AUTH_ENABLED": "false"}).start()
    assert node.rows("SHOW USERS") == []
    node.stop()
    node.environ = AUTH
    assert node.start(wait=False).wait_exit(60) == ConfigError.exit_code
    node.environ = AUTH | {"DSDB_ADMIN_PASSWORD": PASSWORD}
    assert node.start().rows("SHOW USERS", **ADMIN) == [["root", True]]


@pytest.mark.slow_except(reason=["cannot read /missing"])
@pytest.mark.parametrize(
    ("environ", "error", "reason"),
    [
        (AUTH, ConfigError, "Set DSDB_ADMIN_PASSWORD"),
        ({"DSDB_ADMIN_PASSWORD_FILE": "/missing"}, ConfigError, "cannot read /missing"),
        ({"DSDB_DB": "a/b"}, ConfigError, "correct DSDB_DB"),
        ({"DSDB_CLUSTER_SECRET_FILE": "/missing"}, SecretError, "cannot read the cluster secret /missing"),
        ({"DSDB_CLUSTER_SECRET": "short"}, SecretError, "in DSDB_CLUSTER_SECRET is 5 bytes"),
    ],
)
def test_bad_variable_stops_the_node_until_it_is_corrected(cluster, environ, error, reason):
    node = cluster.add(environ=environ).start(wait=False)
    assert node.wait_exit(60) == error.exit_code
    assert reason in node.log.splitlines()[-1] and "Traceback" not in node.log
    node.environ = {"DSDB_DB": "d"}
    assert node.start().rows("SHOW DATABASES") == [["d"]]
