"""Arranges the shards and metadata that InfluxDB 1.x wrote as the files of InfluxDB 2.x."""

from __future__ import annotations

import gzip
import json
import struct
import tempfile
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any

from tests.cli.importing.influxdb2.stand_in import ORGANIZATIONS, Bucket
from tests.cli.importing.influxdb_files.encoders import write_file
from tests.reference.servers.influxd import Influxd

_PAGE_BYTES = 4096


def bolt_file(buckets: Sequence[Bucket], metadata: bytes, more: Mapping[str, dict[str, Any]] | None = None) -> bytes:
    """Return a bolt file with inline tables, branch pages, and an outdated first header."""
    pages = bytearray()

    def add(page: bytes) -> int:
        number = 2 + len(pages) // _PAGE_BYTES
        pages.extend(page + bytes(-len(page) % _PAGE_BYTES))
        return number

    def leaf(entries: Mapping[str, Any]) -> bytes:
        head, body = struct.pack("<QHHI", 0, 2, len(entries), 0), b""
        for number, (key, value) in enumerate(entries.items()):
            raw = value if isinstance(value, bytes) else json.dumps(value).encode()
            head += struct.pack("<IIII", 0, 16 * (len(entries) - number) + len(body), len(key), len(raw))
            body += key.encode() + raw
        return head + body

    def table(entries: Mapping[str, Any]) -> bytes:
        if len(entries) < 3:
            return bytes(16) + leaf(entries)
        children = b"".join(struct.pack("<8xQ", add(leaf({key: value}))) for key, value in entries.items())
        return struct.pack("<Q8x", add(struct.pack("<QHHI", 0, 1, len(entries), 0) + children))

    def header(root: int, transaction: int) -> bytes:
        raw, checksum = struct.pack("<IIIIQ24xQ", 0xED0CDAED, 2, _PAGE_BYTES, 0, root, transaction), 0xCBF29CE484222325
        for byte in raw:
            checksum = (checksum ^ byte) * 0x100000001B3 % 2**64
        return (bytes(16) + raw + struct.pack("<Q", checksum)).ljust(_PAGE_BYTES, b"\0")

    mappings = {f"{one.id}{n}": (one.id, *mapping) for one in buckets for n, mapping in enumerate(one.mappings)}
    tables: dict[str, dict[str, Any]] = {
        "bucketsv1": {one.id: {**one.identity, "retentionPeriod": one.duration_s * 10**9} for one in buckets},
        "organizationsv1": {key: {"id": key, "name": name} for name, key in ORGANIZATIONS.items()},
        "dbrpv1": {key: {"bucketID": m[0], "database": m[1], "retention_policy": m[2]} for key, m in mappings.items()},
        "dbrpdefaultv1": {m[1]: key.encode() for key, m in mappings.items() if m[3]},
        "v1_tsm1_metadata": {"meta.db": metadata},
        **(more or {}),
    }
    root = add(leaf({name: table(entries) for name, entries in tables.items()}))
    return header(add(leaf({})), 1) + header(root, 2) + pages


def write_backup(engine: Influxd, bolt: bytes, buckets: Sequence[Bucket], target: Path, kind: str, day: int) -> None:
    """Write a backup of these buckets. ``kind`` is "2.0", "gzip" or "none"."""
    stamp, suffix = f"202601{day:02}T000000Z", ".gz" if kind == "gzip" else ""

    def save(name: str, data: bytes) -> dict[str, Any]:
        file = write_file(target / f"{stamp}.{name}", gzip.compress(data) if name.endswith(".gz") else data)
        return {"fileName": file.name, "size": file.stat().st_size}

    shards = {series["name"]: series.get("values", []) for series in engine.result("SHOW SHARDS")["series"]}
    files, entries = [], []
    with tempfile.TemporaryDirectory() as portable:
        engine.backup(Path(portable), "-portable")
        for bucket in buckets:
            names = {"organizationID": ORGANIZATIONS[bucket.organization], "organizationName": bucket.organization}
            names |= {"bucketID": bucket.id, "bucketName": bucket.name}
            groups = []
            for number, _, _, group, start, end, *_ in shards[bucket.id]:
                archive = gzip.decompress(next(Path(portable).glob(f"*.s{number}.tar.gz")).read_bytes())
                file = save(f"s{number}.tar.gz" if kind == "2.0" else f"{number}.tar{suffix}", archive)
                files.append({**names, "shardID": number, **file})
                groups.append({"id": group, "startTime": start, "endTime": end, "shards": [{"id": number, **file}]})
            if groups and kind == "2.0":  # a shard that was created in advance
                files.append({**names, "shardID": 999, **save("s999.tar.gz", b""), "size": 0})
            durations = {"duration": bucket.duration_s * 10**9, "shardGroupDuration": bucket.shard_s * 10**9}
            entries.append({**names, "retentionPolicies": [{**durations, "shardGroups": groups}]})
    content: dict[str, Any] = {"files": files} if kind == "2.0" else {"manifestVersion": 2, "buckets": entries}
    save("manifest", json.dumps({"kv": save(f"bolt{suffix}", bolt), **content}, indent=2).encode())
