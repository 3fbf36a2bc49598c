"""Ends the history of a shard in ``_internal`` when the shard joins the sum of its policy's older shards.

Dashboards add up the last ``diskBytes`` of each shard in a time range. Without a final row of zeros, they would count
such a shard twice.
"""

from __future__ import annotations

import asyncio
import contextlib
from pathlib import Path
from typing import TYPE_CHECKING

import msgspec

from dsdbd.coordinator.metrics.storage_metrics import OLDER
from dsdbd.decoding import decode_json
from dsdbd.system.disk import durable_files

if TYPE_CHECKING:
    from collections.abc import Sequence

    from dsdbd.cluster.statistics import StatisticsRow
    from dsdbd.coordinator.metrics.storage_metrics import StorageMetrics

_FILE = "monitored-shards.json"
"""Lists the shards that had their own rows in the last stored sample. Without this file, any shard may have had."""


class MonitoredShards:
    """Remembers which shards have their own rows in ``_internal``. Must be used on the event loop."""

    def __init__(self, directory: Path, metrics: StorageMetrics) -> None:
        self._path = directory / _FILE
        self._metrics = metrics
        self._listed: set[str] | None = None

    async def closing_rows(self, sample: Sequence[StatisticsRow], has_history: bool) -> list[StatisticsRow]:
        """Return the final rows of the shards that ``sample`` is the first to include in a sum."""
        listed = _listed_in(sample)
        if not has_history or OLDER not in listed or listed == self._listed:
            return []
        before = await asyncio.to_thread(self._read) if self._listed is None else self._listed
        return await asyncio.to_thread(
            self._metrics.final_rows, lambda one: one not in listed and (before is None or one in before)
        )

    async def note_stored(self, sample: Sequence[StatisticsRow]) -> None:
        """Record that a sample and its closing rows have been stored. Raises OSError."""
        listed = _listed_in(sample)
        if listed != self._listed:
            await asyncio.to_thread(self._write, listed)
            self._listed = listed

    def _read(self) -> set[str] | None:
        with contextlib.suppress(OSError, ValueError, msgspec.MsgspecError):
            return decode_json(self._path.read_bytes(), set[str])
        return None

    def _write(self, listed: set[str]) -> None:
        if OLDER in listed:
            durable_files.write_atomic(self._path, msgspec.json.encode(sorted(listed)))
        else:
            self._path.unlink(missing_ok=True)


def _listed_in(sample: Sequence[StatisticsRow]) -> set[str]:
    return {row.tags["id"] for row in sample if row.name == "shard"}
