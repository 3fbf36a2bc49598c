"""Verifies a ``Windowed`` source one window at a time, so that the disk space does not depend on its size."""

from __future__ import annotations

from dsdb_cli.errors import BadResponse, RequestRejected
from dsdb_cli.importing.reconciling.ledger import Ledger
from dsdb_cli.importing.reconciling.outcome import Outcome
from dsdb_cli.importing.saved_position import Progress
from dsdb_cli.server.client import Client


def verify_window(client: Client, ledger: Ledger, before: Progress, progress: Progress) -> str:
    """Look up the points that were sent since ``before``, add the result to ``progress``, and clear the ledger.

    Return the cluster's warning, if any. Raises ShellError.
    """
    window = Progress(
        accepted=progress.accepted - before.accepted, rejected_points=progress.rejected_points - before.rejected_points
    )
    try:
        count = ledger.count_stored(client, window.rejected_points)
    except (RequestRejected, BadResponse) as error:
        if isinstance(error, RequestRejected) and error.status not in (401, 403):
            raise
        progress.unverified = error.message  # an import needs only the WRITE privilege
        return ""
    finally:
        ledger.clear()
    outcome = Outcome.of(window, count)
    progress.duplicates += outcome.duplicates
    progress.missing += outcome.missing
    return count.warning
