"""Sends an import's queries to the source server, and checks that no response is truncated or out of date."""

from __future__ import annotations

import time
from collections.abc import Iterator, Mapping, Sequence
from typing import Any
from urllib.parse import urlencode

from dsdb_cli.errors import BadResponse
from dsdb_cli.importing.running_server.responses import MSGPACK, documents
from dsdb_cli.importing.source import SourceError
from dsdb_cli.server.causes import Cause, has_cause
from dsdb_cli.server.client import Client
from dsdb_cli.server.pool import ClientPool
from dsdb_cli.server.retry import retry, retry_wait_s
from dsdbd.model.field_type import FieldType, exact_cast

MAX_CONCURRENT_REQUESTS = 3
"""The number of concurrent requests to the source. More would gain little and would starve its other clients."""
V2_LOGIN_ADVICE = "Set DSDB_SOURCE_TOKEN or -source-token to a token that can read the buckets."
_LOGIN_ADVICE = (
    "Set DSDB_SOURCE_USERNAME and DSDB_SOURCE_PASSWORD to the credentials of an administrator of that server."
)
_ROWS_PER_CHUNK = 10_000


class QueryFailed(SourceError):
    """A server did not return a usable result; ``cause`` is the reason without any advice."""

    def __init__(self, message: str, cause: str) -> None:
        super().__init__(message)
        self.cause = cause


class Server:
    """A thread-safe connection to a running InfluxDB or DSDB server.

    Every response is requested in chunks, because ``max-row-limit`` truncates unchunked responses. ``recoded`` is an
    example of a string that was not valid UTF-8, if there was one.
    """

    def __init__(self, client: Client) -> None:
        self.client = client
        self.url = client.endpoint.url
        self._clients = ClientPool(client)
        self.recoded = ""

    def show(self, statement: str, database: str = "", policy: str = "") -> list[tuple[str, dict[str, Any]]]:
        """Return all rows of a statement, each with the name of its series. Raises QueryFailed."""
        rows = []
        for result in self.stream([statement], database, policy):
            if error := result.get("error"):
                raise QueryFailed(f"{self.url} rejected {statement}: {error}. {self._advice(error)}", error)
            for series in result.get("series") or ():
                name, columns = series.get("name", ""), series.get("columns") or ()
                rows += [(name, dict(zip(columns, row, strict=True))) for row in series.get("values") or ()]
        return rows

    def show_if_supported(self, statement: str) -> list[tuple[str, dict[str, Any]]]:
        """Return all rows of a statement, or none if the server does not know its syntax. Raises QueryFailed."""
        try:
            return self.show(statement)
        except QueryFailed as error:
            if has_cause(error.cause, Cause.UNKNOWN_STATEMENT):
                return []
            raise

    def has_exact_casts(self, database: str, policy: str) -> bool:
        """Return True if the server can return each type of a field, which needs DSDB 0.5.0 on every node."""
        statement = f"SELECT v::{exact_cast(FieldType.FLOAT)} FROM dsdb_import_probe WHERE time = 0"  # noqa: S608 - constant
        try:
            self.show(statement, database, policy)
        except QueryFailed as error:
            return not has_cause(error.cause, Cause.NO_EXACT_CASTS, Cause.UNKNOWN_STATEMENT)
        return True

    def stream(self, statements: Sequence[str], database: str = "", policy: str = "") -> Iterator[Mapping[str, Any]]:
        """Run statements, and yield the chunks of the response, each with ``statement_id`` and ``series``.

        A chunk with ``error`` is the last. Raises QueryFailed if the request fails as a whole, or if a result is
        truncated or stale.
        """
        tries = 0
        while True:
            chunks = self._chunks(statements, database, policy)
            first = next(chunks)
            tries += 1
            if (
                not has_cause(first.get("error", ""), Cause.TOO_MANY_QUERIES)
                or (wait_s := retry_wait_s(tries, None)) is None
            ):
                yield first
                yield from chunks
                return
            time.sleep(wait_s)

    def _chunks(self, statements: Sequence[str], database: str, policy: str) -> Iterator[Mapping[str, Any]]:
        finished, failure = 0, None
        for result in self._results("; ".join(statements), database, policy):
            if failure is not None or "error" in result:
                failure = failure or result
                continue
            for message in result.get("messages") or ():
                if has_cause(warning := message["text"], Cause.STALE):
                    raise QueryFailed(
                        f"{self.url} cannot be copied completely: {warning}. If its other nodes cannot be "
                        "started, export the available data with `dsdb export -allow-stale`.",
                        warning,
                    )
            is_partial = result.get("partial") or any(one.get("partial") for one in (result.get("series") or ())[-1:])
            # A chunk may continue the previous result, but must not skip a result or follow an unfinished one.
            number = result.get("statement_id", finished)
            if number > finished:
                break
            finished = number + (not is_partial)
            yield result
        if failure is not None:
            yield failure
        elif finished < len(statements):
            cause = f"the result of {statements[finished][:200]} is truncated"
            raise QueryFailed(f"{self.url}: {cause}. Set max-row-limit = 0 in its configuration and retry.", cause)

    def _results(self, text: str, database: str, policy: str) -> Iterator[Any]:
        parameters = {"db": database, "rp": policy, "epoch": "ns", "chunked": "true", "chunk_size": _ROWS_PER_CHUNK}
        parameters["markers"] = "true"  # DSDB then lists marker fields in SHOW FIELD KEYS; InfluxDB always lists them
        target = "/query?" + urlencode({name: value for name, value in parameters.items() if value})
        body = urlencode({"q": text}, errors="surrogateescape").encode()
        headers = {
            "Content-Type": "application/x-www-form-urlencoded",
            "Accept": MSGPACK,  # a server without MessagePack support responds in JSON
            "Accept-Encoding": "identity",  # on a local network, compression costs more than it saves
        }
        with self._clients.client() as client:
            response = retry(lambda: client.open("POST", target, body, headers))
            try:
                for document in documents(client.pieces(response), response.headers.get_content_type(), self._recode):
                    if error := document.get("error") or document.get("message"):  # 2.x uses "message"
                        raise QueryFailed(f"{self.url} rejected the query: {error}. {self._advice(error)}", error)
                    yield from document["results"]
            except (ValueError, TypeError, KeyError, AttributeError) as error:
                client.close()
                raise BadResponse(f"{self.url} returned a response that is not a query result: {error}") from error
            except BaseException:
                client.close()  # otherwise the unread data would be taken for the next response
                raise

    def _recode(self, text: str) -> None:
        self.recoded = self.recoded or text

    def close(self) -> None:
        """Close the connections; a later query opens a new one."""
        self._clients.close()

    def _advice(self, error: str) -> str:
        if has_cause(error, Cause.ACCESS_DENIED):
            return V2_LOGIN_ADVICE if self.client.credentials.token else _LOGIN_ADVICE
        return "Its log may have details."
