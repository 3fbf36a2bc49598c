"""Numbers the rows that have the same series and timestamp, so that a tag can distinguish them."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator
from dataclasses import replace

import numpy as np
import pyarrow as pa

from dsdb_cli.importing.reconciling.key_file import KeyFile, distinct
from dsdb_cli.importing.reconciling.point_keys import Keys, hashes, scramble
from dsdb_cli.importing.source import SourceError
from dsdb_cli.importing.table_options import TableOptions
from dsdb_cli.importing.tables.collisions.stored_events import contents, may_be_correction, renumbered, stored_events
from dsdb_cli.importing.tables.names import unused_name
from dsdb_cli.importing.tables.rows import Rows, TableItem
from dsdb_cli.output.table import counted
from dsdbd.model.columns import Bools
from dsdbd.model.timestamps import MAX_TIME_NS, MIN_TIME_NS, format_rfc3339nano


class Occurrences:
    """The occurrence numbers of a table's rows, in a temporary file. The first occurrence has no tag.

    The numbers continue those in the target. ``is_imported`` selects the rows that become points. The constructor
    raises SourceError if it is unclear whether a row is a new event.
    """

    def __init__(
        self, read: Callable[[], Iterable[Rows]], is_imported: Callable[[Rows], Bools], options: TableOptions
    ) -> None:
        self._read = read
        self._options = options
        self._outline = outline = _Outline(read(), is_imported)
        self._tag = unused_name("occurrence", outline.names)
        # A key file needs keys that are spread over its whole range.
        self._spacing = np.uint64((2**64 - 1) // (outline.total + 1))
        self._numbers = KeyFile(values=1)
        self._largest, self._repeated, self._added = 1, 0, 0
        stored = KeyFile(values=2)
        self._is_compared = self._load(stored)
        self._number(stored, is_imported)

    def _load(self, stored: KeyFile) -> bool:
        """Collect the target's events in the time range of the table. Return False if they may not be read."""
        target = self._options.target
        for measurement, span in self._outline.spans.items():
            batches = target.points(measurement, *span) if target else ()
            if batches is None:
                return False
            for batch in filter(len, batches):
                for events in stored_events(batch, self._tag, is_narrow=self._outline.is_narrow):
                    stored.add(*events.T)
        return True

    def _number(self, stored: KeyFile, is_imported: Callable[[Rows], Bools]) -> None:
        events, start = KeyFile(values=3 if stored.count else 1), 0
        for rows in self._read():
            keys = rows.keys() ^ hashes(rows.fields) if self._outline.is_narrow else rows.keys()
            columns = [keys, np.arange(start, start + len(rows), dtype=np.uint64)]
            if stored.count:
                columns += [contents(rows.fields, len(rows)), self._outline.are_edges(rows).astype(np.uint64)]
            chosen = is_imported(rows)
            events.add(*(column[chosen] for column in columns))
            start += len(rows)
        total = events.count + stored.count
        for part, old in zip(events.parts(total), stored.parts(total), strict=True):
            numbers = (np.arange(len(part)) - np.searchsorted(part[:, 0], part[:, 0]) + 1).astype(np.uint64)
            if len(old):
                self._continue(np.asfortranarray(part), numbers, np.asfortranarray(old))
            self._numbers.add(part[numbers > 1, 1] * self._spacing, numbers[numbers > 1])
            self._largest = int(numbers.max(initial=self._largest))

    def _continue(self, new: Keys, numbers: Keys, old: Keys) -> None:
        """Change ``numbers`` so that none of the ``new`` events overwrites a different ``old`` one."""
        is_shared = np.isin(new[:, 0], old[:, 0])
        is_same = np.isin(scramble(new[:, 0] + numbers) ^ new[:, 2], scramble(old[:, 0] + old[:, 1]) ^ old[:, 2])
        self._repeated += int(is_shared.sum())
        for key in distinct(new[is_shared & ~is_same, 0]):
            at, stored = _group(new, key), dict(old[_group(old, key), 1:].tolist())
            numbers[at] = own = renumbered(new[at, 2].tolist(), stored)
            added = new[at, 1][[number not in stored for number in own]]
            if may_be_correction(set(own), set(stored), is_edge=bool(new[at.start, 3])):
                raise self._conflict(int(added[0]))
            self._added += len(added)
            self._repeated -= len(added)

    def _conflict(self, place: int) -> SourceError:
        for rows in self._read():
            if place < len(rows):
                break
            place -= len(rows)
        flag = "a new file name" if self._options.file_tag else f"-file-tag {unused_name('file', self._outline.names)}"
        return SourceError(
            f"{rows.prefix}{rows.numbers[place]}: a stored event that is not in this source has the same time "
            f"({format_rfc3339nano(int(rows.times[place]))}) and tags as this row, which may be a new event or a "
            f"correction. Nothing was written. If all rows are new events, use {flag}, or import them in one folder "
            "with the earlier files. If they are a corrected export, use another -measurement."
        )

    def notes(self) -> Iterator[str]:
        """Yield messages about the tag and about the events that were already stored."""
        if self._numbers.count:
            yield (
                f"the tag {self._tag}, with values up to {self._largest}, distinguishes "
                f"{counted(self._numbers.count, 'row')} from earlier rows with the same time and tags."
            )
        if self._added:
            yield f"adding {counted(self._added, 'row')} beside stored events that have the same time and tags."
        if self._repeated:
            yield (
                f"found {counted(self._repeated, 'row')} with the time, tags and values of a stored event. Such rows "
                "are not stored twice; if they are new events, import them in one folder with the earlier files."
            )
        if not self._is_compared:
            yield "warning: without the READ privilege, -keep-all overwrites stored events with the same time and tags."

    def tagged(self, table: Iterable[TableItem]) -> Iterator[TableItem]:
        """Add the tag to the rows of the whole table."""
        parts, pending, start = self._numbers.parts(), np.empty((0, 2), np.uint64), 0
        for item in table:
            if not isinstance(item, Rows):
                yield item
                continue
            end = np.uint64(start + len(item)) * self._spacing
            while not (len(pending) and pending[-1, 0] >= end) and (part := next(parts, None)) is not None:
                pending = np.concatenate([pending, part])
            own, pending = np.split(pending, [np.searchsorted(pending[:, 0], end)])
            numbers = np.zeros(len(item), np.uint64)
            numbers[(own[:, 0] // self._spacing).astype(np.int64) - start] = own[:, 1]
            start += len(item)
            yield replace(item, tags={**item.tags, self._tag: pa.array(numbers, mask=numbers == 0).cast(pa.string())})


class _Outline:
    """What must be known about a whole table before its rows are numbered.

    Attributes:
        total: The number of rows.
        names: The tag and field keys.
        spans: The earliest and the latest time of each measurement.
        is_narrow: Whether each row has one field, as in annotated CSV. Rows with different fields then form one point.
    """

    def __init__(self, table: Iterable[Rows], is_imported: Callable[[Rows], Bools]) -> None:
        self.total = 0
        self.names: set[str] = set()
        self.spans: dict[str, tuple[int, int]] = {}
        self.is_narrow = True
        self._ends: dict[str, tuple[int, int]] = {}
        for rows in table:
            self.total += len(rows)
            self.names.update(rows.fields, rows.tags)
            self.is_narrow &= len(rows.fields) == 1
            name, times = rows.measurement, rows.times[is_imported(rows)]
            if len(times):
                low, high = self.spans.get(name, (MAX_TIME_NS, MIN_TIME_NS))
                self.spans[name] = int(times.min(initial=low)), int(times.max(initial=high))
                self._ends[name] = int(self._ends.get(name, times)[0]), int(times[-1])

    def are_edges(self, rows: Rows) -> Bools:
        """Return a mask of the rows at the earliest or latest time, or at the time of the first or last row."""
        return np.isin(rows.times, [*self.spans.get(rows.measurement, ()), *self._ends.get(rows.measurement, ())])


def _group(events: Keys, key: np.uint64) -> slice:
    return slice(events[:, 0].searchsorted(key), events[:, 0].searchsorted(key, "right"))
