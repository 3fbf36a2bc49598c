"""`dsdb report` with real nodes: what the archive contains, and what it must never contain."""

from __future__ import annotations

import base64
import json
import socket
import tarfile
import urllib.parse
import zipfile
from typing import TYPE_CHECKING

import pytest

from dsdb_tools.diagnosis import program
from tests.helpers.certificates import make_certificate
from tests.live.daemons import Cluster, Daemon, free_port, request, wait_until

if TYPE_CHECKING:
    from pathlib import Path

pytestmark = pytest.mark.slow

SECRETS = {
    "config": "Sesame-in-the-file",
    "environment": "Sesame-in-the-environment",
    "admin": "Sesame-of-the-admin",
    "user": "Sesame-of-a-user",
    "changed": "Sesame-after-a-change",
    "mistyped": "Sesame-mistyped",
    "login": "Sesame-of-a-failed-login",
    "url": "Sesame-in-a-url",
    "subscription": "Sesame-of-a-subscription",
    "log": "Sesame-in-a-log-of-others",
    "token": "Sesame.token.sent",
}
POINTS = ("Value-of-a-point", "4711.4711", "Tag-of-a-point")


def run(path: Path, *words: object, environ: dict[str, str] | None = None) -> int:
    return program.run(["report", str(path), *map(str, words)], environ or {})


def files_of(path: Path) -> dict[str, str]:
    with zipfile.ZipFile(path) as archive:
        return {name.removeprefix(f"{path.stem}/"): archive.read(name).decode() for name in archive.namelist()}


def fill_with_secrets(node: Daemon) -> None:
    """Put a secret everywhere users keep or send one, and write points that must remain private."""
    destination = f"http://bo:{SECRETS['subscription']}@127.0.0.1:{free_port()}"
    admin = {"u": "admin", "p": SECRETS["admin"]}
    node.query(f"CREATE USER admin WITH PASSWORD '{SECRETS['admin']}' WITH ALL PRIVILEGES")
    for statement in (
        "CREATE DATABASE house",
        f"CREATE USER bo WITH PASSWORD '{SECRETS['user']}'",
        f"SET PASSWORD FOR bo = '{SECRETS['changed']}'",
        f"CREATE USER bob WITH PASWORD '{SECRETS['mistyped']}'",
        f"CREATE SUBSCRIPTION s ON house.autogen DESTINATIONS ALL '{destination}'",
    ):
        node.query(statement, **admin)
    line = f'air,room={POINTS[2]} note="{POINTS[0]}",t={POINTS[1]}'
    assert node.write(line, db="house", **admin).status == 204
    node.write(f"{line} no-time", db="house", **admin)
    node.query(f"SELECT * FROM air WHERE room = '{POINTS[2]}' AND note = '{POINTS[0]}'", db="house", **admin)
    node.query("SHOW DATABASES", u="bo", p=SECRETS["login"])
    node.get("/query", q=f"SET PASSWORD FOR bo = '{SECRETS['url']}'", **admin)
    request("GET", node.url("/query", q="SHOW DATABASES"), headers={"Authorization": f"Bearer {SECRETS['token']}"})


def test_report_contains_no_secrets_or_points(cluster: Cluster, tmp_path: Path) -> None:
    udp_port = free_port()
    node = cluster.add(
        settings={
            "[udp]": ["enabled = true", f'bind-address = "127.0.0.1:{udp_port}"'],
            "http": ["auth-enabled = true", f'shared-secret = "{SECRETS["config"]}"'],
            "cluster": ['log-queries-after = "1ms"'],
        },
        environ={"DSDB_HTTP_SHARED_SECRET": SECRETS["environment"]},
    ).start()
    fill_with_secrets(node)
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as sender:
        sender.sendto(f'air note="{POINTS[0]}'.encode(), ("127.0.0.1", udp_port))
    wait_until(lambda: POINTS[0] in node.log, "the line that cannot be read is in the log")
    secret = (node.root / "meta" / "cluster.secret").read_text().strip()
    with node.log_path.open("a") as log:
        log.write(f"proxy: http://bo:{SECRETS['log']}@example.org/?token={SECRETS['log']}\n")
    wait_until(lambda: "delivery to a subscription" in node.log, "the subscription's URL is in the log")
    path = tmp_path / "report.zip"
    environ = {"DSDB_USERNAME": "admin", "DSDB_PASSWORD": SECRETS["admin"], "HOME": str(tmp_path)}
    flags = ("-host", node.address, "-log", node.log_path, "-config", node.root / "dsdb.conf")
    assert run(path, *flags, environ=environ) == 0
    found = files_of(path)
    assert {"status.json", "configuration.toml", "log.jsonl", "log-file.jsonl", "stats.json"} <= found.keys()
    assert "missing" not in found["contents.txt"]
    assert "subscription" in found["log.jsonl"] and "proxy" in found["log-file.jsonl"]
    texts = [secret, *SECRETS.values(), *POINTS]
    forms = {
        form for text in texts for form in (text, urllib.parse.quote(text), base64.b64encode(text.encode()).decode())
    }
    assert [(name, form) for name, text in found.items() for form in forms if form in text] == []
    assert path.stat().st_mode & 0o077 == 0

    # The endpoint requires administrator privileges.
    assert node.get("/debug/report").status == 401
    assert node.get("/debug/report", u="bo", p=SECRETS["url"]).status == 403

    # Without credentials the node returns little, and the command collects what is available locally.
    node.query("SHOW DATABASES")
    assert run(tmp_path / "stranger.zip", *flags, environ={"HOME": str(tmp_path)}) == 0
    found = files_of(tmp_path / "stranger.zip")
    assert "status.json" not in found and "with status 401; pass an administrator's -username" in found["contents.txt"]
    assert [(name, form) for name, text in found.items() for form in forms if form in text] == []


