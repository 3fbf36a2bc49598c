"""Tests of the Debian package: content, and installation, service and removal on a machine without systemd."""

from __future__ import annotations

import gzip
import re
import subprocess
import tarfile
from pathlib import Path

import pytest

from tests.packaging.hosts import ENVIRON, Host

pytestmark = pytest.mark.slow
REPOSITORY = Path(__file__).resolve().parents[2]
PROGRAMS = Path("/usr/bin/dsdbd"), Path("/usr/bin/dsdb")
INSTALL = "dpkg --install --force-confold dist/dsdb_*.deb"
DAEMONS = "pgrep -f '^/usr/bin/python3 -IS /usr/bin/dsdbd' || true"
CONFFILES = {"/etc/cron.d/dsdb", "/etc/default/dsdb", "/etc/init.d/dsdb", "/etc/logrotate.d/dsdb"}


def run(*command: str | Path, check: bool = True) -> subprocess.CompletedProcess[str]:
    return subprocess.run(command, capture_output=True, text=True, env=ENVIRON, timeout=120, check=check)


@pytest.fixture(scope="module")
def members(built_deb: Path) -> dict[str, tarfile.TarInfo]:
    with (
        subprocess.Popen(["dpkg-deb", "--fsys-tarfile", built_deb], stdout=subprocess.PIPE) as unpack,
        tarfile.open(fileobj=unpack.stdout, mode="r|") as archive,
    ):
        return {member.name.removeprefix("."): member for member in archive}


def test_the_package_has_name_version_and_dependencies(built_deb: Path) -> None:
    fields = dict(
        line.split(": ", 1) for line in run("dpkg-deb", "--field", built_deb).stdout.splitlines() if ": " in line
    )
    assert built_deb.name == f"dsdb_{fields['Version']}_{fields['Architecture']}.deb"
    assert f'"{fields["Version"]}"' in (REPOSITORY / "dsdbd" / "version.py").read_text()
    python = run("/usr/bin/python3", "-c", "import sys; print('%d.%d' % sys.version_info[:2])").stdout.strip()
    assert f"python3 (>= {python})" in fields["Depends"]
    assert set(run("dpkg-deb", "--info", built_deb, "conffiles").stdout.split()) == CONFFILES


def test_every_file_belongs_to_root_and_is_writable_only_by_root(members: dict[str, tarfile.TarInfo]) -> None:
    assert {(member.uid, member.gid) for member in members.values()} == {(0, 0)}
    assert [name for name, member in members.items() if not member.issym() and member.mode & 0o022] == []
    assert {name for name in members if name.startswith("/etc/") and members[name].isfile()} == CONFFILES
    programs = [members[str(path)].mode for path in (*PROGRAMS, Path("/etc/init.d/dsdb"))]
    assert programs == [0o755] * 3
    assert len({member.mtime for member in members.values()}) == 1


def test_package_contains_only_runtime_files(members: dict[str, tarfile.TarInfo]) -> None:
    library = [name.removeprefix("/usr/lib/dsdb/") for name in members if name.startswith("/usr/lib/dsdb/")]
    unwanted = re.compile(r"(^|/)tests/|/RECORD$|direct_url\.json$|\.pyx$|\.pxd$|\.h$|arrow_flight")
    assert [name for name in library if unwanted.search(name)] == []
    sources = {name for name in library if name.endswith(".py")}
    for root in ("dsdbd", "dsdb_cli", "dsdb_tools"):
        own = {str(path.relative_to(REPOSITORY)) for path in (REPOSITORY / root).rglob("*.py")}
        assert own == {name for name in sources if name.startswith(root + "/")}
    extensions = {str(path.relative_to(REPOSITORY).with_suffix("")) for path in REPOSITORY.glob("dsdbd/**/*.pyx")}
    assert extensions <= {name.partition(".")[0] for name in library if name.endswith(".so")}
    page = {str(path.relative_to(REPOSITORY)) for path in (REPOSITORY / "dsdbd/http/page/files").rglob("*.*")}
    assert page and page <= set(library)
    assert sum(member.size for member in members.values()) < 345 << 20  # DuckDB is 68 MB, and Arrow's S3 client 17 MB
    assert "/usr/share/dsdb/prometheus/alerts.yml" in members
    assert "/usr/share/dsdb/grafana/cluster.json" in members


def test_every_bundled_library_has_a_licence_notice(extracted: Path) -> None:
    notices = (extracted / "usr/share/doc/dsdb/THIRD-PARTY-NOTICES").read_text()
    libraries = [path.name for path in extracted.glob("usr/lib/dsdb/*.dist-info")]
    assert libraries
    assert [library for library in libraries if f"\n--- {library}/" not in notices] == []
    assert "Apache Arrow\nCopyright" in notices


@pytest.mark.parametrize(("command", "section"), [("dsdb", 1), ("dsdbd", 8)])
def test_command_has_completions_and_a_man_page(extracted: Path, command: str, section: int) -> None:
    share = extracted / "usr/share"
    page = gzip.decompress((share / f"man/man{section}/{command}.{section}.gz").read_bytes()).decode()
    assert re.search(rf'^\.TH "?{command}\b', page, re.IGNORECASE | re.MULTILINE)
    assert " -F " in run("bash", "-c", f". {share}/bash-completion/completions/{command}; complete -p {command}").stdout
    assert re.match(rf"#compdef.* {command}\b", (share / "zsh/vendor-completions/_dsdb").read_text())


def test_no_file_contains_build_path(extracted: Path) -> None:
    found = run("grep", "-rlF", str(REPOSITORY), extracted, check=False)
    assert (found.returncode, found.stdout) == (1, "")


