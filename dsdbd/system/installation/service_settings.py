"""Reads /etc/default/dsdb and detects settings that were not passed on to the daemon.

The shell and systemd parse the file differently, so a line that one treats as an assignment may be run as a command or
ignored by the other. If ``-join`` is lost, the node starts its own cluster; if a setting is lost, the node may accept
any client.
"""

from __future__ import annotations

import re
import shlex
from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from pathlib import Path
from string import Template

from dsdbd.errors import ConfigError
from dsdbd.text.typed_text import COMMENT_LINES, TextError, decode_text, plain_text

FILE_VARIABLE = "DSDB_DEFAULTS"
"""The environment variable that holds the path of the service's settings file. It is empty outside a service."""
_OPTIONS = ("INFLUXD_OPTS", "DSDB_OPTS", "DSDBD_OPTS")
_ASSIGNMENT = re.compile(r"(?:export\s+)?(\w+)\s*=\s*(.*)")
_QUOTED = re.compile(r"""(["'])(.*?)\1""")
_FLAG = re.compile(r"--?[a-z]")
_FLAG_WITH_VALUE = re.compile(r"(?<!\S)--?([a-z][a-z-]*)(?:=|\s+)(?!-)(\S+)")
_CLUSTER_FLAGS = ("cluster", "hostname")
_ONE_START_FLAGS = ("invitation", "accept-lost-data")
_SHELL_SYNTAX = re.compile(r"[$`]")


@dataclass(frozen=True)
class ServiceSettings:
    """The assignments in the settings file of a service."""

    variables: Mapping[str, str]
    replaced_options: Mapping[str, str]
    """The last overridden value containing ``-cluster``, for each flags variable such as ``DSDBD_OPTS``.

    A value is overridden if a later line of the settings file assigns the same variable.
    """

    @property
    def flags(self) -> dict[str, str]:
        """The daemon's flags by name."""
        return self.replaced_cluster_flags | _flags(" ".join(self.variables.get(name, "") for name in _OPTIONS))

    @property
    def replaced_cluster_flags(self) -> dict[str, str]:
        """The ``-cluster`` and ``-hostname`` flags from lines of /etc/default/dsdb that a later line overrides.

        They remain in effect, so that appending a line with a one-time flag does not change the node's addresses.
        """
        flags = _flags(" ".join(self.replaced_options.values()))
        return {name: value for name, value in flags.items() if name in _CLUSTER_FLAGS}

    @property
    def daemon_variables(self) -> dict[str, str]:
        """The environment variables that configure the daemon or its S3 client."""
        return {
            name: value
            for name, value in self.variables.items()
            if name.startswith(("DSDB_", "INFLUXDB_", "AWS_")) and name not in (*_OPTIONS, FILE_VARIABLE)
        }


def read_service_settings(path: Path) -> ServiceSettings:
    """Read a settings file, treating a missing file as empty. Raises ConfigError if the file cannot be read."""
    try:
        lines = decode_text(path.read_bytes(), comments=COMMENT_LINES).splitlines()
    except FileNotFoundError:
        lines = []
    except PermissionError:
        raise ConfigError(f"{path}: this user cannot read the service's settings; run the command with sudo") from None
    except TextError as error:
        raise ConfigError(f"{path}:{error.line}: {error.cause}") from None
    except OSError as error:
        raise ConfigError(f"{path}: cannot be read: {error.strerror}") from None
    variables: dict[str, str] = {}
    replaced: dict[str, str] = {}
    for match in filter(None, (_ASSIGNMENT.match(line.strip()) for line in lines)):
        name = match[1]
        try:
            value = "".join(shlex.split(re.sub(r"\s#[^\"']*$", "", match[2]))[:1])
        except ValueError:
            continue  # an unclosed quote, which ``lost_settings`` reports at startup
        if not match[2].startswith("'"):
            value = Template(value).safe_substitute({name: ""} | variables)
        if name in _OPTIONS and not value:
            replaced.pop(name, None)  # an empty value clears the options on purpose
        elif name in _OPTIONS and "cluster" in _flags(variables.get(name, "")):
            replaced[name] = variables[name]
        variables[name] = value
    return ServiceSettings(variables, replaced)


def _flags(options: str) -> dict[str, str]:
    """Parse the daemon flags in a variable such as ``DSDBD_OPTS``, omitting values that need shell expansion."""
    return {name: value for name, value in _FLAG_WITH_VALUE.findall(options) if not _SHELL_SYNTAX.search(value)}


def _loses_options(earlier: str, later: str) -> bool:
    """Return True if reassigning a variable such as ``DSDBD_OPTS`` drops a daemon flag that is still needed."""
    flags = _flags(earlier)
    retained = _CLUSTER_FLAGS if "cluster" in flags else ()
    # A new invitation replaces a used or expired invitation and the accompanying ``-join`` flag.
    renewed = ("join",) if "invitation" in flags and "join" in _flags(later) else ()
    return earlier != later and not (flags and flags.keys() <= {*retained, *renewed, *_ONE_START_FLAGS})


def lost_settings(environ: Mapping[str, str]) -> Iterator[str]:
    """Yield a message for each flag or setting in /etc/default/dsdb that did not reach the daemon intact.

    The file is compared with the daemon's environment, ``environ``.
    """
    path = Path(environ.get(FILE_VARIABLE) or "/dev/null")
    try:
        lines = decode_text(path.read_bytes(), comments=COMMENT_LINES).split("\n")
    except TextError as error:
        yield f"{path}:{error.line}: {error.cause}"
        return
    except OSError:
        return
    given: dict[str, tuple[int, str]] = {}
    for number, line in enumerate(lines, 1):
        plain = plain_text(line).strip()
        assignment = _ASSIGNMENT.match(plain)
        if assignment is None:
            if _FLAG.match(plain):
                yield f'{path}:{number}: the option is not assigned to a variable; use {_OPTIONS[0]}="{plain}"'
            continue
        name, value = assignment[1], _value(assignment[2])
        if not value or re.search(r"[$`\\]", value):
            continue  # only the shell can evaluate this value
        if name in given and name in _OPTIONS and _loses_options(given[name][1], value):
            yield f"{path}:{given[name][0]}: {name} is overridden on line {number}; put all options on one line"
        given[name] = number, value
    for name, (number, value) in given.items():
        if name in _OPTIONS and environ.get(name, "").split() != value.split():
            yield f'{path}:{number}: {name} was not parsed as intended; use {name}="{value}"'
        elif name not in _OPTIONS and _FLAG.match(value):
            yield f'{path}:{number}: {name} is ignored; use {_OPTIONS[0]}="{value}"'
        elif name.startswith(("DSDB_", "INFLUXDB_")) and environ.get(name, "").split() != value.split():
            yield (
                f'{path}:{number}: {name} was not parsed as intended; use {name}="value", with straight quotes '
                "and without spaces around the equals sign"
            )


def _value(text: str) -> str:
    quoted = _QUOTED.match(text)
    return quoted[2] if quoted else re.sub(r"\s#.*", "", text).strip()
