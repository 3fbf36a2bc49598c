"""Lists and counts the data on a source server, to verify an import.

The inventory is independent of the copy. Its counts do not depend on the shard list, and its measurements come from
both ``SHOW MEASUREMENTS`` and ``SHOW FIELD KEYS``, so it detects omissions in the lists that the copy used.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence

from dsdb_cli.importing.running_server.catalog import read_measurements
from dsdb_cli.importing.running_server.connection import Server
from dsdb_cli.importing.running_server.counts import count_values
from dsdb_cli.importing.running_server.plan import Measurement, Span
from dsdb_cli.importing.schema import Policy
from dsdb_cli.importing.source import Total


def policy_totals(
    server: Server, database: str, policy: Policy, spans_of: Callable[[str], Sequence[Span]]
) -> Iterator[Total]:
    """Yield the totals of a retention policy. ``spans_of`` returns the time ranges to count for a measurement."""
    measurements = {row["name"]: Measurement(row["name"], {}) for _, row in server.show("SHOW MEASUREMENTS", database)}
    measurements |= {one.name: one for one in read_measurements(server, database, policy.name)}
    wanted = [
        (one, [span for span in spans_of(name) if not span.is_empty]) for name, one in sorted(measurements.items())
    ]
    counts = count_values(server, (database, policy.name), wanted, cuts_ns=policy.boundaries_ns)
    for (measurement, spans), counted in zip(wanted, counts, strict=True):
        if counted.fields or counted.error:
            yield Total(
                database,
                policy.name,
                measurement.name,
                dict(counted.fields),
                counted.sum,
                tuple(spans),
                frozenset(counted.types),
                counted.error,
            )
