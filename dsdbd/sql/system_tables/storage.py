"""``system.storage``, ``system.tags`` and ``system.disks``, which combine the usage reports of all nodes."""

from __future__ import annotations

import heapq
from collections import Counter, defaultdict
from functools import partial, reduce
from itertools import chain, islice
from operator import or_
from typing import TYPE_CHECKING

from dsdbd.coordinator.usage.collection import collect
from dsdbd.coordinator.usage.forecast import days_until_full
from dsdbd.sql.system_tables.definition import NUMBER, REAL, TEXT, SystemTable, with_unreachable
from dsdbd.storage.usage.sketches import SketchUnion

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence

    from dsdbd.coordinator.services import Services
    from dsdbd.coordinator.usage.reports import DatabaseReport, DiskReport, Subject
    from dsdbd.sql.interface import SqlSession
    from dsdbd.sql.system_tables.definition import Row

MAX_ROWS = 1_000
"""The number of measurements, and of tags, that are listed for each database."""
_SUMS = "bytes", "points", "series", "active_series", "bytes_per_day", "unflushed_bytes"


async def _by_database(
    subject: Subject,
    rows_of: Callable[[Sequence[DatabaseReport]], Iterable[Row]],
    services: Services,
    session: SqlSession,
) -> Iterable[Row]:
    reports, missing = await collect(services, subject, session.may_read)

    def rows() -> Iterator[Row]:
        for name in sorted({name for report in reports.values() for name in report.databases}):
            for row in rows_of([reports[address].databases[name] for address in sorted(reports)]):
                yield {"database": name, **row}

    return await services.reader.work(lambda: list(with_unreachable(rows(), missing)))


def _added(parts: Iterable[Mapping[str, int]]) -> Counter[str]:
    total: Counter[str] = Counter()
    for part in parts:
        total.update(part)
    return total


def _measurement_rows(reports: Sequence[DatabaseReport]) -> list[Row]:
    series = SketchUnion(one.sketches for one in reports).result().counts()
    active = SketchUnion(one.active for one in reports).result().counts()
    # A replica can lack recent points, so the one with the most points counts.
    points = _added(reduce(or_, map(Counter, some)) for some in zip(*(one.points for one in reports), strict=True))
    unflushed, growth = _added(one.unflushed_bytes for one in reports), _added(one.bytes_per_day for one in reports)
    unknown = set[str]().union(*(one.unknown_growth for one in reports))
    rows: list[Row] = [
        {
            "measurement": name,
            "bytes": size_bytes,
            "points": points[name],
            "series": (count := min(series.get((name, ""), 0), points[name])),
            "active_series": min(active.get((name, ""), 0), count),
            "bytes_per_day": None if name in unknown else growth[name],
            "unflushed_bytes": unflushed[name],
        }
        for name, size_bytes in sorted(_added([unflushed, *(one.file_bytes for one in reports)]).items())
        if size_bytes or points[name]
    ]
    return _bounded(sorted(rows, key=lambda row: -row["bytes"]))


def _bounded(rows: list[Row]) -> list[Row]:
    """Keep the first rows and those with the most series. One more row holds the rest, and deleted measurements."""
    live = [row for row in rows if row["points"]]
    ranked = chain.from_iterable(zip(live, sorted(live, key=lambda row: -row["series"]), strict=True))
    kept = set(islice(dict.fromkeys(row["measurement"] for row in ranked), MAX_ROWS))
    rest = [row for row in rows if row["measurement"] not in kept]
    total = {key: sum(known) for key in _SUMS if (known := [row[key] for row in rest if row[key] is not None])}
    return [row for row in rows if row["measurement"] in kept] + ([total] if rest else [])


def _tag_rows(reports: Sequence[DatabaseReport]) -> Iterator[Row]:
    tags = SketchUnion(one.sketches for one in reports).result()
    counts, examples = tags.counts(), tags.examples_by_label()
    for label in heapq.nsmallest(MAX_ROWS, counts, key=lambda label: (-counts[label], label)):
        text = ", ".join(sorted(examples[label]))
        yield {"measurement": label[0], "tag": label[1], "value_count": counts[label], "examples": text}


async def _disk_rows(services: Services, _: SqlSession) -> Iterable[Row]:
    reports, missing = await collect(services, "disks", lambda _: False)
    disks = [(address, disk) for address in sorted(reports) for disk in reports[address].disks]
    users = defaultdict(list)
    for _address, disk in disks:
        users[disk.identity].append(disk)
    shared = await services.reader.work(lambda: {identity: _disk_row(some) for identity, some in users.items()})
    rows = [{"tcp_addr": address, "path": disk.path, **shared[disk.identity]} for address, disk in disks]
    return with_unreachable(rows, missing)


def _disk_row(users: Sequence[DiskReport]) -> Row:
    """Describe a file system, given the reports of all nodes that use it."""
    free_bytes = min(one.free_bytes for one in users)
    is_known = any(one.has_shards for one in users) and sum(one.known_bytes - one.unknown_bytes for one in users) >= 0
    changes = [change for one in users for change in one.changes] if is_known else []
    return {
        "total_bytes": users[0].total_bytes,
        "free_bytes": free_bytes,
        "bytes_per_day": round(sum(one.bytes_per_day for one in users)) if is_known else None,
        "days_until_full": days_until_full(free_bytes - max(one.reserve_bytes for one in users), changes),
        "dropped_bytes": sum(one.dropped_bytes for one in users),
    }


_STORAGE = {"database": TEXT, "measurement": TEXT, **dict.fromkeys(_SUMS, NUMBER), "unreachable": TEXT}
_TAGS = {
    "database": TEXT,
    "measurement": TEXT,
    "tag": TEXT,
    "value_count": NUMBER,
    "examples": TEXT,
    "unreachable": TEXT,
}
_DISKS = {
    "tcp_addr": TEXT,
    "path": TEXT,
    "total_bytes": NUMBER,
    "free_bytes": NUMBER,
    "bytes_per_day": NUMBER,
    "days_until_full": REAL,
    "dropped_bytes": NUMBER,
    "unreachable": TEXT,
}
TABLES = {
    "storage": SystemTable(_STORAGE, partial(_by_database, "storage", _measurement_rows), is_public=True),
    "tags": SystemTable(_TAGS, partial(_by_database, "tags", _tag_rows), is_public=True),
    "disks": SystemTable(_DISKS, _disk_rows),
}
