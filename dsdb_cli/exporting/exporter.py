"""Writes the selected points to an export target, processing several time ranges concurrently."""

from __future__ import annotations

import threading
import time
from collections import defaultdict
from collections.abc import Callable, Iterator, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor, as_completed
from contextlib import closing
from functools import cache, partial
from typing import Any

from dsdb_cli.errors import ShellError
from dsdb_cli.exporting.catalog import Catalog, Measurement, Policy, check_number_types
from dsdb_cli.exporting.point_reader import read_points
from dsdb_cli.exporting.ranges import TimeRange, query_ranges, rounded_up, split
from dsdb_cli.exporting.stale_results import StaleResults
from dsdb_cli.exporting.target import Target
from dsdb_cli.importing.report import Report
from dsdb_cli.server.client import Client
from dsdb_cli.server.retry import retry
from dsdb_cli.server.rewrites import RewriteWatch
from dsdbd.model.database_options import DatabaseOptions

MAX_CONCURRENT_QUERIES = 4
MAX_MEASUREMENTS_PER_QUERY = 100
MAX_FIELDS = 1_000
"""The maximum number of fields per query. The server's limit is a few thousand."""
_CHECK_INTERVAL_S = 10.0
"""How often a long export checks for rewrites, so that it stops early."""
Task = tuple[Policy, Sequence[Measurement], Sequence[TimeRange]]


class Exporter:
    """Runs one export. Each worker thread calls ``open_client`` to open its own connection to the cluster."""

    def __init__(
        self,
        open_client: Callable[[], Client],
        target: Target,
        report: Report,
        stale: StaleResults,
        watch: RewriteWatch,
    ) -> None:
        self._watch = watch
        self._stale = stale
        self._open_client = open_client
        self._target = target
        self._report = report
        self._warn_once = cache(report.say)
        self._thread_local = threading.local()
        self._clients: list[Client] = []
        self._stopped = threading.Event()
        self._done = 0
        self._ranges = 0

    def export(self, catalog: Catalog, options: Mapping[str, DatabaseOptions], whole: TimeRange) -> int:
        """Export the points in the time range ``whole`` and return the number of points exported.

        Raises ShellError if the export fails.
        """
        self._target.begin(catalog, options)
        policies = [policy for of_database in catalog.values() for policy in of_database]
        tasks = [self._tasks(policy, part) for policy in policies for part in split(whole, policy.periods)]
        self._ranges = sum(len(ranges) for of_policy in tasks for _, _, ranges in of_policy)
        points = 0
        pool = ThreadPoolExecutor(MAX_CONCURRENT_QUERIES, thread_name_prefix="dsdb-export")
        try:
            # A heading in a line protocol file applies to all later lines, so only tasks with the same retention policy
            # and shard duration run concurrently.
            for of_policy in filter(None, tasks):
                policy, checked_s = of_policy[0][0], time.monotonic()
                for future in as_completed([pool.submit(self._write, *task) for task in of_policy]):
                    if future.exception() or time.monotonic() > checked_s + _CHECK_INTERVAL_S:
                        self._watch.check_once(policy.database, policy.name)
                        checked_s = time.monotonic()
                    points += future.result()
                    self._report.progress(points, self._done / max(self._ranges, 1), 0)
                self._watch.check(policy.database, policy.name)
                with closing(self._open_client()) as client:
                    check_number_types(client, policy, self._stale)
        finally:
            self._stopped.set()
            pool.shutdown(cancel_futures=True)
            for client in self._clients:
                client.close()
        self._target.finish()
        return points

    def _tasks(self, policy: Policy, whole: TimeRange) -> list[Task]:
        """Split the export of a retention policy into tasks that can run concurrently.

        A task covers a group of measurements and either one time range or, for a sequential target, all time ranges.
        """
        tasks: list[Task] = []
        groups = rounded_up(policy.groups)
        for group in group_measurements(policy.measurements, takes_parts=self._target.takes_parts):
            ranges = query_ranges(groups, whole, len(policy.measurements))
            if self._target.in_sequence:
                tasks.append((policy, group, ranges))
            else:
                tasks += [(policy, group, (span,)) for span in ranges]
        return tasks

    def _write(self, policy: Policy, group: Sequence[Measurement], ranges: Sequence[TimeRange]) -> int:
        if not hasattr(self._thread_local, "client"):
            self._thread_local.client = self._open_client()
            self._clients.append(self._thread_local.client)
        points, on_retry = 0, partial(self._before_retry, policy)
        for span in ranges:
            points += retry(lambda span=span: self._write_range(policy, group, span), on_retry)  # type: ignore[misc]
            self._done += 1
        return points

    def _write_range(self, policy: Policy, group: Sequence[Measurement], span: TimeRange) -> int:
        def batches() -> Iterator[Any]:
            for batch in read_points(self._thread_local.client, policy, group, span, self._stale, self._warn_once):
                if self._stopped.is_set():
                    raise ShellError("The export was stopped.")
                yield batch

        return self._target.write(policy, group, span, batches())

    def _before_retry(self, policy: Policy, error: ShellError) -> None:
        self._watch.check_once(policy.database, policy.name)
        self._report.say(f"{error.message}\nRetrying this part of the export.")


def group_measurements(measurements: Sequence[Measurement], *, takes_parts: bool) -> Iterator[Sequence[Measurement]]:
    """Yield groups of measurements that can each be read with a single query.

    If there are few measurements, each is queried separately. Otherwise, measurements with identical columns are
    grouped.
    """
    size = min(MAX_MEASUREMENTS_PER_QUERY, max(1, len(measurements) // MAX_MEASUREMENTS_PER_QUERY))
    alike = defaultdict(list)
    for one in measurements:
        for part in one.parts(MAX_FIELDS) if takes_parts else (one,):
            alike[part.tags, part.fields, part.markers].append(part)
    for group in alike.values():
        for start in range(0, len(group), size):
            yield group[start : start + size]
