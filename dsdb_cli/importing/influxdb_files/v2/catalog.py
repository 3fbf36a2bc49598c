"""Reads the buckets in ``influxd.bolt``, or in its copy in a backup. The tables of users and tokens are not decoded."""

from __future__ import annotations

import json
from collections.abc import Iterable, Sequence
from pathlib import Path
from typing import NamedTuple

from dsdb_cli.importing.buckets import AUTOGEN, Bucket, Dbrp, Organization, Placement
from dsdb_cli.importing.influxdb_files.archives import ARCHIVE_ERRORS, open_decompressed
from dsdb_cli.importing.influxdb_files.metadata import read_metadata
from dsdb_cli.importing.influxdb_files.shard_files import Remark
from dsdb_cli.importing.influxdb_files.v2.bolt import read_tables
from dsdb_cli.importing.schema import Policy

_TABLES = (b"bucketsv1", b"organizationsv1", b"dbrpv1", b"dbrpdefaultv1", b"v1_tsm1_metadata")
_MAX_BYTES = 1 << 30


class Catalog(NamedTuple):
    """The buckets of a server by ID, and the random number that identifies the server."""

    buckets: dict[str, Bucket]
    cluster_id: int


def load_catalog(file: Path) -> Catalog | str:
    """Return the contents of a bolt file, or the reason why it cannot be read."""
    try:
        with open_decompressed(file) as stream:
            data = stream.read(_MAX_BYTES + 1)
        return "it is larger than 1 GiB" if len(data) > _MAX_BYTES else _catalog(read_tables(data, _TABLES))
    except (*ARCHIVE_ERRORS, ValueError) as error:
        return str(error)
    except (LookupError, TypeError):
        return "it does not contain valid InfluxDB 2 metadata"
    except OSError as error:
        return error.strerror or str(error)


def placement_remarks(placements: Iterable[Placement]) -> list[Remark]:
    """Return the messages that tell where each bucket is stored."""
    return [Remark(note, one.database, one.policy) for one in placements for note in one.notes()]


def _catalog(tables: Sequence[dict[bytes, bytes]]) -> Catalog:
    buckets, organizations, dbrps, defaults, engine = tables
    # The storage engine has the metadata of 1.x, with one database per bucket that is named after the bucket's ID.
    metadata = read_metadata(engine[b"meta.db"])
    policies = {one.name: policy for one in metadata.databases for policy in one.policies if policy.name == AUTOGEN}
    names = {one["id"]: one["name"] for one in map(json.loads, organizations.values())}
    mappings: dict[str, list[Dbrp]] = {}
    for key, value in dbrps.items():
        one = json.loads(value)
        mapping = Dbrp(one["database"], one["retention_policy"], key in defaults.values())
        mappings.setdefault(one.get("bucketID") or one["bucket_id"], []).append(mapping)
    found = {
        one["id"]: Bucket(
            one["id"],
            one["name"],
            Organization(one["orgID"], names.get(one["orgID"], one["orgID"])),
            policies.get(one["id"]) or Policy(AUTOGEN, one["retentionPeriod"], one.get("shardGroupDuration", 0)),
            tuple(mappings.get(one["id"], ())),
        )
        for one in map(json.loads, buckets.values())
    }
    return Catalog(found, metadata.cluster_id)
