"""The main loop of a worker: it receives statements from the daemon and sends their results."""

from __future__ import annotations

import contextlib
import traceback
from typing import TYPE_CHECKING

import duckdb

from dsdbd.limits import SQL_WORKER_BUFFER_BYTES
from dsdbd.sql import protocol
from dsdbd.sql.interface import SqlError, memory_limit_error
from dsdbd.sql.parameter_codec import decode_value
from dsdbd.sql.worker.daemon_link import DaemonLink, RequestFailed
from dsdbd.sql.worker.functions import Functions, load_functions
from dsdbd.sql.worker.instance import Instance
from dsdbd.sql.worker.statement_run import StatementRun
from dsdbd.system.process.confinement import limit_memory_growth

if TYPE_CHECKING:
    import socket

_ADDRESS_SPACE_FACTOR = 4
"""The address space limit, as a multiple of the memory limit.

The daemon enforces the limit on resident memory. The kernel's limit is a backstop, and it has to be higher because
allocators reserve more address space than they use.
"""


def serve(link: socket.socket, sandbox_problem: str) -> None:
    """Serve statements until the daemon closes the socket."""
    channel = protocol.Channel(link)
    with contextlib.suppress(EOFError, ConnectionError):
        setup, _ = channel.receive()
        assert isinstance(setup, protocol.Setup), "the first message"
        server = _Server(DaemonLink(channel), setup)
        limit_memory_growth(_ADDRESS_SPACE_FACTOR * (setup.limits.memory_bytes + SQL_WORKER_BUFFER_BYTES))
        channel.send(protocol.Ready(server.functions.problem, sandbox_problem))
        while True:
            command, _ = channel.receive()
            assert isinstance(command, protocol.Run | protocol.Describe), "the daemon waits for the end of a statement"
            channel.send(*server.execute(command))


class _Server:
    """The worker's statement server, which owns a DuckDB instance that serves one user at a time."""

    def __init__(self, daemon: DaemonLink, setup: protocol.Setup) -> None:
        self._daemon = daemon
        self._setup = setup
        self._owner: object = None
        self.functions: Functions = load_functions(setup.functions)
        self._instance = Instance(setup.limits, setup.temp_dir, "duckdb", self.functions)

    def execute(self, command: protocol.Command) -> protocol.Frame:
        """Execute a statement and return its final message."""
        self._daemon.begin_statement()
        parameters = None
        try:
            self._switch_to(command.client)
            with contextlib.closing(StatementRun(self._instance, self._daemon, command.client)) as run:
                if isinstance(command, protocol.Describe):
                    return protocol.encode_description(run.describe(command.text))
                parameters = decode_value(command.parameters)
                return run.send_rows(command.text, parameters, command.literals)
        except Exception as error:
            return self._failed(error, has_parameters=bool(parameters)), b""

    def _switch_to(self, client: protocol.Client) -> None:
        """Recreate the DuckDB instance and reload user-defined functions if the previous client left state behind.

        This is the case if the user or dialect has changed, or if a statement has modified the instance.
        """
        owner = client.user, client.dialect
        is_used = self._owner not in (None, owner) or self._instance.is_modified
        if is_used or self._instance.dialect != client.dialect:
            self._instance.close()
            if is_used:
                self.functions = load_functions(self._setup.functions)
            self._instance = Instance(self._setup.limits, self._setup.temp_dir, client.dialect, self.functions)
        self._owner = owner

    def _failed(self, error: Exception, *, has_parameters: bool) -> protocol.Failed:
        if isinstance(error, RequestFailed):
            return protocol.Failed(is_from_request=True)
        if isinstance(error, MemoryError | duckdb.OutOfMemoryException):
            error = memory_limit_error(self._setup.limits.memory_bytes)
        elif isinstance(error, RecursionError):
            error = SqlError("the statement is nested too deeply; use fewer levels", "Too Deep")
        if not isinstance(error, SqlError):
            # The traceback is logged, and the messages of exceptions may quote bound values.
            frames = [*traceback.format_tb(error.__traceback__), type(error).__name__]
            lines = frames if has_parameters else traceback.format_exception(error)
            return protocol.Failed(is_fatal=True, traceback="".join(lines))
        is_fatal = error.kind in ("FATAL", "INTERNAL", "Out of Memory")
        return protocol.Failed(error.message, error.kind, error.position, is_fatal=is_fatal)
