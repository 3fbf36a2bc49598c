"""Reads a Parquet file, or a directory of Parquet files whose paths may contain tags (``city=Ulm/``)."""

from __future__ import annotations

import os
import re
import stat
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from dataclasses import replace
from pathlib import Path
from typing import Any
from urllib.parse import unquote

import numpy as np
import pyarrow as pa
import pyarrow.parquet as pq

from dsdb_cli.importing.kinds import Input
from dsdb_cli.importing.options import SourceOptions
from dsdb_cli.importing.source import InputProblem, SourceError
from dsdb_cli.importing.table_options import TableOptions
from dsdb_cli.importing.tables.cells.fields import FieldCells, Fields
from dsdb_cli.importing.tables.existing_fields import ExistingFields, open_together, sharing_types
from dsdb_cli.importing.tables.flags import Setting
from dsdb_cli.importing.tables.parquet.columns import ParquetColumns, flattened
from dsdb_cli.importing.tables.rows import Rows, rejected_rows
from dsdb_cli.importing.tables.table_source import TableSource

_MAGIC = b"PAR1"
_HIDDEN = re.compile(r"[._][^=]*|lost\+found")
_BATCH_CELLS = 150_000


def recognise(found: Input) -> bool:
    """Return whether the input is a Parquet file, or a directory that contains only such files."""
    if not found.path.is_dir():
        return found.raw.startswith(_MAGIC)
    return has_parquet(found.path) and all(map(is_parquet, visible_files(found.path)))


def open_source(found: Input, options: SourceOptions) -> TableSource:
    """Return the source for a Parquet file or directory."""
    return open_files(found.path, visible_files(found.path) if found.path.is_dir() else [found.path], options)


def open_files(root: Path, files: Sequence[Path], options: SourceOptions) -> TableSource:
    """Return the source for the given Parquet files at or below ``root``."""
    if options.table.columns is None:  # The flags can be meant for the other tables of a folder.
        reject_unused_flags(root, options.table)
    options = sharing_types(options)
    return TableSource(root, options, lambda: open_together(options, lambda: ParquetTable(root, files, options)))


def reject_unused_flags(source: Path, options: TableOptions) -> None:
    """Raise SourceError for a flag that Parquet files would ignore. Flags that 0.3.0 accepted remain allowed."""
    for flag, value in {
        "-fill-down": options.fill_down,
        "-unpivot": options.unpivot,
        "-unpivot-start": options.unpivot_start,
        "-header": options.header_end,
        "-records": options.records,
        "-sheet": options.sheet,
        "-sheet-tag": options.sheet_tag,
    }.items():
        if value:
            raise SourceError(f"{source}: {flag} does not apply to Parquet files. Omit it, or import another format.")


def has_parquet(folder: Path) -> bool:
    """Return whether a file in a folder or its subfolders has the suffix of Parquet."""
    return any(map(os.path.isfile, folder.rglob("*.parquet")))  # Path.is_file raises PermissionError


def visible_files(folder: Path) -> list[Path]:
    """Return the files below a folder, without the checksums, markers and unfinished files of Spark and Hadoop.

    Links are followed. Dangling links and unreadable folders are included, so that the caller reports them.
    """
    found, visited, todo = [], set(), [folder]
    while todo:
        path = todo.pop()
        try:
            mode = path.stat().st_mode
            if stat.S_ISREG(mode):
                found.append(path)
            elif stat.S_ISDIR(mode) and path.resolve() not in visited:
                visited.add(path.resolve())
                children = [one for one in path.iterdir() if not _HIDDEN.fullmatch(one.name)]
                # A folder that has several names is read under its own.
                todo[:0] = sorted((one for one in children if one.is_symlink()), reverse=True)
                todo += [one for one in children if not one.is_symlink()]
        except OSError:
            found.append(path)
    return sorted(found)


