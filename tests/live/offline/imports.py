"""Runs `dsdb import` on node directories, and reads the points that a node holds."""

from __future__ import annotations

import contextlib
import io
import shutil
from typing import TYPE_CHECKING, Any

from dsdb_tools.offline import program
from dsdbd.meta.identity import NEW_SEGMENTS_FORMAT, load_identity
from dsdbd.storage.shard.roster import ROSTER_DIR
from tests.live import daemons
from tests.live.daemons import wait_until

if TYPE_CHECKING:
    from pathlib import Path

    from tests.live.daemons import Daemon


def run_import(target: Daemon | None, *words: str | Path, code: int = 0) -> str:
    """Run an import in this process, or a dry run without a target. Check the exit status and return the output."""
    output = io.StringIO()
    server = ["-dry-run"] if target is None else ["-host", target.address]
    with contextlib.redirect_stderr(output):
        status = daemons.timekeeper.run(lambda: program.run([*server, *map(str, words)], {}))
    assert status == code, output.getvalue()
    return output.getvalue()


def take_shards(node: Daemon, target: Path) -> None:
    """Copy a node's data directory, and restart the node without the shards of ``d`` or any record of their loss."""
    node.stop()
    shutil.copytree(node.root / "data", target)
    for name in ("d", ROSTER_DIR):
        shutil.rmtree(node.root / "data" / name)
    node.start()


def wait_for_newest_format(node: Daemon) -> None:
    """Wait until a new node writes shared segments, which it does once its cluster has raised the feature level."""
    wait_until(
        lambda: getattr(load_identity(node.root / "meta"), "format", 0) >= NEW_SEGMENTS_FORMAT, "the newest file format"
    )


def write(node: Daemon, lines: str, db: str = "d", **params: str) -> None:
    answer = node.write(lines, db=db, **params)
    assert answer.status == 204, answer.body


def points(node: Daemon, database: str = "d", policy: str = "autogen") -> dict[tuple[Any, ...], Any]:
    """Return every value of a retention policy by measurement, tags, timestamp and field."""
    (result,) = node.query(f'SELECT * FROM "{policy}"./.*/ GROUP BY *', db=database, epoch="ns")["results"]
    assert "error" not in result, result
    return {
        (series["name"], *sorted(tag for tag in series.get("tags", {}).items() if tag[1]), row[0], field): value
        for series in result.get("series", ())
        for row in series["values"]
        for field, value in zip(series["columns"][1:], row[1:], strict=True)
        if value is not None
    }


def file_contents(root: Path) -> dict[Path, tuple[int, bytes]]:
    """Return the modification time and the content of everything below a directory."""
    return {path: (path.stat().st_mtime_ns, path.read_bytes() if path.is_file() else b"") for path in root.rglob("*")}