@pytest.fixture
def installed(host: Host) -> Host:
    """The host with the package and without a running daemon."""
    host.run(f"if [ -e /usr/bin/dsdbd ]; then service dsdb stop; else {INSTALL}; fi")
    return host


def test_installing_starts_and_enables_nothing(host: Host) -> None:
    output = host.run(f"dpkg --purge dsdb; {INSTALL}")
    assert "DSDB is installed and not started. Start it: service dsdb start" in output
    assert host.run(DAEMONS) == ""
    assert host.attempt("service dsdb status").status == 3
    assert host.run("find /etc/rc?.d /etc/systemd/system -name '*dsdb*'") == ""
    assert host.run("getent passwd dsdb").endswith("nologin\n")
    assert host.run("id -gn dsdb") == "dsdb\n"
    modes = {
        "/var/lib/dsdb": "750 dsdb:dsdb",
        "/var/log/dsdb": "750 dsdb:dsdb",
        "/var/log/dsdb/dsdb.log": "640 dsdb:dsdb",
        "/etc/dsdb/dsdb.conf": "640 root:dsdb",
        "/etc/default/dsdb": "640 root:dsdb",
    }
    assert host.run(f"stat -c '%a %U:%G' {' '.join(modes)}").splitlines() == list(modes.values())
    assert host.run("readlink /var/log/dsdb/dsdbd.log") == "dsdb.log\n"
    assert host.run("cat /etc/dsdb/dsdb.conf") == (REPOSITORY / "etc" / "dsdb.conf.example").read_text()


def test_commands_ignore_the_environment(installed: Host) -> None:
    printed = installed.run(
        "mkdir -p /tmp/wrong/dsdbd; cd /tmp/wrong; echo 'raise SystemExit(9)' >dsdbd/__init__.py\n"
        "PYTHONPATH=/tmp/wrong HOME=/tmp/wrong dsdbd version"
    )
    assert printed.startswith("DSDB v")
    assert installed.run("service dsdb version") == printed


def test_plain_dsdbd_uses_service_files_only_for_root(installed: Host) -> None:
    start = "dsdbd 2>/tmp/log-$UID & until curl -sf localhost:8088/ready; do kill -0 $!; sleep 0.1; done; kill $!; wait"
    installed.run(f"export HOME=/tmp/home; {start}; test -e ~/.dsdb/meta/node.json", user="nobody")
    installed.run(f"{start}; test ! -e ~/.dsdb; test -e /var/lib/dsdb/meta/node.json")
    assert installed.run("find /var/lib/dsdb ! -user dsdb") == ""
    refused = installed.attempt("dsdbd recover", user="nobody")
    assert (refused.status, "run the command with sudo" in refused.text) == (2, True)
    advised = installed.attempt("dsdb doctor", user="nobody")
    assert (advised.status, "sudo dsdb doctor" in advised.text) == (1, True)


def test_service_from_start_to_reinstallation(installed: Host) -> None:
    host, files = installed, "cat /etc/default/dsdb /etc/dsdb/dsdb.conf"
    host.run("echo DSDB_HTTP_BIND_ADDRESS=influx1:9088 >>/etc/default/dsdb; echo '# changed' >>/etc/dsdb/dsdb.conf")
    changed = host.run(files)

    host.run("service dsdb start")
    first = host.run(DAEMONS)
    assert host.run("cat /run/dsdb/dsdb.pid") == first
    assert host.run(f"ps -o user= -p {first}") == "dsdb\n"
    # 65536 files, or as many as a container allows.
    limit = re.search(r"^Max open files\s+(\d+)\s+(\d+)", host.run(f"cat /proc/{int(first)}/limits"), re.MULTILINE)
    assert limit is not None
    assert int(limit[1]) == 65536 or limit[1] == limit[2]
    host.run("service dsdb status", user="nobody")

    host.run("service dsdb restart")
    second = host.run(DAEMONS)
    assert second not in ("", first)
    assert "the port is in use" in host.attempt("DSDB_HTTP_BIND_ADDRESS=influx1:9089 dsdbd").text
    # An SQL worker finds the bundled libraries, and a user who cannot read the configuration finds the node.
    host.wait_for("curl -sf influx1:9088/ready")
    assert "42" in host.run("dsdb -execute 'sql SELECT 6 * 7'", user="nobody")

    # Installing over a running service keeps edited files, and restarts the service if the policy allows it.
    host.run(f"printf '#!/bin/sh\\nexit 101\\n' >/usr/sbin/policy-rc.d; chmod 755 /usr/sbin/policy-rc.d; {INSTALL}")
    assert host.run(DAEMONS) == second
    assert "not started" not in host.run(f"rm /usr/sbin/policy-rc.d; {INSTALL}")
    assert host.run(DAEMONS) not in ("", second)
    assert host.run(files) == changed

    host.run("service dsdb stop")
    assert host.run(DAEMONS) == ""
    assert host.attempt("service dsdb status").status == 3
    # Installing over a stopped service starts nothing.
    host.run(INSTALL)
    assert host.run(DAEMONS) == ""

    host.run("service dsdb start; dpkg --remove dsdb")
    assert host.run(DAEMONS) == ""
    assert not any(host.path(str(path)).exists() for path in (*PROGRAMS, "/usr/lib/dsdb"))
    assert host.run(files) == changed
    host.run("test -e /var/lib/dsdb/meta/node.json; test -e /var/log/dsdb/dsdb.log")

    host.run("dpkg --purge dsdb")
    for path in ("/etc/dsdb", "/etc/default/dsdb", "/etc/init.d/dsdb", "/var/lib/dsdb", "/var/log/dsdb", "/run/dsdb"):
        assert not host.path(path).exists(), path
