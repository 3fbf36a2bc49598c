"""Compares imported credentials with what the cluster already has, where they would give unexpected access."""

from __future__ import annotations

from collections.abc import Iterator, Sequence

from dsdb_cli.importing.access.credentials import Credentials
from dsdb_cli.importing.buckets import Placement
from dsdb_cli.importing.options import INFLUXDB_ID, BucketOptions
from dsdb_cli.importing.source import Note
from dsdb_cli.shell.command_parser import quote_identifier


def shared_databases(placements: Sequence[Placement], options: BucketOptions) -> set[str]:
    """Return the target databases that also have a retention policy from outside the imported organization."""
    places = {(one.database, one.policy) for one in placements}
    owners = {one.database: one.bucket.organization.id for one in placements}
    return {
        row["database"]
        for row in options.existing()
        if (row["database"], row["retentionPolicy"]) not in places
        and owners.get(row["database"]) not in (None, row["organizationId"])
    }


def warn_of_merges(placements: Sequence[Placement], options: BucketOptions) -> Iterator[Note]:
    """Yield a warning for each retention policy that existed before the import, and now belongs to an organization."""
    owners = {(row["database"], row["retentionPolicy"]): row["organizationId"] for row in options.existing()}
    for one in placements:
        if owners.get((one.database, one.policy)) not in (None, one.bucket.organization.id):
            yield Note(
                f'warning: "{one.database}"."{one.policy}" already existed. The tokens and users of the bucket '
                f'"{one.bucket.name}" have access to all of its points.'
            )


def warn_of_outdated_tokens(
    credentials: Credentials, placements: Sequence[Placement], options: BucketOptions
) -> Iterator[Note]:
    """Yield a warning for each imported token that works in the cluster, but no longer in the source.

    It is not disabled, because an administrator may have closed the old server to the clients that have moved.
    """
    if not credentials.authorizations:
        return
    is_active = {one.name: one.is_active for one in credentials.authorizations}
    scopes = {
        *(f"{one.database}.{one.policy}" for one in placements),
        *(f"ORGANIZATION '{one.bucket.organization.id}'" for one in placements),
    }
    for row in options.tokens():
        name, grants = row["name"], row["privileges"].replace('"', "").split(", ")
        is_missing = INFLUXDB_ID.fullmatch(name) and any(one.partition(" ON ")[2] in scopes for one in grants)
        if row["status"] == "active" and not is_active.get(name, not is_missing):
            yield Note(
                f"warning: the token {name} is {'inactive in' if name in is_active else 'missing from'} the source, "
                f"but still works in the cluster. To disable it, run: ALTER TOKEN {quote_identifier(name)} DISABLE"
            )
