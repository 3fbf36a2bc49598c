"""Verifies a migration: compares the counts and sums of a source with those that the cluster returns."""

from __future__ import annotations

import math
import time
from collections import Counter
from collections.abc import Iterable, Iterator, Sequence
from contextlib import closing
from dataclasses import dataclass
from itertools import groupby

from dsdb_cli.importing.running_server.catalog import read_measurements
from dsdb_cli.importing.running_server.connection import QueryFailed, Server
from dsdb_cli.importing.running_server.counts import Counted, Sums, count_values
from dsdb_cli.importing.running_server.plan import Measurement, Span
from dsdb_cli.importing.source import Countable, Total
from dsdb_cli.output.table import counted, listed, table_lines
from dsdb_cli.server.causes import Cause, has_cause
from dsdb_cli.server.client import Client
from dsdb_cli.terminal import shown

RETRY_WAITS_S = (0.25, 0.5, 1.0, 2.0)
"""The delays before a measurement with too few values is counted again. Writes may still be queued as hints."""
_MAX_NAMED_FIELDS = 5


@dataclass(frozen=True, slots=True)
class Comparison:
    """The totals of a measurement in the source and in the cluster.

    For the cluster, ``types`` contains every field type that SHOW FIELD KEYS lists.
    """

    source: Total
    cluster: Counted

    @property
    def missing(self) -> Counter[str]:
        """The number of values that the cluster is missing, by field."""
        return Counter(self.source.fields) - self.cluster.fields

    @property
    def additional(self) -> Counter[str]:
        """The number of values that only the cluster has, by field."""
        return self.cluster.fields - Counter(self.source.fields)

    @property
    def has_other_values(self) -> bool:
        """True if the source and the cluster have equal counts but different sums."""
        sums = (self.source.sum, self.cluster.sum)
        if self.missing or self.additional or not all(map(math.isfinite, sums)):
            return False
        # Floating-point sums differ in their last digits depending on the order of addition.
        return not math.isclose(*sums, rel_tol=1e-9, abs_tol=1e-6)

    @property
    def is_incomplete(self) -> bool:
        """True if any of the source's data is missing from the cluster or could not be verified."""
        has_types = self.source.types <= self.cluster.types
        return bool(self.source.error or self.cluster.error or self.missing or self.has_other_values or not has_types)

    def differences(self) -> Iterator[str]:
        """Yield a description of each difference between the source and the cluster."""
        if self.source.error or self.cluster.error:
            side = "source" if self.source.error else "cluster"
            yield (
                f"not verified, because the values in the {side} could not be counted: "
                f"{self.source.error or self.cluster.error}"
            )
            return
        if self.missing:
            yield f"the cluster is missing {_by_field(self.missing, 'value')}"
        if self.additional:
            yield f"the cluster has {_by_field(self.additional, 'additional value')}"
        for name, kind in sorted(self.source.types - self.cluster.types, key=str):
            if self.cluster.fields[name]:
                yield f'the cluster has no {kind.value} values in the field "{name}"'
        if self.has_other_values:
            yield "the cluster has the same number of values, but their sum differs"


def compare(client: Client, totals: Iterable[Total]) -> tuple[list[str], int]:
    """Return the lines of a source-to-cluster comparison table, and the number of measurements that differ."""
    rows = [("MEASUREMENT", "SOURCE VALUES", "CLUSTER VALUES", "SOURCE SUM", "CLUSTER SUM", "")]
    details = []
    for one in _compare(client, list(totals), RETRY_WAITS_S):
        source, cluster = one.source, one.cluster
        name = shown(f"{source.database}.{source.retention_policy}.{source.measurement}")
        differences = "; ".join(one.differences())
        if differences:
            details.append(f"{name}: {shown(differences)}")
        counts = f"{source.count:,}", "?" if cluster.error else f"{cluster.fields.total():,}"
        sums = f"{source.sum:.15g}", "?" if cluster.error else f"{cluster.sum:.15g}"
        rows.append((name, *counts, *sums, "differs" if differences else ""))
    table = table_lines(rows) if len(rows) > 1 else []
    return table + details, len(details)


def holds_earlier_part(client: Client, source: Countable, position: str) -> bool:
    """Return whether the cluster still has all values that an interrupted import copied before ``position``."""
    try:
        totals = list(source.totals_before(position))
    except (ValueError, TypeError):
        return False  # another version of DSDB saved the position
    return bool(totals) and not any(one.is_incomplete for one in _compare(client, totals, RETRY_WAITS_S[:2]))


def _compare(client: Client, totals: Sequence[Total], waits_s: Sequence[float]) -> list[Comparison]:
    with closing(Server(client)) as cluster:
        compared = list(_count(cluster, totals, "native"))
        for wait_s in waits_s:
            again = [index for index, one in enumerate(compared) if one.is_incomplete and not one.source.error]
            if not again:
                break
            time.sleep(wait_s)
            for index, one in zip(again, _count(cluster, [totals[index] for index in again], "float"), strict=True):
                compared[index] = one
        return compared


def _count(cluster: Server, totals: Sequence[Total], sums: Sums) -> Iterator[Comparison]:
    for target, group in groupby(totals, lambda total: (total.database, total.retention_policy)):
        own = list(group)
        try:
            stored = {measurement.name: measurement for measurement in read_measurements(cluster, *target)}
            wanted = [
                (stored[total.measurement], [Span(*span) for span in total.spans])
                if total.measurement in stored
                else (Measurement(total.measurement, {}), [])
                for total in own
            ]
            for total, (one, _), count in zip(
                own, wanted, count_values(cluster, target, wanted, sums=sums), strict=True
            ):
                count.types = {(name, kind) for name, types in one.types.items() for kind in types}
                yield Comparison(total, count)
        except QueryFailed as error:
            cause = "" if has_cause(error.cause, Cause.NO_DATABASE, Cause.NO_POLICY) else error.cause
            yield from (Comparison(total, Counted(error=cause)) for total in own)


def _by_field(counts: Counter[str], noun: str) -> str:
    """Format per-field counts for a message, such as ``3 values (2 of "a", 1 of "b")``."""
    named = [f'{count:,} of "{name}"' for name, count in counts.most_common()]
    return f"{counted(counts.total(), noun)} ({listed(named, _MAX_NAMED_FIELDS)})"
