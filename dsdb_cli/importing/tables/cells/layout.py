"""Finds the header and the first data row of a CSV file or a sheet. This module performs no I/O.

Titles and metadata can contain numbers and dates, so the data rows are identified first: most of them have a timestamp,
or at least a number, in the same column. The header is the most header-like row above the first data rows.
"""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from itertools import pairwise, zip_longest
from typing import NamedTuple

from dsdb_cli.importing.source import SourceError
from dsdb_cli.importing.table_options import TableOptions
from dsdb_cli.importing.tables.cells import headings
from dsdb_cli.importing.tables.times.column_names import CLOCK_WORD, is_time_name, name_word, named_time_columns

EXAMINED_ROWS = 2_000
_MAX_HEADER_LINES = 8
_MIN_BODY_ROWS = 30
"""The number of consecutive rows that must have timestamps for them to be treated as data rather than metadata."""
_EMPTY_LEVEL = re.compile(r"Unnamed: \d+_level_\d+")
_ANYTHING = re.compile("")
_NUMBER = re.compile(r"[+\-−]?[.,]?\d[\d.,]*(?:[eE][+-]?\d+)?")
_MONTH = r"(?:jan|feb|m[aä]r|apr|ma[iy]|jun|jul|aug|sep|o[ck]t|nov|de[cz])[a-z]*"
_TIME = re.compile(
    rf"(?:[^\W\d]{{2,10}}[.,]* +)?(?:\d{{1,4}}[-/.:] ?\d{{1,2}}[-/.:] ?\d|\d{{8}}|\d{{4}}[-/ ]?[QM]\d|\d{{4}}[-/]\d\d$"
    rf"|\d{{1,4}}[-/. ]*{_MONTH}[-/., ]*\d|{_MONTH}[-/. ]*\d{{1,2}}\D+\d|{_MONTH}[-/. ]*\d{{4}}$)",
    re.IGNORECASE,
)


class Row(NamedTuple):
    """The trimmed cells of a row, and the lines that it spans."""

    first_line: int
    last_line: int
    cells: list[str]


class _Rating(NamedTuple):
    """How closely a row resembles a header, with the criteria in order of importance.

    ``is_titled`` is true if the row contains the name of a time column.
    """

    is_titled: bool
    is_complete: bool
    has_no_times: bool
    is_not_units: bool
    distinct_names: int


@dataclass(frozen=True, slots=True)
class Layout:
    """The layout of a CSV file.

    Attributes:
        delimiter: The column delimiter. A space stands for any run of spaces and tabs.
        header_line: The line number of the header, or 0 if there is none.
        skipped_lines: The number of lines before the first data row.
        names: The column names; a column without a name has an empty string.
        key: The index of a column that has a digit in every data row, which distinguishes data from other rows.
        header_rows: The row that has the names, followed by the other rows of the header, such as units.
        stray_lines: The lines above the header that look like data rows.
        rival_line: A later line that is more likely to be the header, or 0.
        former_names: The names that version 0.3.0, which took them from a single row, gives to the columns.
        flags: The values of the flags that select this layout.
    """

    delimiter: str
    header_line: int
    skipped_lines: int
    names: tuple[str, ...]
    key: int = 0
    header_rows: tuple[tuple[str, ...], ...] = ()
    stray_lines: tuple[int, ...] = ()
    former_names: tuple[str, ...] = ()
    rival_line: int = 0
    flags: Mapping[str, str] = field(default_factory=dict)


def header_flag(layout: Layout, options: TableOptions, find: Callable[[TableOptions], Layout | None]) -> str:
    """For -dry-run, return the value of -header with which ``find`` gives the same layout, if there is one."""
    for end in dict.fromkeys((0, layout.skipped_lines)) if options.typed_flags is not None else ():
        found = find(replace(options, header=layout.header_line, header_end=end, delimiter=layout.delimiter))
        if found and replace(found, former_names=layout.former_names, stray_lines=layout.stray_lines) == layout:
            return f"{layout.header_line}-{end}" if end else str(layout.header_line)
    return ""


def header_names(cells: Sequence[str]) -> tuple[str, ...]:
    """Return the names in a header row, without a leading comment sign and trailing empty cells."""
    names = [" ".join(cell.split()) for cell in cells]
    if names and re.match(r"#+\s*\S", names[0]):
        names[0] = names[0].lstrip("# ")
    while names and not names[-1]:
        names.pop()
    return tuple(names)


def is_value(cell: str) -> bool:
    """Return whether a cell is a number or a time."""
    return bool(_NUMBER.fullmatch(cell) or _TIME.match(cell))


