"""Accepts connections from PostgreSQL clients and handles them until they have authenticated."""

from __future__ import annotations

import asyncio
import contextlib
import resource
import secrets
from typing import TYPE_CHECKING

import structlog

from dsdbd.config import join_address, split_address
from dsdbd.config.optional_listeners import pgsql_address
from dsdbd.errors import AddressError, DSDBError, Unavailable
from dsdbd.limits import MAX_LOGGED_HEADER_CHARS, MAX_SQL_CONNECTIONS, MAX_SQL_ROW_BYTES_HELD, PREAMBLE_TIMEOUT_S
from dsdbd.pgsql.link import ClientLink
from dsdbd.pgsql.login import log_in
from dsdbd.pgsql.messages import client, server
from dsdbd.pgsql.query_gateway import QueryGateway
from dsdbd.pgsql.row_stream import RowMemory
from dsdbd.pgsql.session import Session
from dsdbd.pgsql.session_settings import SessionSettings
from dsdbd.pgsql.sqlstate import PgsqlError, SqlState, pgsql_error
from dsdbd.pgsql.statement_runner import IDLE, StatementRunner
from dsdbd.system.memory.memory_budget import Share
from dsdbd.system.network.idle_connections import IdleConnections
from dsdbd.system.network.listening import IPV6_ERRORS, bind_error, listen, resolve
from dsdbd.system.network.shared_ports import Server, start_server

if TYPE_CHECKING:
    import ssl
    from collections.abc import Callable

    from dsdbd.auth.authorizer import Authorizer
    from dsdbd.cluster.local_node import LocalNode
    from dsdbd.cluster.metadata_catch_up import MetadataCatchUp
    from dsdbd.pgsql.access import Login
    from dsdbd.sql.engine import SqlEngine

log = structlog.get_logger("pgsql")
_COUNTERS = (
    "authFail",
    "bytesTx",
    "connsActive",
    "connsHandled",
    "errors",
    "rowsTx",
    "statementDurationNs",
    "statements",
)
_FILE_LIMIT_DIVISOR = 4
"""The process's open file limit is divided by this value to get the maximum number of PostgreSQL sessions.

The remaining file descriptors are left for storage and the HTTP API.
"""
_MAX_ENCRYPTION_REQUESTS = 4
"""The maximum number of encryption requests (SSLRequest or GSSENCRequest) per PostgreSQL connection.

A client sends one request for each encryption method that it supports.
"""


