"""The path of the cluster status endpoint, and the error messages for failed status requests."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

STATUS_PATH = "/cluster/status"


def status_error_message(url: str, code: int, document: Any) -> str:
    """Return the error message for a response that does not contain the cluster status."""
    if code == 401:
        return f"{url} requires authentication: pass -username and -password, or set DSDB_USERNAME and DSDB_PASSWORD."
    if code == 404:
        return f"{url} has no {STATUS_PATH} endpoint: the server is not a DSDB node."
    reason = document.get("error") if isinstance(document, Mapping) else None
    return f"{url} responded to {STATUS_PATH} with status {code}: {reason or 'the response is not a cluster status'}."


def process_number(node: Mapping[str, Any]) -> int:
    """Return a node's number among the processes of its host. Earlier versions have one process and omit it."""
    return int(node.get("process") or 1)
