"""Settings for the client listeners: the HTTP API, the web UI and other protocols. Used by ``sections.py``."""

# Do not import annotations from __future__: the annotations define the settings and must be evaluated.
from pathlib import Path
from typing import Annotated

import msgspec

from dsdbd.config.schema.setting import (
    RELOADED,
    address,
    boolean,
    choice,
    duration,
    file,
    integer,
    size,
    string,
    strings,
)
from dsdbd.limits import MAX_WRITE_BODY_BYTES

CONSISTENCY = ("any", "one", "quorum", "all")
_API_ADDRESS = (
    'Address of the API. A new package installation listens on loopback only. With ":8088" or the host name, other '
    "hosts can connect, and can read and drop everything while auth-enabled is false."
)
PEM = "PEM file with the certificate chain, and the private key unless a separate key file is set."

_BATCH_SIZE = integer("batch-size", 5000, "Number of points per write batch.", least=1, most=1_000_000, unit="points")
_BATCH_PENDING = integer(
    "batch-pending", 10, "Maximum number of batches waiting to be written.", least=1, most=10_000, unit="batches"
)
_BATCH_TIMEOUT = duration("batch-timeout", "1s", "Write a batch after this long even if it is not full.")
_RETENTION_POLICY = string("retention-policy", "", "Retention policy to write to. Empty: the database's default.")
_READ_BUFFER = size("read-buffer", 0, "Socket receive buffer size. 0: the system default.", most=1 << 30)
_ENABLED = boolean("enabled", False, "Listen.")


class AdminConfig(msgspec.Struct, frozen=True, kw_only=True):
    """``[admin]``: an additional address for the web UI and the HTTP API."""

    enabled: Annotated[
        bool,
        boolean(
            "enabled", True, "Also serve the web UI and the API at this section's address. Requires [http] enabled."
        ),
    ]
    bind_address: Annotated[
        str,
        address(
            "bind-address",
            ":8083",
            "Address of the web UI. The default host is the host of [http] bind-address, or localhost if [http] "
            "uses TLS and [admin] does not. A port in use is only a warning, even if you set it. port = 8083 is "
            'equivalent to ":8083".',
        ),
    ]
    https_enabled: Annotated[
        bool, boolean("https-enabled", False, "Serve this address over TLS, regardless of [http] https-enabled.")
    ]
    https_certificate: Annotated[
        Path | None,
        file("https-certificate", "/etc/ssl/dsdb.pem", "PEM file with the certificate chain and the private key."),
    ]


class HttpConfig(msgspec.Struct, frozen=True, kw_only=True):
    """``[http]``: the HTTP API for clients."""

    enabled: Annotated[bool, boolean("enabled", True, "Serve the API.")]
    bind_address: Annotated[str, address("bind-address", ":8088", _API_ADDRESS, packaged="127.0.0.1:8088")]
    advertise_address: Annotated[
        str,
        address(
            "advertise-address",
            "",
            "Address at which clients reach the API, as listed by SHOW SERVERS. Empty: derived from bind-address and "
            "the top-level advertise-address.",
            optional=True,
        ),
    ]
    alias_bind_address: Annotated[
        str,
        address(
            "alias-bind-address",
            ":8086",
            "Second address of the API, on the port that InfluxDB clients use by default. The default host is "
            "the host of bind-address. A port in use is only a warning. Empty: off.",
            optional=True,
        ),
    ]
    auth_enabled: Annotated[
        bool, boolean("auth-enabled", False, "Require authentication and check privileges."), RELOADED
    ]
    realm: Annotated[
        str, string("realm", "InfluxDB", "Realm that a browser shows when it prompts for a password."), RELOADED
    ]
    shared_secret: Annotated[
        str,
        string("shared-secret", "", "Secret used to verify bearer tokens. Empty: bearer tokens are disabled."),
        RELOADED,
    ]
    frame_ancestors: Annotated[
        tuple[str, ...],
        strings(
            "frame-ancestors",
            'Sites that may show the web UI in a frame: "self", or origins such as "https://ha.example:8123".',
        ),
    ]
    log_enabled: Annotated[bool, boolean("log-enabled", True, "Log every request.")]
    https_enabled: Annotated[bool, boolean("https-enabled", False, "Serve the API over TLS.")]
    https_certificate: Annotated[Path | None, file("https-certificate", "/etc/ssl/dsdb.pem", PEM)]
    https_private_key: Annotated[
        Path | None,
        file("https-private-key", "", "PEM file with the private key. Empty: read the key from https-certificate."),
    ]
    max_body_size_bytes: Annotated[
        int,
        size(
            "max-body-size",
            MAX_WRITE_BODY_BYTES,
            "Maximum request body size; larger requests are rejected. 0: the highest supported limit.",
            least=1,
            most=1 << 30,
            zero_is_most=True,
        ),
        RELOADED,
    ]
    max_row_limit: Annotated[
        int,
        integer(
            "max-row-limit",
            0,
            "Maximum rows in a non-chunked response; additional rows are omitted. 0: no limit.",
            least=0,
            most=1_000_000_000,
            unit="rows",
        ),
        RELOADED,
    ]
    max_connection_limit: Annotated[
        int,
        integer(
            "max-connection-limit",
            0,
            "Maximum client connections per API address; additional connections are closed. 0: only the built-in "
            "limit applies.",
            least=0,
            most=1_000_000,
            unit="connections",
        ),
        RELOADED,
    ]


