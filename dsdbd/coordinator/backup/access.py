"""The API tokens and bucket names in a backup, through which clients of InfluxDB 2.x reach the points."""

from __future__ import annotations

from typing import TYPE_CHECKING

import msgspec
from msgspec.structs import asdict, replace

from dsdbd.errors import MetaRejected
from dsdbd.influxql.format.expressions import quote_identifier
from dsdbd.meta import commands
from dsdbd.meta.state import Bucket, DbrpMapping, Privilege, Token, buckets, lookups
from dsdbd.meta.state.tokens import LEVEL, parts_of

if TYPE_CHECKING:
    from collections.abc import Collection

    from dsdbd.meta.metadata import Metadata
    from dsdbd.meta.state import MetaState
    from dsdbd.meta.state.buckets import Place

NEEDS_UPGRADE = (
    "tokens, bucket names and imported passwords are restored only if every node runs DSDB 0.5.0 or later; upgrade the "
    "cluster, and repeat the restore"
)


class TokenEntry(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """A token, with the fields of ``Token``."""

    name: str
    hash: str
    privileges: dict[str, Privilege] = {}
    description: str = ""
    expires_ns: int | None = None
    is_disabled: bool = False
    created_ns: int = 0


class BucketEntry(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """The ``Bucket`` of a retention policy."""

    database: str
    policy: str
    name: str
    id: str = ""
    organization_id: str = ""
    organization: str = ""
    mappings: tuple[DbrpMapping, ...] = ()


class Access(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """The tokens and bucket names of the cluster with the ID ``cluster_id``."""

    cluster_id: str
    tokens: list[TokenEntry] = []
    buckets: list[BucketEntry] = []
    import_digests: tuple[bytes, ...] = ()

    def within(self, places: Collection[Place], *, with_tokens: bool) -> Access | msgspec.UnsetType:
        """Return the part for some retention policies, or UNSET if it is empty, because 0.4.0 rejects the key."""
        named = [one for one in self.buckets if (one.database, one.policy) in places]
        part = replace(self, buckets=named) if with_tokens else Access(self.cluster_id, buckets=named)
        return msgspec.UNSET if part == Access(self.cluster_id) else part


def access_of(state: MetaState) -> Access:
    """Return all tokens and bucket names."""
    return Access(
        state.cluster_id,
        [TokenEntry(**asdict(token)) for token in state.tokens.values()],
        [BucketEntry(*place, **asdict(bucket)) for place, bucket in buckets.all_buckets(state)],
        state.import_digests,
    )


async def restore_access(metadata: Metadata, access: Access, made: list[str], kept: list[str]) -> None:
    """Create the missing bucket names and tokens. What was done is added to ``made``, and the rest to ``kept``."""
    if metadata.state.feature_level < LEVEL:
        kept.append(NEEDS_UPGRADE)
        return

    async def create(command: commands.Command, subject: str) -> bool:
        try:
            await metadata.propose(command)
        except MetaRejected as error:
            kept.append(f"{subject} is not restored: {error.message}")
            return False
        made.append(subject)
        return True

    if access.import_digests:
        await metadata.propose(commands.RememberImports(access.import_digests))
    for one in access.buckets:
        policy = lookups.find_policy(metadata.state, one.database, one.policy)
        if policy is not None and policy.bucket is None:
            bucket = Bucket(one.name, one.id, one.organization_id, one.organization, one.mappings)
            await create(commands.SetBucket(one.database, one.policy, bucket), f"bucket name {one.name}")
    was_revoked = access.cluster_id == metadata.state.cluster_id
    for entry in access.tokens:
        if entry.name in metadata.state.tokens:
            kept.append(f"token {entry.name} already exists and is left unchanged")
            continue
        held = {scope: one for scope, one in entry.privileges.items() if _exists(metadata.state, scope)}
        token = replace(Token(**asdict(entry)), privileges=held, is_disabled=entry.is_disabled or was_revoked)
        if await create(commands.CreateToken(token), f"token {entry.name}") and token.is_disabled != entry.is_disabled:
            kept.append(
                f"token {entry.name} is disabled, because it was revoked after the backup; if that was a mistake, "
                f"run: ALTER TOKEN {quote_identifier(entry.name)} ENABLE"
            )


def _exists(state: MetaState, scope: str) -> bool:
    database, policy, organization = parts_of(scope)
    owner = state.databases.get(database)
    return bool(organization) or (owner is not None and (not policy or policy in owner.policies))
