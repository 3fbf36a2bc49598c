"""An export has every value with its stored type and the database options, and an import restores them."""

from __future__ import annotations

from pathlib import Path

import pytest

from dsdb_cli.errors import ShellError
from dsdb_cli.exporting.catalog import check_number_types, read_catalog
from dsdb_cli.exporting.stale_results import StaleResults
from dsdb_cli.server.client import Client
from dsdb_cli.server.endpoint import Endpoint
from tests.inprocess.cluster import InProcessCluster, Node
from tests.inprocess.programs import run_cli
from tests.rules.coordinator.mixed_types import HOUR_NS, POINTS, VALUES, stored_values, write_values

FORMATS = pytest.mark.parametrize("output_format", ["lines", "parquet", "csv"])
OPTIONS = 'REPLICA LABEL "off" OTLP TRANSLATION PROMETHEUS'


@pytest.fixture
def node(cluster: InProcessCluster) -> Node:
    (node,) = cluster.grow(1)
    node.rows(f"CREATE DATABASE d WITH SHARD DURATION 1h {OPTIONS}")
    write_values(node, "d")
    return node


def export(node: Node, target: Path, output_format: str = "lines") -> str:
    done = run_cli("export", "-host", node.address, "-format", output_format, "-database", "d", target)
    assert done.returncode == 0, done.stderr
    return done.stderr


@pytest.mark.slow
@FORMATS
def test_import_restores_every_type(node: Node, tmp_path: Path, output_format: str) -> None:
    target, options = tmp_path / "out", node.rows("SHOW OPTIONS")
    report = export(node, target, output_format)
    written = target.read_text().count(",host=") if output_format == "lines" else POINTS
    assert f" {written} points from 3 measurements" in report
    node.rows("DROP DATABASE d NOW")
    for _ in range(2):
        done = run_cli("import", "-host", node.address, target)
        assert (done.returncode, "Not copied" in done.stderr) == (0, False), done.stderr
        assert stored_values(node, "d") == VALUES
        assert node.rows("SHOW OPTIONS") == options


@pytest.mark.slow
@FORMATS
def test_existing_database_keeps_its_types_and_options(node: Node, tmp_path: Path, output_format: str) -> None:
    export(node, tmp_path / "out", output_format)
    node.rows("DROP DATABASE d NOW; CREATE DATABASE d")
    assert node.write('pump,host=z level="low" 9\nplain,host=z level=1 9', db="d").status == 204
    done = run_cli("import", "-host", node.address, tmp_path / "out")
    assert (done.returncode, "4 rejected" in done.stdout + done.stderr) == (1, True), done.stderr
    assert f'To set them, run: ALTER DATABASE "d" {OPTIONS}' in done.stderr
    assert node.rows("SHOW OPTIONS") == [["d", "", "off"]]
    assert {one for one in stored_values(node, "d") if one[1] != "z"} == {one for one in VALUES if one[0] == "door"}


@pytest.mark.parametrize("heading", ["", "# MIXED-TYPES: {"])
def test_file_without_a_declaration_has_conflicts(node: Node, tmp_path: Path, heading: str) -> None:
    (tmp_path / "in.lp").write_text(f'{heading}\nm v=1 1\nm v="a" 2\n')
    done = run_cli("import", "-host", node.address, "-database", "d", tmp_path / "in.lp")
    assert (done.returncode, "field type conflict" in done.stderr) == (1, True)
    assert ("in.lp:1: invalid declaration" in done.stderr) == bool(heading)


@pytest.mark.slow
def test_second_numeric_type_during_an_export_is_noticed(node: Node) -> None:
    client, stale = Client(Endpoint(node.host, node.http_port)), StaleResults(are_allowed=False)
    (policy,) = read_catalog(client, "d", "", stale)["d"]
    assert node.write(f'plain level="low" {HOUR_NS}\nplain new=1 1', db="d").status == 204
    check_number_types(client, policy, stale)
    assert node.write(f"plain level=1.5 {2 * HOUR_NS}", db="d").status == 204
    with pytest.raises(ShellError, match='"level" of plain received its first float values'):
        check_number_types(client, policy, stale)
    client.close()


def test_statement_of_a_user_changes_a_database_in_use(node: Node, tmp_path: Path) -> None:
    (tmp_path / "in.lp").write_text("# DDL\nALTER DATABASE d REPLICA LABEL r\n")
    assert run_cli("import", "-host", node.address, tmp_path / "in.lp").returncode == 0
    assert node.rows("SHOW OPTIONS") == [["d", "r", "prometheus"]]


@pytest.mark.slow
def test_every_part_of_a_wide_measurement_has_the_stored_rows(node: Node, tmp_path: Path) -> None:
    fields = ",".join(f"f{number}=1" for number in range(1001))
    line = f"wide {fields},z=5,__summary_count_float__z=3i,__summary_firstage_float__z=2000000000i"
    assert node.write(f"{line},__summary_rows_60s__=3i 5000000000", db="d").status == 204
    export(node, tmp_path / "out")
    assert (tmp_path / "out").read_text().count("z=5 ") == 1
    assert (tmp_path / "out").read_text().count("\nwide ") == 2


@pytest.fixture
def older_node(cluster: InProcessCluster, monkeypatch: pytest.MonkeyPatch) -> Node:
    for module in ("startup.member", "cluster.membership.detection.failure_detector"):
        monkeypatch.setattr(f"dsdbd.{module}.FEATURE_LEVEL", 10)
    (node,) = cluster.grow(1)
    node.rows("CREATE DATABASE d WITH SHARD DURATION 1h")
    return node


@pytest.mark.slow
@FORMATS
def test_types_in_different_shard_groups_need_no_upgrade(
    older_node: Node, cluster: InProcessCluster, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, output_format: str
) -> None:
    monkeypatch.setattr("dsdb_cli.exporting.ranges.MAX_READS", 1)
    monkeypatch.setattr("dsdb_cli.exporting.exporter.MAX_MEASUREMENTS_PER_QUERY", 2)
    kinds = {"integer": 2**62 + 1, "string": "open", "float": 0.5, "boolean": True}
    values = {
        (name, "a", hour * HOUR_NS, field, *value)
        for name in "abcd"
        for hour, kind in enumerate(kinds.items())
        for field, value in (("state", kind), ("n", ("integer", hour)))
    }
    write_values(older_node, "d", values)
    export(older_node, tmp_path / "out", output_format)
    monkeypatch.undo()
    target = cluster.add().start()
    assert run_cli("import", "-host", target.address, tmp_path / "out").returncode == 0
    assert stored_values(target, "d") == values


def test_types_in_one_shard_group_fail_until_all_nodes_are_upgraded(older_node: Node, tmp_path: Path) -> None:
    write_values(node := older_node, "d")
    done = run_cli("export", "-host", node.address, tmp_path / "out")
    assert (done.returncode, "needs DSDB 0.5.0 or later on every node" in done.stderr) == (1, True)
    assert not (tmp_path / "out").exists()
