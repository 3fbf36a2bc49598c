"""Generates the statements that keep the name, the ID and the DBRP mappings of each bucket. Performs no I/O."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from typing import Any

from dsdb_cli.importing.buckets import AUTOGEN, Bucket, Dbrp, Placement
from dsdb_cli.importing.options import BucketOptions
from dsdb_cli.importing.source import Definition, InputProblem, Note
from dsdb_cli.shell.command_parser import quote_identifier, quote_string


def define_buckets(
    chosen: Sequence[Placement], placements: Sequence[Placement], options: BucketOptions
) -> Iterator[Definition | Note | InputProblem]:
    """Yield SET BUCKET for each chosen bucket. The prefix keeps its names apart from those of another organization."""
    prefix = options.prefix
    holders = {(row["organizationId"], row["name"]): row for row in options.imported()}
    places = {(one.database, one.policy): one for one in placements}
    for one in chosen:
        bucket, organization = one.bucket, one.bucket.organization
        others = [other.bucket for other in placements if other.bucket.organization == organization]
        mappings = []
        for original in _mappings(bucket, others):
            mapping = original._replace(database=prefix + original.database)
            owner = places.get(mapping[:2])
            if (owner is not None and owner is not one) or not all(map(_is_expressible, mapping[:2])):
                yield _lost_mapping(mapping, one)
            elif owner is None or (mapping.is_default and not one.is_default):
                mappings.append(mapping)
        name, path = prefix + bucket.name, f"{one.database}/{one.policy}"
        lost = Note(
            f'Not copied: the name of the bucket "{bucket.name}" with the ID {bucket.id}. Its clients must use the '
            f'bucket name "{path}".'
        )
        holder = holders.get((organization.id, name))
        if holder is not None and holder["id"] != bucket.id:
            problem = _reused_name(one, holder)
            is_known = any(row["id"] == bucket.id for row in holders.values())
            yield Note(f"warning: {problem.place}: {problem.cause}") if is_known else problem
            name = path
        elif not _is_expressible(name):
            name = path
            yield lost
        statement = _naming(one, name)
        # Without its organization, the bucket would be closed to the tokens of that organization.
        nameless = Definition(_naming(one, path), fallback=(Note(f"Not copied: the bucket ID {bucket.id}."),))
        definition = nameless if name == path else Definition(statement, fallback=(lost, nameless))
        if mappings:
            clauses = ", ".join(_quoted(*mapping[:2]) + " DEFAULT" * mapping.is_default for mapping in mappings)
            notes = [_lost_mapping(mapping, one) for mapping in mappings]
            definition = Definition(f"{statement} MAPPING {clauses}", fallback=(*notes, definition))
        yield definition


def _naming(placement: Placement, name: str) -> str:
    organization = placement.bucket.organization
    return (
        f"SET BUCKET FOR {_quoted(placement.database, placement.policy)} = {quote_string(name)} "
        f"ID {quote_string(placement.bucket.id)} ORGANIZATION {quote_string(organization.id)} "
        f"NAME {quote_string(organization.name if _is_expressible(organization.name) else organization.id)}"
    )


def _reused_name(placement: Placement, holder: Mapping[str, Any]) -> InputProblem:
    """Report that another bucket has the name. It is not moved, because the source may be the older of two backups."""
    name, old, new = holder["name"], (holder["database"], holder["retentionPolicy"]), placement[1:3]
    advice = f'Clients of this bucket must use its ID or the bucket name "{"/".join(new)}"'
    if name == placement.database:
        advice = (
            f"To move the name, run: SET BUCKET FOR {_quoted(*old)} = {quote_string('/'.join(old))}; "
            f"SET BUCKET FOR {_quoted(*new)} = {quote_string(name)}; "
            f"ALTER RETENTION POLICY {quote_identifier(placement.policy)} ON {quote_identifier(name)} DEFAULT"
        )
    return InputProblem(
        f'the bucket "{placement.bucket.name}" with the ID {placement.bucket.id}',
        f"its name still selects {_quoted(*old)}, which had that name in an earlier import and has the ID "
        f"{holder['id']}. The points of the two buckets are kept apart. {advice}",
    )


def _lost_mapping(mapping: Dbrp, placement: Placement) -> Note:
    return Note(
        f"Not copied: the {'default ' * mapping.is_default}DBRP mapping {_quoted(*mapping[:2])}. Its clients must use "
        f"{_quoted(placement.database, placement.policy)}."
    )


def _mappings(bucket: Bucket, organization: Sequence[Bucket]) -> Iterator[Dbrp]:
    """Yield the mappings of a bucket, with the one that InfluxDB derives from its name unless a real one hides it."""
    yield from (one for one in bucket.mappings if not one.is_virtual)
    database, slash, policy = bucket.name.partition("/")
    policy = policy if slash else AUTOGEN
    real = [one for other in organization for one in other.mappings if not one.is_virtual and one.database == database]
    if database and policy and all(one.policy != policy for one in real):
        yield Dbrp(database, policy, not slash and not any(one.is_default for one in real), is_virtual=True)


def _quoted(database: str, policy: str) -> str:
    return f"{quote_identifier(database)}.{quote_identifier(policy)}"


def _is_expressible(name: str) -> bool:
    return "\r" not in name and "\0" not in name
