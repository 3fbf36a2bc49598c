"""Finds the databases, retention policies and files of an export, given its root, a subdirectory or a single file."""

from __future__ import annotations

import shlex
from collections.abc import Iterator
from dataclasses import dataclass, field
from pathlib import Path

from dsdb_cli.importing.exports.csv_file import open_csv
from dsdb_cli.importing.exports.exported_file import ExportedFile, NotAsExported
from dsdb_cli.importing.exports.manifest import FILE_NAME, ExportedMeasurement, ExportedPolicy, Manifest, read_manifest
from dsdb_cli.importing.exports.parquet_file import open_parquet
from dsdb_cli.importing.source import InputProblem, Note
from dsdb_cli.output.table import counted
from dsdbd.model.database_options import DatabaseOptions

_LEVELS_BELOW_MANIFEST = 4
"""The maximum directory depth of an exported file below its database's manifest: POLICY/MEASUREMENT/day=…/FILE."""


@dataclass(slots=True)
class Contents:
    """The retention policies and files that were found in an export.

    ``policies`` contains the selected retention policies by database and name. ``defaults`` contains the default
    retention policy of each database if it is known, even if it is not selected. ``problems`` lists skipped and missing
    data.
    """

    policies: dict[str, dict[str, ExportedPolicy]] = field(default_factory=dict)
    defaults: dict[str, ExportedPolicy] = field(default_factory=dict)
    options: dict[str, DatabaseOptions] = field(default_factory=dict)
    files: list[ExportedFile] = field(default_factory=list)
    problems: list[InputProblem | Note] = field(default_factory=list)


def is_export(path: Path, *, is_parquet: bool) -> bool:
    """Return True if ``path`` is a readable file of a DSDB export, or a directory that contains an export."""
    if not path.is_dir():
        return bool(read_contents(path, is_parquet=is_parquet).files)
    if any(manifest.format == "csv" or folder.is_relative_to(path) for folder, manifest in _manifests(path)):
        return True
    return any(_is_exported_parquet(file) for file in _files(path, "*.parquet"))


def read_contents(path: Path, *, is_parquet: bool) -> Contents:
    """Return the contents of an exported file or directory. Raises SourceError.

    ``is_parquet`` is true if ``path`` is a Parquet file.
    """
    contents = Contents()
    csv_paths = set() if is_parquet else set(_files(path, "*.csv"))
    expected: list[tuple[Path, ExportedMeasurement]] = []
    for folder, manifest in _manifests(path):
        selected = contents.policies.setdefault(manifest.database, {})
        if manifest.options.replica_label or manifest.options.translates_otlp:
            contents.options[manifest.database] = manifest.options
        for policy in manifest.policies:
            if policy.is_default:
                contents.defaults[manifest.database] = policy
            directory = folder / policy.directory
            if directory.is_relative_to(path) or path.is_relative_to(directory):
                selected[policy.name] = policy
            for measurement in policy.measurements:
                place = folder / measurement.path
                if place in csv_paths:
                    csv_paths.remove(place)
                    if not _add_csv(contents, place, manifest, policy, measurement):
                        continue
                if place.is_relative_to(path):
                    expected.append((place, measurement))
    for file in _files(path, "*.parquet") if path.is_dir() else [path] * is_parquet:
        _add_parquet(contents, file)
    for file in sorted(csv_paths):
        cause = f"skipped because it is not part of the export. Import it separately: {_command(file)}"
        contents.problems.append(InputProblem(str(file), cause))
    contents.problems += _differences(expected, contents.files)
    return contents


def _manifests(path: Path) -> Iterator[tuple[Path, Manifest]]:
    """Yield (directory, manifest) for each manifest under the path, or else for the nearest manifest above it."""
    found = _files(path, FILE_NAME) if path.is_dir() else []
    above = (folder / FILE_NAME for folder in path.parents[:_LEVELS_BELOW_MANIFEST])
    for file in found or [one for one in above if one.is_file()][:1]:
        yield file.parent, read_manifest(file)


def _files(path: Path, pattern: str) -> list[Path]:
    return sorted(file for file in path.rglob(pattern) if file.is_file()) if path.is_dir() else [path]


def _is_exported_parquet(path: Path) -> bool:
    try:
        open_parquet(path)
    except NotAsExported:
        return False
    return True


def _add_parquet(contents: Contents, path: Path) -> None:
    try:
        file = open_parquet(path)
    except NotAsExported as error:
        contents.problems.append(
            InputProblem(str(path), f"skipped because {error}. Import it separately: {_command(path)}")
        )
        return
    contents.files.append(file)
    contents.policies.setdefault(file.database, {}).setdefault(file.policy.name, file.policy)
    if file.policy.is_default:
        contents.defaults.setdefault(file.database, file.policy)


def _add_csv(
    contents: Contents, path: Path, manifest: Manifest, policy: ExportedPolicy, measurement: ExportedMeasurement
) -> bool:
    """Add a CSV file to ``contents``, or record why it is skipped. Return True if it was added."""
    try:
        contents.files.append(open_csv(path, manifest, policy, measurement))
    except NotAsExported as error:
        tags = ",".join(column.name for column in measurement.columns if column.role == "tag")
        flags = ["-policy", policy.name, "-measurement", measurement.name, *(("-tags", tags) if tags else ())]
        command = _command(path, manifest.database, *flags)
        contents.problems.append(InputProblem(str(path), f"skipped because {error}. Import it separately: {command}"))
        return False
    return True


def _command(path: Path, database: str = "NAME", *flags: str) -> str:
    return shlex.join(["dsdb", "import", "-database", database, *flags, str(path)])


def _differences(
    expected: list[tuple[Path, ExportedMeasurement]], files: list[ExportedFile]
) -> Iterator[InputProblem | Note]:
    """Report each measurement whose files contain a different number of points than were exported."""
    found = dict.fromkeys((place for place, _ in expected), 0)
    for file in files:
        for place in (file.path, file.path.parent.parent):
            if place in found:
                found[place] += file.points
    for place, measurement in expected:
        text = (
            f"{place} has {counted(found[place], 'point')}, but the manifest lists {measurement.points:,}. Unless you "
            "changed the files on purpose, copy the export again."
        )
        if found[place] < measurement.points:
            yield InputProblem("missing points", text)
        elif found[place] > measurement.points:
            yield Note(f"Warning: {text}")
