"""Detects the format of an import source from its content. The module for each format is loaded on demand."""

from __future__ import annotations

import os
import re
import zlib
from contextlib import suppress
from dataclasses import dataclass
from importlib import import_module
from pathlib import Path

from dsdb_cli.errors import UsageError
from dsdb_cli.importing.node_directories import data_directory_next_to
from dsdb_cli.importing.options import SourceOptions
from dsdb_cli.importing.source import Source, SourceError
from dsdb_cli.importing.text_input import first_bytes, text_chunks
from dsdbd.text.import_command import import_command
from dsdbd.text.typed_text import TextError

HEAD_BYTES = 64 << 10
MAX_FOLDER_DEPTH = 64
_ARCHIVE = re.compile(rb"PK\x03\x04|PK\x05\x06|\xfd7zXZ\0|BZh[1-9]1AY&SY|.{257}ustar(  )?\0", re.DOTALL)


@dataclass(frozen=True, slots=True)
class Input:
    """One SOURCE argument of the command line that is a file or a directory.

    For a file, ``raw`` contains its first bytes unchanged, and ``head`` contains the start of its text, decompressed
    and converted to UTF-8. An archive, which may be a workbook, has no text.
    """

    location: str
    path: Path
    head: bytes = b""
    raw: bytes = b""
    is_archive: bool = False


_SERVER = "dsdb_cli.importing.running_server.detection"
_FOLDER = "dsdb_cli.importing.folders.source"
_CSV = "dsdb_cli.importing.tables.csv.source"
_METRICS = "dsdb_cli.importing.metrics.text.source"
KINDS = (
    # Each module defines `recognise` and `open_source`. The first module that recognises an input reads it.
    "dsdb_cli.importing.exports.source",
    "dsdb_cli.importing.tables.parquet.source",
    "dsdb_cli.importing.tables.workbook.source",
    "dsdb_cli.importing.tables.csv.annotated.source",
    "dsdb_cli.importing.tables.json.source",
    _METRICS,
    "dsdb_cli.importing.line_file",
    _CSV,
    "dsdb_cli.importing.influxdb_files.directory_source",
)


def open_source(location: str, options: SourceOptions) -> Source:
    """Open the source for one SOURCE argument. Raise SourceError if its format is not recognised."""
    reject_deep_folders(location)
    found = None if location.startswith(("http://", "https://")) else examine(location)
    has_files = found is not None and (found.path.is_dir() or found.is_archive)
    if options.excluded and not has_files:
        raise UsageError(f"-exclude applies only to folders and archives, not to {location}")
    if found is None:
        server: Source = import_module(_SERVER).open_url(location, options)
        return server
    by_file = options.excluded or options.table.file_tag
    if not by_file and (source := open_single(found, options)):
        return source
    _reject_storage(found)
    if by_file or has_files:
        folder: Source = import_module(_FOLDER).open_source(found, options)
        return folder
    if b"\0" in found.head or not found.head.strip():
        cause = "it is empty, or its binary format is not supported"
    elif found.head.lstrip().startswith(b"<") and location.lower().endswith(".xls"):
        cause = "it is HTML or XML, despite its name; save it as xlsx in a spreadsheet program"
    else:
        cause = "it is neither line protocol nor a table with a time column; for a table, use -delimiter or -header"
    raise SourceError(f"{location} cannot be imported: {cause}. Run 'dsdb import -help' to list the supported sources.")


def open_single(found: Input, options: SourceOptions) -> Source | None:
    """Open an input that has one of the formats in ``KINDS``. Return None for any other input."""
    is_table = bool(options.table.delimiter) or options.table.header is not None
    names = (name for name in KINDS if ".workbook." in name or not found.is_archive)
    if found.location.endswith("Z.manifest"):  # An InfluxDB backup's manifest is not a table.
        names = (name for name in names if ".tables." not in name)
    matching = (name for name in names if import_module(name).recognise(found) and not (name == _METRICS and is_table))
    if not (name := next(matching, _CSV if found.head and is_table else "")):
        return None
    if name != _METRICS:
        options.metrics.reject_for(found.location)
    if ".influxdb_files." not in name:
        options.buckets.reject_for(found.location)
    source: Source = import_module(name).open_source(found, options)
    return source


def reject_deep_folders(location: str) -> None:
    """Raise SourceError for a folder that is too deep for the recursive searches of its files."""
    root = Path(location).expanduser()
    for folder, _, _ in os.walk(root):
        check_depth(root, Path(folder))


def check_depth(root: Path, folder: Path) -> None:
    """Raise SourceError if a folder is too far below a source or an unpacked archive."""
    if len(folder.parts) - len(root.parts) > MAX_FOLDER_DEPTH:
        raise SourceError(f"{root} exceeds the limit of {MAX_FOLDER_DEPTH} nested folders. Move its files further up.")


def _reject_storage(found: Input) -> None:
    """Raise SourceError for a directory of a database that cannot be imported file by file."""
    location = found.location
    if (data := data_directory_next_to(found.path)) is not None:
        raise SourceError(
            f"{location} has no points to import. To import the node's data directory instead, run: "
            f"{import_command(data)}"
        )
    if any(any(found.path.glob(name)) for name in ("chunks_head", "*/chunks", "indexdb")):
        raise SourceError(
            f"{location} cannot be imported: it is the storage of Prometheus or VictoriaMetrics; start that server, "
            "and import its URL."
        )


def examine(location: str) -> Input:
    """Read as much of a source as is needed to recognise its format."""
    path = Path(location).expanduser()
    try:
        if path.is_dir():
            return Input(location, path)
        with path.open("rb") as file:
            raw = file.read(HEAD_BYTES)
        if _is_archive(raw):
            return Input(location, path, b"", raw, is_archive=True)
        return Input(location, path, _head(path), raw)
    except OSError as error:
        raise SourceError(f"Cannot read {location}: {error.strerror or error}") from error


def _is_archive(raw: bytes) -> bool:
    """Return True for a zip, xz, bzip2 or tar file. Text that is compressed with gzip is streamed, not unpacked."""
    with suppress(zlib.error):
        return bool(_ARCHIVE.match(raw) or _ARCHIVE.match(zlib.decompressobj(wbits=31).decompress(raw, 512)))
    return False


def _head(path: Path) -> bytes:
    """Return the first bytes of a text file as UTF-8, or empty bytes if the file is not text."""
    try:
        return first_bytes(text_chunks(path), HEAD_BYTES)[:HEAD_BYTES]
    except SourceError as error:
        if not isinstance(error.__cause__, TextError):
            raise
        return b""
