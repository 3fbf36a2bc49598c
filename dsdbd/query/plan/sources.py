"""Resolution of a statement's sources to databases, retention policies and measurements."""

from __future__ import annotations

from collections.abc import Callable, Collection, Mapping, Sequence

from msgspec.structs import replace

from dsdbd.errors import RequestError
from dsdbd.influxql import ast
from dsdbd.model.patterns import Pattern, pattern_of
from dsdbd.query.plan.conditions import with_field_casts
from dsdbd.query.plan.subqueries import has_subqueries
from dsdbd.query.schema import Schemas, matching_names

SourceName = tuple[str | None, str | None, "str | Pattern"]


def sources_of(select: ast.Select) -> list[SourceName]:
    """Return (database, retention policy, name or regex) for each source of a statement and its subqueries."""
    sources: list[SourceName] = []
    for source in select.sources:
        if isinstance(source, ast.SubQuery):
            sources += sources_of(source.statement)
        else:
            sources.append((source.database, source.retention_policy, _name_or_pattern(source)))
    return sources


def qualify_sources(select: ast.Select, database: str | None, default_policy: Callable[[str], str]) -> ast.Select:
    """Fill in the database and retention policy of every source. Raises RequestError if there is no database.

    ``default_policy`` returns the default retention policy of a database, and raises NotFound if the database does not
    exist.
    """
    sources: list[ast.Source] = []
    for source in select.sources:
        if isinstance(source, ast.SubQuery):
            sources.append(ast.SubQuery(qualify_sources(source.statement, database, default_policy)))
            continue
        name = source.database or database
        if not name:
            raise RequestError("database name required")
        policy = source.retention_policy or default_policy(name)
        sources.append(replace(source, database=name, retention_policy=policy))
    return replace(select, sources=tuple(sources))


def pin_fields(select: ast.Select, schemas: Schemas) -> ast.Select:
    """Add ``::field`` casts to the condition, so that its fields are not read as tags if the statement is split.

    A name that is a tag in any measurement is left unchanged, and so is a statement with subqueries.
    """
    if select.condition is None or has_subqueries(select):
        return select
    read = [schema for by_name in schemas.values() for schema in by_name.values()]
    names = {name for schema in read for name in schema.fields} - {name for schema in read for name in schema.tags}
    return replace(select, condition=with_field_casts(select.condition, names))


def split_by_types(select: ast.Select, schemas: Schemas) -> list[ast.Select]:
    """Split a statement into one statement per set of measurements whose fields and tags have the same types.

    A result column has a single type, so if ``value`` is a number in one measurement and a string in another, a single
    result would omit the strings. Every source must have a database and a retention policy. Raises RequestError if the
    statement must be split but has SLIMIT or SOFFSET.
    """
    parts: list[tuple[dict[str, str], list[ast.Source]]] = []
    for source in select.sources:
        if isinstance(source, ast.SubQuery):
            _add_source(parts, source, {})
            continue
        known = schemas.get((source.database or "", source.retention_policy or ""), {})
        for name in matching_names(known, [_name_or_pattern(source)]):
            schema = known[name]
            kinds = {**dict.fromkeys(schema.tags, "tag"), **{key: kind.value for key, kind in schema.fields.items()}}
            _add_source(parts, replace(source, name=name, regex=None), kinds)
    if len(parts) < 2:
        return [select]
    if select.slimit or select.soffset:
        raise RequestError(
            "SLIMIT and SOFFSET are not supported across measurements in which a field has different types; list "
            "only measurements with the same field types in FROM"
        )
    return [replace(select, sources=tuple(sources)) for _, sources in parts]


def _add_source(
    parts: list[tuple[dict[str, str], list[ast.Source]]], source: ast.Source, kinds: Mapping[str, str]
) -> None:
    for known, sources in parts:
        if all(known.get(key, kind) == kind for key, kind in kinds.items()):
            known.update(kinds)
            sources.append(source)
            return
    parts.append((dict(kinds), [source]))


def select_measurements(sources: Sequence[ast.Source], names: Collection[str]) -> list[str]:
    """Return the sorted measurement names that ``sources`` selects, or all names if it is empty.

    The sources must not include subqueries.
    """
    if not sources:
        return sorted(names)
    measurements = [source for source in sources if isinstance(source, ast.Measurement)]
    assert len(measurements) == len(sources), "only SELECT has subqueries"
    return matching_names(names, map(_name_or_pattern, measurements))


def _name_or_pattern(source: ast.Measurement) -> str | Pattern:
    return source.name if source.regex is None else pattern_of(source.regex.pattern)
