"""Questions to the server that is copied."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from typing import Any
from urllib.parse import urlencode

from dsdb_cli.errors import BadAnswer
from dsdb_cli.importing.running_server.answers import MSGPACK, documents
from dsdb_cli.importing.source import SourceError
from dsdb_cli.output.results import Result, Series
from dsdb_cli.server.client import Client
from dsdb_cli.server.pool import ClientPool
from dsdb_cli.server.retry import retry
from dsdbd.errors import STALE_RESULT

REQUESTS_AT_ONCE = 3
"""More would hardly be quicker, and would leave the server little for others."""
_ROWS_PER_CHUNK = 10_000


class OldServer:
    """A running InfluxDB 1.x or DSDB. Any thread may ask."""

    def __init__(self, client: Client) -> None:
        self._clients = ClientPool(client)

    @property
    def url(self) -> str:
        """Where it is."""
        return self._clients.endpoint.url

    def ask(self, statements: Iterable[str], database: str = "", policy: str = "") -> list[Result]:
        """The result of each statement. Raises SourceError where the server refuses them as a whole."""
        text = "; ".join(statements)
        with self._clients.client() as client:
            response = retry(lambda: client.query(text, database=database, retention_policy=policy, epoch="ns"))
        if response.error is not None:
            raise SourceError(f"{self.url} refuses to be read: {response.error}. {_advice(response.error)}")
        self._reject_stale(response.warnings())
        return response.results

    def show(self, statement: str, database: str = "", policy: str = "") -> list[Series]:
        """The series of one statement. Raises SourceError where the server refuses it."""
        result = self.ask([statement], database, policy)[0]
        if result.error is not None:
            raise SourceError(f"{self.url} refuses {statement}: {result.error}. {_advice(result.error)}")
        return result.series

    def stream(self, statements: Iterable[str]) -> Iterator[Any]:
        """Parts of the results as they arrive: mappings with ``statement_id``, ``series`` and ``error``."""
        target = "/query?" + urlencode({"epoch": "ns", "chunked": "true", "chunk_size": _ROWS_PER_CHUNK})
        body = urlencode({"q": "; ".join(statements)}, errors="surrogateescape").encode()
        headers = {
            "Content-Type": "application/x-www-form-urlencoded",
            "Accept": MSGPACK,  # a server that does not know it answers in JSON
            "Accept-Encoding": "identity",  # packing costs both sides more than a local network gains
        }
        with self._clients.client() as client:
            answer = retry(lambda: client.open("POST", target, body, headers))
            try:
                for document in documents(client.pieces(answer), answer.headers.get_content_type()):
                    if "error" in document:
                        raise SourceError(f"{self.url} refuses to be read: {document['error']}")
                    for result in document["results"]:
                        self._reject_stale(message["text"] for message in result.get("messages") or ())
                        yield result
            except (ValueError, TypeError, KeyError) as error:
                raise BadAnswer(f"{self.url} answers with something that is no result: {error}") from error

    def _reject_stale(self, warnings: Iterable[str]) -> None:
        """Raise SourceError if a DSDB cluster warns that a result may be out of date."""
        for warning in warnings:
            if STALE_RESULT in warning:
                raise SourceError(
                    f"{self.url} cannot be copied completely: {warning}. If its other nodes cannot be started, copy "
                    "what it has with `dsdb export -allow-stale`."
                )

    def close(self) -> None:
        """Close the connections; a later question opens another."""
        self._clients.close()


def _advice(error: str) -> str:
    if "authoriz" in error or "authentic" in error:
        return "Give an administrator of that server in DSDB_SOURCE_USERNAME and DSDB_SOURCE_PASSWORD."
    return "Its log may say more."
