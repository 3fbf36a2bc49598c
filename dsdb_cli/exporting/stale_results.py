"""Decides what an export does if the cluster warns that a result may be out of date."""

from __future__ import annotations

from dataclasses import dataclass

from dsdb_cli.errors import StaleResult
from dsdb_cli.server.causes import Cause, has_cause


@dataclass(slots=True)
class StaleResults:
    """Tracks the query results of an export that the server flagged as possibly out of date.

    ``warning`` is the server's warning for the last such result that was accepted.
    """

    are_allowed: bool
    consistency: str = ""
    """The read consistency level, or "" for the level of each retention policy."""
    warning: str = ""

    def check(self, warning: str) -> None:
        """Raise StaleResult if the server warned that a result may be out of date, unless the export allows that."""
        if not has_cause(warning, Cause.STALE):
            return
        if not self.are_allowed:
            raise StaleResult(
                f"The export could be incomplete: {warning}. If the cause cannot be resolved, add "
                "-allow-stale to export the data on the reachable nodes."
            )
        self.warning = warning
