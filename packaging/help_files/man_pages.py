"""Renders the man pages from the help texts."""

from __future__ import annotations

import re
from collections.abc import Mapping

from commands import DSDB, DSDBD, Command
from help_text import blocks

from dsdb_cli.shell import help_texts, history

_MANUAL = "The Debian package installs the full manual in /usr/share/doc/dsdb/docs."


def dsdb_page() -> str:
    """Return dsdb(1)."""
    sections = {
        "INTERACTIVE SHELL": re.sub(r"(?<=[A-Z>]) {2,}(?=[A-Z]{4})", "\n  ", help_texts.HELP),
        **{f"DSDB {command.name.upper()}": command.usage for command in DSDB.subcommands if command.usage},
        "FILES": f"  ~/{history.FILE_NAME}  command history of the shell, without lines that contain passwords",
        "SEE ALSO": f"dsdbd(8)\n\n{_MANUAL}",
    }
    return _page(DSDB, 1, sections)


def dsdbd_page() -> str:
    """Return dsdbd(8)."""
    sections = {
        "SIGNALS": "  SIGTERM, SIGINT  shut down the node\n  SIGHUP  reload the configuration",
        "FILES": "  /etc/dsdb/dsdb.conf  configuration of the service\n  /var/lib/dsdb  data of the service",
        "SEE ALSO": f"dsdb(1) describes the flags of backup, restore, report and doctor.\n\n{_MANUAL}",
    }
    return _page(DSDBD, 8, sections)


def _page(program: Command, number: int, sections: Mapping[str, str]) -> str:
    lines = [f'.TH {program.name.upper()} {number} "" DSDB "DSDB Manual"', ".nh", ".ad l"]
    lines += [".SH NAME", f"{program.name} \\- {program.summary}"]
    lines += [".SH SYNOPSIS", f".B {program.name}", r"[\fIcommand\fR] [\fIflags\fR]"]
    for title, text in {"DESCRIPTION": program.usage, **sections}.items():
        lines.append(f".SH {title}")
        for block in blocks(text):
            if block.term and block.text:
                lines += [".TP", rf"\fB{_escaped(block.term)}\fR", _escaped(block.text)]
            elif block.term:
                lines += [".PP", rf"\fB{_escaped(block.term)}\fR"]
            elif block.text.endswith(":") and ". " not in block.text:
                lines.append(f".SS {_escaped(block.text[0].upper() + block.text[1:-1])}")
            else:
                lines += [".PP", _escaped(block.text)]
    return "\n".join(lines) + "\n"


def _escaped(text: str) -> str:
    """Escape text for roff, so that flags and examples can be copied from the rendered page."""
    escapes = {"\\": r"\e", "-": r"\-", "'": r"\(aq", '"': r"\(dq", "~": r"\(ti", "…": "..."}
    text = "".join(escapes.get(character, character) for character in text)
    return rf"\&{text}" if text.startswith(".") else text