class PgsqlListener:
    """The PostgreSQL listener of a node.

    ``tls`` returns the current TLS context of the HTTP API, or None if the API does not use TLS.
    """

    def __init__(
        self,
        node: LocalNode,
        engine: SqlEngine,
        auth: Authorizer,
        catch_up: MetadataCatchUp,
        tls: Callable[[], ssl.SSLContext | None],
    ) -> None:
        self._node = node
        self._queries = QueryGateway(node, engine, catch_up)
        self._auth = auth
        self._catch_up = catch_up
        self._tls = tls
        self._servers: list[Server] = []
        self._links: set[ClientLink] = set()
        self._unauthenticated = IdleConnections(MAX_SQL_CONNECTIONS)
        """The connections that have not authenticated yet."""
        self._sessions: dict[int, tuple[int, Session]] = {}
        """Maps the backend process ID of each session to its secret key and the session, for cancel requests.

        Only the session's client knows the ID and the key.
        """
        self._max_sessions = min(
            MAX_SQL_CONNECTIONS, resource.getrlimit(resource.RLIMIT_NOFILE)[0] // _FILE_LIMIT_DIVISOR
        )
        self._row_memory = RowMemory(min(MAX_SQL_ROW_BYTES_HELD, node.memory.limit_bytes(Share.QUERIES, 0.5)))
        node.memory.track(Share.QUERIES, lambda: self._row_memory.total_bytes)
        self._is_stopping = False
        self._counters = dict.fromkeys(_COUNTERS, 0)
        node.statistics.register("pgsql", self._counters)
        node.siblings.serve("pgsql-cancel", self._cancel)

    # --- listening

    async def start(self) -> None:
        """Start accepting connections. If the address cannot be bound, log a warning and run without it."""
        wanted = pgsql_address(self._node.config)
        if wanted is None:
            return
        host, port = split_address(wanted.address)
        try:
            addresses = resolve(wanted.address, host, port)
        except AddressError as error:
            log.warning("address not served", address=wanted.address, setting=wanted.setting, reason=error.message)
            return
        supervisor = self._node.siblings.link
        for address in addresses:
            text = join_address(*address)
            try:
                sock = listen(address) if supervisor is None else supervisor.listen(address, protocol="pgsql")
            except OSError as error:
                if error.errno not in IPV6_ERRORS or address == addresses[0]:
                    reason = bind_error(text, port, error)
                    log.warning("address not served", address=text, setting=wanted.setting, reason=reason)
                continue
            self._servers.append(await start_server(lambda: ClientLink(self._serve), sock))
            self._node.pgsql_addresses.append(address)
            log.info("listening", address=text, services="pgsql")

    async def stop(self) -> None:
        """Stop listening and close every connection."""
        self._is_stopping = True
        for one in self._servers:
            one.close()
        await asyncio.gather(*(link.stop() for link in list(self._links)))

    # --- connections

    async def _serve(self, link: ClientLink) -> None:
        """Serve one connection from the startup message until it closes."""
        self._links.add(link)
        self._unauthenticated.add(link.address, link, link.abort)
        self._counters["connsHandled"] += 1
        self._counters["connsActive"] += 1
        ending = contextlib.ExitStack()
        try:
            async with asyncio.timeout(PREAMBLE_TIMEOUT_S):
                session = await self._authenticate(link, ending)
            if session is not None:
                await session.run()
        except DSDBError as error:
            link.send(server.error(pgsql_error(error), "FATAL"))
        except (OSError, TimeoutError):
            pass  # the client disconnected or did not authenticate in time
        except Exception:
            log.exception("internal error in a connection")
        finally:
            ending.close()
            if self._is_stopping:
                stopping = PgsqlError(SqlState.STOPPING, "terminating connection because the node is shutting down")
                link.send(server.error(stopping, "FATAL"))
            self._counters["connsActive"] -= 1
            self._counters["bytesTx"] += link.sent_bytes
            self._unauthenticated.remove(link.address, link)
            self._links.discard(link)
            link.close()

    async def _authenticate(self, link: ClientLink, ending: contextlib.ExitStack) -> Session | None:
        """Authenticate the client and return its session, or None if the client did not request a session.

        A callback that unregisters the session is added to ``ending``, which runs when the connection closes. Raises
        DSDBError or OSError.
        """
        startup = await self._startup(link)
        if startup is None:
            return None
        options = [name for name in startup.parameters if name.startswith("_pq_.")]
        if startup.version > client.PROTOCOL or options:
            link.send(server.supported_protocol(options))
        try:
            await self._catch_up.catch_up()
        except Unavailable as error:
            raise PgsqlError(SqlState.NOT_READY, error.message) from error
        try:
            login = await log_in(
                link,
                startup.parameters,
                self._auth,
                lambda: self._node.metadata.state,
                self._catch_up.newer,
                needs_tls=self._tls() is not None,
            )
        except PgsqlError as error:
            self._log_rejection(link, startup, error)
            raise
        self._unauthenticated.remove(link.address, link)
        if len(self._sessions) >= self._max_sessions:
            raise PgsqlError(
                SqlState.TOO_MANY_CONNECTIONS, f"this node has reached its limit of {self._max_sessions} SQL sessions"
            )
        link.mark_authenticated()
        return await self._open_session(link, startup, login, ending)

    async def _startup(self, link: ClientLink) -> client.Startup | None:
        """Negotiate encryption and return the startup message.

        Return None for a cancel request or after too many encryption requests.
        """
        for _ in range(_MAX_ENCRYPTION_REQUESTS):
            match client.parse_startup(await link.startup_message()):
                case client.Startup() as startup:
                    return startup
                case client.CancelRequest(process, key):
                    await self._cancel(process, key)
                    if process not in self._sessions:
                        await self._node.siblings.ask("pgsql-cancel", object, process, key)
                    return None
                case client.EncryptionRequest(is_tls):
                    context = self._tls() if is_tls and not link.is_encrypted else None
                    link.send(server.ENCRYPTION_NO if context is None else server.ENCRYPTION_YES)
                    await link.flush()
                    if context is not None:
                        await link.start_tls(context)
        return None

    async def _open_session(
        self, link: ClientLink, startup: client.Startup, login: Login, ending: contextlib.ExitStack
    ) -> Session:
        """Create the session, and send AuthenticationOk, the settings, the cancel key and ReadyForQuery."""
        name = startup.parameters.get("user", "")
        dialect = self._node.config.sql.pgsql_dialect
        settings = SessionSettings(startup.parameters, name, is_admin=login.is_admin, dialect=dialect)
        runner = StatementRunner(self._queries, settings, login, link.send, self._row_memory)
        session = Session(link, runner, self._counters)
        process, key = self._register(session)
        runner.process_id = process
        ending.callback(self._sessions.pop, process)
        link.send(server.LOGIN_OK)
        for setting, value in settings.take_reports().items():
            link.send(server.setting(setting, value))
        link.send(server.cancel_key(process, key))
        link.send(server.ready(IDLE))
        await link.flush()
        if self._node.config.http.log_enabled:
            log.info("connected", address=link.address, user=login.user or "-", database=login.database)
        return session

    def _log_rejection(self, link: ClientLink, startup: client.Startup, error: PgsqlError) -> None:
        self._counters["authFail"] += error.state in (SqlState.WRONG_PASSWORD, SqlState.NOT_AUTHORIZED)
        user = startup.parameters.get("user", "")[:MAX_LOGGED_HEADER_CHARS]
        log.info("connection refused", address=link.address, user=user, reason=error.message[:MAX_LOGGED_HEADER_CHARS])

    # --- cancellation

    def _register(self, session: Session) -> tuple[int, int]:
        """Register a session, and return the random process ID and secret key for cancelling its statements."""
        while True:
            process, key = secrets.randbits(31), secrets.randbits(32)
            if process and process not in self._sessions:
                self._sessions[process] = key, session
                return process, key

    async def _cancel(self, process: int, key: int) -> None:
        known, session = self._sessions.get(process, (None, None))
        if session is not None and known == key:
            session.cancel()
