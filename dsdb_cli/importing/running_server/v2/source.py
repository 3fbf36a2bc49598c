"""The import source for a running InfluxDB 2.x. It never changes the server."""

from __future__ import annotations

import shlex
from collections.abc import Iterator, Sequence

from dsdb_cli.importing.access import credentials
from dsdb_cli.importing.access.statements import ClientAccess
from dsdb_cli.importing.buckets import (
    Bucket,
    Organization,
    Placement,
    databases_of,
    of_organization,
    place_buckets,
)
from dsdb_cli.importing.options import SourceOptions
from dsdb_cli.importing.running_server.connection import V2_LOGIN_ADVICE, Server
from dsdb_cli.importing.running_server.source import RunningServer
from dsdb_cli.importing.running_server.v2.api import list_buckets, list_tokens
from dsdb_cli.importing.schema import Database, Policy
from dsdb_cli.importing.source import InputProblem, Item, Note, SourceError
from dsdb_cli.server.client import Client, Credentials

_ONE_AT_A_TIME = "Import each organization with its own all-access token, or import the output of 'influx backup'"
_OTHER_CREDENTIALS = Note(
    "Not copied: users, v1 authorizations, and the tokens that are hashed or that this token cannot list. To copy "
    "them, import the output of 'influx backup'; with -since set to the current time, no points are copied again."
)


class BucketServer(RunningServer):
    """An import source that reads the buckets of a token's organization."""

    def __init__(self, client: Client, options: SourceOptions) -> None:
        if not options.buckets.token:
            raise SourceError(f"{client.endpoint.url} is InfluxDB 2, which requires an API token. {V2_LOGIN_ADVICE}")
        super().__init__(Server(client.copy(Credentials(token=options.buckets.token))), options)
        self._remarks: list[Note | InputProblem] = []
        self._access = ClientAccess((), credentials.Credentials(), ())

    def _databases(self) -> list[Database]:
        url, options = self._server.url, self._options
        listed = list_buckets(self._server.client)
        if all(bucket.is_system for bucket in listed):
            raise SourceError(f"{url} has no bucket that this token can read. {V2_LOGIN_ADVICE}")
        own = self._organization(listed)
        chosen = of_organization(url, listed, options.buckets.organization)
        buckets = [bucket for bucket in chosen if bucket.organization == own]
        if not buckets:
            raise SourceError(f'On {url}, this token can query only the organization "{own.name}". {_ONE_AT_A_TIME}.')
        placements = place_buckets(url, buckets, options.buckets, options.database)
        self._remarks = [Note("InfluxDB lists only the buckets that the token can read. Check that none is missing.")]
        for one in placements:
            if options.database in ("", one.database) and options.retention_policy in ("", one.policy):
                self._remarks.append(
                    one.note(options.buckets.prefix) if one.bucket.policy.alias else _unmapped(one, buckets)
                )
        self._remarks += self._other_organizations(chosen, own)
        self._access = ClientAccess(
            placements, credentials.Credentials(), sorted({one.organization.id for one in listed})
        )
        return databases_of(placements)

    def _organization(self, buckets: Sequence[Bucket]) -> Organization:
        """Return the organization in which queries run. An operator token also lists the buckets of all others."""
        databases: dict[Organization, set[str]] = {}
        for bucket in buckets:
            databases.setdefault(bucket.organization, set()).update(one.database for one in bucket.mappings)
        if len(databases) > 1:
            shown = {row["name"] for _, row in self._server.show("SHOW DATABASES")}
            databases = {organization: names for organization, names in databases.items() if names == shown}
        if len(databases) != 1:
            raise SourceError(
                f"{self._server.url} has several organizations, and it is not clear which of them this token "
                f"queries. {_ONE_AT_A_TIME}. If bucket names are equal, keep them apart with -database-prefix."
            )
        return next(iter(databases))

    def _other_organizations(self, buckets: Sequence[Bucket], own: Organization) -> Iterator[InputProblem]:
        others: dict[str, list[str]] = {}
        for bucket in buckets:
            is_selected = self._options.database in ("", self._options.buckets.prefix + bucket.database)
            if is_selected and bucket.organization != own and not bucket.is_system:
                others.setdefault(bucket.organization.name, []).append(bucket.name)
        for name, names in others.items():
            yield InputProblem(
                f'the organization "{name}"',
                f'its buckets ({", ".join(names)}) are not copied, because this token can query only "{own.name}". '
                f"{_ONE_AT_A_TIME}. If bucket names are equal, keep them apart with -database-prefix",
            )

    def _policies(self, databases: Sequence[Database]) -> list[tuple[str, Policy]]:
        return [(database, policy) for database, policy in super()._policies(databases) if policy.alias]

    def _conclusion(self, _copied: Sequence[Database], _listed: Sequence[Database], /) -> Iterator[Item]:
        yield from self._remarks
        tokens = credentials.Credentials(list_tokens(self._server.client))
        yield from self._access._replace(credentials=tokens).define(self._options)
        yield _OTHER_CREDENTIALS


def _unmapped(placement: Placement, buckets: Sequence[Bucket]) -> InputProblem:
    bucket = placement.bucket
    # A further mapping for a database that is in use could change the default for the server's other clients.
    is_used = any(one.database == bucket.database for other in buckets for one in other.mappings)
    database = bucket.id if is_used or not placement.is_default else bucket.database
    flags = ["--org-id", bucket.organization.id, "--bucket-id", bucket.id, "--db", database, "--rp", placement.policy]
    return InputProblem(
        f'the bucket "{bucket.name}"',
        "its points are not copied, because InfluxQL cannot read a bucket without a DBRP mapping. Import the output "
        f"of 'influx backup', or import again after running: influx v1 dbrp create {shlex.join(flags)}",
    )