def _starts_series(names: Sequence[str]) -> bool:
    """Return whether the first name is one of a series, such as "s1, s2" or "IBM.Open, IBM.High", and not the time."""
    shapes = [re.sub(r"\d+|\.(?:Open|High)$|^(?:Open|High)$", "0", name) for name in names]
    return any("0" in shape and shape in shapes[1:] and not is_time_name(shape) for shape in shapes[:1])


def layout_of(rows: Sequence[Row], options: TableOptions, delimiter: str = "") -> Layout | None:
    """Return the layout of the first table in the non-empty ``rows``, or None if they are not a table."""
    body = Body.of(rows)
    layout = body.layout(delimiter, rows, options) if body else None
    return first_table(rows, layout) if layout and options.header is None else layout


def first_table(rows: Sequence[Row], later: Layout) -> Layout:
    """Return the layout of another table that precedes the table ``later``, or else ``later``.

    Without this check, the earlier table would be skipped as introductory text.
    """
    above = [row for row in rows if row.last_line < later.header_line]
    found = layout_of(above, TableOptions(), later.delimiter)
    if found is None or not any(map(is_time_name, found.names[found.key : found.key + 1])):
        return later
    data = [row.cells for row in above if row.first_line > found.skipped_lines]
    timed = sum(any(map(_TIME.match, cells[found.key : found.key + 1])) for cells in data)
    is_related = set(found.names) == set(later.names) or found.names[0] == later.names[0] == "name"
    if not (is_related or found.names[0] or any(_NUMBER.fullmatch(cell) for cells in data for cell in cells)):
        return later  # Labelled rows without numbers, such as the dates of input files, are metadata.
    return found if timed >= (1 if is_related else 2) else later


def reject_stray_lines(prefix: str, layout: Layout, options: TableOptions) -> None:
    """Raise SourceError if the detected header is in doubt, or if data rows are above it and would be skipped."""
    if layout.rival_line:
        raise SourceError(
            f"{prefix}{layout.rival_line}: the header is ambiguous. Use -header {layout.rival_line} if this line has "
            f"the column names, or -header {layout.header_line} if they are {', '.join(filter(None, layout.names))}."
        )
    line, (label, value, *_) = layout.header_line, (*layout.names[layout.key :], "", "")
    if options.header is None and label.endswith(":") and not (is_time_name(label) or value.endswith(":")):
        raise SourceError(f"{prefix}{line}: this may be a form. Use -header {line} if it is the header, or -header 0.")
    if layout.stray_lines and options.header is None:
        raise SourceError(
            f"{prefix}{layout.stray_lines[0]}: this line looks like data, but is above the header. To skip "
            f"everything above the header, use -header {layout.header_line}; to import it, use -header with the "
            "list of column names."
        )


