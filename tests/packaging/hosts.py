"""Disposable copies of this Debian machine, connected by a private network that has no route to anywhere else.

A host has an overlay of this machine's root file system, with its changes in memory, and its own namespaces for users,
mounts, processes, names and the network. It disappears with its first process.

A host can run systemd as its first process. Its user namespace cannot mount this machine's cgroups, so systemd gets
plain directories in their place: it starts, confines and restarts services, but cannot enforce resource limits.
"""

from __future__ import annotations

import contextlib
import functools
import os
import shlex
import shutil
import signal
import subprocess
import threading
import time
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

from tests.helpers.tools import missing_tools

ENVIRON = {
    "PATH": "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin",
    "HOME": "/root",
    "LC_ALL": "C.UTF-8",
    "DEBIAN_FRONTEND": "noninteractive",
    "AWS_EC2_METADATA_DISABLED": "true",
}
GATEWAY = "192.0.2.254"
"""The address of the bridge, where a test can run servers for the hosts."""
SHARED = "/opt/shared"
"""Where a host sees its shared directory, which is read-only."""
_PROGRAMS = ("unshare", "nsenter", "ip", "pivot_root", "setpriv", "pgrep", "script", "curl", "dpkg", "service")
_LOG_TAIL = """grep -Ev '"logger": "(http|query)"' /var/log/dsdb/dsdb.log | tail -n 20"""
_BRIDGE = f"""\
ip link set lo up
ip link add lan type bridge
ip address add {GATEWAY}/24 dev lan
ip link set lan up
echo ready
read -r _
"""
# Overlay and devices need this machine's root user. The rest runs in the user namespace, once its IDs are mapped.
# The host ends when standard input is closed, so that it cannot outlive the test.
_PREPARE = f"""\
mount -t tmpfs tmpfs "$1"
cd "$1"
mkdir root upper work
mount -t overlay overlay -o lowerdir=/,upperdir=upper,workdir=work root
mount -t tmpfs -o mode=755 tmpfs root/dev
cp -a /dev/null /dev/zero /dev/full /dev/random /dev/urandom /dev/tty root/dev
[ -z "$4" ] || mount --bind -o ro,X-mount.mkdir "$4" root{SHARED}
exec unshare --user sh -ec 'echo unmapped; read -r _; "$@" & read -r _ || kill -KILL $!' sh \\
    unshare --net --mount --uts --ipc --pid --fork --kill-child sh -ec "$3" sh "$1" "$2"
"""
_BOOT = """\
mount --rbind "$1/root" "$1/root"
cd "$1/root"
mount -t proc proc proc
mount --bind -o ro proc/sys proc/sys
mount -t sysfs -o ro sysfs sys
mount -t tmpfs -o mode=755 tmpfs run
mount -t tmpfs tmpfs tmp
mkdir dev/pts dev/shm run/lock run/old
mount -t devpts -o newinstance,ptmxmode=0666 devpts dev/pts
mount -t tmpfs tmpfs dev/shm
ln -s pts/ptmx dev/ptmx
ln -s /proc/self/fd dev/fd
ln -s fd/0 dev/stdin; ln -s fd/1 dev/stdout; ln -s fd/2 dev/stderr
pivot_root . run/old
cd /
umount --lazy /run/old
rm -rf /usr/sbin/policy-rc.d /etc/hosts /etc/hostname /etc/resolv.conf /root/.aws /root/.dsdb
# Otherwise, installing a package would index all the man pages of this machine.
rm -f /var/lib/man-db/auto-update
echo "$2" >/etc/hostname
hostname "$2"
ip link set lo up
"""
_WITHOUT_SYSTEMD = "echo ready; sleep infinity & wait\n"
_WITH_SYSTEMD = """\
mount -t tmpfs tmpfs /sys/fs/cgroup
mkdir /sys/fs/cgroup/systemd
mount -t tmpfs tmpfs /sys/fs/cgroup/systemd
for group in . init.scope system.slice system.slice/dsdb.service system.slice/dsdb-directories.service \\
    system.slice/systemd-journald.service system.slice/system-dsdb.slice \\
    system.slice/system-dsdb.slice/dsdb@1.service 'system.slice/system-dsdb\\x2ddirectories.slice' \\
    'system.slice/system-dsdb\\x2ddirectories.slice/dsdb-directories@1.service'; do
    mkdir -p "/sys/fs/cgroup/systemd/$group"
    ln -s /dev/null "/sys/fs/cgroup/systemd/$group/cgroup.procs"
done
mount --bind /dev/null /proc/cgroups
# No service of this machine starts in the copy.
rm -rf /etc/systemd/system/* /lib/systemd/system/*.target.wants /lib/systemd/system-generators /etc/fstab
printf '[Unit]\\nWants=systemd-journald.service\\n' >/etc/systemd/system/test.target
echo ready
exec env container=test /lib/systemd/systemd --unit=test.target </dev/null >/run/systemd.log 2>&1
"""
# Commands run as root already. Like the real program, this one discards the caller's variables.
_SUDO = f"""\
#!/bin/sh
user=root
if [ "$1" = -u ]; then user=$2; shift 2; fi
exec setpriv --reuid="$user" --regid="$(id -g "$user")" --init-groups env -i PATH="$PATH" \\
    HOME="$(getent passwd "$user" | cut -d: -f6)" AWS_EC2_METADATA_DISABLED={ENVIRON["AWS_EC2_METADATA_DISABLED"]} "$@"
"""


