#!/opt/dsdb/bin/python -I
"""The image's health check: exits with status 0 if the node in this container is ready, and with 1 otherwise.

The node's address comes from the environment, and from the file in DSDB_CONFIG_PATH.
"""

import os
import ssl
import sys
from http import HTTPStatus
from http.client import HTTPConnection, HTTPException, HTTPSConnection

from dsdbd.config.load import load_config
from dsdbd.errors import ConfigError

_TIMEOUT_S = 5


def _connect() -> HTTPConnection:
    http = load_config(None, os.environ).http
    address = f"127.0.0.1{http.bind_address}" if http.bind_address.startswith(":") else http.bind_address
    if not http.https_enabled:
        return HTTPConnection(address, timeout=_TIMEOUT_S)
    # The certificate is not issued for the local address, and the request contains no credentials.
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
    return HTTPSConnection(address, timeout=_TIMEOUT_S, context=context)


def main() -> str | None:
    """Return the reason why the node is not ready, or None if it is ready."""
    try:
        connection = _connect()
        connection.request("GET", "/ready")
        response = connection.getresponse()
        return None if response.status == HTTPStatus.OK else response.read().decode(errors="replace")
    except (ConfigError, HTTPException, OSError) as error:
        return f"cannot reach the node: {error}"


if __name__ == "__main__":
    sys.exit(main())
