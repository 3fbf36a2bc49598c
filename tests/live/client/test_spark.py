"""A real Spark session reads a measurement from its owners and writes another measurement."""

from __future__ import annotations

import sys
from pathlib import Path
from typing import TYPE_CHECKING, Any

import pytest

from tests.docs.readme import REPOSITORY, blocks
from tests.helpers.tools import needs
from tests.storage.segment.encoded_files import check_reader

if TYPE_CHECKING:
    from collections.abc import Iterator

    from tests.live.daemons import Cluster

pytestmark = [
    pytest.mark.slow,
    needs("java"),
]
JAVA_OPTIONS = (
    "-XX:TieredStopAtLevel=1 -XX:CompileThresholdScaling=5 -XX:+UnlockDiagnosticVMOptions "
    "-XX:-BytecodeVerificationRemote -XX:+UseSerialGC -XX:MetaspaceSize=256m -Xmn256m"
)
"""Options for a short-lived JVM, which spends most of its time loading and compiling classes."""
SETTINGS = {
    "spark.driver.extraJavaOptions": JAVA_OPTIONS,
    "spark.sql.adaptive.enabled": "false",
    "spark.sql.artifact.isolation.enabled": "false",
    "spark.sql.codegen.factoryMode": "NO_CODEGEN",
    "spark.sql.codegen.wholeStage": "false",
    "spark.sql.session.timeZone": "Asia/Tokyo",
    "spark.sql.shuffle.partitions": "1",
    "spark.ui.enabled": "false",
}
NEW_YEAR_S = 1_767_193_200
"""The start of 2026 in Tokyo."""
HOUR_S, HOURS = 3600, 24 * 14


@pytest.fixture(scope="module")
def spark(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Any]:
    sql = pytest.importorskip("pyspark.sql", reason="install the Python package pyspark")
    # Spark's six kinds of Python workers would each compile PySpark from the archive in SPARK_HOME/python. Without that
    # directory, they import the installed package, which has bytecode.
    home = tmp_path_factory.mktemp("spark")
    for name in ("bin", "jars"):
        (home / name).symlink_to(Path(sql.__file__).parents[1] / name)
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("SPARK_HOME", str(home))
        patch.setenv("PYTHONPATH", str(REPOSITORY / "client"))
        patch.setenv("PYSPARK_PYTHON", sys.executable)
        patch.setenv("SPARK_LOCAL_IP", "127.0.0.1")
        session = sql.SparkSession.builder.master("local[2]").config(map=SETTINGS).getOrCreate()
        yield session
        gateway = session.sparkContext._gateway
        session.stop()
        gateway.shutdown()
        gateway.proc.communicate()  # The JVM would otherwise run until the last test.


def test_spark_reads_every_segment_encoding_exactly(spark: Any, tmp_path: Path) -> None:
    check_reader(tmp_path, lambda path: spark.read.parquet(str(path)).toArrow())


def test_documented_job_runs_with_one_node_down(spark: Any, cluster: Cluster) -> None:
    first, second, third = cluster.grow(3)
    first.query("CREATE DATABASE telegraf WITH REPLICATION 2")
    lines = [
        f"cpu,host={host},cpu={cpu} usage_user={hour % 24} {NEW_YEAR_S + hour * HOUR_S}"
        for host in ("a", "b")
        for cpu in ("cpu0", "cpu-total")
        for hour in range(-24, HOURS)
    ]
    assert first.write("\n".join(lines), db="telegraf", precision="s", consistency="all").status == 204
    second.kill()
    job = blocks((REPOSITORY / "docs" / "guides" / "spark.md").read_text(), "python")[0]
    url = f"{second.address}/telegraf {third.address}"
    exec(job.replace("any-node/telegraf", url).replace("00:00:00Z", "00:00:00+09:00"), {})
    days = first.rows("SELECT p99 FROM cpu_daily GROUP BY host", db="telegraf", epoch="s")
    expected = [[NEW_YEAR_S + day * 24 * HOUR_S, pytest.approx(22.77)] for day in range(HOURS // 24)]
    assert days == expected * 2
    check_options(url)


def check_options(url: str) -> None:
    """Call the data source as Spark does. This is faster than running a job for each case."""
    from dsdb.spark import DataSource
    from pyspark.sql.datasource import EqualTo
    from pyspark.sql.types import StructType

    schema = StructType().add("time", "timestamp").add("usage_user", "double")

    def read(**options: str) -> list[Any]:
        reader = DataSource({"url": url, "path": "cpu", **options}).reader(schema)
        # Spark reuses the reader for later queries, so the reader must leave every filter to Spark.
        filters = [EqualTo(("host",), "b")]
        assert list(reader.pushFilters(filters)) == filters
        return [batch for partition in reader.partitions() for batch in reader.read(partition)]

    one_series = read(
        since="2026-01-04T22:00", until="2026-01-05T03:00+01:00", where="host = 'a' AND cpu = 'cpu0' -- x"
    )
    assert sorted(value for batch in one_series for value in batch["usage_user"].to_pylist()) == [7, 8, 9, 10]
    assert sum(map(len, read(until="2025-12-31", where="host = 'select' OR true"))) == 4 * 9
    for options in ({"since": "yesterday"}, {"where": "usage_user > (SELECT avg(usage_user) FROM cpu)"}):
        with pytest.raises(ValueError, match=f"the '{next(iter(options))}' option"):
            read(**options)
    writer = DataSource({"url": url, "path": "untagged"}).writer(schema, overwrite=False)
    writer.commit([writer.write(iter([batch])) for batch in one_series] + [writer.write(iter([]))])
    with pytest.raises(ValueError, match="the 'tags' option is not set"):
        writer.write(iter(read(since="2026-01-01")))
    two_partitions = [writer.write(iter(one_series)) for _ in range(2)]
    with pytest.raises(ValueError, match="the 'tags' option is not set"):
        writer.commit(two_partitions)
