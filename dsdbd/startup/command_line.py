"""Parses the daemon's command line into an immutable ``Invocation``, without starting anything.

Flags follow Go's conventions, which InfluxDB's service files and guides use: ``-x v``, ``-x=v`` and ``--x v`` are
equivalent, the last occurrence wins, and an empty value is treated as not given.
"""

from __future__ import annotations

import re
from collections.abc import Mapping, MutableMapping, Sequence
from enum import StrEnum
from pathlib import Path

import msgspec

from dsdbd.config import PACKAGED_BASE, Flags, load_config, render_config
from dsdbd.config.processes import process_count
from dsdbd.errors import UsageError
from dsdbd.system.installation.config_discovery import config_path, discover
from dsdbd.text.flags import FlagError, InvalidValue, Kind, UnknownFlag, split_flags
from dsdbd.version import VERSION

HELP = """\
dsdbd is the daemon of DSDB, a clustered time series database.

usage: dsdbd [command] [flags]

commands:
  run         start this node (the default command)
  config      print the effective configuration as a TOML file
  recover     let this stopped node continue alone after most meta nodes are permanently lost
  detach      turn a stopped copy of a node into an independent cluster, for example for staging
  backup      back up a running cluster to a directory; see dsdbd backup -h
  restore     restore a backup into a running cluster; see dsdbd restore -h
  report      collect diagnostics into an archive for a bug report; see dsdbd report -h
  doctor      check this host and its node for problems; see dsdbd doctor -h
  version     print the version
  help        print this help

flags for run, config, recover and detach:
  -config FILE     read the settings from FILE; for root, the default is the service's /etc/dsdb/dsdb.conf
  -join ADDRESSES  join the cluster through these members: a comma-separated list of host:8091
  -invitation TOKEN
                   the token from dsdb node invite, with which a new node obtains the cluster secret
  -hostname NAME   host name that other nodes use to reach this node
  -cluster FILE    form or join the cluster that FILE describes; -hostname selects this host's entry

flags for run:
  -pidfile FILE    write the process ID to FILE
  -accept-lost-data NUMBER
                   start without the points that were on a lost disk; the startup error shows the NUMBER

flags for recover and detach:
  -yes             proceed without confirmation; by default, print the plan and prompt if run in a terminal

flags for config:
  -packaged        print the configuration that the packages install, with directories under /var/lib/dsdb

A flag may start with one or two hyphens. Its value is the next argument, or follows "=".
Environment variables such as DSDB_META_DIR override the file, and flags override both.
"""

_USAGE = "Run 'dsdbd help' for usage"
_BRACKETS = "square brackets only mark optional parts in the documentation; remove them"


class Command(StrEnum):
    """A ``dsdbd`` subcommand."""

    RUN = "run"
    CONFIG = "config"
    RECOVER = "recover"
    DETACH = "detach"
    VERSION = "version"
    HELP = "help"


_NODE_FLAGS = dict.fromkeys(("config", "join", "invitation", "hostname", "cluster"), Kind.TEXT)
FLAGS: Mapping[Command, Mapping[str, Kind]] = {
    Command.RUN: {**_NODE_FLAGS, "pidfile": Kind.TEXT, "accept-lost-data": Kind.TEXT},
    Command.CONFIG: {**_NODE_FLAGS, "packaged": Kind.SWITCH},
    Command.RECOVER: {**_NODE_FLAGS, "yes": Kind.SWITCH},
    Command.DETACH: {**_NODE_FLAGS, "yes": Kind.SWITCH},
    Command.VERSION: {},
    Command.HELP: {},
}


class Invocation(msgspec.Struct, frozen=True):
    """A parsed command line."""

    command: Command
    config_path: Path | None = None
    flags: Flags = msgspec.field(default_factory=Flags)
    pidfile: Path | None = None
    packaged: bool = False
    yes: bool = False
    accept_lost_data: str = ""
    has_empty_join: bool = False
    """Whether ``-join`` or ``-cluster`` was given without a value, which usually comes from an unset shell variable."""
    is_config_discovered: bool = False
    """Whether ``config_path`` was taken from the installed system service instead of being specified by the caller."""