@functools.cache
def missing() -> str:
    """Return the reason why this machine cannot run test hosts, or an empty string."""
    if os.geteuid() != 0:
        return "test hosts need root"
    if reason := missing_tools(*_PROGRAMS):
        return reason
    if Path("/etc/dsdb").exists() or Path("/var/lib/dsdb").exists():
        return "DSDB is installed on this machine, so its copies would not be new hosts"
    tried = subprocess.run(["unshare", "--user", "--net", "--mount", "true"], capture_output=True, env=ENVIRON)
    return f"namespaces are not allowed: {tried.stderr.decode()}" if tried.returncode else ""


@dataclass(frozen=True)
class Result:
    """The exit status of a script, and its standard output followed by its standard error."""

    status: int
    text: str


@dataclass
class Host:
    """A machine on which packages can be installed. ``pid`` is its first process."""

    name: str
    address: str
    pid: int

    def path(self, path: str) -> Path:
        """Return the path at which this process sees a file of the host."""
        return Path(f"/proc/{self.pid}/root") / path.lstrip("/")

    def receive(self, package: Path) -> None:
        """Copy a package into /root/dist, where ``make deb`` would have put it."""
        self.path("/root/dist").mkdir(exist_ok=True)
        shutil.copy(package, self.path("/root/dist"))

    def attempt(self, script: str, *, user: str = "root", typed: str | None = None) -> Result:
        """Run shell commands until one fails. With ``typed``, they run on a terminal and receive that input."""
        command = ["bash", "-eo", "pipefail", "-c", f"cd /root 2>/dev/null || true\n{script}"]
        if user != "root":
            command = ["sudo", "-u", user, *command]
        if typed is not None:
            command = ["script", "--quiet", "--return", "--command", shlex.join(command), "/dev/null"]
        # Files instead of pipes, which a daemon that the commands start could keep open.
        with open(os.memfd_create("out"), "w+") as output, open(os.memfd_create("err"), "w+") as errors:
            done = subprocess.run(
                ["nsenter", f"--target={self.pid}", "--user", "--mount", "--net", "--uts", "--ipc", "--pid", *command],
                input=(typed or "").encode(),
                stdout=output,
                stderr=errors,
                env=ENVIRON,
                timeout=300,
            )
            output.seek(0)
            errors.seek(0)
            return Result(done.returncode, output.read() + errors.read())

    def run(self, script: str, *, user: str = "root", typed: str | None = None) -> str:
        """Run shell commands that must succeed, and return their output."""
        result = self.attempt(script, user=user, typed=typed)
        assert result.status == 0, f"{self.name}: exit status {result.status} of\n{script}\n{result.text}{self._log()}"
        return result.text

    def wait_for(self, script: str, *expected: str, timeout_s: float = 90) -> str:
        """Repeat shell commands until they succeed and print every expected string; return that output."""
        deadline = time.monotonic() + timeout_s
        while (result := self.attempt(script)).status or not all(part in result.text for part in expected):
            assert time.monotonic() < deadline, f"{self.name}: no {expected} from\n{script}\n{result.text}{self._log()}"
            time.sleep(0.3)
        return result.text

    def destroy(self) -> None:
        """Kill every process of the host, which also discards its files."""
        if self.pid:
            with contextlib.suppress(ProcessLookupError):
                os.kill(self.pid, signal.SIGKILL)
        self.pid = 0

    def _log(self) -> str:
        return "\nThe daemon's log ends with:\n" + self.attempt(_LOG_TAIL).text


