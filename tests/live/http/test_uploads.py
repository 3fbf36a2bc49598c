"""``/import`` stores what ``dsdb import`` stores, and nothing but the points of the uploaded file."""

import gzip
import io
import json
import random
import tarfile
import zipfile
from concurrent.futures import ThreadPoolExecutor

import pyarrow as pa
import pyarrow.parquet as pq
import pytest

from tests.live.daemons import Daemon, request
from tests.live.preloaded import run_cli

pytestmark = pytest.mark.slow

ROOT = {"u": "root", "p": "it's secret"}
LIMIT = 200_000


@pytest.fixture(scope="module")
def node(tmp_path_factory):
    root, scratch = tmp_path_factory.mktemp("uploads"), tmp_path_factory.mktemp("t")
    settings = {"http": ["auth-enabled = true", f"max-body-size = {LIMIT}"]}
    daemon = Daemon(root, settings=settings, environ={"TMPDIR": str(scratch)}, installed=True).start()
    try:
        daemon.query("CREATE USER root WITH PASSWORD 'it\\'s secret' WITH ALL PRIVILEGES")
        daemon.query("CREATE DATABASE kept", **ROOT)
        yield daemon
        assert "Traceback" not in daemon.log and list(scratch.iterdir()) == []
    finally:
        daemon.kill()


def upload(node, name, body, database="d", **flags):
    return request("POST", node.url("/import", name=name, database=database, **flags, **ROOT), body)


def stored(node, database):
    return node.query("SELECT * FROM /.*/ GROUP BY *", db=database, **ROOT)["results"][0].get("series")


def files():
    rng = random.Random(93)
    rows = [{"time": f"2026-01-{1 + at // 2:02}", "room": "aé"[at % 2], "v": rng.random()} for at in range(60)]
    table = "\n".join(["time;room;v", *(";".join(map(str, row.values())) for row in rows)]).encode()
    pq.write_table(pa.Table.from_pylist(rows), parquet := io.BytesIO())
    lines = "\n".join(f"m,room={row['room']} v={row['v']} {at}" for at, row in enumerate(rows)).encode()
    tags = {"tags": "room", "timezone": "Asia/Kolkata"}
    return {
        "grüne <b>'Woche'.csv": (table, tags),
        "packed.csv.gz": (gzip.compress(table), tags),
        "records.json": (json.dumps(rows).encode(), tags),
        "columns.parquet": (parquet.getvalue(), tags),
        "points.lp": (lines, {"precision": "h"}),
    }


def test_uploads_equal_imports_with_the_command(node, tmp_path):
    def both(name, body, flags):
        (tmp_path / name).write_bytes(body)
        options = [f"-{flag}={value}" for flag, value in flags.items()]
        login = ["-host", node.address, "-username", ROOT["u"], "-password", ROOT["p"]]
        done = run_cli("import", *login, "-database", "by command", *options, str(tmp_path / name))
        response = upload(node, name, body, "by upload", **flags).json
        assert (done.returncode, response["complete"]) == (0, True), (done.stderr, response)
        assert response["report"].endswith(f"{name}: 60 rows read: 60 points stored, 0 rejected, 0 duplicates.\n")

    with ThreadPoolExecutor(2) as pool:
        list(pool.map(lambda item: both(item[0], *item[1]), files().items()))
    assert stored(node, "by upload") == stored(node, "by command")
    assert len(stored(node, "by upload")) == 10


def test_a_preview_writes_nothing_and_rejected_rows_have_their_line(node):
    body = b'm v=1 1\nbroken\nm v=2 2\nm v="text" 3\n'
    preview = upload(node, "p.lp", body, "lines", **{"dry-run": "true"}).json
    assert not preview["complete"] and "p.lp:2: " in preview["report"]
    assert ["lines"] not in node.rows("SHOW DATABASES", **ROOT)
    report = upload(node, "p.lp", body, "lines").json["report"]
    assert "p.lp:2: " in report and "p.lp:4: field type conflict" in report
    assert [row[1] for row in stored(node, "lines")[0]["values"]] == [1, 2]


def archives(secret):
    with tarfile.open(fileobj=(links := io.BytesIO()), mode="w") as archive:
        link = tarfile.TarInfo("a.csv")
        link.type, link.linkname = tarfile.SYMTYPE, str(secret)
        archive.addfile(link)
    with zipfile.ZipFile(zipped := io.BytesIO(), "w") as archive:
        archive.writestr("../a.csv", "time,v\n2026-01-01,1\n")
    return links.getvalue(), zipped.getvalue()


def test_an_upload_reads_no_other_file_and_runs_no_statement(node, tmp_path):
    (secret := tmp_path / "secret.csv").write_text("time,v\n2026-01-01,424242\n")
    manifest = json.dumps({"meta": {"fileName": str(secret)}, "files": [{"fileName": str(secret)}]}).encode()
    attempts = [
        *(("a.csv", body, {}, "neither one table") for body in archives(secret)),
        ("20260101T000000Z.manifest", manifest, {}, "only part of"),
        ("a.lp", b"DROP DATABASE kept\nm v=1\n", {}, "contains statements"),
        ("a.lp", b"m v=1\n# DDL\nDROP DATABASE kept\n", {}, "contains statements"),
        ("a.lp", b"m v=1\n", {"wal-dir": str(tmp_path)}, "does not accept"),
        ("a.lp", b"m v=1\n", {"host": node.address}, "does not accept"),
        ("a.lp", b"m v=1\n", {f"tags=a {secret}": ""}, "does not accept"),
    ]
    for name, body, flags, message in attempts:
        response = upload(node, name, body, "guarded", **flags).json
        assert not response["complete"] and message in response["report"], response
    for name in ("", str(secret), "../secret.csv", "..", "~", "-dry-run", "a\0", "a\nb", node.url(""), "é" * 101):
        response = upload(node, name, b"m v=1", "guarded")
        assert (response.status, "file name" in response.json["error"]) == (400, True), name
    names = node.rows("SHOW DATABASES", **ROOT)
    assert ["kept"] in names and ["guarded"] not in names


def test_the_size_limit_is_stated_and_enforced(node):
    assert node.get("/import", **ROOT).json == {"max_bytes": LIMIT}
    line = b"m v=1 1\n"
    assert upload(node, "a.lp", line * (LIMIT // len(line)), "large").json["complete"]
    response = upload(node, "a.lp", line * (LIMIT // len(line)) + b"\n", "large")
    assert response.status == 413 and str(LIMIT) in response.json["error"]
