"""Records which points an import has sent, and counts how many of them the cluster has."""

from __future__ import annotations

import time
from collections.abc import Iterable
from dataclasses import dataclass

import numpy as np

from dsdb_cli.errors import BadResponse, RequestRejected
from dsdb_cli.importing.reconciling.key_file import KeyFile, distinct
from dsdb_cli.importing.reconciling.point_keys import point_keys
from dsdb_cli.importing.reconciling.read_back import Extent, read_keys
from dsdb_cli.importing.saved_position import Progress
from dsdb_cli.importing.source import Points
from dsdb_cli.server.client import Client
from dsdb_cli.server.retry import retry
from dsdbd.model.field_type import field_of
from dsdbd.model.samples import Samples

_RECOUNT_DELAYS_S = (0.5, 2.0, 8.0)
"""The delays before missing points are queried again.

At consistency level any or one, an acknowledged write may not have reached the queried replica yet.
"""


@dataclass(frozen=True, slots=True)
class Count:
    """The number of distinct points that were sent, and how many of them the cluster returned."""

    sent: int
    found: int
    warning: str = ""


class Ledger:
    """Records the points that an import has sent, for later verification. Adding a point twice has no effect."""

    def __init__(self) -> None:
        self.keys = KeyFile()
        self._extents: dict[tuple[str, str], Extent] = {}

    def clear(self) -> None:
        """Forget all points."""
        self.keys, self._extents = KeyFile(), {}

    def add(self, points: Points) -> int:
        """Record a batch of points as sent, and return the number of its lines that are valid line protocol."""
        target = points.database, points.retention_policy
        extent = self._extents.setdefault(target, Extent(*target))
        tables = points.columns()
        if type(tables) is Samples:
            self.keys.add(point_keys(target, tables.keys, tables.key_of, tables.time_ns))
            extent.add_points(tables.keys, tables.time_ns)
            for field in tables.fields:
                extent.add_fields(field.measurement, {(field_of(field.key), field.type)}, set())
            return tables.rows
        for table in filter(len, tables):
            self.keys.add(point_keys(target, table.series, table.series_index, table.time_ns))
            extent.add_points(table.series, table.time_ns)
            fields = {(field_of(key), column.type): column.valid for key, column in table.fields.items()}
            complete = {field for field, valid in fields.items() if valid is None or valid.all()}
            extent.add_fields(table.measurement, set(fields), complete)
        return sum(map(len, tables))

    def count_stored(self, client: Client, rejected: int, delays_s: Iterable[float] = _RECOUNT_DELAYS_S) -> Count:
        """Count how many of the sent points the cluster has.

        While more points are missing than were ``rejected``, the count is repeated after each of ``delays_s``. Raises
        ShellError if the cluster cannot be queried.
        """
        count = retry(lambda: self._count(client))
        for delay_s in delays_s:
            if count.sent - count.found <= rejected:
                break
            time.sleep(delay_s)
            count = retry(lambda: self._count(client))
        return count

    def verify(self, client: Client, before: Progress, progress: Progress) -> str:
        """Look up the points that were sent since ``before``, add the result to ``progress``, and forget them.

        A file is verified once, and a ``Windowed`` source after each window, so that the disk space does not depend on
        its size. Return the cluster's warning, if any. Raises ShellError.
        """
        accepted, rejected = progress.accepted - before.accepted, progress.rejected_points - before.rejected_points
        try:
            count = self.count_stored(client, rejected)
        except (RequestRejected, BadResponse) as error:
            if isinstance(error, RequestRejected) and error.status not in (401, 403):
                raise
            progress.unverified = error.message  # an import needs only the WRITE privilege
            return ""
        finally:
            self.clear()
        # ``count.sent`` also includes well-formed points that the cluster rejected, which are not missing.
        missing = min(accepted, max(0, count.sent - count.found - rejected))
        progress.duplicates += max(0, accepted - missing - count.found)
        progress.missing += missing
        return count.warning

    def _count(self, client: Client) -> Count:
        sent = found = 0
        stored = KeyFile()
        warnings = [read_keys(client, extent, stored.add) for extent in self._extents.values()]
        total = max(stored.count, self.keys.count)
        for ours, theirs in zip(self.keys.parts(total), stored.parts(total), strict=True):
            keys, returned = distinct(ours[:, 0]), theirs[:, 0]
            sent += len(keys)
            if np.array_equal(keys, returned):
                found += len(keys)
            elif len(returned):
                found += int(np.count_nonzero(returned.take(returned.searchsorted(keys), mode="clip") == keys))
        return Count(sent, found, next(filter(None, warnings), ""))