class ParquetTable:
    """A table that consists of all Parquet files of one source. The files may have different columns."""

    def __init__(self, root: Path, files: Sequence[Path], options: SourceOptions) -> None:
        self._root = root
        self._measurement = options.measurement or root.resolve().name.partition(".")[0] or root.name
        options = replace(options, measurement=self._measurement)
        self._files: dict[Path, ParquetColumns] = {}
        by_schema: dict[str, ParquetColumns] = {}
        for path in files:
            with _opened(path) as file:
                key = file.schema_arrow.to_string(show_schema_metadata=False)
                if key not in by_schema:
                    by_schema[key] = ParquetColumns(path, file, options, self._partition_tags(path))
                self._files[path] = columns = by_schema[key]
                for numbers, batch in _batches(file, columns.examined) if columns.examined else ():
                    columns.examine(batch, f"{path}, row ", int(numbers[0]))
        self._schemas = list(by_schema.values())
        if not self._schemas:
            raise SourceError(f"{root} contains only hidden Parquet files. Specify the files themselves.")
        for columns in self._schemas:
            columns.check()
        self.zone = options.table.zone
        self.tags: Sequence[str] = list(dict.fromkeys(key for columns in self._schemas for key in columns.tags))
        existing = ExistingFields(self, options)
        for columns in self._schemas:
            columns.continue_fields(self._measurement, existing)
        self._adapted = Fields(str(root), options.table, existing, self._adapted_cells)
        for cells in self._adapted_cells():
            self._adapted.add(cells)
        self._formats = self._adapted.decide(",", (), is_american=False)

    def _adapted_cells(self) -> Iterator[FieldCells]:
        for path, columns in self._files.items():
            if columns.adapted:
                with _opened(path) as file:
                    for numbers, batch in _batches(file, None):
                        for key, cells, typed in columns.adapted_cells(batch):
                            yield FieldCells((self._measurement, key), cells, typed, f"{path}, row ", numbers)

    def _field_values(self, columns: ParquetColumns, batch: Any) -> dict[str, Any]:
        fields = columns.field_values(batch)
        for key, cells, typed in columns.adapted_cells(batch):
            if field := self._formats.get((self._measurement, key)):
                fields |= field.convert(key, cells, typed)
        return fields

    def _partition_tags(self, path: Path) -> dict[str, str]:
        directories = (self._root.name, *path.relative_to(self._root).parts)[:-1]
        pairs = (part.partition("=") for part in directories)
        return {
            key: unquote(value) for key, sign, value in pairs if key and sign and value != "__HIVE_DEFAULT_PARTITION__"
        }

    def settings(self) -> dict[str, list[Setting]]:
        """See ``Table``."""
        adapted = [one for (_, key), field in self._formats.items() for one in field.settings(key)]
        name = f"the Parquet files in {self._root}" if self._root.is_dir() else str(self._root)
        return {name: [one for columns in self._schemas for one in columns.settings()] + adapted}

    def can_be_tag(self, field: str) -> bool:
        """Return True if a field corresponds to a column, so that -tags can select it."""
        return any(field in columns.fields for columns in self._schemas)

    def notes(self) -> Iterator[str]:
        """Describe the columns."""
        from_paths = dict.fromkeys(key for path in self._files for key in self._partition_tags(path))
        for columns in self._schemas:
            title = (
                f"{self._root if len(self._schemas) == 1 else columns.path}: Parquet, measurement {self._measurement}"
            )
            yield "\n".join(
                [
                    title,
                    *columns.describe(),
                    *(self._adapted.describe({}) if columns.adapted else ()),
                    *(f"  {key}: tag, from directory names" for key in from_paths),
                ]
            )

    def rows(self, *, with_fields: bool) -> Iterator[Rows | InputProblem]:
        """Yield the rows that have a valid time, and reject the other rows."""
        for done, (path, columns) in enumerate(self._files.items()):
            prefix = f"{path}, row "
            with _opened(path, columns.string_tags) as file:
                for numbers, batch in _batches(file, None if with_fields else columns.key_columns):
                    count = len(batch)
                    time_ns, is_valid, is_local = columns.times(batch)
                    yield from rejected_rows(prefix, numbers[~is_valid], "the row has no valid timestamp")
                    tags = {key: pa.repeat(value, count) for key, value in self._partition_tags(path).items()}
                    tags |= columns.tag_values(batch)
                    fields = self._field_values(columns, batch) if with_fields else {}
                    share = (done + int(numbers[-1]) / file.metadata.num_rows) / len(self._files)
                    rows = Rows(
                        self._measurement, tags, time_ns, fields, is_local, prefix, numbers, share, columns.time_names
                    )
                    yield rows.filter(is_valid)


def is_parquet(path: Path) -> bool:
    """Return whether a file has the suffix or the signature of Parquet."""
    try:
        with path.open("rb") as file:
            return path.suffix == ".parquet" or file.read(len(_MAGIC)) == _MAGIC
    except OSError:
        return False  # The file is reported with the other files of its folder.


@contextmanager
def _opened(path: Path, dictionaries: Sequence[str] = ()) -> Iterator[Any]:
    try:
        with pq.ParquetFile(path, read_dictionary=dictionaries) as file:
            yield file
    except (pa.ArrowException, OSError) as error:
        raise SourceError(f"{path} cannot be read: {error}") from error


def _batches(file: Any, columns: list[str] | None) -> Iterator[tuple[Any, Any]]:
    """Yield the row numbers and the record batches of a Parquet file, with struct columns flattened.

    The batch size depends only on the file, so that every pass over the file sees the same batches.
    """
    rows = max(256, _BATCH_CELLS // file.metadata.num_columns)
    start = 1
    for batch in file.iter_batches(rows, columns=columns):
        if len(batch):
            yield np.arange(start, start + len(batch)), flattened(batch)
            start += len(batch)
