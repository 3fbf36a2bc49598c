"""Backups to a real MinIO, over TLS with a private CA and in a custom region. Skipped unless `minio` is on PATH."""

from __future__ import annotations

import json
import os
import socket
import ssl
import subprocess
import urllib.request
from typing import TYPE_CHECKING, Any

import pytest

from dsdb_tools.backup.files.destination import open_destination
from tests.helpers.buckets import ENVIRONMENT
from tests.helpers.certificates import make_certificate
from tests.helpers.tools import needs
from tests.live.backup.programs import must_run, run
from tests.live.daemons import wait_until
from tests.live.timing import AUTOMATIC_BACKUP_S

if TYPE_CHECKING:
    from collections.abc import Iterator
    from pathlib import Path

    from tests.live.daemons import Cluster

pytestmark = [pytest.mark.slow, needs("minio")]
REGION = "cellar"
KEY, SECRET = ENVIRONMENT["AWS_ACCESS_KEY_ID"], ENVIRONMENT["AWS_SECRET_ACCESS_KEY"]


class Minio:
    """A running server; ``variables`` is the environment of its clients."""

    def __init__(self, url: str, authority: Path) -> None:
        self._url, self._authority = url, str(authority)
        self.variables = ENVIRONMENT | {
            "AWS_ENDPOINT_URL": url,
            "AWS_DEFAULT_REGION": REGION,
            "AWS_CA_BUNDLE": str(authority),
        }

    def request(self, method: str, path: str, body: bytes = b"") -> bool:
        """Send a request as the administrator; return whether it succeeded."""
        auth, requests, credentials = (
            pytest.importorskip(f"botocore.{name}") for name in ("auth", "awsrequest", "credentials")
        )
        signed = requests.AWSRequest(method, self._url + path, data=body)
        auth.S3SigV4Auth(credentials.Credentials(KEY, SECRET), "s3", REGION).add_auth(signed)
        request = urllib.request.Request(signed.url, body, dict(signed.headers), method=method)
        try:
            urllib.request.urlopen(request, context=ssl.create_default_context(cafile=self._authority)).close()
        except OSError:
            return False
        return True

    def bucket(self, name: str) -> str:
        wait_until(lambda: self.request("PUT", f"/{name}"), "the bucket is created")
        return f"s3://{name}/dsdb"

    def restrict(self, monkeypatch: pytest.MonkeyPatch, *actions: str) -> None:
        """Switch to temporary credentials that allow only these actions."""
        session = pytest.importorskip("botocore.session").get_session()
        sts = session.create_client("sts", REGION, verify=self._authority, endpoint_url=self._url)
        allowed = {"Effect": "Allow", "Action": actions, "Resource": ["arn:aws:s3:::*"]}
        policy = json.dumps({"Version": "2012-10-17", "Statement": [allowed]})
        found = sts.assume_role(RoleArn="arn:minio:iam:::role/any", RoleSessionName="test", Policy=policy)
        sts.close()
        monkeypatch.setenv("AWS_ACCESS_KEY_ID", found["Credentials"]["AccessKeyId"])
        monkeypatch.setenv("AWS_SECRET_ACCESS_KEY", found["Credentials"]["SecretAccessKey"])
        monkeypatch.setenv("AWS_SESSION_TOKEN", found["Credentials"]["SessionToken"])


@pytest.fixture(scope="module")
def minio(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Minio]:
    home = tmp_path_factory.mktemp("minio")
    certificate = ssl.DER_cert_to_PEM_cert(make_certificate(home / "both.pem"))
    (home / "public.crt").write_text(certificate)
    (home / "private.key").write_text((home / "both.pem").read_text().partition("-----BEGIN CERTIFICATE")[0])
    with socket.create_server(("127.0.0.1", 0)) as probe:
        address = f"127.0.0.1:{probe.getsockname()[1]}"
    settings = {"UPDATE": "off", "BROWSER": "off", "ROOT_USER": KEY, "ROOT_PASSWORD": SECRET, "SITE_REGION": REGION}
    variables = {"HOME": str(home), "PATH": os.environ["PATH"]} | {f"MINIO_{k}": v for k, v in settings.items()}
    words = ["minio", "server", "--quiet", "--address", address, "--certs-dir", str(home), str(home / "data")]
    server = Minio(f"https://{address}", home / "public.crt")
    with subprocess.Popen(words, env=variables) as process, pytest.MonkeyPatch.context() as patch:
        try:
            for name in [name for name in os.environ if name.startswith("AWS_")]:
                patch.delenv(name)
            for name, value in server.variables.items():
                patch.setenv(name, value)
            yield server
        finally:
            process.kill()