def parse(argv: Sequence[str]) -> Invocation:
    """Parse the arguments that follow the program name. Raises UsageError."""
    args = list(argv)
    command = Command.RUN
    if args and not args[0].startswith("-"):
        word = args.pop(0)
        if word not in set(Command):
            raise _unexpected(f'unknown command "{word}"', word)
        command = Command(word)
    elif args and args[0] in ("-version", "--version"):
        args.pop(0)
        command = Command.VERSION
    if command is Command.HELP:
        return Invocation(command)
    try:
        parsed = split_flags(FLAGS[command], args)
    except UnknownFlag as error:
        if error.name in ("h", "help"):  # The arguments after a request for help are not checked.
            return Invocation(Command.HELP)
        if error.name[:1] in ("", "-"):
            raise UsageError(f"bad flag syntax: {error.word}\n{_USAGE}") from error
        raise _unexpected(f"unknown flag -{error.name} for {command}", error.name) from error
    except InvalidValue as error:
        raise UsageError(
            f'invalid boolean value "{error.value}" for -{error.name}; use true or false\n{_USAGE}'
        ) from error
    except FlagError as error:
        raise UsageError(f"{error}\n{_USAGE}") from error
    if parsed.rest:
        raise _unexpected(f'unexpected argument "{parsed.rest[0]}" for {command}', parsed.rest[0])
    return Invocation(
        command,
        config_path=_path(parsed.text("config")),
        flags=Flags(**{name: parsed.text(name) for name in Flags.__struct_fields__}),
        pidfile=_path(parsed.text("pidfile")),
        packaged=parsed.switch("packaged"),
        yes=parsed.switch("yes"),
        accept_lost_data=parsed.text("accept-lost-data"),
        has_empty_join=any(
            not parsed.text(name).strip("\"', \t") for name in ("join", "cluster") if name in parsed.values
        ),
    )


def with_discovered_config(invocation: Invocation, environ: MutableMapping[str, str]) -> Invocation:
    """Apply the packaged service's configuration file and flags to the invocation, and return the result.

    The service's environment variables are added to ``environ``. Raises ConfigError.
    """
    if invocation.command in (Command.VERSION, Command.HELP) or invocation.packaged:
        return invocation
    sources = discover(invocation.config_path, environ, for_start=invocation.command in (Command.RUN, Command.CONFIG))
    is_discovered = sources.path is not None and config_path(invocation.config_path, environ) is None
    environ.update(sources.variables)
    flags = invocation.flags.completed(sources.flags)
    return msgspec.structs.replace(
        invocation, config_path=sources.path, flags=flags, is_config_discovered=is_discovered
    )


def _unexpected(message: str, word: str) -> UsageError:
    hint = f"; {_BRACKETS}" if "[" in word or "]" in word else ""
    return UsageError(f"{message}{hint}\n{_USAGE}")


def _path(text: str) -> Path | None:
    return Path(text) if text else None


def run_config(invocation: Invocation, environ: Mapping[str, str]) -> tuple[str, str]:
    """Return the output of ``dsdbd config``: the effective configuration and its warnings. Raises ConfigError."""
    base = PACKAGED_BASE if invocation.packaged else None
    config = load_config(invocation.config_path, environ, invocation.flags, base=base)
    process_count(config)
    warnings = (f"{event}: {', '.join(filter(None, values.values()))}\n" for event, values in config.warnings)
    return render_config(config), "".join(warnings)


def version_text(branch: str = "", commit: str = "") -> str:
    """Return the output of ``dsdbd version``, with the branch and commit if they are known."""
    source = f" (git: {branch} {commit})" if branch and commit else ""
    return f"DSDB v{VERSION}{source}"


def source_state(root: Path) -> tuple[str, str]:
    """Return the branch and commit of the Git checkout at ``root``, or two empty strings if they cannot be read."""
    try:
        head = (root / ".git" / "HEAD").read_text(encoding="ascii").strip()
        if not head.startswith("ref: "):
            return ("detached", head) if re.fullmatch(r"[0-9a-f]{40,64}", head) else ("", "")
        reference = head.removeprefix("ref: ")
        return reference.removeprefix("refs/heads/"), _commit_of(root / ".git", reference)
    except (OSError, ValueError):
        return "", ""


def _commit_of(git: Path, reference: str) -> str:
    loose = git / reference
    if loose.is_file():
        return loose.read_text(encoding="ascii").strip()
    for line in (git / "packed-refs").read_text(encoding="utf-8").splitlines():
        commit, _, name = line.partition(" ")
        if name == reference:
            return commit
    return ""
