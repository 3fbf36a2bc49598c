"""Finds the shards of a stopped InfluxDB 2.x, which has ``influxd.bolt`` and ``engine/data/BUCKET-ID/autogen/7/``."""

from __future__ import annotations

from dataclasses import replace
from pathlib import Path

from dsdb_cli.importing.buckets import AUTOGEN, databases_of, place_buckets
from dsdb_cli.importing.influxdb_files.directories import shards_below
from dsdb_cli.importing.influxdb_files.metadata import Metadata
from dsdb_cli.importing.influxdb_files.missing_shards import missing_directories
from dsdb_cli.importing.influxdb_files.shard_files import InfluxdbFiles, Remark
from dsdb_cli.importing.influxdb_files.v2.catalog import load_catalog, placement_remarks
from dsdb_cli.importing.options import SourceOptions
from dsdb_cli.importing.source import InputProblem, SourceError

BOLT = "influxd.bolt"
_ADVICE = (
    "Import a directory in which influxd.bolt and engine are readable copies of, or links to, the server's bolt-path "
    "and engine-path."
)


def data_root(path: Path) -> Path | None:
    """Return the data directory, given itself, its ``engine`` or its ``engine/data``. Otherwise return None."""
    if (path / BOLT).exists() or (path / "engine" / "data").is_dir():
        return path
    engine = path.absolute().parent if path.absolute().name == "data" else path.absolute()
    return engine.parent if engine.name == "engine" and (engine.parent / BOLT).exists() else None


def read_data_directory(root: Path, options: SourceOptions) -> InfluxdbFiles:
    """Return the shards under the names of their buckets. Raises SourceError or OSError."""
    engine = root / "engine"
    if not (engine / "data").is_dir() and not (engine / "wal").is_dir():
        raise SourceError(f"{root} is an InfluxDB 2 data directory without engine/data. {_ADVICE}")
    catalog = load_catalog(root / BOLT)
    if isinstance(catalog, str):
        raise SourceError(f"Cannot read the names of InfluxDB 2's buckets from {root / BOLT}: {catalog}. {_ADVICE}")
    placements = place_buckets(str(root), list(catalog.buckets.values()), options.buckets, options.database)
    targets = {(one.bucket.id, AUTOGEN): (one.database, one.policy) for one in placements}
    found, findings = shards_below(engine, "the server's engine/wal")
    remarks = placement_remarks(placements, options.buckets.prefix)
    for remark in findings:
        if (target := targets.get((remark.database, remark.policy or AUTOGEN))) or not remark.database:
            remarks.append(Remark(remark.message, *target or ()))
    shards = [
        replace(shard, database=target[0], policy=target[1])
        for shard in found
        if (target := targets.get(shard.target[:2]))
    ]
    for bucket_id, policy in sorted({shard.target[:2] for shard in found}):
        if bucket_id not in catalog.buckets or policy != AUTOGEN:
            cause = (
                f"not copied, because {BOLT} has no such bucket. Unless the bucket was deleted, copy engine to "
                f"another directory and import that copy with -database {bucket_id}"
            )
            remarks.append(Remark(InputProblem(str(engine / "data" / bucket_id / policy), cause), bucket_id))
    metadata = Metadata(databases_of(placements), [])
    directories = {target: engine.joinpath("data", *names) for names, target in targets.items()}
    remarks += missing_directories(root, metadata, shards, lambda *target: directories[target])
    shards.sort(key=lambda one: one.target)
    return InfluxdbFiles(metadata, tuple(shards), tuple(remarks), catalog.access(placements))
