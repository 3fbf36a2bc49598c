"""Converts the tokens, v1 authorizations and users of InfluxDB 2.x to statements. Performs no I/O.

A permission is copied only if DSDB has a privilege that allows no more. Everything else is reported.
"""

from __future__ import annotations

import base64
import hashlib
from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any, NamedTuple

from dsdb_cli.importing.buckets import Placement
from dsdb_cli.importing.schema import User
from dsdb_cli.importing.source import Definition, Note
from dsdb_cli.shell.command_parser import quote_identifier, quote_string
from dsdbd.limits import MAX_TOKEN_DESCRIPTION_CHARS, MIN_TOKEN_CHARS

_BUCKET_RESOURCES = ("buckets", "instance")
_PRIVILEGES = {frozenset({"read"}): "READ", frozenset({"write"}): "WRITE", frozenset({"read", "write"}): "ALL"}
_LISTED_RESOURCES = 4
_SHOWN_CHARS = 80


class Permission(NamedTuple):
    """``read`` or ``write`` on one resource, on all of a type in one organization, or on all of a type."""

    action: str
    resource: str
    id: str = ""
    organization_id: str = ""


@dataclass(frozen=True, slots=True)
class Authorization:
    """A token, which is named after its ID, or a v1 authorization. ``hash`` is empty if the source does not have it."""

    name: str
    description: str
    organization_id: str
    is_active: bool
    permissions: tuple[Permission, ...]
    hash: str = field(repr=False)
    has_password: bool = False
    is_short: bool = False

    def __str__(self) -> str:
        described = f' ("{" ".join(self.description.split())[:_SHOWN_CHARS]}")' if self.description else ""
        return f"{'v1 authorization' if self.has_password else 'token'} {self.name}{described}"


@dataclass(frozen=True, slots=True)
class Member:
    """A user. ``roles`` maps the ID of an organization to ``owner`` or ``member``."""

    name: str
    is_active: bool
    hash: str = field(repr=False)
    roles: Mapping[str, str]
    owns_instance: bool


class Credentials(NamedTuple):
    """The credentials of a server."""

    authorizations: Sequence[Authorization] = ()
    members: Sequence[Member] = ()


def authorization_of(record: Any, users: Mapping[str, Any], password_hash: str | None = None) -> Authorization:
    """Read a JSON record. ``users`` has the records of the users by ID. A v1 authorization has a ``password_hash``."""
    permissions = tuple(
        Permission(one["action"], one["resource"]["type"], *(one["resource"].get(key) or "" for key in ("id", "orgID")))
        for one in record.get("permissions") or ()
    )
    user = users.get(record.get("userID"))
    # InfluxDB rejects the tokens of a user who is inactive or has been deleted.
    is_active = record.get("status") == "active" and user is not None and user.get("status") != "inactive"
    common = record.get("description") or "", record["orgID"], is_active, permissions
    value = record.get("token") or ""
    if password_hash is not None:
        return Authorization(value, *common, password_hash, has_password=True)
    if not value:
        return Authorization(record["id"], *common, record.get("hashedToken") or "")
    # The value itself never leaves this process.
    digest = base64.urlsafe_b64encode(hashlib.sha256(value.encode()).digest()).decode()
    return Authorization(record["id"], *common, f"$influxdb2-sha256${digest}", is_short=len(value) < MIN_TOKEN_CHARS)


def define_tokens(
    authorizations: Sequence[Authorization], placements: Sequence[Placement], organization_ids: Sequence[str]
) -> Iterator[Definition | Note]:
    """Yield the statements that create the tokens of the imported buckets, and what is narrowed or skipped.

    ``organization_ids`` lists all organizations of the source, to which an operator's token has access.
    """
    imported = {one.bucket.organization.id for one in placements}
    for one in authorizations:
        grants = _grants(one, placements, organization_ids)
        if not any(scope.is_imported for scope in grants):
            if one.organization_id in imported:
                yield Note(f"Not copied: the {one}, because it has no permission for an imported bucket.")
            else:
                yield Note(f"Not copied: the {one}, because its organization is not imported.")
        elif not one.hash and one.has_password:
            yield Note(f"Not copied: the {one}, because it has no password.")
        elif not one.hash:
            yield Note(f"Not copied: the {one}, because only a backup or the data directory has its hash.")
        else:
            yield Definition(_creation(one, grants), fallback=(Note(f"Not copied: the {one}."),))
            yield from _changes(one, grants)


