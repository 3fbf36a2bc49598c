"""Starts the daemon of the Home Assistant add-on with the add-on's options, and an import if one is configured."""

from __future__ import annotations

import json
import os
import socket
import subprocess
import sys
from pathlib import Path
from typing import Any

_OPTIONS = Path("/data/options.json")
_ACCOUNT_ID = 10001
_VARIABLES = {
    "admin_password": "DSDB_ADMIN_PASSWORD",
    "database": "DSDB_DB",
    "username": "DSDB_USER",
    "password": "DSDB_USER_PASSWORD",
    "max_memory": "DSDB_DATA_MAX_MEMORY",
    "wal_sync_interval": "DSDB_DATA_WAL_SYNC_INTERVAL",
}


def daemon_variables(options: dict[str, Any]) -> dict[str, str]:
    """Return the settings for the options. The defaults have the prefix with the lower precedence."""
    defaults = {
        "INFLUXDB_HTTP_FRAME_ANCESTORS": "self",
        "INFLUXDB_HTTP_ADVERTISE_ADDRESS": f"{socket.gethostname()}:8086",
        # A log line for each request would wear out an SD card.
        "INFLUXDB_HTTP_LOG_ENABLED": "false",
        "INFLUXDB_DATA_QUERY_LOG_ENABLED": "false",
    }
    chosen = {name: str(options[option]) for option, name in _VARIABLES.items() if options.get(option)}
    return defaults | chosen | {one["name"]: one["value"] for one in options.get("envvars", [])}


def take_ownership(state: Path) -> None:
    """Give the state directory to the daemon's account. A restored backup may have changed the owner of its files."""
    state.mkdir(mode=0o700, exist_ok=True)
    for path in (state, *state.rglob("*")):
        if path.lstat().st_uid != _ACCOUNT_ID:
            os.lchown(path, _ACCOUNT_ID, _ACCOUNT_ID)
    if not (mode := state.parent.stat().st_mode) & 0o001:
        state.parent.chmod(mode | 0o001)


def main() -> None:
    """Replace this process with the daemon."""
    options = json.loads(_OPTIONS.read_text())
    state = Path(os.environ["DSDB_STATE_DIR"])
    take_ownership(state)
    if options.get("import_from"):
        # The import remains root, because only root can read the Supervisor's backups.
        subprocess.Popen([sys.executable, Path(__file__).with_name("migrate.py"), _OPTIONS])  # noqa: S603
    os.chdir(state)
    os.setgroups([])
    os.setgid(_ACCOUNT_ID)
    os.setuid(_ACCOUNT_ID)
    os.execvpe("dsdbd", ["dsdbd"], os.environ | {"HOME": str(state)} | daemon_variables(options))  # noqa: S606, S607


if __name__ == "__main__":
    main()
