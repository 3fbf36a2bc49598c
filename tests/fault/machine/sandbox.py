"""The sandbox of a campaign: network, mount and PID namespaces that are destroyed when it exits.

``unshare`` runs the campaign as PID 1 of a PID namespace. When that process exits for any reason, the kernel kills its
daemons, unmounts its file systems and removes its interfaces. Nothing outside the sandbox is changed.
"""

from __future__ import annotations

import ctypes
import os
import signal
import subprocess
import sys
import time
from pathlib import Path

from tests.helpers.tools import find, missing_tools

ROOT = Path(__file__).resolve().parents[3]
"""The source tree that contains the daemon and the harness."""
_PROGRAMS = (
    "ip",
    "iptables",
    "iptables-restore",
    "nsenter",
    "unshare",
    "mount",
    "umount",
    "mkfs.ext4",
    "fsfreeze",
)
_END_TIMEOUT_S = 30.0
END_FILE = "end"
"""Creating this file in a campaign's directory stops the campaign early, with checks and a report."""
_MS_PRIVATE_REC = 0x44000


def missing() -> str:
    """Return why campaigns cannot run on this host, or "" if they can."""
    if sys.platform != "linux":
        return "needs Linux"
    if os.geteuid() != 0:
        return "needs root, for namespaces and loop mounts"
    if reason := missing_tools(*_PROGRAMS):
        return reason
    tried = subprocess.run(
        _unshare(["sh", "-c", "ip link add fault0 type bridge && iptables -A INPUT -s 10.77.0.9 -j DROP"]),
        capture_output=True,
        timeout=20,
        check=False,
    )
    if tried.returncode != 0:
        return "namespaces are refused here: " + tried.stderr.decode(errors="replace").strip()
    if not Path("/dev/loop-control").exists():
        return "needs loop devices"
    return ""


def _unshare(command: list[str]) -> list[str]:
    flags = ["--net", "--mount", "--propagation", "private", "--pid", "--fork", "--mount-proc"]
    return [find("unshare") or "unshare", *flags, "--kill-child=SIGTERM", "--", *command]


def run(module: str, arguments: list[str], work: Path, timeout_s: float) -> int:
    """Run a harness module in a sandbox and return its exit code. Output is written to ``work/output``.

    After ``timeout_s`` the sandbox is terminated. Its file systems are thawed, because a frozen file system would block
    its processes.
    """
    environ = {key: value for key, value in os.environ.items() if not key.startswith(("DSDB_", "INFLUXDB_"))}
    environ["PYTHONPATH"] = str(ROOT)
    # Without cached bytecode, every daemon would compile all modules at startup.
    environ.pop("PYTHONDONTWRITEBYTECODE", None)
    environ["PATH"] = environ.get("PATH", "") + ":/usr/sbin:/sbin"
    with (work / "output").open("ab") as output:
        process = subprocess.Popen(
            _unshare([sys.executable, "-m", module, *arguments]),
            stdin=subprocess.DEVNULL,
            stdout=output,
            stderr=output,
            env=environ,
            cwd=work,
            # Otherwise Ctrl-C in a terminal would also reach the daemons.
            start_new_session=True,
        )
        try:
            return process.wait(timeout_s)
        except BaseException:
            _end(process, work)
            raise


def _end(process: subprocess.Popen[bytes], work: Path) -> None:
    """Send SIGTERM so that the sandbox heals its faults. If it does not exit, thaw its disks and kill it."""
    inner = _child(process.pid)
    if inner:
        os.kill(inner, signal.SIGTERM)
        deadline_s = time.monotonic() + _END_TIMEOUT_S
        while process.poll() is None and time.monotonic() < deadline_s:
            time.sleep(0.1)
    if process.poll() is None and inner:
        for mounted in sorted(work.glob("node*/disk")):
            inside = f"/proc/{inner}/root{mounted}"
            subprocess.run([find("fsfreeze") or "fsfreeze", "-u", inside], capture_output=True, check=False)
        os.kill(inner, signal.SIGKILL)
    process.wait()


def _child(pid: int) -> int:
    try:
        text = Path(f"/proc/{pid}/task/{pid}/children").read_text().split()
    except OSError:
        return 0
    return int(text[0]) if text else 0


def enter(work: Path, disk_bytes: int) -> None:
    """Set up the sandbox: mount tmpfs for namespace names and disk images, and exit on SIGTERM."""
    libc = ctypes.CDLL(None, use_errno=True)
    if os.getpid() != 1:
        raise RuntimeError("run the campaign through tests.fault.machine.sandbox.run, or python -m tests.fault")
    # unshare already made the mounts private. Repeat it as a safeguard, because shared mounts would be visible outside.
    if libc.mount(b"none", b"/", None, _MS_PRIVATE_REC, None) != 0:
        raise OSError(ctypes.get_errno(), "the mounts cannot be made private")
    command("mount", "-t", "tmpfs", "-o", "mode=755", "tmpfs", "/run")
    Path("/run/netns").mkdir()
    (work / "images").mkdir(exist_ok=True)
    command("mount", "-t", "tmpfs", "-o", f"size={disk_bytes}", "tmpfs", str(work / "images"))
    signal.signal(signal.SIGTERM, _exit_on_term)


def _exit_on_term(_number: int, _frame: object) -> None:
    raise SystemExit(143)


def command(*arguments: str, data: str | None = None) -> str:
    """Run a system command and return its output. Raises RuntimeError with its stderr if it fails."""
    done = subprocess.run(list(arguments), input=data, capture_output=True, text=True, timeout=60, check=False)
    if done.returncode != 0:
        raise RuntimeError(f"{' '.join(arguments)}: {done.returncode}: {done.stderr.strip()}")
    return done.stdout