def users_of(
    members: Sequence[Member], placements: Sequence[Placement], shared: Collection[str]
) -> Iterator[User | Note]:
    """Yield the users who can log in. An owner may change the points of the organization, and a member may read.

    A user's privilege covers a whole database, so none is granted on the ``shared`` databases.
    """
    for member in members:
        roles = {one.database: member.roles.get(one.bucket.organization.id) for one in placements}
        privileges = {name: "ALL" if role == "owner" else "READ" for name, role in roles.items() if role}
        if not (member.is_active and member.hash):
            reason = "has no password" if member.is_active else "is inactive"
            yield Note(f'Not copied: the user "{member.name}", who {reason}.')
        elif not (privileges or member.owns_instance):
            yield Note(f'Not copied: the user "{member.name}", who is not a member of an imported organization.')
        elif member.owns_instance:
            yield User(member.name, True, {}, member.hash)
        else:
            for name in sorted(privileges.keys() & shared):
                yield Note(
                    f'Narrowed: the user "{member.name}" gets no privilege on the database "{name}", which also has '
                    "retention policies that are not from InfluxDB. To include those, run: "
                    f"GRANT {privileges.pop(name)} ON {quote_identifier(name)} TO {quote_identifier(member.name)}"
                )
            yield User(member.name, False, privileges, member.hash)


class _Scope(NamedTuple):
    """What follows ON in a GRANT clause, and the organization that includes it."""

    text: str
    organization_id: str
    is_imported: bool = True

    @property
    def is_organization(self) -> bool:
        return self.text == _organization(self.organization_id)


def _grants(
    authorization: Authorization, placements: Sequence[Placement], organization_ids: Sequence[str]
) -> dict[_Scope, set[str]]:
    buckets = {one.bucket.id: one for one in placements}
    imported = {one.bucket.organization.id for one in placements}
    grants: dict[_Scope, set[str]] = {}
    for one in authorization.permissions:
        if one.resource not in _BUCKET_RESOURCES or one.action not in ("read", "write"):
            continue
        if one.resource == "instance" or not one.id:
            is_narrow = one.organization_id and one.resource == "buckets"
            ids = [one.organization_id] if is_narrow else sorted(organization_ids)
            scopes = [_Scope(_organization(key), key, key in imported) for key in ids]
        elif placed := buckets.get(one.id):
            text = f"{quote_identifier(placed.database)}.{quote_identifier(placed.policy)}"
            scopes = [_Scope(text, placed.bucket.organization.id)]
        else:
            scopes = [_Scope("", one.organization_id, is_imported=False)]
        for scope in scopes:
            grants.setdefault(scope, set()).add(one.action)
    return grants


def _organization(organization_id: str) -> str:
    return f"ORGANIZATION {quote_string(organization_id)}"


def _creation(one: Authorization, grants: Mapping[_Scope, set[str]]) -> str:
    clauses = (f"{_PRIVILEGES[frozenset(held)]} ON {scope.text}" for scope, held in grants.items() if scope.text)
    description = "".join(char if char.isprintable() else " " for char in one.description[:MAX_TOKEN_DESCRIPTION_CHARS])
    return (
        f"CREATE TOKEN {quote_identifier(one.name)}{f' DESCRIPTION {quote_string(description)}' if description else ''}"
        f"{'' if one.is_active else ' DISABLED'} GRANT {', '.join(clauses)} "
        f"WITH {'PASSWORD HASH' if one.has_password else 'HASH'} {quote_string(one.hash)}"
    )


def _changes(one: Authorization, grants: Mapping[_Scope, set[str]]) -> Iterator[Note]:
    """Yield the ways in which the copy of a token differs from the original."""
    readable = {scope.text for scope, held in grants.items() if "read" in held}
    lost = []
    if any(
        scope.text and "write" in held and not readable & {scope.text, _organization(scope.organization_id)}
        for scope, held in grants.items()
    ):
        lost.append("delete points where it can only write")
    whole = {scope.organization_id for scope, held in grants.items() if scope.is_organization and len(held) > 1}
    if any(scope.text and "write" in held and scope.organization_id not in whole for scope, held in grants.items()):
        lost.append("change or delete the buckets themselves")
    if any(not scope.text for scope in grants):
        lost.append("use buckets that are not imported")
    if others := sorted({permission.resource for permission in one.permissions} - {"buckets"}):
        more = ", …" if len(others) > _LISTED_RESOURCES else ""
        lost.append(f"use other resources ({', '.join(others[:_LISTED_RESOURCES])}{more})")
    if lost:
        yield Note(f"Narrowed: the {one} can no longer {'; or '.join(lost)}.")
    if one.is_short:
        yield Note(f"warning: the {one} has fewer than {MIN_TOKEN_CHARS} characters. It works, but replace it soon.")
