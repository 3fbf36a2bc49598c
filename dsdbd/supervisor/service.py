"""Starts, restarts and stops the processes of a service, and represents them to the service manager."""

from __future__ import annotations

import asyncio
import contextlib
import os
import signal
import socket
from functools import partial
from typing import TYPE_CHECKING, Any

import msgspec
import structlog

from dsdbd import errors
from dsdbd.config import HostProcess, apply_reload, load_config
from dsdbd.config.processes import stored_processes
from dsdbd.decoding import msgpack_decoder
from dsdbd.startup.service import service_process, start_logging
from dsdbd.supervisor import child, retirement
from dsdbd.supervisor.ports import Ports
from dsdbd.system.process import service_manager
from dsdbd.system.process.supervision import MAX_MESSAGE_BYTES, Failure, Listen, Report, Roster, Sibling, Stage

if TYPE_CHECKING:
    from dsdbd.config import Config
    from dsdbd.startup.command_line import Invocation

log = structlog.get_logger("supervisor")
_PERMANENT = frozenset(
    error.exit_code
    for error in (
        errors.ConfigError,
        errors.StorageCorrupt,
        errors.IdentityError,
        errors.RemovedError,
        errors.SecretError,
    )
)
"""The exit codes of errors that a restart cannot fix, as in the systemd unit."""
_FIRST_PAUSE_S, _MAX_PAUSE_S, _STABLE_S = 0.1, 10.0, 30.0
_STOP_TIMEOUT_S = 27.0
"""Longer than a node's own timeout, and shorter than that of the service managers."""
_SILENT_S = 5.0
"""A process that has not reported for this long receives connections only if no other process is ready."""
_CHECK_S, _FROZEN_CHECKS = 5.0, 12
_HOLD_S = 2.0
_MESSAGES = msgpack_decoder(Listen | Report | Failure)


class _Process(msgspec.Struct):
    """One process of the service, across its restarts."""

    number: int
    pid: int = 0
    link: socket.socket | None = None
    report: Report = Report()
    roster: Roster | None = None
    """The roster that the process has last been sent."""
    best: Stage = Stage.DOWN
    """The highest stage since the start of the service."""
    introduced_as: str = ""
    """The address of the running process, once it has been connected to the others."""
    failure: str = ""
    started_s: float = 0.0
    reported_s: float = 0.0
    silent_checks: int = 0
    pause_s: float = 0.0
    is_retired: bool = False
    missed_reload: bool = False
    is_outdated: bool = False
    """Whether the supervisor has stopped the process in order to start it again."""


def run(invocation: Invocation, config: Config, count: int) -> int:
    """Supervise ``count`` processes and any surplus ones, and return the exit code. Raises DSDBError."""
    start_logging(config)
    inherited = child.open_descriptors()
    with service_process(invocation, config):
        return _Supervisor(invocation, config, count, inherited).run()


