"""Entry point of `dsdb report` and `dsdb doctor`: parses the flags, runs the command, prints its result and errors."""

from __future__ import annotations

import io
import os
import sys
from typing import TYPE_CHECKING

from dsdb_cli.errors import run_program
from dsdb_cli.process_list import hide_passwords
from dsdb_cli.terminal import shown_lines
from dsdb_tools.diagnosis.doctor.examination import examine
from dsdb_tools.diagnosis.doctor.findings import Urgency, documents, finding_lines, ordered
from dsdb_tools.diagnosis.flags import DOCTOR_USAGE, REPORT_USAGE, parse_doctor, parse_report
from dsdb_tools.diagnosis.report.gathering import write_report
from dsdbd.diagnostics.node_files import json_text

if TYPE_CHECKING:
    from collections.abc import Mapping, Sequence

EXIT_ATTENTION, EXIT_INVALID_CONFIG = 1, 2


def main(args: Sequence[str]) -> int:
    """Run the command line with this process's environment, and return the exit code."""
    hide_passwords()
    for stream in (sys.stdout, sys.stderr):
        if isinstance(stream, io.TextIOWrapper):
            # The terminal's encoding may not include the arrow that precedes advice.
            stream.reconfigure(errors="backslashreplace")
    return run(args, os.environ)


def run(args: Sequence[str], environ: Mapping[str, str]) -> int:
    """Run ``report`` or ``doctor``. The exit code is 1 on error, and 2 for an invalid command line."""
    program, args = args[0], args[1:]
    command = _report if program == "report" else _doctor
    return run_program(program, lambda: command(args, environ))


def _report(args: Sequence[str], environ: Mapping[str, str]) -> int:
    options = parse_report(args, environ)
    if options is None:
        sys.stdout.write(REPORT_USAGE)
        return 0
    contents = write_report(options, environ)
    sys.stdout.write(shown_lines(f"{contents}\nwritten to {options.path}; review it before you share it\n"))
    return 0


def _doctor(args: Sequence[str], environ: Mapping[str, str]) -> int:
    options = parse_doctor(args)
    if options is None:
        sys.stdout.write(DOCTOR_USAGE)
        return 0
    found, is_configured = examine(options, environ)
    findings = ordered(found)
    if options.output_format == "json":
        sys.stdout.write(json_text(documents(findings)))
    else:
        sys.stdout.write("".join(f"{shown_lines(line)}\n" for line in finding_lines(findings)))
    if not is_configured:
        return EXIT_INVALID_CONFIG
    return 0 if findings[0].urgency is Urgency.PASS else EXIT_ATTENTION
