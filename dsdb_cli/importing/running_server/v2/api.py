"""Lists the buckets that a token can read, with their organizations and DBRP mappings, and the other tokens."""

from __future__ import annotations

from contextlib import closing, suppress
from typing import Any

from dsdb_cli.errors import BadResponse, RequestRejected
from dsdb_cli.importing.access.credentials import Authorization, authorization_of
from dsdb_cli.importing.buckets import AUTOGEN, Bucket, Dbrp, Organization
from dsdb_cli.importing.running_server.connection import V2_LOGIN_ADVICE
from dsdb_cli.importing.schema import Policy
from dsdb_cli.server.client import Client
from dsdb_cli.server.retry import retry

_PAGE_SIZE = 100
_MAX_EMPTY_PAGES = 10
"""InfluxDB removes unreadable buckets after it has selected a page, so even an empty page may not be the last."""
_TIMEOUT_S = 60.0
_HOUR_S, _DAY_S = 3_600, 86_400


def list_buckets(client: Client) -> list[Bucket]:
    """Return the readable buckets of all organizations. Raises ShellError."""
    with closing(client.copy()) as own:
        try:
            listed = _pages(own)
            return [bucket for key in sorted({one["orgID"] for one in listed}) for bucket in _buckets(own, key, listed)]
        except (LookupError, TypeError, ValueError, AttributeError) as error:
            raise BadResponse(f"{client.endpoint.url} returned an invalid list of buckets: {error!r}") from error


def list_tokens(client: Client) -> list[Authorization]:
    """Return the tokens that the client's token may read. InfluxDB reveals a value only if it is stored as it is."""
    with closing(client.copy()) as own, suppress(RequestRejected, LookupError, TypeError, AttributeError):
        records = _get(own, "authorizations")["authorizations"] or ()
        owners = {key: _get(own, f"users/{key}", optional=True) for key in {one["userID"] for one in records}}
        return [authorization_of(one, {key: user for key, user in owners.items() if user}) for one in records]
    return []


def _pages(client: Client) -> list[Any]:
    found: dict[str, Any] = {}
    offset = empty = 0
    while empty < _MAX_EMPTY_PAGES:
        page = _get(client, f"buckets?limit={_PAGE_SIZE}&offset={offset}")["buckets"] or ()
        empty = 0 if any(one["id"] not in found for one in page) else empty + 1
        found.update((one["id"], one) for one in page)
        offset += _PAGE_SIZE
    return list(found.values())


def _buckets(client: Client, organization_id: str, listed: list[Any]) -> list[Bucket]:
    name = _get(client, f"orgs/{organization_id}", optional=True).get("name", organization_id)
    entries = {one["id"]: one for one in listed if one["orgID"] == organization_id}
    mappings: dict[str, list[Dbrp]] = {}
    used = set()
    for one in _get(client, f"dbrps?orgID={organization_id}")["content"] or ():
        mapping = Dbrp(one["database"], one["retention_policy"], one["default"], one.get("virtual", False))
        # The list can repeat a name as the virtual mapping of another bucket, but queries use the first mapping.
        if mapping[:2] not in used:
            used.add(mapping[:2])
            mappings.setdefault(one.get("bucketID") or one["bucket_id"], []).append(mapping)
    for key in mappings.keys() - entries.keys():
        if entry := _get(client, f"buckets/{key}", optional=True):
            entries[key] = entry
    organization = Organization(organization_id, name)
    return [_bucket(entry, organization, tuple(mappings.get(key, ()))) for key, entry in entries.items()]


def _bucket(entry: Any, organization: Organization, mappings: tuple[Dbrp, ...]) -> Bucket:
    rule = (entry.get("retentionRules") or [{}])[0]
    duration_s = int(rule.get("everySeconds", 0))
    default_s = _HOUR_S if 0 < duration_s < 2 * _DAY_S else _DAY_S if 0 < duration_s < 180 * _DAY_S else 7 * _DAY_S
    shard_s = int(rule.get("shardGroupDurationSeconds", 0)) or default_s
    # With an empty name in its mapping, a query would fail or read another bucket.
    alias = next((one[:2] for one in mappings if one.database and one.policy), None)
    policy = Policy(AUTOGEN, duration_s * 10**9, shard_s * 10**9, alias=alias)
    return Bucket(entry["id"], entry["name"], organization, policy, mappings)


def _get(client: Client, route: str, *, optional: bool = False) -> dict[str, Any]:
    """Return a JSON object, or an empty one if an ``optional`` object is forbidden or does not exist."""

    def attempt() -> dict[str, Any]:
        status, body = client.get_document(f"/api/v2/{route}", _TIMEOUT_S)
        if status == 200 and isinstance(body, dict):
            return body
        if optional and status in (401, 403, 404):
            return {}
        detail = f" ({body['message']})" if isinstance(body, dict) and "message" in body else ""
        advice = V2_LOGIN_ADVICE if status in (401, 403) else "Its log may have details."
        if status // 100 == 3:
            advice = "Redirects are not followed: use the address of InfluxDB itself."
        url = f"{client.endpoint.url}/api/v2/{route.partition('?')[0]}"
        raise RequestRejected(status, f"{url} responded with status {status}{detail}. {advice}")

    return retry(attempt)
