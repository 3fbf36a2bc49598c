"""The procedures of the operations pages, carried out on test hosts. Each one checks what its page promises."""

from __future__ import annotations

import contextlib
import re
import sys
import tomllib
from collections.abc import Callable, Iterable, Iterator
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from pathlib import Path

from tests.packaging.hosts import GATEWAY, Host, Network, network
from tests.packaging.manual.pages import block, command, fill

INSTALL = "getting-started/install"
FORM = "getting-started/form-a-cluster"
BACKUP = "guides/back-up-and-restore"
TROUBLESHOOT = "guides/troubleshoot"
NAMES = [f"influx{number}" for number in range(1, 7)]
POINTS = 50
_VALUES_SUM = sum(range(POINTS))


@dataclass
class Site:
    """A network with an S3 service at minio.lan:9000, and the package that its hosts install."""

    lan: Network
    package: Path
    with_systemd: bool

    def install(self, *names: str, package: Path | None = None, shared: Path | None = None) -> list[Host]:
        """Create hosts and follow the installation page on each, which leaves a running single node."""
        steps = block(INSTALL, "apt install").replace(command(INSTALL, "make deb"), "")

        def one(name: str) -> Host:
            host = self.lan.add_host(name, with_systemd=self.with_systemd, shared=shared)
            host.receive(package or self.package)
            host.run("rm -rf /var/lib/apt/lists/*")  # apt would spend seconds on them
            assert re.search(r"status +pass", printed := host.run(steps)), printed
            return host

        with ThreadPoolExecutor() as pool:
            return list(pool.map(one, names))


@contextlib.contextmanager
def site(place: Path, package: Path, *, with_systemd: bool) -> Iterator[Site]:
    """Create a site without hosts."""
    with network(place, NAMES, ["minio.lan"]) as lan:
        moto = Path(sys.executable).with_name("moto_server")
        lan.start_server("env", "S3_IGNORE_SUBDOMAIN_BUCKETNAME=true", moto, "-H", GATEWAY, "-p", "9000")
        yield Site(lan, package, with_systemd)


def on_each(hosts: Iterable[Host], step: Callable[[Host], object]) -> None:
    """Carry out a step on several hosts concurrently."""
    with ThreadPoolExecutor() as pool:
        list(pool.map(step, hosts))


def configure(host: Host, settings: str) -> None:
    """Edit the packaged dsdb.conf so that it has the settings of a TOML example."""
    path = host.path("/etc/dsdb/dsdb.conf")
    text = path.read_text()
    for section, table in tomllib.loads(settings).items():
        for key, value in table.items():
            written = f'"{value}"' if isinstance(value, str) else str(value).lower()
            line = rf"(?ms)(^\[{section}\]$(?:(?!^\[).)*?)^(?:# ?)?{key} = [^\n]*"
            text, count = re.subn(line, lambda found, new=f"{key} = {written}": found[1] + new, text, count=1)
            assert count, f"the packaged dsdb.conf has no [{section}] {key}"
    path.write_text(text)


def wait_for_members(host: Host, members: Iterable[Host]) -> None:
    """Wait until a host is ready and lists every member as a data node and as a meta node."""
    host.wait_for(
        "dsdb -execute 'SHOW SERVERS'", *(f"\t{one.name}:{port}\t" for one in members for port in (8088, 8091))
    )
    host.wait_for(f"curl -sf {host.name}:8088/ready")


def write_points(host: Host, database: str = "telegraf") -> None:
    """Create a database, and write points that every replica confirms."""
    lines = "\n".join(f"cpu,host=h{value % 5} v={value} {1_700_000_000 + value}" for value in range(POINTS))
    host.wait_for(f"dsdb -execute 'CREATE DATABASE {database}'")
    host.wait_for(f"curl -sSf 'localhost:8088/write?db={database}&precision=s&consistency=all' --data-binary '{lines}'")


