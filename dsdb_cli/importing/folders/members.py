"""Finds the files to import in a folder or an archive, and opens the source for each file."""

from __future__ import annotations

import os
import re
from fnmatch import fnmatchcase
from pathlib import Path, PurePosixPath
from typing import NamedTuple

from dsdb_cli.importing import line_file
from dsdb_cli.importing.exports import source as exports
from dsdb_cli.importing.folders.archives import Allowance, Unpacker
from dsdb_cli.importing.kinds import examine, open_single
from dsdb_cli.importing.node_directories import is_node_directory
from dsdb_cli.importing.options import SourceOptions
from dsdb_cli.importing.source import NoTimeSeries, Source, SourceError
from dsdb_cli.importing.tables.csv.delimiters import looks_like_table
from dsdb_cli.importing.tables.json.reader import JsonReader
from dsdb_cli.importing.tables.parquet import source as parquet
from dsdb_cli.importing.tables.table_source import TableSource

_MAX_NESTING = 3
_HIDDEN = re.compile(r"\.|~\$|(__MACOSX|_SUCCESS|_temporary|_delta_log|lost\+found|Thumbs\.db|desktop\.ini)$")
_DOCUMENT = re.compile(
    r"(read_?me|licen[cs]e|copying|notice)(\.txt)?|datapackage\.json|.*\.(md|rst|html?|pdf|docx?|odt|pptx?"
    r"|png|jpe?g|gif|svg|py|ipynb|sh|r)",
    re.IGNORECASE,
)
_DATA_SUFFIX = re.compile(
    r"(\.(csv|tsv|tab|(nd|geo)?jsonl?|xls[xmb]?|ods|parquet|lp|zip|7z|rar|zst|[gx]z|bz2))+$", re.I
)
_METADATA = re.compile(r"(.*[._-])?(meta_?data|manifest|schema)\.\w+", re.IGNORECASE)
_MAX_METADATA_BYTES = 10_000_000


class Member(NamedTuple):
    """A file to import. ``name`` is its path within the folder or archive."""

    name: PurePosixPath
    source: Source

    @property
    def tag_value(self) -> str:
        """The name without its suffixes, for ``-file-tag``."""
        return re.sub(r"\.(txt|dat|log)$", "", _DATA_SUFFIX.sub("", str(self.name)))


