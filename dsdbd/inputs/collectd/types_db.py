"""Parses collectd's ``types.db``, which provides names for the values that packets identify only by position."""

from __future__ import annotations

import re
from typing import TYPE_CHECKING

import structlog

from dsdbd.errors import ConfigError

if TYPE_CHECKING:
    from collections.abc import Mapping
    from pathlib import Path

log = structlog.get_logger("input")
_SOURCE = re.compile(r"([^\s:,]+):(?:GAUGE|COUNTER|DERIVE|ABSOLUTE):[^\s:,]+:[^\s:,]+", re.IGNORECASE)
_ADVICE = "copy types.db from a host that has collectd installed, and set typesdb in [[collectd]] to its path"


def read_types(path: Path | None) -> Mapping[str, tuple[str, ...]]:
    """Return the value names of each type, from a file or from all files in a directory. Later files win.

    As in InfluxDB, files in a directory that are not in ``types.db`` format are skipped, because collectd's own
    directory also contains other files. Raises ConfigError.
    """
    if path is None:
        raise ConfigError(f"typesdb in [[collectd]] is empty, so values cannot be named: {_ADVICE}")
    types: dict[str, tuple[str, ...]] = {}
    try:
        if not path.is_dir():
            return parse_types(path.read_bytes())
        for file in sorted(found for found in path.rglob("*") if found.is_file()):
            try:
                types |= parse_types(file.read_bytes())
            except ValueError as error:
                log.info("file is no table of collectd's types", file=str(file), reason=str(error))
    except OSError as error:
        raise ConfigError(f"cannot read the collectd types file {path}: {error.strerror}; {_ADVICE}") from error
    except ValueError as error:
        raise ConfigError(f"{path} is not a valid collectd types file: {error}; {_ADVICE}") from error
    if not types:
        raise ConfigError(f"{path} does not contain a valid collectd types file; {_ADVICE}")
    return types


def parse_types(table: bytes) -> dict[str, tuple[str, ...]]:
    """Parse ``types.db`` content into the value names of each type. Raises ValueError for an invalid line."""
    types = {}
    for number, line in enumerate(table.decode().splitlines(), 1):
        name, *sources = line.partition("#")[0].replace(",", " ").split() or [""]
        if name:
            found = [_SOURCE.fullmatch(source) for source in sources]
            if not all(found) or not found:
                raise ValueError(f"line {number} is not a type definition")
            types[name] = tuple(match[1] for match in found if match is not None)
    return types
