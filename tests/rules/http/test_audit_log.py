"""The audit log records who requested each cluster operation, on every route."""

from __future__ import annotations

import json
from typing import TYPE_CHECKING, Any

from dsdb_tools.backup import program as backup_program
from dsdb_tools.diagnosis import program as report_program
from tests.live.daemons import request
from tests.live.diagnosis.test_report import files_of

if TYPE_CHECKING:
    from pathlib import Path

    from tests.live.daemons import Cluster, Daemon

ADMIN = {"u": "olga", "p": "Sesame-of-olga"}


def audit_lines(node: Daemon) -> list[dict[str, Any]]:
    return [json.loads(line) for line in node.log.splitlines() if '"logger": "audit"' in line]


def test_operations_are_logged_with_their_user_and_anonymized_in_reports(cluster: Cluster, tmp_path: Path) -> None:
    node = cluster.add(settings={"http": ["auth-enabled = true"], "data": ["query-log-enabled = false"]}).start()
    node.rows(f"CREATE USER olga WITH PASSWORD '{ADMIN['p']}' WITH ALL PRIVILEGES")

    def post(path: str, body: object = None, **params: str) -> list[dict[str, Any]]:
        """Send a request, and return the audit lines that it causes."""
        before = len(audit_lines(node))
        headers = {"X-Request-Id": f"order-{before}", "X-Forwarded-For": "192.0.2.7"}
        request("POST", node.url(path, **(ADMIN | params)), json.dumps(body).encode() if body else b"", headers)
        lines = audit_lines(node)[before:]
        for line in lines:
            assert (line["user"], line["remote"]) == (params.get("u", "olga"), "127.0.0.1")
            assert (line["request_id"], line["forwarded_for"]) == (f"order-{before}", "192.0.2.7")
        return lines

    (line,) = post("/cluster/apply", {"op": "pause", "node": 2, "duration": "4h"})
    assert (line["operation"], line["node"], line["duration"]) == ("node pause", 2, "4h")
    assert [line["operation"] for line in post("/cluster/invite")] == ["node invite"]
    assert [line["operation"] for line in post("/cluster/renew-secret")] == ["node renew-secret"]
    lines = post("/query", q="CREATE DATABASE house; SHOW USERS; DROP DATA SERVER 77; DROP DATABASE house")
    assert [line["text"] for line in lines] == ["CREATE DATABASE house", "DROP DATA SERVER 77"], "the rest did not run"
    assert [line["name"] for line in post("/api/v2/buckets", {"name": "garden/week"})] == ["garden"]
    times = {"start": "2020-01-01T00:00:00Z", "stop": "2021-01-01T00:00:00Z"}
    assert [line["operation"] for line in post("/api/v2/delete", times, bucket="garden/week")] == ["DELETE"]

    assert post("/cluster/plan", {"op": "drain", "node": 2}) == []
    assert post("/cluster/apply", {"op": "drain", "node": 2}, p="wrong") == []

    assert node.write("m v=1", db="house", **ADMIN).status == 204
    login = ["-host", node.address, "-username", ADMIN["u"], "-password", ADMIN["p"]]
    assert backup_program.run(["backup", *login, str(tmp_path / "backup")], {}) == 0
    assert backup_program.run(["restore", *login, "-database", "house", str(tmp_path / "backup")], {}) == 0
    done = [(line["operation"], line["user"]) for line in audit_lines(node)]
    assert {("backup manifest", "olga"), ("restore", "olga")} <= set(done)

    # The cluster cannot list these names when the report is created.
    assert post("/query", q="CREATE USER boris WITH PASSWORD 'Sesame-of-boris' WITH ALL PRIVILEGES")
    statements = "DELETE FROM cellar WHERE room = 'wine'; DROP DATABASE house NOW; DROP USER boris"
    assert len(post("/query", q=statements, db="house", u="boris", p="Sesame-of-boris")) == 3
    assert "Sesame" not in node.log
    words = ["report", str(tmp_path / "report.zip"), "-anonymous", *login, "-log", str(node.log_path)]
    assert report_program.run(words, {}) == 0
    files = files_of(tmp_path / "report.zip")
    assert '"operation": "DROP USER"' in files["log.jsonl"]
    private = ("olga", "boris", "house", "cellar", "wine", "192.0.2.7")
    assert [(name, word) for name, text in files.items() for word in private if word in text] == []
