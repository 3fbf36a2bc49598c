"""Runs the tool that the first argument selects."""

from __future__ import annotations

import os
import sys

from dsdb_cli.errors import EXIT_INTERRUPTED
from dsdbd.system.installation.config_discovery import bucket_variables
from dsdbd.system.process.confinement import exit_with_parent
from dsdbd.system.process.interpreter import PARENT_VARIABLE
from dsdbd.system.process.processor import guard_libraries
from dsdbd.system.process.signals import ignore_meaningless_signals


def main(arguments: list[str]) -> int:
    """Run a tool and return its exit code. Only the selected tool is imported, which keeps startup fast."""
    ignore_meaningless_signals(and_hangup=False)
    if parent := os.environ.get(PARENT_VARIABLE):
        exit_with_parent(int(parent))
    match arguments:
        case ["backup" | "restore", *_]:
            os.environ.update(bucket_variables(os.environ))
            from dsdb_tools.backup import program as backup

            return backup.main(arguments)
        case ["import", *flags]:
            from dsdb_tools.offline import program as offline

            return offline.main(flags)
        case ["upload", *job]:
            from dsdb_tools import upload

            return upload.main(job)
        case ["report" | "doctor", *_]:
            from dsdb_tools.diagnosis import program as diagnosis

            return diagnosis.main(arguments)
    sys.stderr.write("usage: dsdbd backup|restore|import|report|doctor [flags]\n")
    return 2


if __name__ == "__main__":
    guard_libraries()
    try:
        sys.exit(main(sys.argv[1:]))
    except KeyboardInterrupt:  # interrupted while the tool's modules were loading
        sys.exit(EXIT_INTERRUPTED)