class _Supervisor:
    def __init__(self, invocation: Invocation, config: Config, count: int, inherited: set[int]) -> None:
        self._invocation, self._config, self._count, self._inherited = invocation, config, count, inherited
        self._loop = asyncio.SelectorEventLoop()
        self._ports = Ports(self._loop, self._stage_of)
        self._processes: dict[int, _Process] = {}
        self._first = Report()
        """The last report of the first process, which outlasts that process."""
        self._removed: set[int] = set()
        self._has_held = self._has_started = False
        self._exit: tuple[int, str] | None = None
        """The exit code and error message of the service, once it is stopping."""

    def run(self) -> int:
        loop = self._loop
        loop.set_exception_handler(self._on_internal_error)
        for number in (signal.SIGTERM, signal.SIGINT):
            loop.add_signal_handler(number, self._on_termination)
        loop.add_signal_handler(signal.SIGHUP, self._reload)
        loop.add_signal_handler(signal.SIGCHLD, self._reap)
        log.info("supervising", processes=self._count)
        self._add(1)
        self._end_frozen()
        loop.run_forever()
        self._ports.close()
        loop.close()
        signal.signal(signal.SIGHUP, signal.SIG_IGN)
        assert self._exit is not None
        code, message = self._exit
        if message:
            service_manager.explain(message, os.environ)
        return code

    def _on_internal_error(self, _: object, context: dict[str, Any]) -> None:
        log.error("internal error, shutting down", exc_info=context.get("exception"))
        self._stop(1, "internal error, shutting down; please report it and include the daemon log")

    # --- starting

    def _add(self, number: int) -> None:
        self._processes[number] = _Process(
            number, is_retired=number > 1 and retirement.is_retired(self._config, number)
        )
        self._start(self._processes[number])

    def _start(self, process: _Process) -> None:
        if self._exit is not None:
            return
        place = HostProcess(process.number, self._count)
        work = partial(child.run_node, self._invocation, self._config, place, self._first)
        if process.is_retired:
            work = partial(retirement.delete_directories, self._config, process.number)
        process.started_s, process.failure, process.roster = self._loop.time(), "", None
        process.is_outdated = False
        try:
            process.pid, process.link = child.fork(work, self._inherited)
        except OSError as error:
            self._restart(process, f"cannot create a process: {error.strerror}")
            return
        process.link.setblocking(False)
        self._loop.add_reader(process.link.fileno(), self._receive, process)
        if not process.is_retired:
            log.info("process started", process=process.number, pid=process.pid)

    def _restart(self, process: _Process, reason: str) -> None:
        was_stable = self._loop.time() - process.started_s > _STABLE_S
        process.pause_s = _FIRST_PAUSE_S if was_stable else min(2 * process.pause_s or _FIRST_PAUSE_S, _MAX_PAUSE_S)
        log.error("process ended, restarting it", process=process.number, reason=reason, pause_s=process.pause_s)
        self._loop.call_later(process.pause_s, self._start, process)

    def _follow_first(self, report: Report) -> None:
        """Start the other processes once the first has checked the directories and opened the ports."""
        before, self._first = self._first, report
        if before.stage is Stage.DOWN:
            service_manager.notify(service_manager.READY, os.environ)
        elif (before.tcp_address, before.has_secret) != (report.tcp_address, report.has_secret):
            # The first process has restarted with a new host name or secret, which the others inherit when they start.
            log.info("restarting the other processes with the new address or secret of process 1")
            for process in self._processes.values():
                process.is_outdated = process.number > 1
            self._signal(signal.SIGTERM, lowest=2)
        if report.status != before.status:
            service_manager.notify(service_manager.status(report.status), os.environ)
        wanted = set(stored_processes(self._config) if before.stage is Stage.DOWN else ())
        if report.admits_processes:
            wanted.update(range(2, self._count + 1))
        for number in sorted(wanted - self._processes.keys() - self._removed):
            self._add(number)

    # --- running

    def _receive(self, process: _Process) -> None:
        while process.link is not None:
            try:
                data, descriptors, _, _ = socket.recv_fds(process.link, MAX_MESSAGE_BYTES, 1)
            except BlockingIOError:
                return
            except ConnectionResetError:
                continue  # The process has left a roster unread. Its own messages follow.
            match _MESSAGES.decode(data) if data else None:
                case None:
                    self._close_link(process)
                case Listen() as request if descriptors:
                    self._ports.attach(process.number, request, socket.socket(fileno=descriptors[0]))
                case Failure(message):
                    process.failure = message
                case Report() as report:
                    self._on_report(process, report)

    def _close_link(self, process: _Process) -> None:
        if process.link is not None:
            self._loop.remove_reader(process.link.fileno())
            process.link.close()
            process.link, process.introduced_as = None, ""

    def _on_report(self, process: _Process, report: Report) -> None:
        if report.stage >= Stage.QUERIES and not process.introduced_as:
            self._introduce(process, report.tcp_address)
        process.report, process.reported_s, process.silent_checks = report, self._loop.time(), 0
        process.best = max(process.best, report.stage)
        if process.missed_reload and process.pid:
            process.missed_reload = False
            os.kill(process.pid, signal.SIGHUP)
        if process.number == 1 and report.stage is not Stage.DOWN and self._exit is None:
            self._follow_first(report)
        self._publish()

    def _introduce(self, process: _Process, address: str) -> None:
        """Give a process private sockets to each of the others. If that fails, they read like ordinary nodes."""
        for other in self._processes.values():
            if not (other.introduced_as and other.link and process.link):
                continue
            with contextlib.suppress(OSError), contextlib.ExitStack() as stack:
                there, back = ([stack.enter_context(end).fileno() for end in socket.socketpair()] for _ in range(2))
                socket.send_fds(other.link, [msgspec.msgpack.encode(Sibling(address))], [back[0], there[1]])
                message = msgspec.msgpack.encode(Sibling(other.introduced_as))
                socket.send_fds(process.link, [message], [there[0], back[1]])
        process.introduced_as = address

    def _publish(self) -> None:
        processes = self._processes.values()
        # Without a leader, no process becomes ready for writes, but the service can still answer queries.
        goal = max(Stage.QUERIES, *(one.best for one in processes))
        starting = tuple(one.number for one in processes if one.best < goal and not one.is_retired)
        # Processes that are added when an upgrade completes must not make all hosts unready at once.
        self._has_started |= goal is Stage.WRITES and not starting
        addresses = {one.number: one.report.tcp_address for one in processes if not one.is_retired}
        roster = Roster(addresses, () if self._has_started else starting)
        if not roster.starting:
            self._ports.hold_until_s = 0.0
        elif not self._has_held and any(one.best >= Stage.QUERIES for one in processes):
            self._has_held, self._ports.hold_until_s = True, self._loop.time() + _HOLD_S
        for process in processes:
            if process.link is not None and process.reported_s > process.started_s and process.roster != roster:
                with contextlib.suppress(OSError):  # The next report repeats the attempt.
                    process.link.send(msgspec.msgpack.encode(roster))
                    process.roster = roster

    def _stage_of(self, number: int) -> Stage:
        process = self._processes[number]
        stage = process.report.stage
        if number > self._count or (number > 1 and stage is Stage.STARTING):
            return Stage.DOWN
        return stage if self._loop.time() - process.reported_s < _SILENT_S else min(stage, Stage.STARTING)

    def _end_frozen(self) -> None:
        """Kill ready processes that no longer report. Counting checks ignores a pause of the whole host."""
        for process in self._processes.values():
            process.silent_checks += 1
            if process.pid and process.report.stage >= Stage.QUERIES and process.silent_checks > _FROZEN_CHECKS:
                process.failure = f"it was killed because it had not responded for {_CHECK_S * _FROZEN_CHECKS:g} s"
                os.kill(process.pid, signal.SIGKILL)
        self._loop.call_later(_CHECK_S, self._end_frozen)

    def _reload(self) -> None:
        with contextlib.suppress(errors.ConfigError):  # The processes log the error.
            read = load_config(self._invocation.config_path, os.environ, self._invocation.flags)
            self._config = apply_reload(self._config, read).config
        for process in self._processes.values():
            process.missed_reload = process.report.stage is Stage.DOWN
        self._signal(signal.SIGHUP)

    def _signal(self, number: int, lowest: int = 1) -> None:
        for process in self._processes.values():
            if process.pid and process.number >= lowest:
                os.kill(process.pid, number)

    # --- stopping

    def _reap(self) -> None:
        """Collect all children that have exited. As PID 1 of a container, the supervisor also inherits orphans."""
        with contextlib.suppress(ChildProcessError):
            while (ended := os.waitpid(-1, os.WNOHANG))[0]:
                for process in [one for one in self._processes.values() if one.pid == ended[0]]:
                    process.pid = 0
                    self._receive(process)
                    self._close_link(process)
                    self._ports.detach(process.number)
                    process.report = Report()
                    self._on_exit(process, os.waitstatus_to_exitcode(ended[1]))
        self._publish()
        if self._exit is not None and not any(one.pid for one in self._processes.values()):
            self._loop.stop()

    def _on_exit(self, process: _Process, code: int) -> None:
        number = process.number
        reason = process.failure or (f"exit code {code}" if code >= 0 else f"signal {-code}")
        if self._exit is not None:
            if code not in (0, errors.ProcessRetired.exit_code) and not self._exit[0]:
                self._exit = max(code, 1), f"process {number} did not stop cleanly: {reason}"
        elif process.is_retired and code == 0:
            log.info("drained process deleted", process=number)
            del self._processes[number]
        elif process.is_outdated and code == 0:
            self._start(process)
        elif number > 1 and code == errors.ProcessRetired.exit_code:
            process.is_retired = True
            self._start(process)
        elif number > 1 and code == errors.RemovedError.exit_code:
            log.error("process was removed from the cluster, its directories are kept", process=number, reason=reason)
            self._removed.add(number)
            del self._processes[number]
        elif code == errors.ConfigError.exit_code and process.pause_s and process.best is not Stage.DOWN:
            # The same configuration has worked before, so a file that it names has changed, such as a certificate.
            self._restart(process, reason)
        elif code in _PERMANENT or (code > 0 and process.best is Stage.DOWN and not process.is_retired):
            if number > 1 and code == errors.AddressError.exit_code:
                reason += " The setting process-base-port chooses the ports of the processes."
            self._stop(code, reason if number == 1 else f"process {number}: {reason}")
        else:
            self._restart(process, reason)

    def _on_termination(self) -> None:
        if self._exit is not None:
            self._signal(signal.SIGKILL)
        self._stop(0, "")

    def _stop(self, code: int, message: str) -> None:
        if self._exit is None:
            self._exit = code, message
            service_manager.notify(service_manager.STOPPING, os.environ)
            self._signal(signal.SIGTERM)
            self._loop.call_later(_STOP_TIMEOUT_S, self._signal, signal.SIGKILL)
            self._loop.call_soon(self._reap)
