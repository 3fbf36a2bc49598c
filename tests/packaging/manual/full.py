"""All tested procedures of the manual on the Debian package, under a real systemd. ``make soak`` runs this file.

The tests share one cluster and run in the order of this file. Use ``pytest -x``.
"""

from __future__ import annotations

import re
from pathlib import Path
from typing import TYPE_CHECKING

import pytest

from tests.packaging.manual import procedures
from tests.packaging.manual.pages import block, command, fill
from tests.packaging.manual.procedures import BACKUP, assert_service_owns, configure, wait_for_points

if TYPE_CHECKING:
    from collections.abc import Iterator

    from tests.packaging.hosts import Host

MAIN_PID = "systemctl show --value -p MainPID dsdb"
HEALTHY = "dsdb status | grep -E '^status +pass' || { dsdb status; false; }"


@pytest.fixture(scope="module")
def site(hosts_available: None, built_deb: Path, tmp_path_factory: pytest.TempPathFactory) -> Iterator[procedures.Site]:
    if not Path("/lib/systemd/systemd").exists():
        pytest.skip("systemd is not installed")
    with procedures.site(tmp_path_factory.mktemp("site"), built_deb, with_systemd=True) as made:
        yield made


@pytest.fixture(scope="module")
def cluster(site: procedures.Site) -> list[Host]:
    hosts = site.install("influx1", "influx2", "influx3")
    procedures.form_cluster(hosts)
    procedures.write_points(hosts[1])
    return hosts


@pytest.fixture(scope="module")
def fresh(site: procedures.Site) -> Host:
    """A single node that does not belong to the cluster."""
    return site.install("influx5")[0]


def test_sql_and_time_zones_work_in_the_sandbox_of_the_unit(cluster: list[Host]) -> None:
    host = cluster[0]
    sql = "SELECT sum(v), hour(min(time) AT TIME ZONE 'Asia/Tokyo') FROM cpu"
    assert "1225,7" in host.run(f'dsdb -database telegraf -format csv -execute "sql {sql}"').replace(".0", "")
    influxql = "SELECT first(v) FROM cpu tz('Asia/Tokyo')"
    assert "07:13:20+09:00" in host.run(f'dsdb -database telegraf -precision rfc3339 -execute "{influxql}"')
    assert "1225" in host.run(
        f"curl -sSf influx1:8088/sql?db=telegraf --data-urlencode 'q={sql.split(',')[0]} FROM cpu'"
    )
    assert "does not restrict the file access" not in host.run("cat /var/log/dsdb/dsdb.log")
    # systemd silently omits protections that it cannot set up.
    for pid in host.run("pgrep -u dsdb").split():
        status = host.run(f"cat /proc/{pid}/status /proc/{pid}/mounts")
        for line in (r"Seccomp:\t2", r"NoNewPrivs:\t1", r"CapBnd:\t0+$", r"\S+ /usr \S+ ro,", r"\S+ /etc \S+ ro,"):
            assert re.search(f"(?m)^{line}", status), status
        assert host.run(f"readlink /proc/{pid}/ns/user") != host.run("readlink /proc/1/ns/user")


def test_port_443_needs_the_documented_override(fresh: Host) -> None:
    config, directory = fresh.path("/etc/dsdb/dsdb.conf"), "/etc/systemd/system/dsdb.service.d"
    original = config.read_text()
    configure(fresh, '[http]\nbind-address = ":443"')
    fresh.attempt("systemctl restart dsdb")
    fresh.wait_for("cat /var/log/dsdb/dsdb.log", "requires CAP_NET_BIND_SERVICE")
    fresh.run(f"mkdir -p {directory}; echo '{block('guides/security', 'AmbientCapabilities')}' >{directory}/port.conf")
    fresh.run("systemctl daemon-reload; systemctl restart dsdb")
    fresh.wait_for("curl -sSf localhost:443/sql --data-urlencode 'q=SELECT 6 * 7'", "42")
    assert fresh.run("systemctl show --value -p OOMPolicy dsdb") == "continue\n"
    assert "1000" in fresh.run("for pid in $(pgrep -u dsdb); do cat /proc/$pid/oom_score_adj; done").split()
    config.write_text(original)
    fresh.run(f"rm {directory}/port.conf; systemctl daemon-reload; systemctl restart dsdb")
    fresh.wait_for(HEALTHY)


def test_diagnostic_commands_find_the_service(cluster: list[Host]) -> None:
    host = cluster[1]
    assert "influx1:8091" in host.run("sudo dsdbd config")
    assert "/var/lib/dsdb/data" in host.attempt(command(procedures.TROUBLESHOOT, "dsdb doctor")).text
    assert "written to" in host.run("sudo dsdb report report.zip")
    assert "written to" in host.run("dsdb report /tmp/report.zip", user="nobody")
    host.run("dsdb node list", user="nobody")


def test_node_survives_signals_and_restarts_after_disk_error(cluster: list[Host]) -> None:
    host = cluster[2]
    before = host.run(MAIN_PID)
    host.run("systemctl kill --kill-who=main -s USR1 dsdb; sudo service dsdb reload")
    host.wait_for("grep 'configuration reloaded' /var/log/dsdb/dsdb.log")
    assert host.run(MAIN_PID) == before
    host.wait_for("dsdb -execute 'CREATE DATABASE noise'")
    write = "seq 20000 | sed 's/.*/m v=&.5 &/' | curl -s 'influx3:8088/write?db=noise' --data-binary @-"
    host.run(write)
    host.run(f"prlimit --pid {int(before)} --fsize=1: && {{ {write} || true; }}")
    host.wait_for("systemctl show -p NRestarts -p SubState dsdb", "NRestarts=1", "SubState=running")
    wait_for_points(host)
    host.wait_for("dsdb -execute 'DROP DATABASE noise'")


