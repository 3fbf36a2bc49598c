"""Generates the statements that keep the name, the ID and the DBRP mappings of each bucket. Performs no I/O."""

from __future__ import annotations

from collections.abc import Iterator, Sequence

from dsdb_cli.importing.buckets import AUTOGEN, Bucket, Dbrp, Placement
from dsdb_cli.importing.source import Definition, Note
from dsdb_cli.shell.command_parser import quote_identifier, quote_string


def define_buckets(
    chosen: Sequence[Placement], placements: Sequence[Placement], prefix: str
) -> Iterator[Definition | Note]:
    """Yield SET BUCKET for each chosen bucket. ``prefix`` keeps its names apart from those of another organization."""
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
        lost = Note(
            f'Not copied: the name of the bucket "{bucket.name}" with the ID {bucket.id}. Its clients must use the '
            f'bucket name "{one.database}/{one.policy}".'
        )
        name = prefix + bucket.name
        if not _is_expressible(name):
            name = f"{one.database}/{one.policy}"
            yield lost
        statement = (
            f"SET BUCKET FOR {_quoted(one.database, one.policy)} = {quote_string(name)} "
            f"ID {quote_string(bucket.id)} ORGANIZATION {quote_string(organization.id)} "
            f"NAME {quote_string(organization.name if _is_expressible(organization.name) else organization.id)}"
        )
        definition = Definition(statement, fallback=(lost,))
        if mappings:
            clauses = ", ".join(_quoted(*mapping[:2]) + " DEFAULT" * mapping.is_default for mapping in mappings)
            notes = [_lost_mapping(mapping, one) for mapping in mappings]
            definition = Definition(f"{statement} MAPPING {clauses}", fallback=(*notes, definition))
        yield definition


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
