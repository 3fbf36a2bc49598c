"""Asks a node what there is to export: databases, policies, their shard groups, measurements and columns."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field, replace

from dsdb_cli.errors import ShellError
from dsdb_cli.exporting.ranges import TimeRange
from dsdb_cli.exporting.stale_results import StaleResults
from dsdb_cli.output.results import Response, Series
from dsdb_cli.server.client import Client
from dsdb_cli.server.retry import retry
from dsdb_cli.shell.command_parser import quote_identifier
from dsdbd.model.timestamps import MAX_TIME_NS, MIN_TIME_NS, parse_time

_INTERNAL = "_internal"
_SHOW_GROUPS = "SHOW SHARD GROUPS"
_FOR_ADMINISTRATORS = "requires admin privilege"
_ALWAYS = TimeRange(MIN_TIME_NS, MAX_TIME_NS + 1)


@dataclass(frozen=True, slots=True)
class Measurement:
    """A measurement: its tag keys, and the types of each field, several where they differ between shards."""

    name: str
    tags: tuple[str, ...]
    fields: tuple[tuple[str, tuple[str, ...]], ...]

    @property
    def types_differ(self) -> bool:
        """Whether a field has several types."""
        return any(len(types) > 1 for _, types in self.fields)

    def parts(self, most_fields: int) -> Iterator[Measurement]:
        """The measurement with some of its fields at a time."""
        for start in range(0, len(self.fields), most_fields):
            yield replace(self, fields=self.fields[start : start + most_fields])


@dataclass(frozen=True, slots=True)
class Policy:
    """A retention policy; ``options`` are the words behind its name in CREATE RETENTION POLICY."""

    database: str
    name: str
    options: str
    is_default: bool
    groups: Sequence[TimeRange] = field(repr=False)
    measurements: Sequence[Measurement] = field(repr=False)

    @property
    def definition(self) -> str:
        """The statement that makes it, and its database with the default policy."""
        database, name = quote_identifier(self.database), quote_identifier(self.name)
        if self.is_default:
            return f"CREATE DATABASE {database} WITH {self.options} NAME {name}"
        return f"CREATE RETENTION POLICY {name} ON {database} {self.options}"


def read_catalog(client: Client, database: str, policy: str, stale: StaleResults) -> list[Policy]:
    """Every policy of every database, or those with these names. Raises ShellError for a name that there is not."""
    databases = [row[0] for row in _rows(client, "SHOW DATABASES")]
    if database and database not in databases:
        raise ShellError(f'There is no database "{database}": SHOW DATABASES lists them.')
    groups = _shard_groups(client)
    found = []
    for owner in [database] if database else [name for name in databases if name != _INTERNAL]:
        for name, duration, shard_duration, replicas, is_default in _rows(
            client, f"SHOW RETENTION POLICIES ON {quote_identifier(owner)}"
        ):
            if policy in ("", name):
                options = (
                    f"DURATION {'INF' if duration == '0s' else duration} REPLICATION {replicas} "
                    f"SHARD DURATION {shard_duration}"
                )
                own = [_ALWAYS] if groups is None else groups.get((owner, name), [])
                measurements = list(_measurements(client, owner, name, stale)) if own else ()
                changed = next((one.name for one in measurements if one.types_differ and groups is None), "")
                if changed:
                    raise ShellError(
                        f"{changed} has fields whose type has changed: only an administrator can export them, who may "
                        "see in which shards."
                    )
                found.append(Policy(owner, name, options, bool(is_default), own, measurements))
    if not found and policy:
        raise ShellError(f'No database that is exported has a retention policy "{policy}".')
    return found


def _shard_groups(client: Client) -> dict[tuple[str, str], list[TimeRange]] | None:
    """The times of the shard groups by database and policy; None for a user who may not see them."""
    response = retry(lambda: client.query(_SHOW_GROUPS))
    if _FOR_ADMINISTRATORS in (response.first_error() or ""):
        return None
    groups: dict[tuple[str, str], list[TimeRange]] = {}
    for _, owner, name, start, stop, *_ in _rows(client, _SHOW_GROUPS):
        groups.setdefault((owner, name), []).append(TimeRange(parse_time(start), parse_time(stop)))
    return groups


def _measurements(client: Client, database: str, policy: str, stale: StaleResults) -> Iterator[Measurement]:
    source = f"ON {quote_identifier(database)} FROM {quote_identifier(policy)}./.*/"
    tag_keys, field_keys = (_query(client, f"SHOW {kind} KEYS {source}") for kind in ("TAG", "FIELD"))
    for warning in (*tag_keys.warnings(), *field_keys.warnings()):
        stale.check(warning)
    tags = {one.name: tuple(row[0] for row in one.values) for one in _series(tag_keys)}
    for one in _series(field_keys):
        fields: dict[str, tuple[str, ...]] = {}
        for key, field_type in one.values:
            fields[key] = (*fields.get(key, ()), field_type)
        yield Measurement(one.name, tags.get(one.name, ()), tuple(sorted(fields.items())))


def _rows(client: Client, statement: str) -> Iterator[list[str]]:
    for one in _series(_query(client, statement)):
        yield from one.values


def _query(client: Client, statement: str) -> Response:
    """Return the response to a statement. Raises ShellError with the server's reason."""
    response = retry(lambda: client.query(statement))
    error = response.first_error()
    if error is not None:
        raise ShellError(f"{statement}: {error}" + (f" {response.hint}" if response.hint else ""))
    return response


def _series(response: Response) -> Iterator[Series]:
    for result in response.results:
        yield from result.series
