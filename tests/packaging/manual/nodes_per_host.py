"""The page "Run several nodes per host" on the Debian package, under a real systemd. ``make soak`` runs this file.

The tests share one cluster and run in the order of this file. Use ``pytest -x``.
"""

from __future__ import annotations

import csv
from pathlib import Path
from typing import TYPE_CHECKING

import pytest

from tests.packaging.manual import procedures
from tests.packaging.manual.pages import block, command

if TYPE_CHECKING:
    from collections.abc import Iterator

    from tests.packaging.hosts import Host

PAGE = "guides/template-unit"
HEALTHY = "dsdb status | grep -E '^status +pass' || { dsdb status; false; }"
INSTANCE_PID = "systemctl show --value -p MainPID dsdb@1"
REINSTALL = "dpkg --install dist/dsdb_*.deb"
WEEKS = 12


@pytest.fixture(scope="module")
def hosts(hosts_available: None, built_deb: Path, tmp_path_factory: pytest.TempPathFactory) -> Iterator[list[Host]]:
    """Three hosts with two nodes each."""
    if not Path("/lib/systemd/systemd").exists():
        pytest.skip("systemd is not installed")
    with procedures.site(tmp_path_factory.mktemp("site"), built_deb, with_systemd=True) as site:
        made = site.install("influx1", "influx2", "influx3")
        procedures.form_cluster(made)
        for host in made:
            host.run(block(PAGE, "DSDB_CLUSTER_ZONE"))
            host.wait_for(HEALTHY)
        for host in made:
            with host.path("/etc/dsdb/cluster.toml").open("a") as file:
                file.write(block(PAGE, "[machines.influx1-1]"))
        procedures.on_each(made, lambda host: host.run(block(PAGE, "enable --now")))
        for host in made:
            host.wait_for("curl -sf localhost:8188/ready")
        made[0].wait_for("dsdb -execute 'SHOW SERVERS'", *(f"{host.name}:8188" for host in made))
        yield made


def rows(host: Host, statement: str) -> list[list[str]]:
    return list(csv.reader(host.run(f"dsdb -format csv -execute '{statement}'").splitlines()))


def test_replicas_are_on_different_hosts(hosts: list[Host]) -> None:
    host = hosts[0]
    host.wait_for("dsdb -execute 'CREATE DATABASE weeks WITH REPLICATION 2'")
    lines = "\n".join(f"cpu,host=h{n} v=1 {week * 604_800}" for week in range(WEEKS) for n in range(10))
    host.wait_for(f"curl -sSf 'localhost:8188/write?db=weeks&precision=s&consistency=all' --data-binary '{lines}'")
    addresses = {row[1]: row[2] for row in rows(host, "SHOW SERVERS") if row[:1] == ["data_nodes"]}
    shards = rows(host, "SHOW SHARDS")
    column = shards[0].index("owners")
    owners = [[addresses[node] for node in row[column].split(",")] for row in shards if row[:1] == ["weeks"]]
    assert len(owners) >= WEEKS
    assert len({address for pair in owners for address in pair}) == 6
    assert all(len({address.partition(":")[0] for address in pair}) == 2 for pair in owners), owners


def test_each_node_has_separate_files(hosts: list[Host]) -> None:
    host = hosts[1]
    assert host.run("stat -c '%a %U' /var/log/dsdb/dsdb-1.log") == "640 dsdb\n"
    assert "/etc/dsdb/dsdb-1.conf" in host.run("cat /var/log/dsdb/dsdb-1.log")
    assert "/var/lib/dsdb/node-1/data" in host.attempt(command(PAGE, "dsdb doctor -config")).text
    procedures.assert_service_owns(host)
    host.wait_for(HEALTHY)


def test_upgrade_restarts_node_unless_configuration_is_invalid(hosts: list[Host]) -> None:
    host = hosts[1]
    before = host.run(INSTANCE_PID)
    host.run("echo 'not toml' >>/etc/dsdb/dsdb-1.conf")
    assert "dsdb@1.service was not restarted" in host.run(REINSTALL)
    assert host.run(INSTANCE_PID) == before
    host.run(f"sed -i '$d' /etc/dsdb/dsdb-1.conf; {REINSTALL}")
    assert host.run(INSTANCE_PID) not in (before, "0\n")
    host.wait_for(HEALTHY)


def test_one_unit_runs_several_processes(hosts: list[Host]) -> None:
    host, supervisor = hosts[0], "$(systemctl show --value -p MainPID dsdb)"
    host.run("echo DSDB_PROCESSES=2 >>/etc/default/dsdb; systemctl restart dsdb")
    hosts[1].wait_for("dsdb -execute 'SHOW SERVERS'", "influx1:8102")
    for action in ("systemctl reload dsdb", f"kill -9 $(pgrep -n -P {supervisor})", f"kill -9 {supervisor}", REINSTALL):
        host.run(action)
        host.wait_for("curl -sf localhost:8088/metrics", *(f'dsdb_process_up{{process="{n}"}} 1' for n in (1, 2)))
        hosts[1].wait_for(HEALTHY)
    procedures.assert_service_owns(host)


def test_the_log_is_rotated_while_any_node_runs(hosts: list[Host]) -> None:
    hosts[2].run("systemctl stop dsdb; systemctl is-active dsdb@1 && systemctl is-active dsdb-logrotate.timer")


def test_the_cluster_survives_purging_a_host(hosts: list[Host]) -> None:
    hosts[2].run("dpkg --purge dsdb")
    assert hosts[2].attempt("pgrep -f '^/usr/bin/python3.*/usr/bin/dsdbd'").text == ""
    assert hosts[2].run("find /etc/systemd -name '*dsdb*'") == ""
    hosts[2].wait_for("systemctl show -p ActiveState dsdb-logrotate.timer | grep -v =active")
    count = "dsdb -port 8188 -database weeks -format csv -execute 'SELECT count(v) FROM cpu'"
    hosts[0].wait_for(count, f",{WEEKS * 10}\n")
    hosts[0].wait_for("dsdb -execute 'CREATE DATABASE after_the_loss'")
