"""A node under test: a daemon with its own network namespace, disk and clock."""

from __future__ import annotations

import contextlib
import json
import os
import shutil
import signal
import socket
import subprocess
import sys
import threading
import time
import urllib.parse
import urllib.request
from collections.abc import Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

from dsdbd.system.disk.durable_files import fsync_dir, write_atomic
from tests.fault.machine.clock import Clock
from tests.fault.machine.disk import Disk
from tests.fault.machine.netns import Network, address
from tests.fault.machine.slow_syncs import SlowSyncs
from tests.helpers.control_group import ControlGroup

HTTP_PORT, META_PORT, PGSQL_PORT = 8088, 8091, 9071
READY_TIMEOUT_S = 180.0
"""The startup timeout. It is generous because startup can take ten times longer on a busy host."""
_HIDDEN_DATA = "data-not-mounted"
_SETTINGS = """
[meta]
dir = "{disk}/meta"
bind-address = "{host}:{port}"
http-bind-address = "{host}:8091"
[data]
dir = "{disk}/data"
wal-dir = "{disk}/wal"
cache-snapshot-memory-size = 1048576
compact-min-file-count = 4
read-cache-size = 33554432
query-log-enabled = false
[cluster]
write-timeout = "2s"
shard-writer-timeout = "2s"
shard-mapper-timeout = "2s"
[http]
bind-address = "{host}:8088"
alias-bind-address = ""
log-enabled = false
[admin]
enabled = false
[hinted-handoff]
dir = "{disk}/hh"
retry-interval = "100ms"
retry-max-interval = "1s"
[anti-entropy]
check-interval = "2s"
[retention]
check-interval = "1s"
[shard-precreation]
check-interval = "1s"
[transfer]
retry-interval = "200ms"
retry-max-interval = "2s"
"""


