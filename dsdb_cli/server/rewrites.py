"""Asks a server whether data was downsampled, altered or dropped while it was being copied."""

from __future__ import annotations

from dataclasses import dataclass, replace
from typing import Any
from urllib.parse import urlencode

from dsdb_cli.errors import RequestRejected, ShellError
from dsdb_cli.server.client import Client
from dsdb_cli.server.retry import retry

_TIMEOUT_S = 60.0


class SourceRewritten(RequestRejected):
    """A rewrite overlapped a copy. ``is_routine`` is true if it was only downsampling, which no user has requested."""

    def __init__(self, message: str, *, is_routine: bool) -> None:
        super().__init__(409, message)
        self.is_routine = is_routine


@dataclass(frozen=True, slots=True)
class RewriteWatch:
    """Watches a time range with an exclusive end. ``error`` is the error message, with ``{}`` for the cause.

    ``marker`` identifies the start of the copy. It is empty if the server does not record rewrites.
    """

    client: Client
    start_ns: int
    end_ns: int
    error: str
    marker: str = ""

    def started(self, database: str, policy: str) -> RewriteWatch:
        """Return a watch that starts now. Raises SourceRewritten if a schema change is already running."""
        watch = replace(self, marker="")
        return replace(self, marker=retry(lambda: watch._ask(database, policy)))

    def check(self, database: str, policy: str) -> None:
        """Raise SourceRewritten if the data was rewritten since the start. "" selects every name. Thread-safe."""
        if self.marker:
            retry(lambda: self._ask(database, policy))

    def check_once(self, database: str, policy: str) -> None:
        """Like ``check``, but ignore a failure of the check itself. Use it to stop early or to explain an error."""
        try:
            if self.marker:
                self._ask(database, policy)
        except ShellError as error:
            if isinstance(error, SourceRewritten):
                raise

    def _ask(self, database: str, policy: str) -> str:
        scope = {"since": self.marker, "db": database, "rp": policy, "start": self.start_ns, "end": self.end_ns}
        client = self.client.copy()
        try:
            status, body = client.get_document("/rewrites?" + urlencode(scope, errors="surrogateescape"), _TIMEOUT_S)
        finally:
            client.close()
        document: dict[str, Any] = body if isinstance(body, dict) else {}
        if "marker" not in document:
            if not self.marker and status not in (502, 503, 504):
                return ""  # InfluxDB or an older DSDB. The first query reports a missing privilege.
            reason = document.get("error", f"status {status}")
            raise RequestRejected(status, f"Cannot check whether the source has changed during the copy: {reason}")
        if found := document["rewrites"]:
            is_routine = all(one["kind"] == "downsampling" for one in found)
            raise SourceRewritten(self.error.format(found[0]["message"]), is_routine=is_routine)
        return str(document["marker"])
