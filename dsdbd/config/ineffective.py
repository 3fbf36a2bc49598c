"""Finds the settings that have no effect because of another setting. This module performs no I/O.

Only a value that differs from the default is reported, because a generated file lists every default. Settings that
never have an effect are listed in ``schema/removed.py``.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, NamedTuple

from dsdbd.config.advertised_host import bound_host
from dsdbd.config.schema.removed import RELEASED_DEFAULTS
from dsdbd.config.schema.setting import Kind, parse_value
from dsdbd.config.schema.table import SECTIONS, TOP
from dsdbd.config.sources import RANK_CLUSTER_FILE, key_name, no_effect
from dsdbd.limits import MAX_WAL_FSYNC_DELAY_S

if TYPE_CHECKING:
    from collections.abc import Iterator, Mapping

    from dsdbd.config.line_numbers import KeyPath
    from dsdbd.config.schema.sections import Config, ConfigWarning
    from dsdbd.config.sources import GivenValue

_ALL = "*"
_SWITCHED_SECTIONS = (
    *("retention", "shard-precreation", "admin", "sql", "subscriber", "continuous_queries", "hinted-handoff"),
    *("graphite", "collectd", "opentsdb", "udp"),
)
"""The configuration sections in which no setting has an effect while ``enabled`` is false."""
_STORAGE_KEYS = (
    "cache-max-memory-size cache-snapshot-memory-size cache-snapshot-write-cold-duration read-cache-size "
    "compact-full-write-cold-duration compact-min-file-count compact-throughput wal-fsync-delay wal-sync-interval"
)


class _Unused(NamedTuple):
    """Settings of one configuration section that have no effect if ``applies`` is true, with the reason.

    ``keys`` lists the setting names, separated by spaces.
    """

    applies: bool
    section: str
    keys: str
    reason: str
    entry: int | None = None
    is_local: bool = False
    """True if the settings are unused only on this node.

    They are then not reported if they come from the cluster file, which other nodes share.
    """


def ineffective_settings(config: Config, given: Mapping[KeyPath, GivenValue]) -> Iterator[ConfigWarning]:
    """Yield a warning for each explicitly configured setting that has no effect because of another setting."""
    reported: set[KeyPath] = set()
    for unused in (*_disabled_services(config), *_tls(config), *_overridden(config)):
        if not unused.applies:
            continue
        settings = SECTIONS[unused.section].settings
        for key in [key for key in settings if key != "enabled"] if unused.keys == _ALL else unused.keys.split():
            key_path = (unused.section, unused.entry, key)
            found = given.get(key_path)
            if found is None or key_path in reported or _is_default(key_path, found):
                continue
            if not (unused.is_local and found.rank == RANK_CLUSTER_FILE):
                reported.add(key_path)
                yield no_effect(key_name(key_path), found.origin, unused.reason)


def _is_default(key_path: KeyPath, given: GivenValue) -> bool:
    section, _, key = key_path
    setting = SECTIONS[section].settings[key]
    if setting.kind is Kind.PATH and not setting.optional:
        # A directory's default value depends on the user who generated the file.
        return True
    defaults = (setting.default, setting.packaged or setting.default, RELEASED_DEFAULTS.get((section, key)))
    return any(raw is not None and given.value == parse_value(setting, raw) for raw in defaults)


def _disabled_services(config: Config) -> Iterator[_Unused]:
    for name in _SWITCHED_SECTIONS:
        for index, entry in SECTIONS[name].entries(config):
            yield _Unused(not entry.enabled, name, _ALL, f"{key_name((name, index, 'enabled'))} is false", index)
    no_api, reason = not config.http.enabled, "[http] enabled is false"
    keys = "alias-bind-address https-enabled https-certificate https-private-key max-row-limit max-connection-limit"
    yield _Unused(no_api, "http", keys, reason)
    yield _Unused(no_api, "admin", _ALL, reason)
    keys = "http-bind-address https-enabled https-certificate"
    yield _Unused(not config.meta.enabled, "meta", keys, "[meta] enabled is false", is_local=True)
    for section, keys in (("data", _STORAGE_KEYS), ("transfer", _ALL), ("anti-entropy", _ALL)):
        yield _Unused(not config.data.enabled, section, keys, "[data] enabled is false", is_local=True)
    yield _Unused(not config.anti_entropy.enabled, "anti-entropy", "check-interval", "[anti-entropy] enabled is false")
    yield _Unused(not config.monitor.store_enabled, "monitor", "store-interval", "[monitor] store-enabled is false")
    yield _Unused(not config.sql.pgsql_bind_address, "sql", "pgsql-dialect", "[sql] pgsql-bind-address is empty")
    yield _Unused(not config.backup.destination, "backup", _ALL, "[backup] destination is empty", is_local=True)
    reason = "[http] auth-enabled is false, so this setting applies only while authentication is enabled on other nodes"
    yield _Unused(not config.http.auth_enabled, "http", "realm shared-secret", reason)
    for index, graphite in enumerate(config.graphite):
        yield _Unused(graphite.protocol != "udp", "graphite", "udp-read-buffer", 'protocol is not "udp"', index)


def _tls(config: Config) -> Iterator[_Unused]:
    for section, is_on, keys in (
        ("meta", config.meta.https_enabled, "https-certificate"),
        ("admin", config.admin.https_enabled, "https-certificate"),
        ("http", config.http.https_enabled, "https-certificate https-private-key"),
    ):
        yield _Unused(not is_on, section, keys, f"[{section}] https-enabled is false")
    for index, opentsdb in enumerate(config.opentsdb):
        yield _Unused(not opentsdb.tls_enabled, "opentsdb", "certificate private-key", "tls-enabled is false", index)
    keys, reason = "encryption-private-key encryption-authority", "[cluster] encryption-certificate is empty"
    yield _Unused(config.cluster.encryption_certificate is None, "cluster", keys, reason)
    reason = "[subscriber] insecure-skip-verify is true"
    yield _Unused(config.subscriber.insecure_skip_verify, "subscriber", "ca-certs", reason)


def _overridden(config: Config) -> Iterator[_Unused]:
    meta, backup = config.meta, config.backup
    reason = "an election starts after the longer of [meta] election-timeout and heartbeat-timeout"
    yield _Unused(meta.heartbeat_timeout_s < meta.election_timeout_s, "meta", "heartbeat-timeout", reason)
    yield _Unused(meta.election_timeout_s < meta.heartbeat_timeout_s, "meta", "election-timeout", reason)
    is_replaced = config.hostname not in ("", meta.hostname)
    yield _Unused(is_replaced, "meta", "hostname", "the top-level hostname takes precedence")
    hosts = {bound_host(one) for one in (config.bind_address, meta.http_bind_address, config.http.bind_address)}
    reason = "the bind addresses specify a host, which takes precedence"
    for section, name in ((TOP, config.hostname), ("meta", meta.hostname)):
        yield _Unused(hosts.isdisjoint(("", name)), section, "hostname", reason, is_local=True)
    source = config.secret_source if config.cluster_secret else "[meta] cluster-secret-file"
    reason = f"{source} provides the cluster secret"
    yield _Unused(bool(config.secret_source), TOP, "invitation", reason)
    reason = (
        f"the part above {MAX_WAL_FSYNC_DELAY_S * 1000:.0f}ms is ignored, because writes would time out; for fewer "
        "syncs, set [data] wal-sync-interval"
    )
    yield _Unused(config.data.wal_fsync_delay_s > MAX_WAL_FSYNC_DELAY_S, "data", "wal-fsync-delay", reason)
    reason = "[backup] quick-interval is longer, and sets the time between backups"
    yield _Unused(backup.quick_interval_s > backup.interval_s, "backup", "interval", reason)
