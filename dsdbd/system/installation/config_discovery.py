"""Finds the configuration of the node on this host. Every ``dsdbd`` and ``dsdb`` command uses ``discover``.

The configuration file is taken from ``-config``, then from the environment, then from the packaged service. A file
/etc/dsdb/NAME.conf belongs to the service NAME, so the variables and options in /etc/default/NAME apply to it,
including the cluster file. The caller's own flags and variables override them.
"""

from __future__ import annotations

import os
import pwd
import re
from collections.abc import Mapping
from dataclasses import dataclass, field
from pathlib import Path

from dsdbd.errors import ConfigError
from dsdbd.system.installation.service_settings import FILE_VARIABLE, ServiceSettings, read_service_settings
from dsdbd.text.typed_text import unquoted

ACCOUNT = "dsdb"
"""The account of the packaged service."""
PATH_VARIABLES = ("DSDB_CONFIG_PATH", "INFLUXDB_CONFIG_PATH")
STATE_DIR_VARIABLE = "DSDB_STATE_DIR"
"""The variable that sets the parent of the default meta, data, wal and hh directories."""
_META_DIR_VARIABLES = ("DSDB_META_DIR", "INFLUXDB_META_DIR", STATE_DIR_VARIABLE)
_INHERITED_FLAGS = ("cluster", "hostname", "join")
"""The daemon flags that a command inherits from the options of the packaged service.

These flags describe the node. One-time flags such as -invitation are not inherited.
"""
_CREDENTIAL_VARIABLES = re.compile(r"AWS_(ACCESS_KEY_ID|PROFILE|SHARED_CREDENTIALS_FILE|WEB_IDENTITY_TOKEN_FILE)")


@dataclass(frozen=True)
class Service:
    """The configuration files of a DSDB system service installed by the OS package.

    ``root`` is the root of the file system.
    """

    name: str = "dsdb"
    root: Path = Path("/")

    @property
    def config_file(self) -> Path:
        """The path of the service's configuration file."""
        return self.root / "etc/dsdb" / f"{self.name}.conf"

    @property
    def settings_file(self) -> Path:
        """The path of the file with the service's environment variables and options."""
        return self.root / "etc/default" / self.name

    @property
    def address_file(self) -> Path:
        """The file in which the daemon publishes its API address for users who cannot read the configuration."""
        return self.root / "run/dsdb" / f"{self.name}.address"

    @property
    def is_hidden(self) -> bool:
        """Whether the current user lacks permission to read the service's files."""
        return any(_may_exist(path) and not os.access(path, os.R_OK) for path in (self.config_file, self.settings_file))

    @property
    def uses_init_script(self) -> bool:
        """Whether the service is started by the init script. Under systemd, the script starts only additional nodes."""
        return self.name != "dsdb" or not (self.root / "run/systemd/system").is_dir()


@dataclass(frozen=True)
class Sources:
    """The places from which a node's configuration is read.

    ``variables`` and ``flags`` come from the system service's settings file, not from the caller.
    """

    path: Path | None
    service: Service | None = None
    variables: Mapping[str, str] = field(default_factory=dict)
    flags: Mapping[str, str] = field(default_factory=dict)


def config_path(path: Path | None, environ: Mapping[str, str]) -> Path | None:
    """Return the configuration file specified with ``-config`` or, failing that, in the environment."""
    if path is not None:
        return path
    return next((Path(unquoted(environ[name])) for name in PATH_VARIABLES if environ.get(name)), None)


def find_service(
    path: Path | None, environ: Mapping[str, str], *, for_start: bool = False, root: Path = Path("/")
) -> Service | None:
    """Return the packaged system service whose node a CLI command refers to, or None for any other node.

    This function reads no file.

    Args:
        path: The value of ``-config``.
        environ: The caller's environment.
        for_start: Whether the command starts a node, or prints the configuration that a start would use.
        root: The root of the file system.
    """
    main = Service(root=root)
    path = config_path(path, environ)
    if path is not None:
        is_packaged = path.suffix == ".conf" and Path(os.path.abspath(path)).parent == main.config_file.parent  # noqa: PTH100 - links are not followed
        return Service(path.stem, root) if is_packaged else None
    if not _may_exist(main.config_file) or any(environ.get(name) for name in _META_DIR_VARIABLES):
        return None
    # Run without arguments, `dsdbd` keeps its data in ~/.dsdb, and must still find it after the package is installed.
    has_own_node = bool(environ.get("HOME")) and os.path.exists(f"{environ['HOME']}/.dsdb/meta")  # noqa: PTH110 - never raises
    if for_start:
        return main if _is_administrator() and not has_own_node else None
    return main if _is_administrator() or not has_own_node else None


def discover(
    path: Path | None, environ: Mapping[str, str], *, for_start: bool = False, root: Path = Path("/")
) -> Sources:
    """Return the sources of the configuration; see ``find_service`` for the arguments.

    Raises ConfigError if the service's settings cannot be read, because the result would describe another node.
    """
    service = find_service(path, environ, for_start=for_start, root=root)
    path = config_path(path, environ)
    if started_from := environ.get(FILE_VARIABLE):
        # The service manager has already applied the settings file, except for lines overridden by later lines.
        try:
            flags = read_service_settings(Path(started_from)).replaced_cluster_flags
        except ConfigError:
            flags = {}
        return Sources(path, service, flags=flags)
    if service is None:
        return Sources(path)
    settings = read_service_settings(service.settings_file)
    return Sources(
        path or _configured_file(service, settings),
        service,
        {name: value for name, value in settings.daemon_variables.items() if name not in environ},
        {name: value for name, value in settings.flags.items() if name in _INHERITED_FLAGS},
    )


def bucket_variables(environ: Mapping[str, str], *, root: Path = Path("/")) -> dict[str, str]:
    """Return the service's ``AWS_*`` variables if the caller can read them and has no other AWS credentials."""
    has_own = any(map(_CREDENTIAL_VARIABLES.fullmatch, environ))
    if has_own or os.path.exists(f"{environ.get('HOME', '')}/.aws"):  # noqa: PTH110 - never raises
        return {}
    try:
        variables = discover(None, environ, root=root).variables
    except ConfigError:
        return {}
    return {name: value for name, value in variables.items() if name.startswith("AWS_")}


def _configured_file(service: Service, settings: ServiceSettings) -> Path:
    of_script = settings.variables.get("CONFIG") if service.uses_init_script else None
    return Path(settings.flags.get("config") or of_script or service.config_file)


def _may_exist(path: Path) -> bool:
    try:
        return path.exists()
    except PermissionError:
        return True


def _is_administrator() -> bool:
    """Return whether this process runs as root or as the service's account."""
    try:
        return os.geteuid() == 0 or os.geteuid() == pwd.getpwnam(ACCOUNT).pw_uid
    except KeyError:
        return False