@dataclass(frozen=True, slots=True)
class Body:
    """The common properties of the data rows of a CSV file, based on the last rows that were examined.

    Attributes:
        width: The most common number of cells.
        filled_width: The most common number of cells, not counting empty cells at the end.
        used_columns: The number of columns that are not empty. Notes and formatting add empty columns to a sheet.
        key: The first column that has timestamps or, failing that, numbers.
        pattern: The pattern that the cells of the key column match.
        evenness: The fraction of rows that have ``width`` cells.
        numeric_share: The fraction of cells that are numbers or timestamps.
        is_clean: Whether the cells are free of semicolons and tabs.
        has_decimal_points: Whether any number has a decimal point.
    """

    width: int
    filled_width: int
    used_columns: int
    key: int
    pattern: re.Pattern[str]
    evenness: float
    numeric_share: float
    is_clean: bool
    has_decimal_points: bool

    @staticmethod
    def of(rows: Sequence[Row]) -> Body | None:
        """Return the properties of the data among ``rows``, or None if they are not a table."""
        filled = [row.cells for row in rows if len(row.cells) > 1]
        data = [cells for cells in filled if not cells[0].startswith("#") and any(map(is_value, cells[:100]))]
        tail = (data or filled)[-200:]
        tail = [cells for cells in tail if any(map(_TIME.match, cells[:100]))] or tail
        tail = tail[len(tail) // 2 :]
        if not tail or 4 * len(filled) < len(rows) - 200:
            return None
        widths = Counter(map(len, tail))
        width = max(widths, key=lambda one: (widths[one], one))
        cells = [cell for row in tail for cell in row[:100] if cell]
        numeric_share = sum(map(is_value, cells)) / max(1, len(cells))
        is_clean = 2 * sum(any(";" in cell or "\t" in cell for cell in row) for row in tail) < len(tail)
        has_points = any(re.fullmatch(r"-?\d+\.\d+", cell) for cell in cells)
        filled_width = Counter(len(header_names(row)) for row in tail).most_common(1)[0][0]
        with_data = {position for row in tail for position, cell in enumerate(row) if cell}
        used = min(width, max(len(with_data), *(len(row) - row.count("") for row in filled)))
        for pattern in (_TIME, re.compile(_NUMBER.pattern + "$"), re.compile(r"\D*\d"), _ANYTHING):
            for key in range(min(width, 100)):
                if 2 * sum(len(row) > key and bool(pattern.match(row[key])) for row in tail) > len(tail):
                    evenness = widths[width] / len(tail)
                    return Body(width, filled_width, used, key, pattern, evenness, numeric_share, is_clean, has_points)
        return None

    def fits(self, row: Row) -> bool:
        """Return whether a row looks like a data row."""
        cells = row.cells
        # The first cell of a data row can start with #, for example a colour code or a channel name.
        is_comment = cells[0].startswith("#") and (self.pattern is not _TIME or len(cells) < self.width)
        return len(cells) > max(1, self.key) and bool(self.pattern.match(cells[self.key])) and not is_comment

    def layout(self, delimiter: str, rows: Sequence[Row], options: TableOptions) -> Layout | None:
        """Return the CSV file's layout for this delimiter, or None. A header line set in ``options`` is respected."""
        if options.header:
            header = next((index for index, row in enumerate(rows) if row.last_line >= options.header), None)
        else:
            header = None if options.header == 0 else self._find_header(rows)
        if self.pattern is _ANYTHING and options.header is None and not any(map(is_time_name, rows[header or 0].cells)):
            return None
        start = next((index for index in range(header or 0, len(rows)) if self.fits(rows[index])), len(rows))
        former = () if header is None or options.header_end else self._former_names(delimiter, rows[header:])
        if (
            options.header is None
            and start
            and headings.level_count(self._grid(self._stack(rows, start - 1)), self.key)
        ):
            header = start - 1
        if header is not None:
            found = self._with_header(delimiter, rows, header, options)
            rival = self._rival_line(rows, found) if options.header is None else 0
            if rival > found.skipped_lines and not any(found.header_rows[0][: self.key + 1]):
                return self.layout(delimiter, rows, replace(options, header=rival))  # Only the rival names the time.
            return replace(found, former_names=former, rival_line=rival)
        has_text = any(any(row.cells[1:]) and row.cells[0][:1] != "#" for row in rows[:start])
        if start == len(rows) or options.header or (has_text and options.header is None):
            return None
        return Layout(delimiter, 0, rows[start].first_line - 1, options.names or ("",) * self.width, self.key)

    def _with_header(self, delimiter: str, rows: Sequence[Row], header: int, options: TableOptions) -> Layout:
        """Return the layout for a header made of the row at index ``header`` and the related rows around it."""
        if options.header:
            stack = [rows[header], *(row for row in rows[header + 1 :] if row.first_line <= options.header_end)]
        else:
            stack = self._stack(rows, header)
        count, end = len(stack), rows.index(stack[-1]) + 1
        if end < len(rows) and headings.is_next_level(stack[-1].cells, rows[end].cells, self.key):
            stack, end = [*stack, rows[end]], end + 1
        stack += self._subheaders(rows[end : end + _MAX_HEADER_LINES])
        grid = self._grid(stack)
        main = 0 if options.header else headings.name_row(grid, count - 1, self.key)
        if options.header_end:
            cells = headings.joined_names(grid[:count], self.key)
        elif options.header or delimiter == " ":
            cells = headings.distinguished(grid[main], (), grid[main + 1 :], self.key)
        else:
            cells = headings.column_names(grid, main, self.key)
        names = self._names(cells[: max(len(stack[main].cells), len(header_names(cells)))], delimiter, rows[end:])
        own = tuple(dict.fromkeys(header_names(row.cells) for row in (stack[main], *stack)))
        above = [row for row in rows[:header] if self.fits(row) and len(row.cells) == self.width]
        stray = [row.first_line for row in above if self.pattern is _TIME and sum(map(is_value, row.cells)) > 1]
        return Layout(delimiter, stack[main].first_line, stack[-1].last_line, names, self.key, own, tuple(stray))

    def _rival_line(self, rows: Sequence[Row], found: Layout) -> int:
        """Return the line directly above the data if it has names, and the header may be a title or part of a form."""
        below = [row for row in rows if row.first_line > found.header_line][: 2 * _MIN_BODY_ROWS]
        own = "".join(found.header_rows[0][self.key : self.key + 1])
        is_plain = bool(named_time_columns([own])) and not own.endswith(":")
        for at, (row, data) in enumerate(pairwise(below)):
            rating = self._rate_header(row) if self.fits(data) and not self.fits(row) else None
            if not rating or row.last_line + 1 < data.first_line or row.cells[0].startswith("#"):
                continue
            if any(self._resembles(earlier, data) for earlier in below[:at]):
                break
            names = [name for name, cell in zip_longest(row.cells, data.cells) if cell]
            is_full = all(names) and len(set(names)) == len(names) and rating.has_no_times
            if not is_full or row.cells[self.key].endswith(":") or headings.is_units(row.cells, self.key):
                continue
            if row.first_line > found.skipped_lines:  # The row would be rejected, unless it starts another table.
                is_rival = not rating.is_titled and not (is_plain and any(map(is_value, names)))
            else:  # The row would be skipped as a part of the header.
                upper = [one for one in rows if found.header_line <= one.first_line <= row.first_line]
                is_apart = any(one.last_line + 1 < later.first_line for one, later in pairwise(upper))
                is_label = own.endswith(":") or bool(CLOCK_WORD.match(name_word(row.cells[self.key])))
                is_rival = is_apart or (bool(own) and not is_plain and is_label)
            if is_rival:
                return row.first_line
        return 0

    def _resembles(self, row: Row, data: Row) -> bool:
        """Return whether the time of a row has as many numbers as that of a ``data`` row, and follows no label."""
        if not self.fits(row) or any(cell.endswith(":") for cell in row.cells[: self.key]):
            return False
        return len({len(re.findall(r"\d{1,4}", one.cells[self.key])) for one in (row, data)}) == 1

    def _former_names(self, delimiter: str, rows: Sequence[Row]) -> tuple[str, ...]:
        """Return the names in the first row. Equal names are extended if one row below them tells them apart."""
        below = [row.cells for row in self._subheaders(rows[1 : 1 + _MAX_HEADER_LINES])]
        names = list(self._names(rows[0].cells, delimiter, rows[1:]))
        for same in headings.equal_names(names):
            fitting = [row for row in below if len(row) > same[-1] and len({row[one] for one in same}) == len(same)]
            for one in same if fitting else ():
                names[one] = " ".join([names[one], *fitting[0][one].split()])
        return tuple(names)

    def _stack(self, rows: Sequence[Row], last: int) -> list[Row]:
        """Return the row at index ``last``, preceded by the adjacent rows that can belong to the same header."""
        stack = [rows[last]]
        for row in reversed(rows[max(0, last - _MAX_HEADER_LINES) : last]):
            is_comment = row.cells[0].startswith("#") and not stack[0].cells[0].startswith("#")
            is_aligned = len(row.cells) == len(stack[0].cells) or (not row.cells[0] and len(row.cells) < self.width)
            if row.last_line + 1 < stack[0].first_line or is_comment or not is_aligned or self.fits(row):
                break
            stack.insert(0, row)
        return stack

    def _grid(self, rows: Sequence[Row]) -> list[tuple[str, ...]]:
        """Return the cells of header rows, padded to the same length and without pandas' placeholders."""
        cells = [
            tuple("" if _EMPTY_LEVEL.fullmatch(name) else name for name in header_names(row.cells)) for row in rows
        ]
        width = max(self.width, *map(len, cells))
        return [names + ("",) * (width - len(names)) for names in cells]

    def _names(self, header: Sequence[str], delimiter: str, below: Sequence[Row]) -> tuple[str, ...]:
        """Return the column names from the header, using empty names for any columns beyond its end."""
        names = header_names(header)
        if self.key and len(header) == self.width - 1 and self.pattern is _TIME:
            # R's write.table omits the name of the first column, which contains the row names.
            before, at_key = (any(map(is_time_name, header[one : one + 1])) for one in (self.key - 1, self.key))
            if before and not at_key:
                return "", *names
        if not self.key and len(header) == self.filled_width - 1 and self.pattern is _TIME and _starts_series(names):
            return "", *names
        # Surplus cells can be the result of an unquoted decimal comma, or of spaces within a value.
        is_split_safely = delimiter not in ", " or (delimiter == "," and self.has_decimal_points)
        return (*names, *[""] * (self._own_width(below) - len(names))) if is_split_safely else names

    def _own_width(self, rows: Sequence[Row]) -> int:
        """Return ``filled_width``, unless the rows that precede the header of another table are narrower."""
        width = 0
        for row in rows:
            if width >= self.filled_width or (width and self._has_titled_header([row])):
                break
            width = max(width, len(row.cells))
        return min(width, self.filled_width)

    def _subheaders(self, rows: Sequence[Row]) -> Iterator[Row]:
        """Yield the rows between a CSV header and the data, such as units, which have no timestamp or numbers."""
        for row in rows:
            values = [cell for cell in row.cells if is_value(cell)]
            # A row of units may contain the number 1, so a data row is recognized by most of its cells being values.
            has_values = bool(values) and (set(values) != {"1"} or 2 * len(values) >= self.width)
            if self.fits(row) or (has_values and not row.cells[0].startswith("#")):
                return
            yield row

    def _find_header(self, rows: Sequence[Row]) -> int | None:
        """Return the index of the best header above the first data rows."""
        best: tuple[_Rating, int] | None = None
        for index, row in enumerate(rows):
            is_data = self.fits(row) and (self.pattern is not _ANYTHING or best is not None)
            if is_data and best is not None and (best[0].is_titled or not self._has_titled_header(rows[index:])):
                break
            if is_data and best is None and sum(map(self.fits, rows[index : index + _MIN_BODY_ROWS])) == _MIN_BODY_ROWS:
                break
            rating = None if is_data and not is_time_name(row.cells[self.key]) else self._rate_header(row)
            if rating is not None and (best is None or self._replaces(rows, (rating, index), best)):
                best = rating, index
        if best is not None and any(map(self.fits, rows[: best[1]])) and not any(map(self.fits, rows[best[1] :])):
            return None  # The row is a footer.
        return None if best is None else best[1]

    def _replaces(self, rows: Sequence[Row], later: tuple[_Rating, int], earlier: tuple[_Rating, int]) -> bool:
        """Return whether a later row of a CSV file is more likely to be the header than an earlier row."""
        above, below = rows[earlier[1]], rows[later[1]]
        is_comment = above.cells[0].startswith("#") and not below.cells[0].startswith("#")
        # Many rows of attributes, such as the source of each column, can follow the names. Their cells repeat.
        is_attribute = (
            later[0] < earlier[0]
            and not later[0].is_titled
            and later[0].distinct_names < sum(map(bool, below.cells))
            and all(len(header_names(row.cells)) == self.width for row in rows[earlier[1] : later[1]])
        )
        is_distant = later[1] - earlier[1] > _MAX_HEADER_LINES and not is_attribute
        if is_distant or (is_comment and not earlier[0].is_titled):
            return True
        # A "name,value" row above the header has two columns. A row of units has all columns and follows the header.
        is_second_row = below.first_line == above.last_line + 1 and earlier[0].is_titled and self.width > 2
        return later[0] > earlier[0] or (later[0] == earlier[0] and not is_second_row)

    def _has_titled_header(self, rows: Sequence[Row]) -> bool:
        """Return True if one of the next rows looks like a CSV header, so that the rows above it are not data."""
        ratings = (self._rate_header(row) for row in rows[:_MIN_BODY_ROWS] if not self.fits(row))
        return any(rating and rating.is_titled and rating.has_no_times for rating in ratings)

    def _rate_header(self, row: Row) -> _Rating | None:
        """Score a row as a candidate for the header. Return None if it cannot be the header."""
        names = header_names(row.cells)
        filled = [name for name in names if name]
        words = [name for name in filled if not is_value(name)]
        key_name = names[self.key] if self.key < len(names) else ""
        has_time_name = any(map(is_time_name, names[max(0, self.key - 1) : self.key + 1]))
        is_index = not key_name and len(filled) + 1 in (self.width, self.used_columns)
        if len(filled) < (1 if is_index else 2) or (is_value(key_name) and not has_time_name):
            return None
        is_sparse = 2 * len(filled) < self.used_columns
        if not has_time_name and (is_sparse or (2 * len(words) < len(filled) and not is_index)):
            return None
        is_units = 2 * sum(map(headings.resembles_unit, filled)) > len(filled)
        has_no_times = not any(map(_TIME.match, filled))
        is_wide = (
            3 * len(filled) >= (self.used_columns if len(filled) > 2 else self.width)
            and len(names) <= 2 * self.width + 2
        )
        return _Rating(
            is_titled=has_time_name and is_wide and (has_no_times or len(filled) > 2),
            is_complete=self.width - 1 <= len(row.cells) and len(names) <= self.width + 1,
            has_no_times=has_no_times,
            is_not_units=not is_units,
            distinct_names=min(len(set(words)) + is_index, self.width),
        )
