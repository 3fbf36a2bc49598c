"""Answers as bytes for programs: ``documents`` has the formats, ``batch_texts`` writes rows as text. Pure."""

from dsdbd.sql.output.documents import DOCUMENTS, SpreadsheetTable, TableDocument

__all__ = ["DOCUMENTS", "SpreadsheetTable", "TableDocument"]
