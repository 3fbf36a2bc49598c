"""The parser for SET BUCKET FOR, which is called after these keywords have been consumed."""

from __future__ import annotations

from typing import TYPE_CHECKING

from dsdbd.influxql.ast import BucketMapping, SetBucket

if TYPE_CHECKING:
    from dsdbd.influxql.parser.cursor import Cursor


def parse_set_bucket(cursor: Cursor) -> SetBucket:
    """Parse a SET BUCKET FOR statement."""
    database, policy = _policy(cursor)
    cursor.expect("=")
    if cursor.accept_word("OFF"):
        return SetBucket(database, policy, None)
    name = cursor.string()
    bucket_id = cursor.string() if cursor.accept_word("ID") else ""
    organization_id = cursor.string() if cursor.accept_word("ORGANIZATION") else ""
    organization = cursor.string() if organization_id and cursor.accept("NAME") else ""
    mappings: list[BucketMapping] = []
    while cursor.accept(",") if mappings else cursor.accept_word("MAPPING"):
        mappings.append(BucketMapping(*_policy(cursor), cursor.accept("DEFAULT")))
    return SetBucket(database, policy, name, bucket_id, organization_id, organization, tuple(mappings))


def _policy(cursor: Cursor) -> tuple[str, str]:
    database = cursor.identifier()
    cursor.expect(".")
    return database, cursor.identifier()
