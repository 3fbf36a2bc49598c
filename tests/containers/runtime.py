"""Runs the image as a container engine does: with separate namespaces, a read-only root, a memory limit and DNS."""

from __future__ import annotations

import contextlib
import ctypes
import os
import shlex
import signal
import subprocess
import tempfile
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field
from pathlib import Path

from tests.containers.image import Image
from tests.fault.machine.netns import Network, address
from tests.fault.machine.sandbox import command
from tests.helpers.control_group import ControlGroup
from tests.live.daemons import wait_until

GATEWAY = address(254)
STATE_DIR = "/var/lib/dsdb"
_CLONE_NEWNS, _CLONE_NEWNET = 0x20000, 0x40000000
_EXIT_WITH_PARENT = ("setpriv", "--pdeathsig=KILL")


def isolate() -> Network:
    """Move this process into new mount and network namespaces, which have no route to the host or beyond."""
    if ctypes.CDLL(None, use_errno=True).unshare(_CLONE_NEWNS | _CLONE_NEWNET):
        raise OSError(ctypes.get_errno(), "cannot create namespaces")
    command("mount", "--make-rprivate", "/")
    Path("/run/netns").mkdir(exist_ok=True)
    command("mount", "-t", "tmpfs", "tmpfs", "/run/netns")
    Path("/run/netns/resolv.conf").write_text(f"nameserver {GATEWAY}\n")
    command("mount", "--bind", "/run/netns/resolv.conf", "/etc/resolv.conf")
    network = Network()
    network.open()
    return network


@contextlib.contextmanager
def background(arguments: Sequence[str], log: Path) -> Iterator[subprocess.Popen[bytes]]:
    with log.open("ab") as output:
        process = subprocess.Popen(
            [*_EXIT_WITH_PARENT, *arguments], stdin=subprocess.DEVNULL, stdout=output, stderr=output
        )
    try:
        yield process
    finally:
        process.kill()
        process.wait()


@dataclass
class Spec:
    """The options of a container. ``name`` is its DNS name, and the keys of the mounts are paths in the container."""

    name: str
    env: dict[str, str]
    mounts: dict[str, Path] = field(default_factory=dict)
    read_only_mounts: dict[str, Path] = field(default_factory=dict)
    args: Sequence[str] = ()
    user: str = ""
    memory_bytes: int = 1 << 30
    capabilities: Sequence[str] = ()


@dataclass
class Container:
    spec: Spec
    number: int
    process: subprocess.Popen[bytes]
    log_file: Path
    user_prefix: list[str]

    @property
    def ip(self) -> str:
        return address(self.number)

    @property
    def log(self) -> str:
        return self.log_file.read_text()

    @property
    def pid(self) -> int:
        """The host's ID of the container's PID 1."""
        children = Path(f"/proc/{self.process.pid}/task/{self.process.pid}/children")
        return int(wait_until(children.read_text, "the container has a process"))

    def execute(self, *arguments: str) -> subprocess.CompletedProcess[str]:
        enter = ["nsenter", f"--target={self.pid}", "--all", "--root", "--wd", *self.user_prefix]
        return subprocess.run([*enter, *arguments], input="", capture_output=True, text=True, timeout=180, check=False)

    def stop(self, number: int = signal.SIGTERM) -> int:
        os.kill(self.pid, number)
        return self.process.wait(60)


