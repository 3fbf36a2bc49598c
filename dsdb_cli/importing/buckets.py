"""Converts the buckets of InfluxDB 2.x to databases and retention policies. This module performs no I/O.

A bucket is stored where ``/api/v2/write`` looks for ``database/policy``, so that writers keep working even on a cluster
without bucket names. DBRP mappings, the names that InfluxQL uses for buckets, decide only what the name leaves open.
"""

from __future__ import annotations

import shlex
import zlib
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from typing import Any, NamedTuple

from dsdb_cli.importing.options import BucketOptions
from dsdb_cli.importing.schema import Database, Policy
from dsdb_cli.importing.source import Note, SourceError
from dsdb_cli.importing.tables.names import unused_name
from dsdbd.limits import MAX_NAME_BYTES

AUTOGEN = "autogen"
_SHORTENED_BYTES = 100
_SYSTEM_BUCKETS = ("_monitoring", "_tasks")


class Organization(NamedTuple):
    """An organization. If its name is unknown, ``name`` is the ID."""

    id: str
    name: str


class Dbrp(NamedTuple):
    """A DBRP mapping. InfluxDB derives a virtual mapping from the bucket name."""

    database: str
    policy: str
    is_default: bool
    is_virtual: bool = False


@dataclass(frozen=True, slots=True)
class Bucket:
    """A bucket. ``policy`` has its durations and shard groups."""

    id: str
    name: str
    organization: Organization
    policy: Policy
    mappings: tuple[Dbrp, ...] = ()

    @property
    def is_system(self) -> bool:
        """True if the bucket contains InfluxDB's own records of tasks and alerts."""
        return self.name in _SYSTEM_BUCKETS

    @property
    def database(self) -> str:
        """The name of the target database, without a prefix."""
        return _valid(self.name.partition("/")[0])


class Placement(NamedTuple):
    """The database and retention policy that receive a bucket."""

    bucket: Bucket
    database: str
    policy: str
    is_default: bool

    def note(self, prefix: str) -> Note:
        """Return the message that tells where the bucket is stored."""
        name = self.bucket.name
        change = f' Clients must use its ID or the bucket name "{prefix}{name}".' if prefix else ""
        return Note(f'The bucket "{name}" becomes "{self.database}"."{self.policy}".{change}')


def of_organization(source: str, buckets: Sequence[Bucket], wanted: str) -> list[Bucket]:
    """Return the buckets of the organization with this name or ID, or all for an empty name. Raises SourceError."""
    chosen = [bucket for bucket in buckets if wanted in ("", *bucket.organization)]
    if wanted and not chosen:
        names = ", ".join(sorted({bucket.organization.name for bucket in buckets})) or "none"
        raise SourceError(f'{source} has no buckets of an organization "{wanted}"; -source-org accepts: {names}.')
    return chosen


def place_buckets(source: str, buckets: Sequence[Bucket], options: BucketOptions, selected: str) -> list[Placement]:
    """Give each bucket its own retention policy. ``selected`` is the only database that is imported, if any.

    A bucket stays where an earlier import has put it, even if it has been renamed. Raises SourceError if several
    organizations would share a database.
    """
    earlier = _earlier_places(buckets, options)
    by_database: dict[str, list[Bucket]] = {}
    for bucket in of_organization(source, buckets, options.organization):
        if not bucket.is_system:
            database = earlier[bucket.id][0] if bucket.id in earlier else options.prefix + bucket.database
            by_database.setdefault(database, []).append(bucket)
    placements: list[Placement] = []
    for database, members in sorted(by_database.items()):
        organizations = {bucket.organization for bucket in members}
        if len(organizations) > 1 and selected in ("", database):
            raise SourceError(
                f'{source} has buckets for the database "{database}" in several organizations. Import each '
                f"organization separately, with these flags: {'; '.join(_separating_flags(buckets))}"
            )
        # A bucket that has been deleted since an earlier import keeps its retention policy, and its tokens.
        owners = {organization.id for organization in organizations}
        used = {
            row["retentionPolicy"]
            for row in options.imported()
            if row["database"] == database and row["organizationId"] in owners
        }
        placements += _place(database, members, buckets, earlier, used)
    if options.requires_login and not selected and (foreign := foreign_databases(placements, options)):
        database, name = min(foreign.items())
        raise SourceError(
            f'The database "{database}" already has buckets of the organization "{name}", whose users and tokens '
            f"would share the points of {source}. Keep them apart with -database-prefix. To merge the points "
            "without credentials, import them with -database."
        )
    return placements


