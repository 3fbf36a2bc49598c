"""Rules that involve several settings, such as one timeout that must not exceed another timeout.

This module performs no I/O.
"""

from __future__ import annotations

import re
from collections.abc import Iterator
from pathlib import Path

import msgspec

from dsdbd.config.advertised_host import bound_host
from dsdbd.config.line_numbers import KeyPath
from dsdbd.config.schema.sections import SECRET_VARIABLE, Config
from dsdbd.config.schema.table import TOP
from dsdbd.config.time_of_day import parse_time_of_day
from dsdbd.config.values import format_duration, split_address
from dsdbd.limits import MAX_ZONE_CHARACTERS, MIN_MEMORY_BYTES
from dsdbd.text.bucket_address import is_bucket, parse_bucket
from dsdbd.text.typed_text import first_invisible

_FRAME_ANCESTOR = re.compile(r"self|https?://[A-Za-z0-9][A-Za-z0-9.-]*(?::[0-9]{1,5})?")


class BrokenRule(msgspec.Struct, frozen=True):
    """A violated configuration rule: the settings involved, with the main setting first, and the error message."""

    key_paths: tuple[KeyPath, ...]
    sentence: str


def broken_rules(config: Config) -> Iterator[BrokenRule]:
    """Yield every rule about combinations of settings that ``config`` violates."""
    yield from _timings(config)
    yield from _tls(config)
    yield from _sizes(config)
    yield from _directories(config)
    yield from _backup(config)
    yield from _zone(config)
    yield from _advertised(config)
    yield from _secret(config)
    yield from _frames(config)


def _key(section: str, key: str, index: int | None = None) -> KeyPath:
    return (section, index, key)


def _timings(config: Config) -> Iterator[BrokenRule]:
    meta, handoff = config.meta, config.hinted_handoff
    election, commit = _key("meta", "election-timeout"), _key("meta", "commit-timeout")
    if meta.election_timeout_s <= 3 * meta.commit_timeout_s:
        yield BrokenRule(
            (election, commit),
            f"must exceed three times commit-timeout ({format_duration(meta.commit_timeout_s)}), or a single late "
            "message would start an election; raise election-timeout or lower commit-timeout",
        )
    if meta.leader_lease_timeout_s >= meta.election_timeout_s:
        yield BrokenRule(
            (_key("meta", "leader-lease-timeout"), election),
            f"must be less than election-timeout ({format_duration(meta.election_timeout_s)}), or two leaders "
            "could overlap; lower leader-lease-timeout or raise election-timeout",
        )
    if handoff.retry_interval_s > handoff.retry_max_interval_s:
        yield BrokenRule(
            (_key("hinted-handoff", "retry-interval"), _key("hinted-handoff", "retry-max-interval")),
            f"exceeds retry-max-interval ({format_duration(handoff.retry_max_interval_s)}); lower retry-interval "
            "or raise retry-max-interval",
        )


def _tls(config: Config) -> Iterator[BrokenRule]:
    for section, enabled, certificate in (
        ("meta", config.meta.https_enabled, config.meta.https_certificate),
        ("http", config.http.https_enabled, config.http.https_certificate),
    ):
        if enabled and certificate is None:
            yield BrokenRule(
                (_key(section, "https-enabled"), _key(section, "https-certificate")),
                f"requires a certificate; set https-certificate in [{section}] to a PEM file",
            )
    for index, listener in enumerate(config.opentsdb):
        if listener.enabled and listener.tls_enabled and listener.certificate is None:
            yield BrokenRule(
                (_key("opentsdb", "tls-enabled", index), _key("opentsdb", "certificate", index)),
                "requires a certificate; set certificate in [[opentsdb]] to a PEM file",
            )