def test_accept_lost_data_preserves_cluster_file(cluster: list[Host]) -> None:
    host = cluster[2]
    host.run("service dsdb stop; rm -r /var/lib/dsdb/data /var/lib/dsdb/wal; service dsdb start")
    flag = re.search(r"-accept-lost-data=\d+", host.wait_for("dsdb status || true", "-accept-lost-data="))
    assert flag
    host.run(fill(block("guides/disks", "-accept-lost-data=7"), {"-accept-lost-data=7": flag[0]}))
    assert "-cluster /etc/dsdb/cluster.toml" in host.run(f"ps -ww -o args= -p $({MAIN_PID})")
    assert "accept-lost-data" not in host.run("cat /etc/default/dsdb")
    host.wait_for(HEALTHY)
    wait_for_points(host)


def test_renew_the_secret_and_invite_a_node(site: procedures.Site, cluster: list[Host]) -> None:
    read = command("guides/security", "sudo cat /var/lib/dsdb/meta/cluster.secret")
    old = cluster[0].run(read)
    cluster[0].wait_for(HEALTHY)
    assert "stale" in cluster[0].run(command("guides/security", "dsdb node renew-secret"))
    (new,) = {host.run(read) for host in cluster}
    assert new != old
    for host in cluster:
        host.run(f"sed -i 's/{old.strip()}/{new.strip()}/' /etc/dsdb/cluster.toml")
    cluster += site.install("influx4")
    procedures.invite(cluster[0], cluster[3])
    cluster[0].wait_for(HEALTHY)


def test_back_up_to_s3_and_restore_a_lost_cluster(cluster: list[Host], fresh: Host) -> None:
    procedures.back_up_and_restore(cluster[0])
    bucket = procedures.allow_bucket(fresh)
    fresh.run(fill(command(BACKUP, "dsdb restore -host"), {"db1": "localhost", "/backup": bucket}))
    wait_for_points(fresh)


def test_scheduled_backups_to_s3_and_to_a_directory(fresh: Host) -> None:
    destination = procedures.allow_bucket(fresh).strip("'").replace("/dsdb?", "/scheduled?")
    configure(fresh, fill(block(BACKUP, "[backup]"), {'"/backup"': f'"{destination}"'}))
    fresh.run("service dsdb restart")
    fresh.wait_for(f"sudo dsdb restore -verify '{destination}'")

    # Root takes the first backup on a new disk, and the service must be able to add the next one.
    fresh.run(command(BACKUP, "install -d"))
    fresh.wait_for(command(BACKUP, "dsdb backup -database"))
    fresh.run(command(BACKUP, "dsdb restore -verify"))
    assert_service_owns(fresh, "/backup")


def test_export_and_import_parquet(fresh: Host) -> None:
    fresh.run(fill(command("guides/export", "-format parquet"), {"plant": "telegraf"}))
    fresh.run("dsdb -execute 'DROP DATABASE telegraf'; dsdb import out")
    wait_for_points(fresh)


def test_import_after_the_metadata_is_lost(fresh: Host) -> None:
    procedures.write_points(fresh, "in_the_wal")
    fresh.run(f"kill -KILL $({MAIN_PID}); service dsdb stop; rm -r /var/lib/dsdb/meta")
    assert fresh.attempt("service dsdb start").status != 0
    assert "dsdb import" in fresh.run("tail -n 5 /var/log/dsdb/dsdb.log")
    fresh.run(block("guides/recover-data", "/var/lib/dsdb/old"))
    wait_for_points(fresh)
    wait_for_points(fresh, "in_the_wal")
    fresh.run(block("guides/recover-data", "ALTER RETENTION POLICY"))


def test_ordinary_user_finds_a_node_with_tls(fresh: Host) -> None:
    fresh.run(
        "openssl req -x509 -newkey ed25519 -noenc -subj /CN=influx5 -keyout key.pem -out cert.pem\n"
        "cat key.pem cert.pem | install -m 0640 -g dsdb /dev/stdin /etc/dsdb/dsdb.pem"
    )
    settings = 'https-enabled = true\nhttps-certificate = "/etc/dsdb/dsdb.pem"\nbind-address = "influx5:9443"'
    configure(fresh, f"[http]\n{settings}")
    fresh.run("service dsdb restart")
    fresh.wait_for("curl -skf https://influx5:9443/ready")
    assert "influx5:8091" in fresh.run("dsdb -unsafeSsl -execute 'SHOW SERVERS'", user="nobody")


def test_second_node_on_one_host(fresh: Host) -> None:
    fresh.run(command(procedures.INSTALL, "ln -s dsdb"))
    flags = re.search(r"-join \S+ -invitation \S+", fresh.run("dsdb -unsafeSsl node invite"))
    assert flags
    settings = fresh.run("cat /usr/share/dsdb/dsdb.conf").replace("/var/lib/dsdb/", "/var/lib/dsdb/two/")
    fresh.path("/etc/dsdb/dsdb-two.conf").write_text(re.sub(r':(\d{4})"', r':1\1"', settings))
    fresh.path("/etc/default/dsdb-two").write_text(f'DSDB_OPTS="{flags[0]}"\n')
    fresh.run(command(procedures.INSTALL, "dsdb-two start"))
    fresh.wait_for("dsdb -port 18088 -execute 'SHOW SERVERS'", "influx5:8091", "influx5:18091")
    assert "influx5:8091" in fresh.run("sudo dsdbd config -config /etc/dsdb/dsdb-two.conf | grep ^join")


def test_recover_after_lost_quorum(cluster: list[Host]) -> None:
    procedures.recover(cluster[0], lost=cluster[1:3])
    cluster[3].wait_for("dsdb -execute 'SHOW DATABASES'", "after_recovery")