class GraphiteConfig(msgspec.Struct, frozen=True, kw_only=True):
    """``[[graphite]]``: one listener for the Graphite protocol."""

    enabled: Annotated[bool, _ENABLED]
    bind_address: Annotated[str, address("bind-address", ":2003", "Address to listen on.")]
    database: Annotated[str, string("database", "graphite", "Database to write to.", optional=False)]
    retention_policy: Annotated[str, _RETENTION_POLICY]
    protocol: Annotated[str, choice("protocol", "tcp", "Transport.", "tcp", "udp")]
    consistency_level: Annotated[
        str, choice("consistency-level", "one", "Consistency level of the writes.", *CONSISTENCY)
    ]
    batch_size: Annotated[int, _BATCH_SIZE]
    batch_pending: Annotated[int, _BATCH_PENDING]
    batch_timeout_s: Annotated[float, _BATCH_TIMEOUT]
    udp_read_buffer_bytes: Annotated[
        int, size("udp-read-buffer", 0, "UDP socket receive buffer size. 0: the system default.", most=1 << 30)
    ]
    separator: Annotated[
        str, string("separator", ".", "Separator between the name parts that a template joins.", optional=False)
    ]
    tags: Annotated[tuple[str, ...], strings("tags", "Tags to add to every point, as key=value.")]
    templates: Annotated[
        tuple[str, ...],
        strings(
            "templates",
            "Templates that map metric names to a measurement, tags and a field. Each has the form [filter] "
            "template [tag=value,…].",
        ),
    ]


class CollectdConfig(msgspec.Struct, frozen=True, kw_only=True):
    """``[[collectd]]``: one listener for collectd's network protocol."""

    enabled: Annotated[bool, _ENABLED]
    bind_address: Annotated[str, address("bind-address", ":25826", "UDP address to listen on.")]
    database: Annotated[str, string("database", "collectd", "Database to write to.", optional=False)]
    retention_policy: Annotated[str, _RETENTION_POLICY]
    batch_size: Annotated[int, _BATCH_SIZE]
    batch_pending: Annotated[int, _BATCH_PENDING]
    batch_timeout_s: Annotated[float, duration("batch-timeout", "10s", _BATCH_TIMEOUT.help)]
    read_buffer_bytes: Annotated[int, _READ_BUFFER]
    typesdb: Annotated[
        Path | None,
        file(
            "typesdb",
            "/usr/share/collectd/types.db",
            "collectd's types database, which defines the value names: a file, or a directory of files.",
        ),
    ]
    security_level: Annotated[
        str, choice("security-level", "none", "Minimum security level of accepted packets.", "none", "sign", "encrypt")
    ]
    auth_file: Annotated[
        Path | None,
        file(
            "auth-file",
            "/etc/collectd/auth_file",
            'File with one "user: password" line per sender. It is reloaded when it changes.',
        ),
    ]
    parse_multivalue_plugin: Annotated[
        str,
        choice(
            "parse-multivalue-plugin",
            "split",
            "How to store multi-value samples, such as the three load averages. split writes one point per "
            "value; join writes one point with a field per value.",
            "split",
            "join",
        ),
    ]


class OpentsdbConfig(msgspec.Struct, frozen=True, kw_only=True):
    """``[[opentsdb]]``: one listener for OpenTSDB's telnet protocol and HTTP API, on the same port."""

    enabled: Annotated[bool, _ENABLED]
    bind_address: Annotated[str, address("bind-address", ":4242", "Address to listen on.")]
    database: Annotated[str, string("database", "opentsdb", "Database to write to.", optional=False)]
    retention_policy: Annotated[str, _RETENTION_POLICY]
    consistency_level: Annotated[
        str, choice("consistency-level", "one", "Consistency level of the writes.", *CONSISTENCY)
    ]
    batch_size: Annotated[int, integer("batch-size", 1000, _BATCH_SIZE.help, least=1, most=1_000_000, unit="points")]
    batch_pending: Annotated[
        int, integer("batch-pending", 5, _BATCH_PENDING.help, least=1, most=10_000, unit="batches")
    ]
    batch_timeout_s: Annotated[float, _BATCH_TIMEOUT]
    tls_enabled: Annotated[bool, boolean("tls-enabled", False, "Listen with TLS.")]
    certificate: Annotated[Path | None, file("certificate", "/etc/ssl/dsdb.pem", PEM)]
    private_key: Annotated[
        Path | None,
        file("private-key", "", "PEM file with the private key. Empty: read the key from the certificate file."),
    ]


class UdpConfig(msgspec.Struct, frozen=True, kw_only=True):
    """``[[udp]]``: one listener for line protocol over UDP."""

    enabled: Annotated[bool, _ENABLED]
    bind_address: Annotated[str, address("bind-address", ":8089", "UDP address to listen on.")]
    database: Annotated[str, string("database", "udp", "Database to write to.", optional=False)]
    retention_policy: Annotated[str, _RETENTION_POLICY]
    batch_size: Annotated[int, _BATCH_SIZE]
    batch_pending: Annotated[int, _BATCH_PENDING]
    batch_timeout_s: Annotated[float, _BATCH_TIMEOUT]
    read_buffer_bytes: Annotated[int, _READ_BUFFER]
    precision: Annotated[
        str,
        choice(
            "precision",
            "n",
            "Precision of the timestamps in the received lines. collectd sends milliseconds.",
            *("n", "ns", "u", "us", "µ", "ms", "s", "m", "h"),
        ),
    ]
