"""The manifest of an exported database: its retention policies, and the column types that CSV cannot record."""

from __future__ import annotations

from pathlib import Path
from typing import Annotated, Literal

import msgspec
import pyarrow as pa

from dsdb_cli.importing.source import SourceError
from dsdb_cli.shell.command_parser import quote_identifier
from dsdbd.decoding import json_decoder
from dsdbd.model.database_options import NO_OPTIONS, DatabaseOptions

FILE_NAME = "_dsdb_export.json"
"""The name of the file that describes an exported database, in that database's directory.

The name starts with ``_``, so that tools that read Parquet directories ignore the file.
"""
DERIVED = "__derived__"
"""The key of a histogram's last column. It lists the fields of a row that are not stored, separated by spaces."""
ARROW_TYPES = {"float": pa.float64(), "integer": pa.int64(), "string": pa.string(), "boolean": pa.bool_()}
POLICY_OPTIONS = (
    r"DURATION \w+ REPLICATION \d+ SHARD DURATION ([\w.]+)(?: CONSISTENCY \w+)?(?: READ CONSISTENCY \w+)?"
    r'(?: PARTITION (?:OFF|BY \w+|BY "(?:\\.|[^"\\\n])+"))?(?: SHARDS \d+)?'
)


class ExportedColumn(msgspec.Struct, frozen=True):
    """A tag or field column. ``name`` is its name in the file, ``key`` its name in the database."""

    name: str
    role: Literal["tag", "field"]
    key: str
    type: Literal["float", "integer", "string", "boolean"]


class ExportedMeasurement(msgspec.Struct, frozen=True):
    """An exported measurement. ``path`` is its CSV file or Parquet directory, relative to the manifest."""

    name: str
    path: str
    points: int
    columns: tuple[ExportedColumn, ...]


class Period(msgspec.Struct, frozen=True):
    """A period of an exported retention policy, from ``start_ns`` until the next period, with one shard duration.

    An import uses that duration to recreate the period's shard groups with their original boundaries.
    """

    start_ns: int
    shard_duration_ns: int


class ExportedPolicy(msgspec.Struct, frozen=True):
    """A retention policy in the manifest of an export.

    ``options`` are the clauses of CREATE RETENTION POLICY. ``periods`` lists the shard durations that an import needs
    to recreate the shard groups. It is empty unless a field changed its type and some shard groups do not match the
    current shard duration.
    """

    name: str
    options: Annotated[str, msgspec.Meta(pattern=rf"\A{POLICY_OPTIONS}\Z")]
    is_default: bool
    periods: tuple[Period, ...] = ()
    directory: str = ""
    measurements: tuple[ExportedMeasurement, ...] = ()


class Manifest(msgspec.Struct, frozen=True):
    """The description of an exported database. ``escaped`` is true if its strings are escaped for spreadsheets."""

    version: Literal[1]
    format: Literal["csv", "parquet"]
    database: str
    escaped: bool
    policies: tuple[ExportedPolicy, ...]
    options: DatabaseOptions = NO_OPTIONS


def read_manifest(path: Path) -> Manifest:
    """Read the manifest of an exported database. Raise SourceError if it is unreadable or corrupt."""
    try:
        return json_decoder(Manifest).decode(path.read_bytes())
    except OSError as error:
        raise SourceError(f"Cannot read {path}: {error.strerror or error}") from error
    except msgspec.MsgspecError as error:
        raise SourceError(
            f"{path} is corrupt or was written by a later version of DSDB: {error}. Copy the manifest again, or "
            "rename it to import the data files without a manifest."
        ) from error


def create_statement(database: str, policy: str, options: str, *, is_default: bool) -> str:
    """Return the statement that creates a retention policy, and also its database if ``is_default`` is true."""
    if is_default:
        return f"CREATE DATABASE {quote_identifier(database)} WITH {options} NAME {quote_identifier(policy)}"
    return f"CREATE RETENTION POLICY {quote_identifier(policy)} ON {quote_identifier(database)} {options}"