class Members:
    """The files below a path, in natural order, so that ``day9`` precedes ``day10``.

    Attributes:
        unpacker: The owner of the files that come from archives.
        files: The files that can be imported.
        skipped: The names of the files that contain no data.
        failures: The error for each file that seems to contain data, but cannot be read.
        optional: The other files in a folder of Parquet files. Version 0.3.0 ignored them, so one that is not a
            valid table does not stop the import.
    """

    def __init__(self, root: Path, options: SourceOptions) -> None:
        self._options = options
        self.unpacker = Unpacker()
        self._visited: set[Path] = set()
        self.files: list[Member] = []
        self.skipped: list[PurePosixPath] = []
        self.failures: dict[PurePosixPath, SourceError] = {}
        self.optional: set[PurePosixPath] = set()
        self._add(root, PurePosixPath(), ())

    def _add(self, path: Path, name: PurePosixPath, archives: tuple[Allowance, ...]) -> None:
        """Add a file or a folder. ``archives`` has one entry for each archive that encloses it."""
        try:
            if path.is_dir():
                if name.parts or archives or not self._add_dataset(path, name, archives):
                    self._add_folder(path, name, archives)
            elif not path.stat().st_size or _DOCUMENT.fullmatch(name.name):
                self.skipped.append(name)
            elif source := open_single(found := examine(str(path)), self._options):
                self.files.append(Member(name if name.name else PurePosixPath(path.name), source))
            elif found.is_archive:
                self._add_archive(path, name, archives)
            elif _DATA_SUFFIX.search(path.name):
                self.failures[name] = SourceError(f"{path} is corrupt, or its format is not supported.")
            else:
                self.skipped.append(name)
        except SourceError as error:
            self.failures[name] = error
        except OSError as error:
            self.failures[name] = SourceError(f"Cannot read {path}: {error.strerror or error}.")

    def _add_folder(self, path: Path, name: PurePosixPath, archives: tuple[Allowance, ...]) -> None:
        if path.resolve() in self._visited:
            return
        self._visited.add(path.resolve())
        if is_node_directory(path):
            raise SourceError(f"{path} contains the data of a DSDB node. Import that directory, unpacked and alone.")
        for child in _children(path):
            if not self._is_excluded(name / child.name):
                self._add(child, name / child.name, archives)

    def _is_excluded(self, name: PurePosixPath) -> bool:
        return any(_matches(one, pattern) for pattern in self._options.excluded for one in (name, *name.parents[:-1]))

    def _add_dataset(self, folder: Path, name: PurePosixPath, archives: tuple[Allowance, ...]) -> bool:
        """Add a folder's Parquet files as one table, and then its other files. Return False if it has no such table."""
        if self._options.table.file_tag or not parquet.has_parquet(folder) or is_node_directory(folder):
            return False
        names = {path: name / path.relative_to(folder) for path in parquet.visible_files(folder)}
        kept = [path for path, inner in names.items() if not (self._is_excluded(inner) or _HIDDEN.match(path.name))]
        files = list(filter(parquet.is_parquet, kept))
        if not files or exports.recognise(examine(str(folder))):
            return False
        self._options.metrics.reject_for(str(folder))
        self._options.buckets.reject_for(str(folder))
        self.files.append(Member(name / "*.parquet", parquet.open_files(folder, files, self._options)))
        unreachable = {}
        for path in sorted(set(kept) - set(files)):
            if (error := _access_error(path)) and not _DOCUMENT.fullmatch(path.name):
                unreachable[names[path]] = error
            elif error or self._is_side_file(path):
                self.skipped.append(names[path])
            else:
                self._add(path, names[path], archives)
        if not archives:
            self.optional = {*self.failures, *(member.name for member in self.files[1:])}
        self.failures |= unreachable
        return True

    def _is_side_file(self, path: Path) -> bool:
        """Return whether a file next to Parquet files describes them, rather than being a time series."""
        is_metadata = _METADATA.fullmatch(path.name)
        if is_metadata and path.suffix == ".json":
            return True
        if path.suffix == ".json" and path.stat().st_size < _MAX_METADATA_BYTES:
            try:
                records = JsonReader(path, self._options).records
            except SourceError as error:
                return isinstance(error, NoTimeSeries)
            return not records.is_timed or (records.count == 1 and path.read_bytes().lstrip().startswith(b"{"))
        if _DATA_SUFFIX.search(path.name) and not is_metadata:
            return False
        found = examine(str(path))
        return not (
            found.is_archive or line_file.recognise(found) or looks_like_table(found.head.decode(errors="replace"))
        )

    def _add_archive(self, path: Path, name: PurePosixPath, archives: tuple[Allowance, ...]) -> None:
        if len(archives) == _MAX_NESTING:
            raise SourceError(f"{path} exceeds the limit of {_MAX_NESTING} nested archives. Unpack it yourself.")
        allowance = archives[0] if archives else Allowance(path)
        content = self.unpacker.unpack(path, allowance)
        if not content.is_dir() or not self._add_as_a_whole(content, name, (*archives, allowance)):
            self._add(content, name, (*archives, allowance))

    def _add_as_a_whole(self, folder: Path, name: PurePosixPath, archives: tuple[Allowance, ...]) -> bool:
        """Add an unpacked export, backup or partitioned Parquet table. Return False for any other folder."""
        inner = name
        while len(children := _with_files(folder)) == 1 and children[0].is_dir() and "=" not in children[0].name:
            folder, inner = children[0], inner / children[0].name
        if not self._options.excluded and not is_node_directory(folder):
            source = open_single(examine(str(folder)), self._options)
            if source and not isinstance(source, TableSource):
                self.files.append(Member(name, source))
                return True
        is_partitioned = any("=" in child.name or child.name.startswith("part-") for child in children)
        return is_partitioned and self._add_dataset(folder, inner, archives)


def _access_error(path: Path) -> SourceError | None:
    try:
        os.close(os.open(path, os.O_RDONLY))
        if path.is_dir():  # It is listed as a file only if its entries cannot be reached.
            return SourceError(f"Cannot read the files in {path}.")
    except OSError as error:
        return SourceError(f"Cannot read {path}: {error.strerror or error}.")
    return None


def _children(folder: Path) -> list[Path]:
    visible = sorted(child for child in folder.iterdir() if not _HIDDEN.match(child.name))
    return sorted(visible, key=lambda child: re.sub(r"\d+", lambda digits: digits[0].zfill(20), child.name))


def _with_files(folder: Path) -> list[Path]:
    return [child for child in _children(folder) if child.is_file() or any(map(Path.is_file, child.rglob("*")))]


def _matches(name: PurePosixPath, pattern: str) -> bool:
    return any(text == pattern or fnmatchcase(text, pattern) for text in (name.name, str(name)))
