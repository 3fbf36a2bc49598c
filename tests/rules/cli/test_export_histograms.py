"""A Parquet or CSV export has the buckets that a query returns, and its import stores only the original values."""

import json
import random
from pathlib import Path

import pyarrow as pa
import pytest
from pyarrow import csv, parquet

from dsdb_cli.exporting import histograms
from dsdb_cli.exporting.catalog import Measurement
from tests.helpers.databases import drop_databases
from tests.helpers.histograms import random_histogram, random_layout, stored_forms
from tests.inprocess.programs import run_cli
from tests.rules.coordinator.mixed_types import HOUR_NS
from tests.rules.copies.source import stored_values

OPENTELEMETRY = """\
latency,pod=a count=1,1=0,2=1,__histogram__=1 1000
latency,pod=a count=2,0.5=0,8=2,min=3,max=3,__histogram__=1 2000
latency,pod=b,temporality=delta count=1,4=0,8=1,__histogram__=0 1000
latency,pod=c count=1,4=0,8=1,__histogram__=0 1000
latency,pod=d count=1,4=1,__derived__="count" 1000
wait_bucket,pod=stale,le=+Inf __stale__=1 1000"""


def sample_lines():
    """Return cumulative and delta histograms, some of which have classic buckets with the same timestamp."""
    choose, lines = random.Random(1), [OPENTELEMETRY]
    for tags in ("pod=a", r"pod=b,zone=a\ b", "pod=c,temporality=delta"):
        for time_ns in range(0, 3 * HOUR_NS, HOUR_NS // 3):
            fields = random_histogram(choose, random_layout(choose), choose.choice((1, 0.5)))
            lines.append(stored_forms(f"wait_bucket,{tags}", fields, time_ns)[0])
            lines += [f"wait_bucket,{tags},le={bound} value=7 {time_ns}" for bound in choose.sample("124", 1)]
    return "\n".join(lines)


@pytest.fixture(scope="module")
def lone(shared_cluster):
    return shared_cluster.grow(1)[0]


@pytest.fixture
def node(lone, tmp_path, monkeypatch):
    monkeypatch.setenv("HOME", str(tmp_path))
    lone.rows("CREATE DATABASE d WITH SHARD DURATION 1h")
    assert lone.write(sample_lines(), db="d").status == 204
    yield lone
    drop_databases(lone)


def export(node, target, *flags):
    done = run_cli("export", "-host", node.address, "-database", "d", *flags, target)
    assert done.returncode == 0, done.stderr
    return done.stderr


def reimport(node, target):
    node.rows("DROP DATABASE d NOW")
    done = run_cli("import", "-host", node.address, target)
    assert done.returncode == 0, done.stderr


def queried(node, name):
    """Return the columns and the rows of a measurement."""
    (series,) = node.query(f"SELECT * FROM {name}", db="d", epoch="u")["results"][0]["series"]
    return series["columns"], sorted(series["values"], key=lambda row: repr([_plain(cell) for cell in row]))


def _plain(cell):
    return float(cell) if isinstance(cell, int) else cell


def exported(target: Path, name, columns):
    """Return the rows that have a value in ``columns``, in the same form as ``queried``."""
    options = csv.ConvertOptions(column_types={"le": pa.string()}, strings_can_be_null=True)
    tables = [csv.read_csv(path, convert_options=options) for path in target.rglob(f"{name}.csv")]
    tables += [parquet.ParquetFile(path).read() for path in sorted(target.rglob(f"{name}/*/*.parquet"))]
    table = pa.concat_tables(tables)
    times = table["time"].cast(pa.timestamp("us", "UTC")).cast(pa.int64()).to_pylist()
    assert times == sorted(times)
    rows = zip(times, *(table[column].to_pylist() for column in columns[1:]), strict=True)
    return sorted((list(row) for row in rows if "stale" not in row), key=lambda row: repr(list(map(_plain, row))))


@pytest.mark.slow
@pytest.mark.parametrize("output_format", ["csv", "parquet"])
def test_export_has_the_buckets_and_import_stores_none(node, tmp_path, monkeypatch, output_format):
    monkeypatch.setattr(histograms, "_SLICE_CHARS", 100)
    target, stored = tmp_path / "out", stored_values([node], "d")
    report = export(node, target, "-format", output_format, *["-no-escape"] * (output_format == "csv"))
    for name in ("wait_bucket", "latency"):
        columns, rows = queried(node, name)
        assert exported(target, name, columns) == rows
    (policy,) = json.loads((target / "d/_dsdb_export.json").read_text())["policies"]
    assert f" {sum(one['points'] for one in policy['measurements']):,} points" in report
    reimport(node, target)
    assert stored_values([node], "d") == stored


@pytest.mark.slow_except(form=["classic"], output_format=["csv"])
@pytest.mark.parametrize("output_format", ["lines", "csv"])
@pytest.mark.parametrize("form", ["native", "classic"])
def test_one_form(node, tmp_path, output_format, form):
    stored, buckets = stored_values([node], "d"), queried(node, "wait_bucket")
    assert "-histograms" not in export(node, tmp_path / "out", "-format", output_format, "-histograms", form)
    reimport(node, tmp_path / "out")
    found = stored_values([node], "d")
    assert found == stored if form == "native" else not any(key.field == "__native__" for key in found)
    if form == "classic":  # A query that names the marker gets the bounds that a delta histogram was sent with.
        assert [row for row in queried(node, "wait_bucket")[1] if "delta" not in row] == [
            row for row in buckets[1] if "delta" not in row
        ]


@pytest.mark.slow
@pytest.mark.parametrize("output_format", ["lines", "csv", "parquet"])
def test_classic_form_has_the_completed_bucket_fields(node, tmp_path, output_format):
    target, (columns, rows) = tmp_path / "out", queried(node, "latency")
    export(node, target, "-format", output_format, "-histograms", "classic")
    if output_format == "lines":  # Without the marker, DSDB returns only the written fields, as InfluxDB does.
        target.write_text(target.read_text().replace("__histogram__", "marker"))
        reimport(node, target)
        names, found = queried(node, "latency")
        assert sorted(([row[names.index(name)] for name in columns] for row in found), key=repr) == sorted(
            rows, key=repr
        )
    else:
        assert exported(target, "latency", columns) == rows


@pytest.mark.slow
def test_line_protocol_names_the_option_and_invalid_histograms_are_kept(node, tmp_path):
    assert "-histograms=classic" in export(node, tmp_path / "out.lp")
    assert node.write('wait_bucket,le=+Inf value=1,__native__="?" 5', db="d").status == 204
    stored = stored_values([node], "d")
    export(node, tmp_path / "out", "-format", "parquet")
    reimport(node, tmp_path / "out")
    assert stored_values([node], "d") == stored


def test_classic_bucket_in_another_batch_is_not_repeated():
    text = stored_forms("h", {"schema": -53, "custom_values": [1, 2]}, 0)[0].split('"')[1]
    measurement = Measurement("h", ("le",), (("__native__", ("string",)), ("value", ("float",))))
    rows = [(1, "1", None, 7.0), (1, "+Inf", text, 0.0), (2, "+Inf", text, 0.0), (2, "2", None, 7.0)]
    batch = pa.record_batch(list(zip(*rows, strict=True)), names=list("abcd"))
    for size in (1, 3):
        found = histograms.with_buckets(measurement, (batch.slice(at, size) for at in range(0, 4, size)))
        rows = [(row["time"], row["le::tag"], row["value::float"]) for one in found for row in one.to_pylist()]
        assert rows == [(1, "1", 7), (1, "2", 0), (1, "+Inf", 0), (2, "1", 0), (2, "+Inf", 0), (2, "2", 7)]
