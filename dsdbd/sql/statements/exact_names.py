"""Makes column names that differ only in case refer to the column with the exact spelling. This module performs no I/O.

DuckDB ignores case, so a table with the fields ``Temp`` and ``temp`` has the columns ``Temp`` and ``temp_1``. Replacing
every identifier ``temp`` with ``temp_1``, including aliases, preserves the statement's meaning in all scopes.
"""

from __future__ import annotations

import itertools
from collections.abc import Collection, Mapping

from dsdbd.sql.statements.source import Source
from dsdbd.sql.statements.statement import Edit, quoted
from dsdbd.sql.statements.tokens import Kind


def rename_identifiers(
    source: Source, new_names: Mapping[str, str], table_edits: Collection[Edit]
) -> tuple[list[Edit], dict[str, str]]:
    """Return the text edits that rename a statement's identifiers according to the mapping ``new_names``.

    The entries of ``new_names`` that the statement uses are also returned. Table names are left unchanged.
    """
    edits, used = [], {}
    table_ends = {edit.start + edit.length for edit in table_edits}
    for token, following in itertools.pairwise([*source.tokens(), None]):
        if token is None or token.kind not in (Kind.WORD, Kind.NAME) or token.end in table_ends:
            continue
        is_column = following is None or following.kind is not Kind.SYMBOL or following.value not in "(."
        if is_column and (name := source.name(token)) in new_names:
            used[name] = new_names[name]
            edits.append(Edit(token.start, token.end - token.start, quoted(new_names[name])))
    return edits, used
