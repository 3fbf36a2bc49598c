"""The result of binding a statement: its resolved tables, and the edits that turn it into a DuckDB query."""

from __future__ import annotations

import re
from typing import TYPE_CHECKING, Any

import msgspec

from dsdbd.query import MeasurementSchema
from dsdbd.sql.statements.first_last import restore_name
from dsdbd.sql.statements.statement import Edit, Statement, TableName, edited, quoted
from dsdbd.sql.tables.dataset import Measurement
from dsdbd.sql.tables.table import Column, omitted_columns
from dsdbd.sql.worker.instance import SCHEMA_PREFIX

if TYPE_CHECKING:
    from collections.abc import Mapping

    from dsdbd.query.logical_plan import Demands
    from dsdbd.sql.postgresql.translation import Translation

_VIEW_SCHEMA = re.compile(rf"\b{SCHEMA_PREFIX}\d+\.")


class BoundTable(msgspec.Struct, frozen=True):
    """A measurement that a statement references."""

    name: TableName
    measurement: Measurement
    schema: MeasurementSchema
    columns: tuple[Column, ...]


class BoundStatement(msgspec.Struct, kw_only=True):
    """A statement whose table names have been resolved, with the edits that turn it into a DuckDB query."""

    explain: str
    """The statement's EXPLAIN prefix, including options, or an empty string if it has none."""
    written: str
    """The query text after translation from PostgreSQL syntax, but before table names are replaced with views.

    The byte offsets in ``statement`` and ``edits`` refer to this text.
    """
    is_translated: bool
    """Whether the query was rewritten before parsing, so that error positions do not match the client's text."""
    statement: Statement
    relations: Mapping[str, Any]
    """The relations of PostgreSQL's catalogs that the statement references, by name."""
    tables: list[BoundTable]
    edits: dict[int, Edit]
    """The text edits that replace table names with DuckDB views, keyed by byte offset in the query."""
    order_edits: list[Edit] = []
    """The edits that make the aggregates ``first`` and ``last`` order their input by time."""
    reads_sorted_rows: bool = False
    """Whether a call of ``first`` or ``last`` has to follow the ORDER BY of a subquery instead."""
    filtered_demands: Demands | None = None
    """The demands on summaries if ``first`` and ``last`` are rewritten to skip estimates (see ``real_readings``)."""
    renamed: Mapping[str, str] = {}
    """Maps each identifier or literal that was rewritten for DuckDB to its replacement text.

    The mapping is used to restore the original text in column names and error messages.
    """
    translation: Translation | None = None
    """The translation from the postgresql dialect, which determines the names and types of the result columns."""

    @property
    def all_edits(self) -> list[Edit]:
        """All text edits that turn the parsed query text (``written``) into the query that DuckDB runs."""
        return [*self.edits.values(), *self.order_edits]

    @property
    def query(self) -> str:
        """The query for DuckDB, without EXPLAIN."""
        return edited(self.written, self.all_edits)

    @property
    def text(self) -> str:
        """The complete statement for DuckDB, including any EXPLAIN prefix."""
        return self.explain + self.query

    def warning(self) -> str:
        """Return a warning if the statement reads a mixed-type field but not the columns for its other types."""
        used = self.statement.columns
        for table in self.tables:
            if table.schema.mixed_fields and (omitted := omitted_columns(table.columns, used)):
                return (
                    f'a field of "{table.measurement.name}" has values of several types, and its column is NULL '
                    f"where the type differs; the omitted values are in {', '.join(map(quoted, omitted))}"
                )
        return ""

    def shown_column(self, name: str) -> str:
        """Return the name that a result column would have had if the statement had not been rewritten."""
        return self.shown(restore_name(name) if self.order_edits else name)

    def shown(self, text: str) -> str:
        """Replace internal view and column names in a column name or error message with the client's own text."""
        for written, name in self.renamed.items():
            text = re.sub(rf"(?<!\w){re.escape(name)}(?!\w)", written.replace("\\", r"\\"), text)
        return _VIEW_SCHEMA.sub("", text) if SCHEMA_PREFIX in text else text
