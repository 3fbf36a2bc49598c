"""Serializes SQL results: ``documents`` implements the formats, and ``batch_strings`` formats rows.

This package performs no I/O.
"""

from dsdbd.sql.output.documents import DOCUMENTS, SpreadsheetTable, TableDocument

__all__ = ["DOCUMENTS", "SpreadsheetTable", "TableDocument"]