class Network:
    """A bridge and its hosts. Every host resolves ``names``, and resolves ``gateway_names`` to the bridge."""

    def __init__(self, stack: contextlib.ExitStack, place: Path, names: list[str], gateway_names: list[str]) -> None:
        self._stack, self._place = stack, place
        self._lock = threading.Lock()
        self._addresses = {name: f"192.0.2.{number}" for number, name in enumerate(names, 1)}
        entries = {"localhost": "127.0.0.1", **self._addresses, **dict.fromkeys(gateway_names, GATEWAY)}
        self._hosts_file = "".join(f"{address} {name}\n" for name, address in entries.items())
        self._bridge = self._start(["unshare", "--net", "sh", "-ec", _BRIDGE])
        _expect(self._bridge, b"ready\n")

    def start_server(self, *command: str | Path) -> None:
        """Start a local server that the hosts can reach at ``GATEWAY``."""
        self._start(self._at_bridge(*command), is_server=True)

    def add_host(self, name: str, *, with_systemd: bool = False, shared: Path | None = None) -> Host:
        """Start a new host, which sees the directory ``shared`` at ``SHARED``. Thread-safe."""
        boot = _BOOT + (_WITH_SYSTEMD if with_systemd else _WITHOUT_SYSTEMD)
        private_mounts = ["unshare", "--mount", "--propagation", "private"]
        holder = self._start([*private_mounts, "sh", "-ec", _PREPARE, "sh", self._place, name, boot, shared or ""])
        _expect(holder, b"unmapped\n")
        for kind in ("uid", "gid"):
            Path(f"/proc/{holder.pid}/{kind}_map").write_text("0 0 65536\n")
        assert holder.stdin is not None
        holder.stdin.write(b"\n")
        holder.stdin.flush()
        _expect(holder, b"ready\n")
        host = Host(name, self._addresses[name], _child(_child(holder.pid)))
        link = (
            f"ip link add h{host.pid} type veth peer name eth0 netns {host.pid}; ip link set h{host.pid} master lan up"
        )
        subprocess.run(self._at_bridge("sh", "-ec", link), check=True, env=ENVIRON)
        host.path("/etc/hosts").write_text(self._hosts_file)
        host.path("/usr/local/sbin/sudo").write_text(_SUDO)
        host.path("/usr/local/sbin/sudo").chmod(0o755)
        host.run(f"ip address add {host.address}/24 dev eth0; ip link set eth0 up")
        if with_systemd:
            host.wait_for("systemctl is-active test.target || { cat /run/systemd.log; false; }", timeout_s=30)
        return host

    def _at_bridge(self, *command: str | Path) -> list[str | Path]:
        return ["nsenter", f"--target={self._bridge.pid}", "--net", *command]

    def _start(self, command: list[str | Path], *, is_server: bool = False) -> subprocess.Popen[bytes]:
        output, errors = (subprocess.DEVNULL, subprocess.DEVNULL) if is_server else (subprocess.PIPE, None)
        process = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=output, stderr=errors, env=ENVIRON)
        with self._lock:
            self._stack.enter_context(process)
            if is_server:
                self._stack.callback(process.kill)
        return process


def _child(pid: int) -> int:
    return int(subprocess.run(["pgrep", "-P", str(pid)], capture_output=True, check=True, env=ENVIRON).stdout)


def _expect(process: subprocess.Popen[bytes], line: bytes) -> None:
    assert process.stdout is not None
    assert process.stdout.readline() == line, "the test host did not start; see standard error"


@contextlib.contextmanager
def network(place: Path, names: list[str], gateway_names: list[str] | None = None) -> Iterator[Network]:
    """Create a network for hosts with these names. ``place`` is an empty directory; it remains empty."""
    with contextlib.ExitStack() as stack:
        yield Network(stack, place, names, gateway_names or [])
