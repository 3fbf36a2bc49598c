"""Finds the conditions on tags that use a pattern, which DuckDB does not pass to a scan."""

from __future__ import annotations

import contextlib
from typing import TYPE_CHECKING, Any

import re2

from dsdbd.model.predicate import AllOf, TagMatches
from dsdbd.sql.pushdown.table_select import Node, TableSelect, literal, plain_call

if TYPE_CHECKING:
    from collections.abc import Iterator, Mapping, Sequence

    from dsdbd.sql.tables.table import Column


def tag_patterns(tree: Any, tables: Mapping[int, Sequence[Column]]) -> AllOf:
    """Return a predicate that holds for every series which a statement with a single scan uses."""
    select = TableSelect.of(tree["statements"][0]["node"], tables) if len(tables) == 1 else None
    return AllOf(tuple(_matches(select, select.node["where_clause"])) if select and select.node["where_clause"] else ())


def _matches(select: TableSelect, node: Node) -> Iterator[TagMatches]:
    for child in node["children"] if node["type"] == "CONJUNCTION_AND" else ():
        yield from _matches(select, child)
    name, arguments = plain_call(node) or ("", [])
    column, texts = (
        select.column(arguments[0]) if arguments else None,
        [literal(one, "STRING") for one in arguments[1:]],
    )
    if column is None or column.role.role != "tag":
        return
    match name, texts:
        case ("~~", [str(text)]) | ("like_escape", [str(text), "\\"]) if "\\" not in text:
            pattern = "".join({"%": ".*", "_": "."}.get(one) or re2.escape(one) for one in text)
            yield TagMatches(column.role.key, f"(?s)^{pattern}$")
        case "regexp_matches" | "regexp_full_match", [str(text)] | [str(text), "s"]:
            with contextlib.suppress(re2.error):  # DuckDB reports an invalid pattern.
                yield TagMatches(column.role.key, re2.compile(f"(?s){text}").pattern)