def wait_for_points(host: Host, database: str = "telegraf") -> None:
    """Wait until a host returns exactly the points of ``write_points``."""
    query = f"dsdb -database {database} -format csv -execute 'SELECT count(v), sum(v) FROM cpu'"
    host.wait_for(query, f",{POINTS},{_VALUES_SUM}\n")


def assert_service_owns(host: Host, directory: str = "/var/lib/dsdb") -> None:
    foreign = host.run(f"find {directory} -ignore_readdir_race ! -user dsdb")
    assert foreign == "", f"{host.name}: the service does not own\n{foreign}"


def form_cluster(hosts: list[Host]) -> None:
    """Form a cluster of three hosts with a cluster file."""
    secret = hosts[0].run(command(FORM, "openssl rand")).strip()
    for host in hosts:
        host.path("/root/cluster.toml").write_text(fill(block(FORM, "[machines.influx3]"), {"…": secret}))
    on_each(hosts, lambda host: host.run(block(FORM, "/etc/dsdb/cluster.toml")))
    on_each(hosts, lambda host: wait_for_members(host, hosts))
    shown = {host.run(command(FORM, "'SHOW SERVERS'"), user="nobody") for host in hosts}
    # The order in which the nodes register determines their IDs.
    rows = [sorted(re.sub(r"(?m)^\d+\t", "", one).split()) for one in (*shown, block(FORM, "name: data_nodes"))]
    assert len(shown) == 1 and rows[0] == rows[1], shown


def join(first: Host, new: Host) -> None:
    """Form a cluster of two installed hosts with -join alone."""
    for host in (first, new):
        configure(host, fill(block(FORM, "http-bind-address"), {"influx1": host.name}))
    first.run(command(FORM, "sudo service dsdb restart"))
    new.run(fill(block(FORM, '"-join influx1:8091"'), {"influx1": first.name}))
    wait_for_members(new, [first, new])


def invite(member: Host, new: Host) -> None:
    """Add a host to a running cluster with an invitation."""
    configure(new, fill(block(FORM, "http-bind-address"), {"influx1": new.name}))
    printed = member.run(command(FORM, "dsdb node invite"))
    flags = re.search(r"-join \S+ -invitation \S+", printed)
    assert flags, printed
    new.run(fill(block(FORM, '-invitation 25c6…"'), {"-join influx1:8091 -invitation 25c6…": flags[0]}))
    wait_for_members(new, [member, new])
    new.run(block(FORM, "sed -i"))


def allow_bucket(host: Host) -> str:
    """Give the service credentials for the bucket, and return the bucket's address as a shell word."""
    host.run("printf 'AWS_ACCESS_KEY_ID=key\\nAWS_SECRET_ACCESS_KEY=secret\\n' >>/etc/default/dsdb")
    host.run("echo AWS_EC2_METADATA_DISABLED=true >>/etc/default/dsdb")
    host.wait_for("curl -sSf -X PUT minio.lan:9000/backups")
    found = re.search(r"'s3://\S+'", command(BACKUP, "endpoint_override=minio.lan"))
    assert found
    return found[0]


def back_up_and_restore(host: Host) -> None:
    """Back up to S3, verify the backup, and restore a database under another name."""
    bucket = allow_bucket(host)
    assert "backup complete" in host.run(command(BACKUP, "endpoint_override=minio.lan"))
    host.run(fill(command(BACKUP, "dsdb restore -verify"), {"/backup": bucket}))
    host.run(fill(command(BACKUP, "dsdb restore -database telegraf -newdb"), {"/backup": bucket}))
    wait_for_points(host, "telegraf_old")


def recover(survivor: Host, lost: Iterable[Host]) -> None:
    """Destroy a majority of the voters, and recover on a surviving node."""
    for host in lost:
        host.destroy()
    refused = survivor.attempt("dsdb -execute 'CREATE DATABASE without_majority'")
    assert refused.status != 0, refused.text
    survivor.run(block(TROUBLESHOOT, "dsdbd recover"), typed="yes\n")
    assert_service_owns(survivor)
    survivor.wait_for("dsdb -execute 'CREATE DATABASE after_recovery'")
    wait_for_points(survivor)