def _sizes(config: Config) -> Iterator[BrokenRule]:
    data = config.data
    if 0 < data.max_memory_bytes < MIN_MEMORY_BYTES:
        yield BrokenRule(
            (_key("data", "max-memory"),),
            f'a node needs at least "{MIN_MEMORY_BYTES >> 20}m"'
            + ("; a number without a unit means bytes" if data.max_memory_bytes % (1 << 20) else ""),
        )
    if data.cache_snapshot_memory_size_bytes > data.cache_max_memory_size_bytes:
        yield BrokenRule(
            (_key("data", "cache-snapshot-memory-size"), _key("data", "cache-max-memory-size")),
            f"exceeds cache-max-memory-size ({data.cache_max_memory_size_bytes}), so writes would be rejected "
            "before a flush starts; lower this setting or raise cache-max-memory-size",
        )


def _backup(config: Config) -> Iterator[BrokenRule]:
    destination = config.backup.destination
    reason = ""
    if is_bucket(destination):
        try:
            parse_bucket(destination)
        except ValueError as error:
            reason = str(error)
    elif destination and not Path(destination).is_absolute():
        reason = 'not an absolute path; use a path such as "/backup", or "s3://bucket/path"'
    if reason:
        yield BrokenRule((_key("backup", "destination"),), reason)
    if config.backup.time:
        try:
            parse_time_of_day(config.backup.time)
        except ValueError as error:
            yield BrokenRule((_key("backup", "time"),), str(error))


def _directories(config: Config) -> Iterator[BrokenRule]:
    used: list[tuple[KeyPath, Path]] = [(_key("meta", "dir"), config.meta.dir)]
    if config.data.enabled:
        used += [(_key("data", "dir"), config.data.dir), (_key("data", "wal-dir"), config.data.wal_dir)]
    if config.hinted_handoff.enabled:
        used.append((_key("hinted-handoff", "dir"), config.hinted_handoff.dir))
    stored, destination = used[1:], config.backup.destination
    if destination and not is_bucket(destination):
        used.append((_key("backup", "destination"), Path(destination)))
    for position, (key_path, path) in enumerate(used):
        for other, other_path in used[:position]:
            if path == other_path:
                yield BrokenRule(
                    (key_path, other),
                    f"the same directory as [{other[0]}] {other[2]}; use a separate directory for each setting",
                )
    # Subdirectories of the data, WAL and hint directories are interpreted as databases or nodes. Only the meta
    # directory may contain other directories.
    for key_path, path in used:
        for other, other_path in stored:
            if other_path in path.parents:
                yield BrokenRule(
                    (key_path, other),
                    f"inside [{other[0]}] {other[2]} ({other_path}), where every subdirectory is treated as "
                    "stored data; use a directory outside it",
                )


def _zone(config: Config) -> Iterator[BrokenRule]:
    zone = config.cluster.zone
    if len(zone) > MAX_ZONE_CHARACTERS or zone != zone.strip() or first_invisible(zone):
        yield BrokenRule(
            (_key("cluster", "zone"),),
            f"invalid zone name; use at most {MAX_ZONE_CHARACTERS} visible characters without leading or trailing "
            'spaces, such as "a" or "rack 7"',
        )


def _advertised(config: Config) -> Iterator[BrokenRule]:
    for key_path, address in (
        (_key(TOP, "advertise-address"), config.advertise_address),
        (_key("meta", "http-advertise-address"), config.meta.http_advertise_address),
        (_key("http", "advertise-address"), config.http.advertise_address),
    ):
        if address and split_address(address)[0] != bound_host(address):
            yield BrokenRule(
                (key_path,), "other hosts cannot connect to a wildcard address; use a host name or IP address"
            )


def _frames(config: Config) -> Iterator[BrokenRule]:
    if not all(map(_FRAME_ANCESTOR.fullmatch, config.http.frame_ancestors)):
        yield BrokenRule(
            (_key("http", "frame-ancestors"),),
            'each entry must be "self" or an origin without a path or a wildcard, such as "https://ha.example:8123"',
        )


def _secret(config: Config) -> Iterator[BrokenRule]:
    if config.cluster_secret and config.meta.cluster_secret_file is not None:
        yield BrokenRule((_key("meta", "cluster-secret-file"),), f"{SECRET_VARIABLE} is also set; set only one of them")
