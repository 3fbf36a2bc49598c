"""Builds the specification of each protocol's listener from the configuration."""

from __future__ import annotations

import socket
from typing import TYPE_CHECKING

import msgspec

from dsdbd.coordinator.writes.consistency import parse_consistency
from dsdbd.inputs.collectd.decoder import CollectdDecoder
from dsdbd.inputs.collectd.packet import estimate_values
from dsdbd.inputs.collectd.packet_security import AuthFile, SecurityLevel
from dsdbd.inputs.collectd.types_db import read_types
from dsdbd.inputs.graphite.decoder import GraphiteDecoder
from dsdbd.inputs.graphite.templates import Templates
from dsdbd.inputs.intake import Destination
from dsdbd.inputs.listeners.batcher import BatchLimits, count_lines
from dsdbd.inputs.opentsdb.lines import decode_lines
from dsdbd.inputs.udp_lines import line_decoder

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator
    from pathlib import Path

    from dsdbd.config import Config
    from dsdbd.config.schema.listeners import CollectdConfig, GraphiteConfig, OpentsdbConfig, UdpConfig
    from dsdbd.inputs.message import Decoder


class ListenerSpec(msgspec.Struct, frozen=True, kw_only=True):
    """The settings of one listener. ``section`` is its configuration section and its name in the statistics."""

    section: str
    address: str
    transport: socket.SocketKind
    destination: Destination
    limits: BatchLimits
    decode: Decoder
    count_points: Callable[[bytes], int] = count_lines
    buffer_bytes: int = 0
    tls: tuple[Path, Path | None] | None = None
    """The paths of the certificate and the private key, if the listener uses TLS."""
    takes_http: bool = False
    """Whether the listener also serves OpenTSDB's HTTP API."""

    @property
    def protocol(self) -> str:
        """The transport protocol, ``udp`` or ``tcp``. A UDP and a TCP listener can share a port number."""
        return "udp" if self.transport == socket.SOCK_DGRAM else "tcp"


def listener_specs(config: Config) -> Iterator[ListenerSpec]:
    """Yield the specification of every enabled listener. Raises ConfigError."""
    yield from (_graphite(one) for one in config.graphite if one.enabled)
    yield from (_collectd(one) for one in config.collectd if one.enabled)
    yield from (_opentsdb(one) for one in config.opentsdb if one.enabled)
    yield from (_udp(one) for one in config.udp if one.enabled)


def _graphite(config: GraphiteConfig) -> ListenerSpec:
    return ListenerSpec(
        section="graphite",
        address=config.bind_address,
        transport=socket.SOCK_DGRAM if config.protocol == "udp" else socket.SOCK_STREAM,
        destination=Destination(config.database, config.retention_policy, parse_consistency(config.consistency_level)),
        limits=BatchLimits(config.batch_size, config.batch_pending, config.batch_timeout_s),
        decode=GraphiteDecoder(Templates(config.templates, config.separator, config.tags)),
        buffer_bytes=config.udp_read_buffer_bytes,
    )


def _collectd(config: CollectdConfig) -> ListenerSpec:
    level = SecurityLevel[config.security_level.upper()]
    return ListenerSpec(
        section="collectd",
        address=config.bind_address,
        transport=socket.SOCK_DGRAM,
        destination=Destination(config.database, config.retention_policy, parse_consistency("one")),
        limits=BatchLimits(config.batch_size, config.batch_pending, config.batch_timeout_s),
        decode=CollectdDecoder(
            read_types(config.typesdb),
            AuthFile(config.auth_file, level),
            level,
            joined=config.parse_multivalue_plugin == "join",
        ),
        count_points=estimate_values,
        buffer_bytes=config.read_buffer_bytes,
    )


def _opentsdb(config: OpentsdbConfig) -> ListenerSpec:
    assert config.certificate is not None or not config.tls_enabled, "the configuration is checked"
    return ListenerSpec(
        section="opentsdb",
        address=config.bind_address,
        transport=socket.SOCK_STREAM,
        destination=Destination(config.database, config.retention_policy, parse_consistency(config.consistency_level)),
        limits=BatchLimits(config.batch_size, config.batch_pending, config.batch_timeout_s),
        decode=decode_lines,
        tls=(config.certificate, config.private_key) if config.tls_enabled and config.certificate else None,
        takes_http=True,
    )


def _udp(config: UdpConfig) -> ListenerSpec:
    return ListenerSpec(
        section="udp",
        address=config.bind_address,
        transport=socket.SOCK_DGRAM,
        destination=Destination(config.database, config.retention_policy, parse_consistency("one")),
        limits=BatchLimits(config.batch_size, config.batch_pending, config.batch_timeout_s),
        decode=line_decoder(config.precision),
        buffer_bytes=config.read_buffer_bytes,
    )
