"""A fake node for `dsdb backup`, with one live shard and one shard that is dropped during the backup."""

from __future__ import annotations

import json
from typing import TYPE_CHECKING

from dsdb_tools.backup.client import BackupClient
from dsdb_tools.backup.create import Backup
from dsdb_tools.backup.flags import parse_backup
from dsdbd.replication.transfer.messages import new_digest

if TYPE_CHECKING:
    from pathlib import Path

DROPPED = 7


class Node:
    """A fake node on which shard 1 has one file and shard 7 is dropped after it is listed.

    ``requests`` records the method and path of each request.
    """

    def __init__(self, content: bytes, rows: int) -> None:
        self.content = content
        self.rows = rows
        self.modified_ns = 1_000
        self.digests: dict[str, str] | None = None
        self.requests: list[str] = []

    def answer(self, method: str, path: str) -> tuple[int, bytes]:
        if path == "/ping":
            return 204, b""
        self.requests.append(f"{method} {path}")
        if (method, path) == ("POST", "/cluster/backup"):
            # Behave like a 0.1.0 node, which cannot record that a backup has finished.
            return 405, b"Method Not Allowed"
        if path == "/cluster/backup/unchanged":
            return 404, b"Not Found"
        place = {"database": "db", "policy": "autogen", "start_ns": 0, "end_ns": 1_000}
        if path == "/cluster/backup":
            shards = [{"id": number, **place} for number in (1, DROPPED)]
            there = {"databases": [], "users": [], "shards": shards}
            return 200, json.dumps({"cluster_id": "c", "version": "1", "taken_ns": 5, **there}).encode()
        if path == f"/cluster/backup/shards/{DROPPED}":
            return 404, json.dumps({"error": "shard not found: 7", "code": "not_found"}).encode()
        if method == "GET":
            digest = new_digest()
            digest.update(self.content)
            return 200, self.content + digest.digest()
        if method == "DELETE":
            return 204, b""
        name = {"measurement": "m", "name": "00000001.parquet"}
        file = {**name, "size_bytes": len(self.content), "rows": self.rows, "modified_ns": self.modified_ns}
        opened = {"owner": 1, "uuid": "u", "token": "t", "clean": True, "files": [file], "digests": self.digests}
        return 200, json.dumps({**opened, "tombstones": {"format": 1, "tombstones": []}}).encode()


def back_up(address: str, *words: str | Path) -> list[str]:
    options = parse_backup(["-host", address, *map(str, words)], {})
    assert options is not None
    said: list[str] = []
    client = BackupClient(options.server, said.append)
    try:
        Backup(options, client, said.append).run()
    finally:
        client.close()
    return said
