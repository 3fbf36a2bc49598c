"""Cuts the power of a single node at random moments, and checks that it returns by itself with what it has promised.

    python -m tests.fault.power_cuts [--cuts 200] [--seed 1]

Requires root. The node runs on ext4 on a loop device, which is shut down without flushing anything. The cuts alternate
between the default and ``wal-sync-interval``, and some happen during startup. After every second cut, one of the files
that identify the node is also emptied, torn or zeroed, as a cheap SD card may do.
"""

from __future__ import annotations

import argparse
import contextlib
import fcntl
import http.client
import os
import random
import struct
import subprocess
import tempfile
import threading
import time
from collections import Counter
from dataclasses import dataclass, field
from pathlib import Path

from tests.helpers.torn_files import DAMAGES, NODE_FILES
from tests.live.daemons import Daemon

_SHUTDOWN, _WITHOUT_FLUSH = 0x8004587D, struct.pack("I", 2)
_INTERVAL_S, _SYNC_S = 0.5, 0.25
"""The sync interval, and the time that the sync itself may take."""
_LOGIN = {"u": "admin", "p": "a test password"}


@dataclass
class History:
    """The numbers of the points and databases that were acknowledged. Points have the time of the response."""

    points: dict[int, float] = field(default_factory=dict)
    databases: list[str] = field(default_factory=lambda: ["d"])
    sent: int = 0


def load(node: Daemon, history: History, rng: random.Random, cut: threading.Event) -> None:
    with contextlib.suppress(OSError, ValueError, http.client.HTTPException):
        while not cut.is_set():
            numbers = range(history.sent, history.sent + rng.choice((1, 1, 1, 5, 60)))
            history.sent = numbers.stop
            if rng.random() < 0.01:
                response = node.query(f"CREATE DATABASE d{numbers[0]}", **_LOGIN)
                if response.get("results") == [{"statement_id": 0}] and not cut.is_set():
                    history.databases.append(f"d{numbers[0]}")
            lines = "\n".join(f"m,s={number % 7} v={number}i {number}" for number in numbers)
            if node.write(lines, db="d", **_LOGIN).status == 204 and not cut.is_set():
                history.points.update(dict.fromkeys(numbers, time.monotonic()))
            time.sleep(rng.choice((0, 0.002, 0.02)))


def mount(image: Path, place: Path) -> None:
    """Mount through a new loop device, because another mount namespace may still hold the one that was shut down."""
    device = subprocess.check_output(["losetup", "--find", "--show", image], text=True).strip()
    try:
        subprocess.run(["mount", device, place], check=True)
    finally:
        subprocess.run(["losetup", "--detach", device], check=True)  # takes effect after the unmount


def cut_power(node: Daemon, image: Path, cut: threading.Event) -> float:
    """Return the time of the cut, after which the device has been mounted again."""
    descriptor = os.open(node.root.parent, os.O_RDONLY)
    cut.set()
    cut_s = time.monotonic()
    fcntl.ioctl(descriptor, _SHUTDOWN, _WITHOUT_FLUSH)
    os.close(descriptor)
    node.kill()
    subprocess.run(["umount", node.root.parent], check=True)
    mount(image, node.root.parent)
    return cut_s


def verify(node: Daemon, history: History, safe_before_s: float) -> int:
    """Check the node's state, and return the number of points that it has lost within its promise."""
    assert node.get("/query", q="SHOW DATABASES").status == 401, "authentication is gone"
    assert set(history.databases) <= {row[0] for row in node.rows("SHOW DATABASES", **_LOGIN)}, "a database is gone"
    (result,) = node.query("SELECT v FROM m", db="d", epoch="ns", **_LOGIN)["results"]
    assert result.keys() <= {"statement_id", "series"}, result
    rows = [row for series in result.get("series", ()) for row in series["values"]]
    assert all(at == value for at, value in rows), "a value has changed"
    lost = history.points.keys() - {at for at, _ in rows}
    assert not [number for number in lost if history.points[number] < safe_before_s], "promised points are lost"
    # Whatever has been read after a restart must also survive the next cut.
    history.points = dict.fromkeys((at for at, _ in rows), 0.0)
    return len(lost)


def campaign(work: Path, cuts: int, seed: int) -> Counter[str]:
    """Run the cuts in ``work``, and return what has happened. Raises AssertionError."""
    rng, history, counts, image = random.Random(seed), History(), Counter[str](), work / "image"
    environ = {"DSDB_HTTP_AUTH_ENABLED": "true", "DSDB_ADMIN_PASSWORD": _LOGIN["p"], "DSDB_DB": "d"}
    node = Daemon(work / "disk/node", environ=environ, monitored=True)
    node.root.parent.mkdir()
    subprocess.run(["mkfs.ext4", "-q", image, "1G"], check=True, stdout=subprocess.DEVNULL)
    mount(image, node.root.parent)
    safe_before_s = float("inf")
    try:
        for number in range(cuts):
            interval_s, cut = _INTERVAL_S * (number % 2), threading.Event()
            node.settings = {
                "data": [f'wal-sync-interval = "{interval_s}s"', 'cache-snapshot-memory-size = "256k"'],
                "monitor": ['store-interval = "1s"'],
            }
            if number == 0 or rng.random() < 0.15:
                node.start(wait=False)
                time.sleep(rng.uniform(0.5, 1.5) if node.installed else rng.uniform(0, 0.3))
                cut_power(node, image, threading.Event())
                counts["further cuts during startup"] += 1
            counts["points lost within the interval"] += verify(node.start(), history, safe_before_s)
            client = threading.Thread(target=load, args=(node, history, random.Random(rng.random()), cut))
            client.start()
            time.sleep(rng.uniform(0.05, 1.5))
            cut_s = cut_power(node, image, cut)
            client.join()
            safe_before_s = cut_s - interval_s - _SYNC_S if interval_s else float("inf")
            counts["cuts with wal-sync-interval" if interval_s else "cuts with the default"] += 1
            if rng.random() < 0.5:
                path = node.root / rng.choice([name for name in NODE_FILES if (node.root / name).exists()])
                damage = rng.choice(list(DAMAGES))
                print(f"cut {number}: {path.name} is {damage}", flush=True)
                path.write_bytes(DAMAGES[damage](path.read_bytes()))
                os.sync()
                counts["damaged files"] += 1
        counts["points lost within the interval"] += verify(node.start(), history, safe_before_s)
    finally:
        node.kill()
        subprocess.run(["umount", "--lazy", node.root.parent], check=True)
    return counts + Counter(points=len(history.points), databases=len(history.databases))


if __name__ == "__main__":
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--cuts", type=int, default=200)
    parser.add_argument("--seed", type=int, default=1)
    options = parser.parse_args()
    with tempfile.TemporaryDirectory(prefix="power-cuts-") as directory:
        print(dict(campaign(Path(directory), options.cuts, options.seed)))