def foreign_databases(placements: Sequence[Placement], options: BucketOptions) -> dict[str, str]:
    """Return the target databases that an import from another organization has used, with the name of that one."""
    ids, owners = (
        {one.bucket.id for one in placements},
        {one.database: one.bucket.organization.id for one in placements},
    )
    return {
        row["database"]: row["organization"] or row["organizationId"]
        for row in options.imported()
        if row["id"] not in ids and owners.get(row["database"]) not in (None, row["organizationId"])
    }


def databases_of(placements: Sequence[Placement]) -> list[Database]:
    """Return the databases and retention policies that receive the buckets."""
    found: dict[str, Database] = {}
    for one in placements:
        known = found.get(one.database, Database(one.database))
        policies = (*known.policies, replace(one.bucket.policy, name=one.policy))
        found[one.database] = Database(one.database, one.policy if one.is_default else known.default_policy, policies)
    return list(found.values())


def _separating_flags(buckets: Sequence[Bucket]) -> Iterator[str]:
    organizations = sorted({bucket.organization for bucket in buckets}, key=lambda one: (one.name, one.id))
    names = [one.name for one in organizations]
    taken: set[str] = set()
    for one in organizations:
        name = one.name if names.count(one.name) == 1 else one.id
        databases = {bucket.database for bucket in buckets if bucket.organization == one and not bucket.is_system}
        prefix = f" -database-prefix {shlex.quote(_valid(name) + '_')}" if databases & taken else ""
        taken |= databases
        yield f"-source-org {shlex.quote(name)}{prefix}"


def _earlier_places(buckets: Sequence[Bucket], options: BucketOptions) -> dict[str, tuple[str, str]]:
    """Return the database and retention policy of each bucket ID, unless it was imported with another prefix."""

    def has_other_prefix(row: Mapping[str, Any], name: str) -> bool:
        prefix = row["name"].removesuffix(name)
        return prefix not in (options.prefix, row["name"]) and bool(row["database"].startswith(prefix))

    names = {bucket.id: bucket.name for bucket in buckets}
    return {
        row["id"]: (row["database"], row["retentionPolicy"])
        for row in options.imported()
        if (name := names.get(row["id"]))
        and row["database"].startswith(options.prefix)
        and not has_other_prefix(row, name)
    }


def _place(
    database: str,
    buckets: Sequence[Bucket],
    everything: Sequence[Bucket],
    earlier: Mapping[str, tuple[str, str]],
    used: set[str],
) -> Iterator[Placement]:
    def choice_order(bucket: Bucket) -> tuple[bool, str]:
        return bucket.name != f"{bucket.database}/{_preferred_policy(bucket)}", bucket.name

    def default_order(bucket: Bucket) -> tuple[bool, bool, bool, bool, str]:
        is_mapped = any(one.is_default and one.database == bucket.database for one in bucket.mappings)
        is_new, is_named = bucket.id not in earlier, bucket.name == bucket.database
        return is_new, not is_named, not is_mapped, _preferred_policy(bucket) != AUTOGEN, bucket.name

    default = min(buckets, key=default_order)
    taken = used | {policy for name, policy in earlier.values() if name == database}
    for bucket in sorted(buckets, key=choice_order):
        # A retention policy would hide another bucket's name or DBRP mapping, if they are spelled alike.
        others = [one for one in everything if one.organization == bucket.organization and one is not bucket]
        reserved = {one.name.removeprefix(f"{bucket.database}/") for one in others if "/" in one.name}
        reserved.update(
            m.policy for one in others for m in one.mappings if m.database == bucket.database and not m.is_virtual
        )
        policy = (
            earlier[bucket.id][1] if bucket.id in earlier else unused_name(_preferred_policy(bucket), taken | reserved)
        )
        taken.add(policy)
        yield Placement(bucket, database, policy, bucket is default)


def _preferred_policy(bucket: Bucket) -> str:
    own = [one for one in bucket.mappings if one.database == bucket.name and not one.is_virtual]
    mapped = min(own, key=lambda one: (not one.is_default, one.policy)).policy if own else AUTOGEN
    return _valid(bucket.name.partition("/")[2] or mapped)


def _valid(name: str) -> str:
    """Replace the characters that the name of a database or retention policy cannot contain, and shorten it."""
    if name in ("", ".", ".."):
        return f"_{name}"
    valid = "".join(letter if letter.isprintable() and letter not in "/\\" else "_" for letter in name).encode()
    if len(valid) <= MAX_NAME_BYTES:
        return valid.decode()
    return f"{valid[:_SHORTENED_BYTES].decode(errors='ignore')}_{zlib.crc32(valid):08x}"
