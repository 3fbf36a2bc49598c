"""Reads the variables that describe the first database and users of a cluster, as InfluxDB's container image does.

Each variable can have the prefix ``DSDB_`` or ``INFLUXDB_``. With the suffix ``_FILE``, it holds the path of a file
that contains the value.
"""

from __future__ import annotations

from collections.abc import Mapping
from pathlib import Path
from typing import NamedTuple

from dsdbd.config.schema.table import ENVIRONMENT_PREFIXES
from dsdbd.errors import ConfigError
from dsdbd.system.installation.password_file import NotAPassword, read_password_file
from dsdbd.text.typed_text import TextError, unquoted

ADMIN = "ADMIN_USER"
PASSWORD_VARIABLES = {
    ADMIN: "ADMIN_PASSWORD",
    "USER": "USER_PASSWORD",
    "WRITE_USER": "WRITE_USER_PASSWORD",
    "READ_USER": "READ_USER_PASSWORD",
}
"""Maps each variable that holds a user name to the variable that holds the password, without their prefixes."""
VARIABLES = frozenset(
    name + suffix for name in ("DB", *PASSWORD_VARIABLES, *PASSWORD_VARIABLES.values()) for suffix in ("", "_FILE")
)
_DEFAULT_ADMIN = "admin"


class InitialUser(NamedTuple):
    """A user to create. ``password`` is empty if no variable provides it."""

    name: str
    password: str


class InitialObjects(NamedTuple):
    """The database to create, or "", and the users, keyed like ``PASSWORD_VARIABLES``."""

    database: str
    users: Mapping[str, InitialUser]


def read_initial_objects(environ: Mapping[str, str]) -> InitialObjects:
    """Return the database and users that ``environ`` describes. Raises ConfigError."""
    users: dict[str, InitialUser] = {}
    for variable, password_variable in PASSWORD_VARIABLES.items():
        password = _value(environ, password_variable)
        if name := unquoted(_value(environ, variable)) or (_DEFAULT_ADMIN if password and variable == ADMIN else ""):
            if any(
                other.name == name and other.password and password not in ("", other.password)
                for other in users.values()
            ):
                raise ConfigError(
                    f'the user "{name}" is defined twice with different passwords; set DSDB_{variable} or '
                    f"INFLUXDB_{variable} to another name"
                )
            users[variable] = InitialUser(name, password)
    return InitialObjects(unquoted(_value(environ, "DB")), users)


def value_files(environ: Mapping[str, str]) -> list[Path]:
    """Return the files from which ``read_initial_objects`` may read values."""
    names = (prefix + name for prefix in ENVIRONMENT_PREFIXES for name in VARIABLES if name.endswith("_FILE"))
    return [Path(environ[name]) for name in names if environ.get(name)]


def _value(environ: Mapping[str, str], suffix: str) -> str:
    """Return a variable's value without trailing line breaks, which are a common accident in secrets."""
    for prefix in reversed(ENVIRONMENT_PREFIXES):
        name = prefix + suffix
        value, path = environ.get(name, ""), environ.get(f"{name}_FILE")
        # A file may override a user name, because the container image sets a default name.
        if path and value and suffix.endswith("PASSWORD"):
            raise ConfigError(f"both {name} and {name}_FILE are set; set only one of them")
        if path:
            return _read(f"{name}_FILE", Path(path))
        if value.encode(errors="replace").decode() != value:
            raise ConfigError(f"{name} is not valid UTF-8; set it to a text value")
        if value.strip():
            return value.rstrip("\r\n")
    return ""


def _read(variable: str, path: Path) -> str:
    try:
        return read_password_file(path, is_new=True)
    except OSError as error:
        raise ConfigError(
            f"{variable}: cannot read {path}: {error.strerror}; check that the file is mounted and readable"
        ) from error
    except TextError as error:
        raise ConfigError(f"{variable}: {path}: {error.cause}") from error
    except NotAPassword as error:
        found = "is empty" if error.is_empty else "has several lines or is too long"
        raise ConfigError(f"{variable}: {path} {found}; it must contain only the value, on one line") from error
