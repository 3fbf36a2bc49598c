"""Reads the buckets and credentials in ``influxd.bolt``, or in its copy in a backup."""

from __future__ import annotations

import json
from collections.abc import Iterable, Sequence
from pathlib import Path
from typing import NamedTuple

from dsdb_cli.importing.access.credentials import Credentials, Member, authorization_of
from dsdb_cli.importing.access.statements import ClientAccess
from dsdb_cli.importing.buckets import AUTOGEN, Bucket, Dbrp, Organization, Placement
from dsdb_cli.importing.influxdb_files.archives import ARCHIVE_ERRORS, open_decompressed
from dsdb_cli.importing.influxdb_files.metadata import read_metadata
from dsdb_cli.importing.influxdb_files.shard_files import Remark
from dsdb_cli.importing.influxdb_files.v2.bolt import read_tables
from dsdb_cli.importing.schema import Policy
from dsdb_cli.importing.source import Note

_TABLES = (b"bucketsv1", b"organizationsv1", b"dbrpv1", b"dbrpdefaultv1", b"v1_tsm1_metadata")
_CREDENTIAL_TABLES = (
    b"authorizationsv1",
    b"legacy/authorizationsv1",
    b"legacy/authorizationPasswordv1",
    b"usersv1",
    b"userspasswordv1",
    b"userresourcemappingsv1",
)
_MAX_BYTES = 1 << 30
UNREADABLE_CREDENTIALS = Note("Not copied: tokens and users, because they cannot be read from the bolt file.")


class Catalog(NamedTuple):
    """The buckets of a server by ID, and the random number that identifies the server."""

    buckets: dict[str, Bucket]
    cluster_id: int
    credentials: Credentials | Note

    def access(self, placements: Sequence[Placement]) -> ClientAccess:
        """Return what the clients of some buckets need."""
        return ClientAccess(
            placements, self.credentials, sorted({one.organization.id for one in self.buckets.values()})
        )


def load_catalog(file: Path) -> Catalog | str:
    """Return the contents of a bolt file, or the reason why it cannot be read."""
    try:
        with open_decompressed(file) as stream:
            data = stream.read(_MAX_BYTES + 1)
        return "it is larger than 1 GiB" if len(data) > _MAX_BYTES else _catalog(data)
    except (*ARCHIVE_ERRORS, ValueError) as error:
        return str(error)
    except (LookupError, TypeError):
        return "it does not contain valid InfluxDB 2 metadata"
    except OSError as error:
        return error.strerror or str(error)


def placement_remarks(placements: Iterable[Placement], prefix: str) -> list[Remark]:
    """Return the messages that tell where each bucket is stored."""
    return [Remark(one.note(prefix), one.database, one.policy) for one in placements]


def _catalog(data: bytes) -> Catalog:
    buckets, organizations, dbrps, defaults, engine = read_tables(data, _TABLES)
    # The storage engine has the metadata of 1.x, with one database per bucket that is named after the bucket's ID.
    metadata = read_metadata(engine[b"meta.db"])
    policies = {one.name: policy for one in metadata.databases for policy in one.policies if policy.name == AUTOGEN}
    names = {one["id"]: one["name"] for one in map(json.loads, organizations.values())}
    mappings: dict[str, list[Dbrp]] = {}
    for key, value in dbrps.items():
        one = json.loads(value)
        mapping = Dbrp(one["database"], one["retention_policy"], key in defaults.values())
        mappings.setdefault(one.get("bucketID") or one["bucket_id"], []).append(mapping)
    found = {
        one["id"]: Bucket(
            one["id"],
            one["name"],
            Organization(one["orgID"], names.get(one["orgID"], one["orgID"])),
            policies.get(one["id"]) or Policy(AUTOGEN, one["retentionPeriod"], one.get("shardGroupDuration", 0)),
            tuple(mappings.get(one["id"], ())),
        )
        for one in map(json.loads, buckets.values())
    }
    try:
        return Catalog(found, metadata.cluster_id, _credentials(read_tables(data, _CREDENTIAL_TABLES)))
    except (ValueError, LookupError, TypeError, AttributeError):
        return Catalog(found, metadata.cluster_id, UNREADABLE_CREDENTIALS)


def _credentials(tables: Sequence[dict[bytes, bytes]]) -> Credentials:
    tokens, legacy, legacy_hashes, records, hashes, mappings = tables
    users = {one["id"]: one for one in map(json.loads, records.values())}
    authorizations = [authorization_of(json.loads(value), users) for _, value in sorted(tokens.items())]
    authorizations += [
        authorization_of(json.loads(value), users, legacy_hashes.get(key, b"").decode())
        for key, value in sorted(legacy.items())
    ]
    roles: dict[tuple[str, str], dict[str, str]] = {}
    for one in map(json.loads, mappings.values()):
        roles.setdefault((one["userID"], one["resourceType"]), {})[one["resourceID"]] = one["userType"]
    members = [
        Member(
            one["name"],
            one.get("status") != "inactive",
            hashes.get(key.encode(), b"").decode(),
            roles.get((key, "orgs"), {}),
            "owner" in roles.get((key, "instance"), {}).values(),
        )
        for key, one in sorted(users.items())
    ]
    return Credentials(authorizations, members)
