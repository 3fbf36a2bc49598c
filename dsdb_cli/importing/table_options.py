"""The `dsdb import` options for CSV and Parquet tables."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field

from dsdb_cli.importing.table_context import SharedFields, Target


@dataclass(frozen=True, slots=True)
class TableOptions:
    """Overrides for what is detected in a table. An empty value means that the option was not given.

    Attributes:
        time: The column with the times, or several columns separated by commas.
        time_parts: The role of each of these columns. See ``TimeColumns``.
        zone: The time zone or UTC offset of times that have none.
        dates: ``day-first``, ``month-first`` or ``year-first``.
        decimal: The decimal separator, ``.`` or ``,``.
        types: The field type of each column.
        encoding: The encoding of a file that is not Unicode.
        repeated_hour: ``first`` or ``second``, for local times that occur twice if the row order does not decide.
        period_ns: The length of the periods of a day that the last time column numbers.
        keeps_all: Whether a tag numbers the rows with the same time and tags.
        keeps_last: Whether rows may overwrite earlier rows with the same time and tags.
        file_tag: The tag that stores the name of the file.
        records: The path of the records in a JSON file.
        sheet: The sheets of a workbook to import, separated by commas.
        sheet_tag: The tag that stores the name of the sheet.
        unpivot: The field for the cells of a table whose times run across the columns.
        unpivot_start: The time of day or the year at which such headings start, if they do not show it.
        header: The line number of the header, or 0 if the file has no header.
        header_end: The last line of a header whose lines are joined.
        names: The column names of a file that has no header.
        delimiter: The column delimiter. A space stands for any run of spaces and tabs.
        time_format: A format for ``strptime``, or ``excel``.
        fill_down: The columns whose empty cells repeat the cell above them.
        missing: Additional cell contents that mean "no value".
        units: The unit in which each column is stored, or several unrelated units.
        detects: Whether the time, tags, types and units that no flag specifies are inferred from the cells.
        typed_flags: For -dry-run, the flags that describe the table, as they were typed. A switch has no value.
        target: The fields that the table continues.
        columns: Collects the column names of the tables in a folder.
        shared: What the tables of one source must agree on, if there can be several.
    """

    time: str = ""
    time_parts: tuple[str, ...] = ()
    zone: str = ""
    dates: str = ""
    decimal: str = ""
    types: Mapping[str, str] = field(default_factory=dict)
    encoding: str = ""
    repeated_hour: str = ""
    period_ns: int = 0
    keeps_all: bool = False
    keeps_last: bool = False
    file_tag: str = ""
    records: str = ""
    sheet: str = ""
    sheet_tag: str = ""
    unpivot: str = ""
    unpivot_start: str = ""
    header: int | None = None
    header_end: int = 0
    names: tuple[str, ...] = ()
    delimiter: str = ""
    time_format: str = ""
    fill_down: tuple[str, ...] = ()
    missing: tuple[str, ...] = ()
    units: Mapping[str, tuple[str, ...]] = field(default_factory=dict)
    detects: bool = True
    typed_flags: Mapping[str, str] | None = field(default=None, repr=False)
    target: Target | None = field(default=None, repr=False)
    columns: dict[str, None] | None = field(default=None, repr=False)
    shared: SharedFields | None = field(default=None, repr=False)

    @property
    def has_time_format(self) -> bool:
        """Whether flags describe the text of the time columns, so that their roles are not detected."""
        return bool(self.time_format or self.period_ns)