def test_backup_retention_verification_and_restore(minio: Minio, cluster: Cluster) -> None:
    place, node = minio.bucket("whole"), cluster.add().start()
    host = ("-host", node.address)
    node.query("CREATE DATABASE d")
    assert node.write("m v=1 1", db="d").status == 204
    must_run("backup", *host, "-database", "d", place)
    assert node.write("m v=2 2000000000000000", db="d").status == 204
    with open_destination(place).protect("meta.00"):
        second = must_run("backup", *host, "-database", "d", "-keep", "1", place)
    assert "2 files, 2 rows" in second and "newly copied: 1 file," in second and "next backup: meta.00" in second
    assert "-keep 1: meta.00, meta.01" in must_run("backup", *host, "-database", "d", "-keep", "1", place)
    assert "2 rows, all intact" in must_run("restore", "-verify", place)
    assert "digests match the backup" in must_run("restore", *host, "-database", "d", "-newdb", "back", place)
    assert [name for name in open_destination(place).names() if not name.startswith(("d.", "."))] == ["meta.02"]


@pytest.mark.parametrize(
    ("variable", "value", "expected"),
    [
        ("AWS_SECRET_ACCESS_KEY", "wrong", ("signature we calculated does not match", "AWS_SECRET_ACCESS_KEY")),
        ("AWS_ACCESS_KEY_ID", "nobody", ("does not exist in our records", "AWS_ACCESS_KEY_ID")),
        ("AWS_REGION", "attic", (f"expecting '{REGION}'", "AWS_REGION")),
        ("AWS_CA_BUNDLE", "", ("certificate", "AWS_CA_BUNDLE")),
    ],
)
def test_wrong_settings_are_explained(
    minio: Minio, monkeypatch: pytest.MonkeyPatch, variable: str, value: str, expected: tuple[str, str]
) -> None:
    place = minio.bucket(variable.lower().replace("_", "-"))
    monkeypatch.setenv(variable, value)
    # With -number the first request is a HEAD.
    for words in (("-list",), ("-verify", "-number", "0")):
        failed = run("restore", *words, place)
        assert failed.code == 1 and all(part in failed.output for part in expected), failed.output


def test_read_only_credentials_verify_with_a_warning(
    minio: Minio, cluster: Cluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    place, node = minio.bucket("readonly"), cluster.add().start()
    node.query("CREATE DATABASE d")
    assert node.write("m v=1 1", db="d").status == 204
    must_run("backup", "-host", node.address, "-database", "d", place)
    minio.restrict(monkeypatch, "s3:ListBucket", "s3:GetObject")
    output = must_run("restore", "-verify", place)
    assert "warning: cannot protect this backup from being removed by retention" in output and "Access Denied" in output


def test_automatic_backups_report_a_full_quota(minio: Minio, cluster: Cluster) -> None:
    place = minio.bucket("automatic")
    wanted = [f'destination = "{place}"', 'interval = "1s"', "keep = 2"]
    node = cluster.add(settings={"backup": wanted}).start()
    node.query("CREATE DATABASE d")
    assert node.write("m v=1 1", db="d").status == 204

    def status() -> Any:
        return node.get("/cluster/status").json

    wait_until(lambda: (status()["backup"] or {}).get("age_s") is not None, "a backup is complete", AUTOMATIC_BACKUP_S)
    quota = json.dumps({"quota": 100, "size": 100, "quotatype": "hard"}).encode()
    assert minio.request("PUT", "/minio/admin/v3/set-bucket-quota?bucket=automatic", quota)
    wait_until(lambda: "Bucket quota exceeded" in str(status()["problems"]), "the reason is shown", AUTOMATIC_BACKUP_S)
    must_run("restore", "-verify", place)
