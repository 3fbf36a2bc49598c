"""Imports a file that was uploaded to a node, in a process that cannot open the node's own files.

The node's ``/import`` route starts it in a directory that contains only that file.
"""

from __future__ import annotations

import json
import os
import sys
from pathlib import Path
from typing import TYPE_CHECKING

from dsdb_cli.errors import ShellError, UsageError
from dsdbd.system.process import confinement

if TYPE_CHECKING:
    from collections.abc import Mapping

    from dsdb_cli.importing.options import SourceOptions

_GENERAL_FLAGS = ("database", "policy", "measurement", "tags", "precision", "since", "to", "consistency", "dry-run")


def main(arguments: list[str]) -> int:
    """Import the file that a JSON argument describes, print the report, and return the exit status."""
    job = json.loads(arguments[0])
    confinement.make_expendable(job["parent"])
    code = [Path(sys.prefix), *Path(__file__).parents[1].glob("dsdb*")]
    # Do this before the imports, because the restriction does not apply to threads that are already running.
    confinement.hide_files(list(map(Path, job["hidden"])), readable=code, writable=[Path.cwd().parent])
    try:
        return _import(job["socket"], job["name"], job["flags"])
    except ShellError as error:
        sys.stderr.write(f"{error.message}\n")
        return error.exit_code


def _import(socket: str, name: str, flags: Mapping[str, str]) -> int:
    from dsdb_cli.commands.import_data import run_import
    from dsdb_cli.commands.import_options import parse_import
    from dsdb_cli.commands.table_options import TABLE_FLAGS

    for flag in flags:
        if flag not in (*_GENERAL_FLAGS, *TABLE_FLAGS) or flag == "file-tag":
            raise UsageError(f'an upload does not accept the flag "{flag}"; use dsdb import for other flags')
    arguments = [f"-host={socket}", *(f"-{flag}={value}" for flag, value in flags.items()), name]
    _require_plain_points(name, parse_import(arguments, os.environ).source)
    return run_import(arguments, os.environ)


def _require_plain_points(name: str, options: SourceOptions) -> None:
    """Raise ShellError for a source that could refer to other files, or run statements as the administrator."""
    from dsdb_cli.importing.kinds import examine, open_single
    from dsdb_cli.importing.line_file import LineFile
    from dsdb_cli.importing.source import Definition
    from dsdb_cli.importing.tables.table_source import TableSource

    found = examine(name)
    source = open_single(found, options)
    if isinstance(source, LineFile):
        if any(isinstance(item, Definition) for item in source.read()):
            raise ShellError(
                f"{name} contains statements, which an upload does not run. Review them, and then import the file "
                "with dsdb import."
            )
    elif not isinstance(source, TableSource) and (source is not None or found.is_archive):
        raise ShellError(f"{name} is neither one table nor line protocol. Import it with dsdb import.")