@dataclass
class FaultNode:
    """A daemon that can be killed, paused and restarted. ``broken``: a broken build of :mod:`tests.fault.broken`."""

    number: int
    root: Path
    network: Network
    disk: Disk
    clock: Clock
    broken: str = ""
    settings: str = ""
    process: subprocess.Popen[bytes] | None = None
    paused: bool = False
    port: int = HTTP_PORT
    """The port that peers connect to. Clients use ``HTTP_PORT``."""
    environ: dict[str, str] = field(default_factory=dict)
    """Additional environment variables for the daemon."""
    wanted: bool = False
    """True if the daemon should be running, in which case an exit is unexpected."""
    control_group: ControlGroup | None = None
    """Limits the memory of the daemon and its workers."""
    lock: threading.RLock = field(default_factory=threading.RLock)

    @property
    def host(self) -> str:
        return address(self.number)

    @property
    def zone(self) -> str:
        """The node's zone. Nodes are assigned to three zones in turn."""
        return "abc"[self.number % 3]

    @property
    def slow_syncs(self) -> SlowSyncs:
        return SlowSyncs(self.root)

    @property
    def log_path(self) -> Path:
        return self.root / "log"

    @property
    def secret(self) -> Path:
        """The file with the cluster secret."""
        return self.disk.mount_point / "meta" / "cluster.secret"

    def take_secret(self, content: bytes) -> None:
        """Write the secret of the cluster that the node will bootstrap or join."""
        self.secret.parent.mkdir()
        write_atomic(self.secret, content, mode=0o600)
        fsync_dir(self.disk.mount_point)

    def run_dsdb(self, *arguments: str, timeout_s: float = 60.0) -> tuple[bool, str]:
        """Run ``dsdb`` in this node's network namespace. Return whether it succeeded, and its output."""
        program = str(Path(sys.executable).parent / "dsdb")
        command = [*self.network.inside(self.number), program, *arguments, "-host", f"{self.host}:{HTTP_PORT}"]
        done = subprocess.run(command, capture_output=True, text=True, timeout=timeout_s, check=False)
        return done.returncode == 0, done.stdout + done.stderr

    def reload(self) -> None:
        """Send SIGHUP."""
        with self.lock:
            if self.alive and self.process is not None:
                self.process.send_signal(signal.SIGHUP)

    @property
    def pid(self) -> int:
        return 0 if self.process is None else self.process.pid

    @property
    def alive(self) -> bool:
        return self.process is not None and self.process.poll() is None

    def start(self, join: Sequence[str] = (), arguments: Sequence[str] = ()) -> None:
        """Start the daemon without waiting for readiness. ``join`` lists the hosts of existing members."""
        with self.lock:
            config = self.root / "dsdb.conf"
            text = _SETTINGS.format(disk=self.disk.mount_point, host=self.host, port=self.port)
            config.write_text(text + self.settings)
            program = [str(Path(sys.executable).parent / "dsdbd")]
            if self.broken:
                program = [sys.executable, "-m", "tests.fault.broken", self.broken]
            limited = [] if self.control_group is None else self.control_group.prefix
            command = [*limited, *self.network.inside(self.number), *program, "-config", str(config), *arguments]
            if join:
                command += ["-join", ",".join(f"{host}:{META_PORT}" for host in join)]
            environ = {**os.environ, **self.clock.environ, **self.environ, "DSDB_CLUSTER_ZONE": self.zone}
            # With the default delay, balancing would never start between two faults.
            environ |= {"DSDB_CLUSTER_BALANCING_DELAY": "1s", **self.slow_syncs.environ}
            environ["DSDB_CLUSTER_BALANCING_MIN_SIZE"] = "0"  # The campaign's few points must move as well.
            with self.log_path.open("ab") as log:
                self.process = subprocess.Popen(
                    command, stdin=subprocess.DEVNULL, stdout=log, stderr=log, env=environ, cwd=self.root
                )
            self.paused = False
            self.wanted = True

    def kill(self) -> None:
        """Send SIGKILL and wait for the process to exit."""
        with self.lock:
            self.wanted = False
            if self.process is not None:
                self.process.kill()
                self.disk.thaw()
                self.process.wait(60)
                self.paused = False

    def hide_data(self) -> None:
        """Replace the data directory with an empty directory, as if its disk were not mounted."""
        data = self.disk.mount_point / "data"
        data.rename(self.disk.mount_point / _HIDDEN_DATA)
        data.mkdir()

    def show_data(self) -> None:
        """Restore the data directory. Files in the placeholder are discarded, as a mount would hide them."""
        data = self.disk.mount_point / "data"
        shutil.rmtree(data)
        (self.disk.mount_point / _HIDDEN_DATA).rename(data)

    def pause(self) -> None:
        """Send SIGSTOP."""
        with self.lock:
            if self.alive and self.process is not None:
                self.process.send_signal(signal.SIGSTOP)
                self.paused = True

    def resume(self) -> None:
        """Send SIGCONT."""
        with self.lock:
            if self.alive and self.process is not None:
                self.process.send_signal(signal.SIGCONT)
            self.paused = False

    def stop(self, timeout_s: float = 60.0) -> int:
        """Send SIGTERM; returns the exit code."""
        with self.lock:
            self.wanted = False
            if self.process is None:
                return 0
            self.resume()
            if self.alive:
                self.process.send_signal(signal.SIGTERM)
            return self.process.wait(timeout_s)

    def request(
        self, method: str, path: str, body: bytes | None = None, *, timeout_s: float = 5.0, **params: str
    ) -> tuple[int, bytes]:
        """Send one HTTP request on a new connection; returns status and body. Raises OSError."""
        url = f"http://{self.host}:{HTTP_PORT}{path}" + ("?" + urllib.parse.urlencode(params) if params else "")
        asked = urllib.request.Request(url, data=body, method=method)
        try:
            with urllib.request.urlopen(asked, timeout=timeout_s) as answer:
                return answer.status, answer.read()
        except urllib.error.HTTPError as error:
            with error:
                return error.code, error.read()

    def query(self, statement: str, *, timeout_s: float = 5.0, **params: str) -> list[dict[str, Any]]:
        """Run statements and return their results. Raises OSError if a statement fails or times out."""
        body = urllib.parse.urlencode({"q": statement, **params}).encode()
        status, answer = self.request("POST", "/query", body, timeout_s=timeout_s)
        try:
            document = json.loads(answer)
        except ValueError:
            raise OSError(f"{status}: {answer[:200]!r}") from None
        results = document.get("results", [])
        failed = document.get("error") or next((one["error"] for one in results if "error" in one), None)
        if failed or status != 200:
            raise OSError(f"{status}: {failed}")
        return list(results)

    def is_ready(self, timeout_s: float = 1.0) -> bool:
        """Return True if /ready responds with 200."""
        if not self.alive or self.paused:
            return False
        with contextlib.suppress(OSError):
            return self.request("GET", "/ready", timeout_s=timeout_s)[0] == 200
        return False

    def health(self, timeout_s: float = 1.0) -> tuple[str, str]:
        """Return the status and messages of /health. The status is ``silent`` if there is no response.

        Clock checks are ignored, because after a clock fault versions remain ahead until real time catches up.
        """
        if not self.alive or self.paused:
            return "silent", ""
        try:
            document = json.loads(self.request("GET", "/health", timeout_s=timeout_s)[1])
        except (OSError, ValueError):
            return "silent", ""
        failed = [one for one in document.get("checks", ()) if one["status"] != "pass" and one["name"] != "clock"]
        status = "; ".join(sorted({one["status"] for one in failed})) or "pass"
        return status, "; ".join(one["message"] for one in failed)

    def wait_listening(self, timeout_s: float) -> None:
        """Wait until the daemon accepts connections or exits."""
        deadline_s = time.monotonic() + timeout_s
        while self.alive and time.monotonic() < deadline_s:
            with contextlib.suppress(OSError), socket.create_connection((self.host, HTTP_PORT), 1.0):
                return
            time.sleep(0.05)

    def wait_ready(self, timeout_s: float) -> bool:
        """Wait until the node is ready. Return False if it exits or ``timeout_s`` elapses."""
        deadline_s = time.monotonic() + timeout_s
        while time.monotonic() < deadline_s:
            if self.is_ready():
                return True
            if not self.alive:
                return False
            time.sleep(0.05)
        return False

    def usage(self) -> tuple[int, int]:
        """Return the resident bytes and open file count of the process, or zeros if it has exited."""
        try:
            pages = int(Path(f"/proc/{self.pid}/statm").read_text().split()[1])
            return pages * os.sysconf("SC_PAGE_SIZE"), len(os.listdir(f"/proc/{self.pid}/fd"))  # noqa: PTH208 only names
        except (OSError, IndexError, ValueError):
            return 0, 0

    def log_tail(self, size: int = 1500) -> str:
        """Return the last ``size`` characters of the daemon log."""
        return self.log_path.read_text(errors="replace")[-size:] if self.log_path.exists() else ""
