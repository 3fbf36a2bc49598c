"""Entry point of `dsdb backup` and `dsdb restore`: parses the flags, runs the command, prints progress and errors."""

from __future__ import annotations

import os
import signal
import sys
import time
from pathlib import Path
from typing import TYPE_CHECKING

from dsdb_cli.errors import run_program
from dsdb_cli.terminal import shown_lines
from dsdb_tools.backup.client import BackupClient
from dsdb_tools.backup.create import Backup
from dsdb_tools.backup.flags import BACKUP_USAGE, RESTORE_USAGE, parse_backup, parse_restore
from dsdb_tools.backup.restore import Restore
from dsdb_tools.backup.verify import list_backups, verify_backup
from dsdbd.system.disk.directories import refusal
from dsdbd.system.installation.accounts import become_service_in

if TYPE_CHECKING:
    from collections.abc import Mapping, Sequence

_NICENESS = 10


def run(args: Sequence[str], environ: Mapping[str, str]) -> int:
    """Run ``backup`` or ``restore``. Return 0 on success, 1 on error, and 2 for an invalid command line.

    Progress is written to standard error, as in InfluxDB 1.x.
    """
    program, args = args[0], args[1:]
    command = _run_backup if program == "backup" else _run_restore
    return run_program(program, lambda: command(args, environ), "a backup file")


def _run_backup(args: Sequence[str], environ: Mapping[str, str]) -> int:
    options = parse_backup(args, environ)
    if options is None:
        sys.stdout.write(BACKUP_USAGE)
        return 0
    # If root added files to the backup directory, scheduled backups would be unable to read them.
    become_service_in(options.destination)
    client = BackupClient(options.server, _report)
    try:
        Backup(options, client, _report).run()
    except OSError as error:
        explained = refusal(error, [Path(options.destination)])
        if explained is None:
            raise
        raise explained from error
    finally:
        client.close()
    return 0


def _run_restore(args: Sequence[str], environ: Mapping[str, str]) -> int:
    options = parse_restore(args, environ)
    if options is None:
        sys.stdout.write(RESTORE_USAGE)
        return 0
    become_service_in(options.destination)
    if options.lists:
        list_backups(options, _print)
        return 0
    if options.verifies:
        verify_backup(options, _report)
        return 0
    client = BackupClient(options.server, _report)
    try:
        Restore(options, client, _report).run()
    finally:
        client.close()
    return 0


def _print(line: str) -> None:
    sys.stdout.write(f"{shown_lines(line)}\n")


def _report(line: str) -> None:
    sys.stderr.write(f"{time.strftime('%Y/%m/%d %H:%M:%S')} {shown_lines(line)}\n")
    sys.stderr.flush()


def main(args: Sequence[str]) -> int:
    """Run the command line with this process's environment, and return the exit code.

    The process lowers its priority, because verification uses a whole core and a node may run on the same host. SIGTERM
    is handled like Ctrl-C: the backup removes its partial files and releases its lock.
    """
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    os.nice(_NICENESS)
    return run(args, os.environ)
