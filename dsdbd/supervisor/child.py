"""Forks a process of the service, and runs a node in it."""

from __future__ import annotations

import os
import signal
import sys
import traceback
from pathlib import Path
from typing import TYPE_CHECKING

from msgspec.structs import replace

from dsdbd.config import load_config
from dsdbd.config.processes import process_config
from dsdbd.errors import DSDBError, StartError
from dsdbd.startup import allocators
from dsdbd.startup.imports import quick_imports
from dsdbd.system.log.logs import CONSTANT_VALUES
from dsdbd.system.process.confinement import exit_with_parent
from dsdbd.system.process.control_group import share_cpus
from dsdbd.system.process.signals import exit_on_termination
from dsdbd.system.process.supervision import Failure, Report, SupervisorLink, socket_pair

if TYPE_CHECKING:
    import socket
    from collections.abc import Callable

    from dsdbd.config import Config, HostProcess
    from dsdbd.startup.command_line import Invocation

_SIGNALS = (signal.SIGTERM, signal.SIGINT, signal.SIGHUP, signal.SIGCHLD)


def open_descriptors() -> set[int]:
    """Return the open file descriptors of this process."""
    listed = list(Path("/proc/self/fd").iterdir())
    return {int(one.name) for one in listed if one.is_symlink()}


def fork(work: Callable[[SupervisorLink], int], inherited: set[int]) -> tuple[int, socket.socket]:
    """Run ``work`` in a child that keeps only the ``inherited`` descriptors. Return its PID and a link to it."""
    ours, theirs = socket_pair()
    parent = os.getpid()
    mask = signal.pthread_sigmask(signal.SIG_BLOCK, _SIGNALS)
    try:
        if pid := os.fork():
            return pid, ours
        code, link = 1, SupervisorLink(theirs)
        try:
            exit_with_parent(parent)
            signal.set_wakeup_fd(-1)
            exit_on_termination()
            signal.signal(signal.SIGHUP, signal.SIG_IGN)
            signal.signal(signal.SIGCHLD, signal.SIG_DFL)
            signal.pthread_sigmask(signal.SIG_SETMASK, mask)
            os.environ.pop("NOTIFY_SOCKET", None)
            # The stack keeps the owners of these descriptors alive, so nothing closes them a second time.
            for descriptor in open_descriptors() - inherited - {theirs.fileno()}:
                os.close(descriptor)
            code = work(link)
        except DSDBError as error:
            link.send(Failure(error.message))
            code = error.exit_code if isinstance(error, StartError) else 1
        except Exception:
            traceback.print_exc()
            sys.stderr.flush()
        finally:
            os._exit(code)
    finally:
        theirs.close()
        signal.pthread_sigmask(signal.SIG_SETMASK, mask)


def run_node(invocation: Invocation, service: Config, process: HostProcess, first: Report, link: SupervisorLink) -> int:
    """Run one process of the service and return its exit code. ``first`` has the first process's addresses."""

    def own(whole: Config) -> Config:
        config = process_config(whole, process)
        if process.is_first:
            return config
        return replace(
            config, join=(first.tcp_address,), http=replace(config.http, advertise_address=first.http_address)
        )

    config = own(service)
    CONSTANT_VALUES["process"] = process.number
    share_cpus(process.count)
    allocators.configure(config.data.max_memory_bytes)
    with quick_imports():
        from dsdbd import node
        from dsdbd.startup.supervised import inherit_secret
    if not process.is_first:
        inherit_secret(service, config)
    return node.run_supervised(
        invocation, config, lambda: own(load_config(invocation.config_path, os.environ, invocation.flags)), link
    )
