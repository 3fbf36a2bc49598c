"""Describes the commands of `dsdb` and `dsdbd`.

Flag names and types come from the parsers. Descriptions, enumerated values and file arguments come from the help texts.
"""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, replace

from help_text import blocks

from dsdb_cli import dispatch
from dsdb_cli.commands import demo, export_data, import_data, import_options, node, node_options, status, token, top
from dsdb_cli.server.options import SERVER_FLAGS
from dsdb_cli.shell import help_texts
from dsdb_cli.shell.options import SHELL_FLAGS
from dsdb_tools.backup import flags as backup
from dsdb_tools.diagnosis import flags as diagnosis
from dsdbd.startup import command_line as daemon
from dsdbd.text.flags import Kind

_PATH_PLACEHOLDERS = {"file", "path", "dir", "directory"}


@dataclass(frozen=True)
class Flag:
    """A flag, and the values that can be completed for it."""

    name: str
    description: str
    takes_value: bool
    choices: tuple[str, ...]
    takes_path: bool


@dataclass(frozen=True)
class Command:
    """A program or one of its subcommands."""

    name: str
    summary: str
    usage: str
    flags: tuple[Flag, ...]
    takes_paths: bool = False
    subcommands: tuple[Command, ...] = ()

    def walk(self, *parents: str) -> Iterator[tuple[tuple[str, ...], Command]]:
        """Yield this command and all commands below it, each with the words that select it."""
        yield (*parents, self.name), self
        for command in self.subcommands:
            yield from command.walk(*parents, self.name)


def _mentions(name: str, usage: str) -> list[tuple[str, str]]:
    """Return the value placeholder and the description from each entry or synopsis that lists a flag."""
    pattern = re.compile(rf"(?:^|, |\[)-{name}(?: '([^']*)'| ([^\s,\]]+)|(?=[,\]]|$))")
    return [(match[1] or match[2] or "", one.text) for one in blocks(usage) if (match := pattern.search(one.term))]


def _flags(kinds: Mapping[str, Kind], usage: str) -> tuple[Flag, ...]:
    """Return a command's flags, except undocumented flags, which exist only for compatibility."""
    flags = []
    for name, kind in kinds.items():
        mentions = _mentions(name, help_texts.USAGE if name in SERVER_FLAGS and name != "format" else usage)
        if not mentions:
            continue
        entries = [mention for mention in mentions if mention[1]] or mentions
        values = [value for placeholder, _ in entries for value in placeholder.split("|")]
        choices = tuple(value for value in values if value.lower() not in _PATH_PLACEHOLDERS)
        description = "output format" if name == "format" else entries[0][1].partition(";")[0]
        takes_path = len(choices) < len(values)
        flags.append(Flag(name, description, kind is not Kind.SWITCH, choices if values[1:] else (), takes_path))
    return tuple(flags)


def _summary(words: str, usage: str) -> str:
    text = next(one.text for one in blocks(usage) if f"{one.term} ".startswith(f"{words} "))
    return re.split(r";| \(dsdb", text)[0]


def _command(name: str, kinds: Mapping[str, Kind], usage: str) -> Command:
    flags = _flags(kinds, usage)
    takes_paths = re.search(rf"dsdb {name} \[flags\] [A-Z]", usage) is not None
    names = {"node": tuple(node_options.NODE_COMMANDS), "token": token.COMMANDS}.get(name, ())
    subcommands = tuple(Command(one, _summary(f"dsdb {name} {one}", usage), "", flags) for one in names)
    return Command(name, _summary(f"dsdb {name}", help_texts.USAGE), usage, flags, takes_paths, subcommands)


def _daemon_command(command: daemon.Command) -> Command:
    kinds = {**daemon.FLAGS[command], "help": Kind.SWITCH}
    summary = _summary(command.value, daemon.HELP).removesuffix(" (the default command)")
    return Command(command.value, summary, "", _flags(kinds, daemon.HELP))


_TOOLS = (
    _command("backup", backup.BACKUP_FLAGS, backup.BACKUP_USAGE),
    _command("restore", backup.RESTORE_FLAGS, backup.RESTORE_USAGE),
    _command("report", diagnosis.REPORT_FLAGS, diagnosis.REPORT_USAGE),
    _command("doctor", diagnosis.DOCTOR_FLAGS, diagnosis.DOCTOR_USAGE),
)
_RUN = _daemon_command(daemon.Command.RUN)
DSDBD = Command(
    "dsdbd",
    "daemon of DSDB, a clustered time series database",
    daemon.HELP,
    _RUN.flags,
    subcommands=(*map(_daemon_command, daemon.Command), *_TOOLS),
)
DSDB = Command(
    "dsdb",
    "shell and administrative commands of the DSDB time series database",
    help_texts.USAGE,
    (*_flags(SHELL_FLAGS, help_texts.USAGE), *(flag for flag in _RUN.flags if flag.name in dispatch.DAEMON_FLAGS)),
    subcommands=(
        _command("status", SERVER_FLAGS, status.USAGE),
        _command("top", top.FLAGS, top.USAGE),
        _command("node", node_options.NODE_FLAGS, node.USAGE),
        _command("token", token.FLAGS, token.USAGE),
        _command("import", import_options.IMPORT_FLAGS, import_data.USAGE),
        _command("export", export_data.EXPORT_FLAGS, export_data.USAGE),
        _command("demo", demo.FLAGS, demo.USAGE),
        replace(_RUN, name=dispatch.START),
        *(command for command in DSDBD.subcommands if command.name in dispatch.DAEMON_COMMANDS),
    ),
)
