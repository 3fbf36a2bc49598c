"""Runs the daemon as a simulated process, behind the part of the interface of ``subprocess.Popen`` that tests need."""

from __future__ import annotations

import asyncio
import functools
import signal
import subprocess
import time
from typing import TYPE_CHECKING

from msgspec.structs import replace

from dsdbd.config import Config, load_config
from dsdbd.errors import DSDBError
from dsdbd.node import serve
from dsdbd.startup import command_line, process
from dsdbd.startup.service import service_process
from tests.inprocess.scheduler import Process
from tests.inprocess.simulation import new_singletons

if TYPE_CHECKING:
    from collections.abc import Mapping, Sequence

    from dsdbd.coordinator.services import Services
    from tests.inprocess.cluster import Node
    from tests.inprocess.scheduler import Scheduler


class NodeProcess(Process):
    """One run of a node, from its start until it exits or is killed."""

    services: Services | None = None
    loop: asyncio.AbstractEventLoop | None = None

    def __init__(self, scheduler: Scheduler, node: Node, arguments: Sequence[str], environ: Mapping[str, str]) -> None:
        super().__init__(node, singletons=new_singletons())
        self._scheduler, self._arguments = scheduler, arguments
        self._host_process = node.host_process
        self._log = node.log_path.open("ab", buffering=0)
        self.on_exit[self._log] = self._log.close
        self.on_unwind.append(lambda: vars(self).update(services=None, loop=None))
        scheduler.run(lambda: scheduler.spawn(self, lambda: self.exit(self._main(environ))))

    def _main(self, environ: Mapping[str, str]) -> int:
        try:
            invocation = command_line.parse(self._arguments)

            def read_config() -> Config:
                config = load_config(invocation.config_path, environ, invocation.flags)
                return replace(config, host_process=self._host_process)

            node = functools.partial(serve, read_config, environ, on_created=self._note)
            with service_process(invocation, config := read_config()):
                return process.run(invocation, config, node)
        except DSDBError as error:
            self.write_log(f"dsdbd: {error.message}\n")
            return getattr(error, "exit_code", 1)

    def _note(self, services: Services) -> None:
        self.services, self.loop = services, asyncio.get_running_loop()

    def write_log(self, text: str) -> None:
        self._log.write(text.encode(errors="backslashreplace"))

    def poll(self) -> int | None:
        return self.returncode

    def wait(self, timeout: float = 60.0) -> int:
        def wait() -> None:
            deadline_s = time.monotonic() + timeout
            while self.returncode is None:
                if time.monotonic() > deadline_s:
                    raise subprocess.TimeoutExpired(self._arguments, timeout)
                time.sleep(0.01)

        if self.returncode is None:
            self._scheduler.run(wait)
        return self.returncode

    def send_signal(self, number: int) -> None:
        def deliver() -> None:
            if number == signal.SIGSTOP:
                self.is_frozen = True
            elif number == signal.SIGCONT:
                self._scheduler.thaw(self)
            elif number in self.signal_handlers:
                self.signal_handlers[number]()
            else:
                self.exit(-number)
            time.sleep(0)  # if a node signals itself, it stops here

        if self.returncode is None:
            self._scheduler.run(deliver)

    def kill(self) -> None:
        self.send_signal(signal.SIGKILL)
