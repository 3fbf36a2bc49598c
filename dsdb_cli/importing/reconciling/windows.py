"""Verifies a whole file, or one window of a ``Windowed`` source, whose size then does not affect the disk space."""

from __future__ import annotations

from dsdb_cli.errors import BadResponse, RequestRejected
from dsdb_cli.importing.reconciling.ledger import Ledger
from dsdb_cli.importing.saved_position import Progress
from dsdb_cli.server.client import Client


def verify_window(client: Client, ledger: Ledger, before: Progress, progress: Progress) -> str:
    """Look up the points that were sent since ``before``, add the result to ``progress``, and clear the ledger.

    Return the cluster's warning, if any. Raises ShellError.
    """
    accepted, rejected = progress.accepted - before.accepted, progress.rejected_points - before.rejected_points
    try:
        count = ledger.count_stored(client, rejected)
    except (RequestRejected, BadResponse) as error:
        if isinstance(error, RequestRejected) and error.status not in (401, 403):
            raise
        progress.unverified = error.message  # an import needs only the WRITE privilege
        return ""
    finally:
        ledger.clear()
    # ``count.sent`` also includes well-formed points that the cluster rejected, which are not missing.
    missing = min(accepted, max(0, count.sent - count.found - rejected))
    progress.duplicates += max(0, accepted - missing - count.found)
    progress.missing += missing
    return count.warning
