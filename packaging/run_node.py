"""Runs the node of ``make run``: chooses free ports, becomes the daemon, and prints its URL when it is ready."""

from __future__ import annotations

import contextlib
import errno
import operator
import os
import select
import shlex
import signal
import socket
import sys
import time
from pathlib import Path

from dsdb_cli.errors import ShellError
from dsdb_cli.server.client import Client
from dsdb_cli.server.endpoint import DEFAULT_PORT, Endpoint
from dsdbd.config import Config, join_address, load_config, split_address
from dsdbd.config.advertised_host import bound_host
from dsdbd.config.optional_listeners import pgsql_address
from dsdbd.errors import DSDBError
from dsdbd.system.network.listening import ListenAddress, listen, resolve
from dsdbd.system.process import service_manager

_BIN = Path(sys.executable).parent
_POLL_INTERVAL_S = 0.1
_PORT_STEP = 1000
_NODE, _API, _META = "bind_address", "http.bind_address", "meta.http_bind_address"
_SETTINGS = (_NODE, _API, _META, "http.alias_bind_address", "admin.bind_address", "sql.pgsql_bind_address")


def is_in_use(host: str, port: int) -> bool:
    """Return True if another process listens on the port at any address of the host."""
    addresses = resolve(join_address(host, port), host, port)
    if host == "localhost":  # Browsers try this address even if /etc/hosts does not list it.
        addresses.append(ListenAddress("::1", port))
    for address in addresses:
        try:
            listen(address).close()
        except OSError as error:
            if error.errno == errno.EADDRINUSE:
                return True
    return False


def free_addresses(config: Config) -> dict[str, str]:
    """Return the variables that give a free port to every address that the user has not set."""
    defaults = load_config(None, {"HOME": "/"})
    chosen = {}
    for name in _SETTINGS:
        value, default = map(operator.attrgetter(name), (config, defaults))
        # A generated configuration file lists every default, which must not open the node to the network.
        if value != default or config.origins.get(name.replace("_", "-"), "").startswith("environment"):
            chosen[name] = value
    variables = {}
    for name in [name for name in _SETTINGS if name not in chosen]:
        sharing = (_NODE, _API) if name in (_NODE, _API) else ()
        taken = {split_address(value)[1] for other, value in chosen.items() if value and other not in sharing}
        host = "localhost" if sharing else split_address(chosen[_NODE if name == _META else _API])[0]
        ports = range(split_address(operator.attrgetter(name)(defaults))[1], 1 << 16, _PORT_STEP)
        port = next((one for one in ports if one not in taken and not is_in_use(host, one)), ports[0])
        # The daemon derives the hosts of the optional listeners, and warns about settings for disabled ones.
        is_required = name in (_NODE, _API, _META)
        chosen[name] = join_address(host if is_required else "", port)
        if is_required or port != ports[0]:
            variables["DSDB_" + name.replace(".", "_").upper()] = chosen[name]
    return variables


def api_endpoint(config: Config) -> Endpoint:
    """Return an address at which only this node will respond. Call this function before the node starts."""
    address = config.http.bind_address
    host, port = bound_host(address) or "localhost", split_address(address)[1]
    if is_in_use(host, port):  # The node requires only the first address of a name.
        host = resolve(address, host, port)[0].host
    return Endpoint(host, port, use_ssl=config.http.https_enabled, unsafe_ssl=True)


def welcome_text(config: Config, api: Endpoint) -> str:
    """Return the message that explains how to connect. Call this function before the node starts."""
    shell = [os.path.relpath(_BIN / "dsdb"), "-host", api.address, *(["-ssl"] if api.use_ssl else [])]
    lines = ["DSDB is running. Press Ctrl-C to stop it.", f"Open {api.url}/", f"Shell: {shlex.join(shell)}"]
    if (pgsql := pgsql_address(config)) and not is_in_use(*split_address(pgsql.address)):
        lines.append(f"PostgreSQL clients: port {split_address(pgsql.address)[1]}")
    if api.port != DEFAULT_PORT and is_in_use("localhost", DEFAULT_PORT):
        lines.append(f"Another server uses port {DEFAULT_PORT}, so always pass -host to dsdb.")
    return "\n".join(lines) + "\n"


def announce_when_ready(api: Endpoint, text: str) -> None:
    """Fork a process that prints ``text`` when this process has become a ready node, and nothing if it exits first."""
    daemon = os.getpid()
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as notifications:
        notifications.bind("")
        os.environ["NOTIFY_SOCKET"] = "@" + notifications.getsockname()[1:].decode()
        if os.fork():
            return
        signal.signal(signal.SIGINT, signal.SIG_DFL)
        # Until the daemon reports that it has bound its ports, a response could come from another server.
        while os.getppid() == daemon:
            is_readable = select.select([notifications], [], [], _POLL_INTERVAL_S)[0]
            if is_readable and service_manager.READY.encode() in notifications.recv(4096).splitlines():
                break
    client = Client(api)
    while os.getppid() == daemon:
        with contextlib.suppress(ShellError):
            if client.get_document("/ready", timeout_s=2)[0] == 200:
                os.write(sys.stdout.fileno(), text.encode())
                break
        time.sleep(_POLL_INTERVAL_S)
    os._exit(0)


def main() -> None:
    """Replace this process with the daemon."""
    try:
        os.environ.update(free_addresses(load_config(None, os.environ)))
        config = load_config(None, os.environ)
        if config.http.enabled:
            api = api_endpoint(config)
            announce_when_ready(api, welcome_text(config, api))
    except DSDBError as error:
        sys.exit(f"dsdbd: {error.message}")
    os.execl(_BIN / "dsdbd", _BIN / "dsdbd")  # noqa: S606 - the daemon executable


if __name__ == "__main__":
    main()