def test_report_from_node_with_tls(cluster: Cluster, tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    pem = tmp_path / "node.pem"
    make_certificate(pem)
    node = cluster.add(settings={"http": ["https-enabled = true", f'https-certificate = "{pem}"']}).start(wait=False)
    wait_until(lambda: '"event": "ready"' in node.log, "the node is ready", 60)
    flags = ("-host", node.address, "-log", node.log_path)
    assert run(tmp_path / "plain.zip", *flags) == 1
    assert "use -ssl" in capsys.readouterr().err
    path = tmp_path / "report.tgz"
    assert run(path, *flags, "-ssl", "-unsafeSsl") == 0
    with tarfile.open(path) as archive:
        found = {member.name: archive.extractfile(member).read().decode() for member in archive}  # type: ignore[union-attr]
    assert "missing" not in found["report/contents.txt"]
    assert not any(line in "".join(found.values()) for line in pem.read_text().splitlines() if "--" not in line)


def test_anonymous_report_replaces_names(cluster: Cluster, tmp_path: Path) -> None:
    node = cluster.add().start()
    node.query("CREATE DATABASE house")
    node.query("CREATE USER bo WITH PASSWORD 'x'")
    assert node.write("cellar,room=a t=1", db="house").status == 204
    node.query("DROP MEASUREMENT nothing; CREATE RETENTION POLICY cellar ON house DURATION 1d REPLICATION 1")
    flags = ("-anonymous", "-host", node.address, "-config", node.root / "dsdb.conf", "-log", node.log_path)
    assert run(tmp_path / "running.zip", *flags) == 0
    node.stop()
    assert run(tmp_path / "stopped.zip", *flags, environ={"HOME": str(tmp_path)}) == 0
    for name in ("running.zip", "stopped.zip"):
        found = files_of(tmp_path / name)
        assert "database-1" in found["log.jsonl"]
        assert [file for file, text in found.items() if "house" in text or "cellar" in text] == []


def test_local_report_for_stopped_node_or_invalid_configuration(
    cluster: Cluster, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    node = cluster.add().start()
    node.query("CREATE DATABASE house")
    assert node.write("air t=1", db="house").status == 204
    node.stop()
    flags = ("-host", node.address, "-config", node.root / "dsdb.conf", "-log", node.log_path)
    assert run(tmp_path / "stopped.zip", *flags, environ={"HOME": str(tmp_path)}) == 0
    found = files_of(tmp_path / "stopped.zip")
    assert json.loads(found["disks.json"])["data"]["databases"]["house"]["files"] > 0
    assert json.loads(found["log.jsonl"].splitlines()[-1])["event"] == "stopped"
    assert "connection refused" in found["contents.txt"]
    assert found["contents.txt"] in capsys.readouterr().out

    assert run(tmp_path / "unnamed.zip", *flags[:2], environ={"HOME": str(tmp_path)}) == 0
    found = files_of(tmp_path / "unnamed.zip")
    assert "machine.json" in found and "configuration.toml" not in found
    assert "specify the file with -config" in found["contents.txt"]

    (node.root / "dsdb.conf").write_text('[http]\nbind-address = "nowhere"\nshared-secret = 12\npasword = "Sesame"\n')
    assert run(tmp_path / "broken.zip", *flags, environ={"HOME": str(tmp_path)}) == 0
    found = files_of(tmp_path / "broken.zip")
    assert "nowhere" in found["configuration-mistakes.txt"]
    assert "Sesame" not in "".join(found.values())
    assert json.loads(found["machine.json"])["processors"]["usable"] > 0
    assert run(tmp_path / "named.zip", *flags, "-anonymous", environ={"HOME": str(tmp_path)}) == 1
    assert "needs the node's configuration to find the names to anonymize" in capsys.readouterr().err


def test_report_never_overwrites_or_leaves_partial_file(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    path = tmp_path / "there.zip"
    path.write_text("mine")
    assert run(path) == 1
    assert path.read_text() == "mine"
    assert "the file already exists" in capsys.readouterr().err
    assert run(tmp_path / "no" / "x.zip") == 1
    assert run(tmp_path / "new.zip", "-host", "no.such.name.invalid:8088") == 1
    assert "does not resolve" in capsys.readouterr().err
    assert [file.name for file in tmp_path.iterdir()] == ["there.zip"]
