"""The entry point of `dsdb import` for the directories of a node. The CLI runs it as `dsdbd import`."""

from __future__ import annotations

import contextlib
import os
import signal
import sys
from datetime import UTC, datetime
from typing import TYPE_CHECKING

from dsdb_cli.commands.import_data import USAGE
from dsdb_cli.commands.import_options import parse_import
from dsdb_cli.errors import ShellError, run_program
from dsdb_cli.output.table import counted
from dsdb_cli.process_list import hide_passwords
from dsdb_cli.terminal import shown_lines
from dsdb_tools.backup.client import BackupClient
from dsdb_tools.offline.conflicts import without_conflicts
from dsdb_tools.offline.directories import find_nodes
from dsdb_tools.offline.findings import Findings
from dsdb_tools.offline.importer import Importer, describe_counts
from dsdb_tools.offline.survey import find_shards, shards_of_other_nodes, survey
from dsdbd.meta.refusals import named_shards

if TYPE_CHECKING:
    from collections.abc import Mapping, Sequence
    from pathlib import Path

    from dsdb_cli.commands.import_options import ImportOptions
    from dsdb_tools.offline.directories import NodeFiles
    from dsdb_tools.offline.survey import SourceShard


def main(arguments: Sequence[str]) -> int:
    """Run the import with the given arguments. SIGTERM is handled like Ctrl-C, so temporary files are removed."""
    hide_passwords()
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    return run(arguments, os.environ)


def run(arguments: Sequence[str], environ: Mapping[str, str]) -> int:
    """Run the import and return its exit status.

    The status is 0 on success, 1 if any data was not read or not stored, and 2 for an invalid command line.
    """
    return run_program("import", lambda: _run(parse_import(arguments, environ)))


def _run(options: ImportOptions) -> int:
    if options.show_help:
        sys.stdout.write(USAGE)
        return 0
    findings = Findings(_show)
    nodes = find_nodes(options.locations, options.node.wal_dir, options.node.meta_dir, findings)
    with contextlib.ExitStack() as stack:
        importer = None
        if not options.dry_run:
            # Connect first: reading the directories can take long.
            client = stack.enter_context(contextlib.closing(BackupClient(options.server, _show)))
            importer = Importer(client, options, findings)
        files = _file_sizes(nodes)
        for node in nodes:
            _show(f"Reading {node.selected} (WAL: {node.wal or 'none'}, metadata: {'yes' if node.metadata else 'no'})")
        shards = _select(nodes, options, findings, importer)
        if importer is None:
            outcome = _list(shards)
        else:
            _import(importer, shards)
            outcome = describe_counts(importer.counts)
        for database, ids in shards_of_other_nodes(nodes, shards, options).items():
            # If the cluster already had the database, the import only adds to it.
            is_new = importer is not None and not importer.had_database(options.node.new_database or database)
            (findings.problem if is_new else findings.note)(
                f"{database} is incomplete in these directories, because only other nodes have {named_shards(ids)}. "
                "Import the directories of all data nodes with one command"
            )
        if _file_sizes(nodes) != files:
            findings.problem(
                "the files changed during the import; stop the daemon that uses them and run the import again"
            )
    problems = (
        f" The import is incomplete because of {counted(findings.problems, 'error')}." if findings.problems else ""
    )
    _show(f"Total: {outcome}.{problems}")
    return 1 if findings.problems else 0


def _select(
    nodes: Sequence[NodeFiles], options: ImportOptions, findings: Findings, importer: Importer | None
) -> list[SourceShard]:
    found = find_shards(nodes, options, findings)
    shards = without_conflicts(survey(found, options, findings), importer, findings, force=options.node.force)
    if not shards:
        policies = ", ".join(sorted({f"{shard.database}.{shard.policy}" for shard in found})) or "none"
        raise ShellError(f"found no points to import; retention policies in the directory: {policies}")
    if any(shard.node.metadata is None for shard in shards):
        findings.note(
            "Without the metadata, the import cannot detect databases, retention policies and shards that were "
            "dropped shortly before the node stopped, and cannot copy their options, such as a replica label. Dropped "
            "points are imported too, and replace any points with the same series and time that were written earlier."
        )
    for state in {node.cluster_id: node.metadata for node in nodes if node.metadata}.values():
        read = sum(node.cluster_id == state.cluster_id for node in nodes)
        if read < len(state.data_nodes):
            findings.note(
                f"The directories are those of {read} of {len(state.data_nodes)} data nodes. Points that only the "
                "other nodes held are not imported."
            )
    return shards


def _import(importer: Importer, shards: Sequence[SourceShard]) -> None:
    try:
        importer.run(shards)
    except BaseException:
        if importer.has_written:
            _show(
                "The import is incomplete. The rows stored so far are kept; rerun the same command to import the rest."
            )
        raise


def _list(shards: Sequence[SourceShard]) -> str:
    for shard in shards:
        _show(f"{shard.label}: {counted(shard.rows, 'row')} from {_time(shard.min_ns)} to {_time(shard.max_ns)}")
    return f"{counted(sum(shard.rows for shard in shards), 'row')} can be imported. Nothing was written"


def _file_sizes(nodes: Sequence[NodeFiles]) -> dict[Path, int]:
    """Return the WAL file sizes, which are used to detect a daemon that started after the lock check."""
    paths = (path for node in nodes if node.wal for path in node.wal.glob("*.wal"))
    return {path: path.stat().st_size for path in paths if path.exists()}


def _time(time_ns: int) -> str:
    return datetime.fromtimestamp(time_ns // 10**9, UTC).strftime("%Y-%m-%dT%H:%M:%SZ")


def _show(line: str) -> None:
    sys.stderr.write(f"{shown_lines(line)}\n")
    sys.stderr.flush()
