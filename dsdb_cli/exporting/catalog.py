"""Queries a node for the objects to export: databases, retention policies, shard groups, measurements and columns."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from itertools import islice

from dsdb_cli.errors import ShellError
from dsdb_cli.exporting.ranges import TimeRange, periods_of
from dsdb_cli.exporting.stale_results import StaleResults
from dsdb_cli.importing.definitions import policy_clauses
from dsdb_cli.importing.exports.manifest import Period, create_statement
from dsdb_cli.importing.running_server.catalog import duration_ns
from dsdb_cli.output.results import Response, Series
from dsdb_cli.server.causes import Cause, has_cause
from dsdb_cli.server.client import Client
from dsdb_cli.server.retry import retry
from dsdb_cli.shell.command_parser import quote_identifier
from dsdbd.model.metric_storage import BOUND_TAG, HISTOGRAM, NATIVE, VALUE, is_bound_field
from dsdbd.model.summary_fields import is_summary_field
from dsdbd.model.timestamps import MAX_TIME_NS, MIN_TIME_NS, parse_time

_INTERNAL = "_internal"
_SHOW_GROUPS = "SHOW SHARD GROUPS"
_NUMBERS = frozenset({"float", "integer"})
ALL_TIME = TimeRange(MIN_TIME_NS, MAX_TIME_NS + 1)


@dataclass(frozen=True, slots=True)
class Measurement:
    """The tag keys and field types of a measurement.

    ``markers`` is set in a part of a measurement. It lists the marker fields that a query must name to get the rows as
    they are stored, instead of the points that summaries and native histograms stand for.
    """

    name: str
    tags: tuple[str, ...]
    fields: tuple[tuple[str, tuple[str, ...]], ...]
    markers: tuple[str, ...] = ()

    @property
    def typed_fields(self) -> list[tuple[str, str]]:
        """The key and the type of each field column, with one column for each type of a field."""
        return [(key, kind) for key, types in self.fields for kind in types]

    @property
    def types_differ(self) -> bool:
        """True if any field of the measurement has more than one type."""
        return any(len(types) > 1 for _, types in self.fields)

    @property
    def has_bucket_series(self) -> bool:
        """True if queries may derive the series of finite bounds from native histograms."""
        return BOUND_TAG in self.tags and {(NATIVE, "string"), (VALUE, "float")} <= set(self.typed_fields)

    @property
    def bucket_fields(self) -> list[str]:
        """The fields of OpenTelemetry histograms that queries may complete."""
        floats = [key for key, kind in self.typed_fields if kind == "float"]
        return list(filter(is_bound_field, floats)) if HISTOGRAM in floats else []

    def parts(self, max_fields: int) -> Iterator[Measurement]:
        """Yield copies of the measurement that each contain at most ``max_fields`` of its fields."""
        keys = [key for key, _ in self.fields] if len(self.fields) > max_fields else []
        markers = (*filter(NATIVE.__eq__, keys), *islice(filter(is_summary_field, keys), 1))
        for start in range(0, len(self.fields), max_fields):
            yield replace(self, fields=self.fields[start : start + max_fields], markers=markers)


@dataclass(frozen=True, slots=True)
class Policy:
    """A retention policy to export. ``options`` contains the clauses of its CREATE RETENTION POLICY statement."""

    database: str
    name: str
    options: str
    is_default: bool
    shard_duration_ns: int
    groups: Sequence[TimeRange] = field(default=(), repr=False)
    measurements: Sequence[Measurement] = field(default=(), repr=False)

    @property
    def definition(self) -> str:
        """The statement that creates the retention policy.

        For a default retention policy, it also creates the database.
        """
        return create_statement(self.database, self.name, self.options, is_default=self.is_default)

    @property
    def periods(self) -> Sequence[Period]:
        """The shard durations, by time period, that a later import needs to recreate this policy's shard groups.

        The sequence is usually empty. It matters only if a field changed its type: queries return one type of a shard
        group, so an import keeps the types apart where a shard duration can reproduce the boundary.
        """
        types_differ = any(one.types_differ for one in self.measurements)
        return periods_of(self.groups, self.shard_duration_ns) if types_differ else ()


Catalog = Mapping[str, Sequence[Policy]]
"""The retention policies of each database, with the default retention policy first."""


def read_catalog(client: Client, database: str, policy: str, stale: StaleResults) -> Catalog:
    """Return all databases and retention policies, or only those with the given names.

    The default retention policy is part of a database's definition, so it is included (without its points) even if a
    different retention policy is selected.

    Raises ShellError if a query fails or a name does not exist.
    """
    databases = _query(client, "SHOW DATABASES").first_column()
    if database and database not in databases:
        raise ShellError(f'Database "{database}" does not exist. Run SHOW DATABASES to list the databases.')
    groups = _shard_groups(client)
    catalog = {}
    for owner in [database] if database else [name for name in databases if name != _INTERNAL]:
        policies = _policies(client, owner)
        if not policy or any(one.name == policy for one in policies):
            catalog[owner] = [
                _with_contents(client, one, groups, stale) if policy in ("", one.name) else one
                for one in policies
                if one.is_default or policy in ("", one.name)
            ]
    if not catalog and policy:
        raise ShellError(f'None of the exported databases has a retention policy "{policy}".')
    return catalog


def as_classic_histograms(catalog: Catalog) -> Catalog:
    """Remove the field ``NATIVE``. A query that does not name it returns each bucket as an ordinary series."""

    def classic(one: Measurement) -> Measurement:
        return replace(one, fields=tuple(field for field in one.fields if field[0] != NATIVE))

    return {
        database: [
            replace(one, measurements=[new for new in map(classic, one.measurements) if new.fields]) for one in policies
        ]
        for database, policies in catalog.items()
    }


def _policies(client: Client, database: str) -> list[Policy]:
    """Return the retention policies of a database, with the default first.

    If the database has no default retention policy, the first policy is treated as the default.
    """
    rows = _query(client, f"SHOW RETENTION POLICIES ON {quote_identifier(database)}").records()
    found: list[Policy] = []
    for row in sorted(rows, key=lambda row: not row["default"]):
        duration, shard_duration = row["duration"], row["shardGroupDuration"]
        options = (
            f"DURATION {'INF' if duration == '0s' else _literal(duration)} REPLICATION {row['replicaN']} "
            f"SHARD DURATION {_literal(shard_duration)}{policy_clauses(row)}"
        )
        found.append(Policy(database, row["name"], options, not found, duration_ns(shard_duration)))
    return found


def _literal(duration: str) -> str:
    """Return a duration as an InfluxQL literal, which cannot contain a fraction."""
    return f"{duration_ns(duration)}ns" if "." in duration else duration


def _with_contents(
    client: Client, policy: Policy, groups: Mapping[tuple[str, str], list[TimeRange]] | None, stale: StaleResults
) -> Policy:
    own = [ALL_TIME] if groups is None else groups.get((policy.database, policy.name), [])
    # Ask even if there are no shard groups, because the response reports whether that list may be outdated.
    listed = list(_measurements(client, policy.database, policy.name, stale))
    return replace(policy, groups=own, measurements=listed if own else [])


def check_number_types(client: Client, policy: Policy, stale: StaleResults) -> None:
    """Raise ShellError if a field has gained a second numeric type, whose values the export may have converted."""
    listed = {(one.name, key): types for one in policy.measurements for key, types in one.fields}
    for one in _series(_keys(client, "FIELD", policy.database, policy.name, stale)):
        for key, kind in one.values:
            if kind in _NUMBERS and listed.get((one.name, key)) == tuple(_NUMBERS - {kind}):
                raise ShellError(
                    f'The export is incomplete, because the field "{key}" of {one.name} received its first {kind} '
                    "values during the export. Run it again."
                )


def _shard_groups(client: Client) -> dict[tuple[str, str], list[TimeRange]] | None:
    """Return the shard group time ranges by database and retention policy, or None if the user cannot list them."""
    response = retry(lambda: client.query(_SHOW_GROUPS))
    if has_cause(response.first_error() or "", Cause.NEEDS_ADMIN):
        return None
    groups: dict[tuple[str, str], list[TimeRange]] = {}
    for _, owner, name, start, stop, *_ in _query(client, _SHOW_GROUPS).rows():
        groups.setdefault((owner, name), []).append(TimeRange(parse_time(start), parse_time(stop)))
    return groups


def _measurements(client: Client, database: str, policy: str, stale: StaleResults) -> Iterator[Measurement]:
    tag_keys, field_keys = (_keys(client, kind, database, policy, stale) for kind in ("TAG", "FIELD"))
    tags = {one.name: tuple(row[0] for row in one.values) for one in _series(tag_keys)}
    for one in _series(field_keys):
        fields: dict[str, tuple[str, ...]] = {}
        for key, field_type in one.values:
            fields[key] = (*fields.get(key, ()), field_type)
        yield Measurement(one.name, tags.get(one.name, ()), tuple(sorted(fields.items())))


def _keys(client: Client, kind: str, database: str, policy: str, stale: StaleResults) -> Response:
    statement = f"SHOW {kind} KEYS ON {quote_identifier(database)} FROM {quote_identifier(policy)}./.*/"
    response = _query(client, statement, stale.consistency, allow_stale=stale.are_allowed)
    for warning in response.warnings():
        stale.check(warning)
    return response


def _query(client: Client, statement: str, consistency: str = "", *, allow_stale: bool = False) -> Response:
    """Run a statement and return the response. Raise ShellError with the server's message if it fails.

    An export contains every stored point, so the field listings include marker fields.
    """
    response = retry(lambda: client.query(statement, markers=True, consistency=consistency, allow_stale=allow_stale))
    error = response.first_error()
    if error is not None:
        raise ShellError(f"{statement}: {error}" + (f"\n{response.hint}" if response.hint else ""))
    return response


def _series(response: Response) -> Iterator[Series]:
    for result in response.results:
        yield from result.series