class Engine:
    """The containers, volumes and DNS server of one test. Closing ``stack`` stops all their processes."""

    def __init__(self, image: Image, network: Network, work: Path, stack: contextlib.ExitStack) -> None:
        self.image, self.network, self.work, self.stack = image, network, work, stack
        self._records: dict[str, str] = {}
        (work / "hosts").touch()
        options = ["--no-daemon", "--conf-file=/dev/null", "--no-resolv", "--no-hosts", "--local=/#/"]
        self._dns = self.spawn("dnsmasq", *options, f"--addn-hosts={work}/hosts")
        wait_until(lambda: f"read {work}" in (work / "dnsmasq.log").read_text(), "dnsmasq has started")

    def spawn(self, program: str, *arguments: str) -> subprocess.Popen[bytes]:
        """Start a program of the host, which containers reach at GATEWAY."""
        return self.stack.enter_context(background([program, *arguments], self.work / f"{Path(program).name}.log"))

    def publish(self, name: str, ip: str) -> None:
        """Set a DNS record, or delete it if ``ip`` is empty."""
        self._records[name] = ip
        (self.work / "hosts.new").write_text("".join(f"{ip} {name}\n" for name, ip in self._records.items() if ip))
        (self.work / "hosts.new").replace(self.work / "hosts")
        self._dns.send_signal(signal.SIGHUP)

    def directory(self, name: str) -> Path:
        path = Path(tempfile.mkdtemp(prefix=f"{name}-", dir=self.work))
        path.chmod(0o755)
        return path

    def volume(self) -> Path:
        """Return a new volume that, as in Docker, has the owner and mode of the directory in the image."""
        path = self.directory("volume")
        command("cp", "-aT", f"{self.image.root}{STATE_DIR}", str(path))
        return path

    def disconnect(self, container: Container) -> None:
        """Delete a container's DNS record, and silently drop all packets to and from its address."""
        self._set_policy(container.number, "DROP")
        self.publish(container.spec.name, "")

    def _set_policy(self, number: int, policy: str) -> None:
        rules = f"*filter\n:INPUT {policy} [0:0]\n:OUTPUT {policy} [0:0]\nCOMMIT\n"
        command(*self.network.inside(number), "iptables-restore", data=rules)

    def run(self, spec: Spec, number: int = 0, *, publish: bool = True) -> Container:
        """Start a container at a new address, or at the address of the stopped container with this number."""
        if number:
            self._set_policy(number, "ACCEPT")
        number = number or self.network.add()
        config, hostname = self.image.config, spec.name.partition(".")[0]
        work = self.directory(hostname)
        (work / "hosts").write_text(f"127.0.0.1 localhost\n{address(number)} {spec.name} {hostname}\n")
        group = self.stack.enter_context(ControlGroup(spec.memory_bytes))
        uid, gid = (spec.user or config["User"]).split(":")
        user = ["setpriv", f"--reuid={uid}", f"--regid={gid}", "--clear-groups", "--no-new-privs", "--pdeathsig=keep"]
        user += [
            "--bounding-set=" + ",+".join(["-all", *spec.capabilities]),
            "env",
            "-i",
            "--chdir",
            config["WorkingDir"],
        ]
        user += ["HOME=/", *config["Env"], *map("=".join, spec.env.items())]
        steps = [
            ["cd", str(work)],
            ["hostname", hostname],
            *self._mount_commands(spec, work, group),
            ["exec", "chroot", "root", *user, *config["Entrypoint"], *(spec.args or config["Cmd"])],
        ]
        unshare = ["unshare", "--mount", "--pid", "--uts", "--ipc", "--cgroup", "--kill-child"]
        script = "\n".join(map(shlex.join, steps))
        arguments = [*group.prefix, *self.network.inside(number), *unshare, "sh", "-ec", script]
        process = self.stack.enter_context(background(arguments, work / "log"))
        if publish:
            self.publish(spec.name, address(number))
        return Container(spec, number, process, work / "log", user)

    def _mount_commands(self, spec: Spec, work: Path, group: ControlGroup) -> Iterator[list[str]]:
        cgroup = "/sys/fs/cgroup" if (group.path / "memory.max").exists() else "/sys/fs/cgroup/memory"
        devices = {f"/dev/{name}": Path("/dev", name) for name in ("null", "random", "urandom", "zero")}
        system = {cgroup: group.path, "/etc/hosts": work / "hosts", "/etc/resolv.conf": Path("/etc/resolv.conf")}
        (work / "root").mkdir()
        # An overlay without an upper directory is read-only. Its first layer provides the mount points.
        yield ["mount", "-t", "overlay", "-o", f"ro,lowerdir={work}/points:{self.image.root}", "overlay", "root"]
        yield ["mount", "-t", "proc", "proc", "root/proc"]
        for mode, mounts in (("rw", devices | spec.mounts), ("ro", system | spec.read_only_mounts)):
            for target, source in mounts.items():
                point = work / f"points{target}"
                point.parent.mkdir(parents=True, exist_ok=True)
                (point.mkdir if source.is_dir() else point.touch)()
                yield ["mount", "-o", f"bind,{mode}", str(source), f"root{target}"]
