"""Queries in which one name has different types in different measurements or shard groups."""

from __future__ import annotations

import json
from collections.abc import Iterator
from typing import Any

import pytest

from dsdbd.limits import MAX_TYPE_COMBINATIONS
from tests.helpers.examples import by_profile
from tests.inprocess.cluster import InProcessCluster, Node

WEEK_S = 7 * 24 * 3600
VALUES = (("1.5", "2.5", "1.5"), ('"on"', '"off"', '"on"'), ("7i", "8i", "7i"), ("true", "false", "true"))
NAMES = [f"m{number:02}" for number in range(68)]
"""Enough measurements of each type for the scan that reads many small measurements together."""


@pytest.fixture(
    scope="module",
    params=[pytest.param((1, 1), marks=pytest.mark.slow), (2, 1), pytest.param((3, 2), marks=pytest.mark.slow)],
    ids=["one node", "two nodes", "two replicas"],
)
def nodes(request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory) -> Iterator[list[Node]]:
    with InProcessCluster(tmp_path_factory.mktemp("mixed")) as cluster:
        size, replicas = request.param
        daemons = cluster.grow(size)
        for database in ("d", "e"):
            daemons[0].query(f"CREATE DATABASE {database} WITH REPLICATION {replicas}")
        lines = [
            f"{name},host={'ab'[step % 2]} value={value},n={step}i {10 + step * WEEK_S}"
            for number, name in enumerate(NAMES)
            for step, value in enumerate(VALUES[number % 4])
        ]
        assert daemons[0].write("\n".join(lines), db="d", precision="s", consistency="all").status == 204
        yield daemons


def result(node: Node, statement: str, db: str = "d", **params: str) -> dict[str, Any]:
    (found,) = node.get("/query", q=statement, db=db, epoch="s", **params).json["results"]
    return found


def write(node: Node, *lines: str) -> None:
    assert node.write("\n".join(lines), db="e", precision="s", consistency="all").status == 204


@pytest.mark.slow
@pytest.mark.parametrize(
    "statement",
    [
        "SELECT count(value) FROM {}",
        "SELECT count(*) FROM {} GROUP BY host",
        "SELECT count(value) * 2, count(n) FROM {}",
        "SELECT count(DISTINCT value) FROM {}",
        "SELECT DISTINCT value FROM {}",
        "SELECT first(value), last(value), mode(value) FROM {}",
        "SELECT last(/val/) FROM {} GROUP BY * SLIMIT 1 SOFFSET 1",
        "SELECT last(value), host FROM {}",
        "SELECT max(n), value FROM {}",
        "SELECT top(n, 2), value FROM {}",
        "SELECT sample(value, 5) FROM {}",
        "SELECT elapsed(value, 1s) FROM {}",
        "SELECT last(value) FROM {} WHERE time >= 0 AND time < 4w GROUP BY time(1w) fill(previous)",
        "SELECT value FROM {} WHERE time < 20s OR time > 2w",
        "SELECT * FROM {} GROUP BY host ORDER BY time DESC LIMIT 1",
        "SELECT count(x) FROM (SELECT value AS x FROM {})",
        "SELECT * FROM (SELECT last(x) FROM (SELECT value AS x FROM {}) GROUP BY host) ORDER BY time DESC",
    ],
)
def test_multi_measurement_result_matches_individual_queries(nodes: list[Node], statement: str) -> None:
    # Measurements of one type have the same points.
    alone = [result(nodes[0], statement.format(name))["series"] for name in NAMES[:4]]
    # In the quick profile, the statements are spread over the nodes.
    coordinators = by_profile(quick=[nodes[len(statement) % len(nodes)]], full=nodes)
    for sources, names in (("/.*/", NAMES), ("m03, m00, m01", ["m00", "m01", "m03"])):
        ordered = names[::-1] if "DESC" in statement else names
        expected = [{**series, "name": name} for name in ordered for series in alone[NAMES.index(name) % 4]]
        for node in coordinators:
            assert result(node, statement.format(sources)) == {"statement_id": 0, "series": expected}


def by_name(found: dict[str, Any]) -> dict[str, list[list[Any]]]:
    return {series["name"]: [row[1:] for row in series["values"]] for series in found.get("series", [])}


def test_functions_skip_measurements_whose_type_they_do_not_accept(nodes: list[Node]) -> None:
    found = result(nodes[-1], "SELECT count(value), sum(value), max(value), last(value) + 1 FROM /m0[0-3]/")
    assert by_name(found) == {
        "m00": [[3, 5.5, 2.5, 2.5]],
        "m01": [[3, None, None, None]],
        "m02": [[3, 22, 8, 8]],
        "m03": [[3, None, True, None]],
    }


@pytest.mark.slow
def test_casts_select_one_type(nodes: list[Node]) -> None:
    found = by_name(result(nodes[-1], "SELECT last(value::string), last(value::boolean) FROM /.*/"))
    assert found == {name: [["on", None]] for name in NAMES[1::4]} | {name: [[None, True]] for name in NAMES[3::4]}


def test_subqueries_with_columns_of_different_types(nodes: list[Node]) -> None:
    found = result(nodes[-1], "SELECT last(x) FROM (SELECT value AS x FROM m01, m02), (SELECT n AS x FROM m00)")
    assert by_name(found) == {"m00": [[2]], "m01": [["on"]], "m02": [[7]]}


def test_select_into_from_a_subquery_copies_every_type(nodes: list[Node]) -> None:
    nodes[0].query("SELECT * INTO e..:MEASUREMENT FROM (SELECT last(value) FROM m00, m01, m03)", db="d")
    found = result(nodes[0], "SELECT last FROM /^m0/", db="e", consistency="quorum")
    assert by_name(found) == {"m00": [[1.5]], "m01": [["on"]], "m03": [[True]]}


def test_name_can_be_tag_in_one_measurement_and_field_in_another(nodes: list[Node]) -> None:
    write(nodes[0], "room_a,room=hall v=1 1", 'room_b room="attic",v=2 1')
    found = result(nodes[-1], "SELECT room, v FROM /^room_/", db="e")
    assert by_name(found) == {"room_a": [["hall", 1]], "room_b": [["attic", 2]]}


@pytest.mark.slow
def test_field_with_changed_type_is_counted_fully_and_omissions_are_reported(nodes: list[Node]) -> None:
    write(nodes[0], "power value=1.5 10", f"power value=2i {2 * WEEK_S}", f'power value="off" {4 * WEEK_S}')
    for node in nodes * 4:  # repeated statements use cached plans and schemas
        for statement, rows, is_incomplete in (
            ("SELECT count(value) FROM power", [[3]], False),
            ("SELECT count(*), count(value::string), sum(value) FROM power", [[3, 1, 3.5]], False),
            ("SELECT value FROM power WHERE time < 3w", [[1.5], [2]], False),
            ("SELECT value::string FROM power", [["off"]], False),
            ("SELECT value FROM power", [[1.5], [2]], True),
            ("SELECT last(value) FROM power", [[2]], True),
            ("SELECT count(value) FROM (SELECT * FROM power)", [[2]], True),
        ):
            found = result(node, statement, db="e")
            assert by_name(found) == {"power": rows}, statement
            warning = (
                'field has several types: the result omits string values of field "value" in measurement "power"; '
                "select them with a cast, such as value::string"
            )
            assert found.get("messages") == ([{"level": "warning", "text": warning}] if is_incomplete else None)


@pytest.mark.slow
def test_large_results_are_interleaved_in_chunks(nodes: list[Node]) -> None:
    count = 70_000
    for name, value in (("big_a", '"x"'), ("big_b", "1"), ("big_c", '"y"')):
        write(nodes[0], *(f"{name} value={value} {second}" for second in range(count)))
    body = nodes[-1].get("/query", q="SELECT value FROM /^big_/", db="e", epoch="s", chunked="true").body
    chunks = [json.loads(line)["results"][0]["series"][0] for line in body.splitlines()]
    rows = [(chunk["name"], *row) for chunk in chunks for row in chunk["values"]]
    values = {"big_a": "x", "big_b": 1, "big_c": "y"}
    assert rows == [(name, second, value) for name, value in values.items() for second in range(count)]


def test_too_many_combinations_of_types_are_rejected(nodes: list[Node]) -> None:
    write(
        nodes[0],
        *(
            f"many_{number} {','.join(f'f{bit}={1 if number >> bit & 1 else True}' for bit in range(8))} 1"
            for number in range(MAX_TYPE_COMBINATIONS + 1)
        ),
    )
    assert "combinations of types" in result(nodes[-1], "SELECT * FROM /^many_/", db="e")["error"]
    assert len(result(nodes[-1], "SELECT f0, f1 FROM /^many_/", db="e")["series"]) == MAX_TYPE_COMBINATIONS + 1


@pytest.mark.slow
def test_multi_measurement_count_includes_shards_with_only_earlier_type(nodes: list[Node]) -> None:
    """A node that holds only the strings of a field cannot know from its own shards that the type has changed."""
    names = [f"early{number:02}" for number in range(40)]
    write(nodes[0], *(f'{name} value="off" {10 + week * WEEK_S}' for name in names for week in (0, 1)))
    # This many values are stored in dedicated files, which the scan of small measurements does not read.
    write(nodes[0], *(f"early00 value=1 {2 * WEEK_S + 10 + at}" for at in range(5_000)))
    for node in nodes:
        found = result(node, "SELECT count(value) FROM /^early/", db="e")["series"]
        assert [one["values"][0][1] for one in found] == [5_002] + [2] * 39
    write(nodes[0], *(f"{name} value=1 {3 * WEEK_S + 10 + at}" for name in names for at in range(5_000)))
    for node in nodes:
        found = result(node, "SELECT count(value) FROM /^early/", db="e")["series"]
        assert [one["values"][0][1] for one in found] == [10_002] + [5_002] * 39


def test_select_into_downsamples_numbers_despite_string_fields(nodes: list[Node]) -> None:
    write(nodes[0], "raw_a value=1.5,n=1i 1", 'raw_b value="on",n=2i 1', "raw_c value=3i,n=3i 1")
    nodes[0].query("CREATE RETENTION POLICY hourly ON e DURATION INF REPLICATION 1")
    into = "SELECT max(value), sum(n) INTO hourly.:MEASUREMENT FROM /^raw_/"
    assert nodes[0].query(into, db="e")["results"][0]["series"][0]["values"][0][1] == 3
    found = result(nodes[0], "SELECT max, sum FROM hourly./^raw_/", db="e")["series"]
    assert [one["values"][0][1:] for one in found] == [[1.5, 1], [None, 2], [3, 3]]
    assert nodes[0].rows("SHOW FIELD KEYS FROM hourly.raw_c", db="e") == [["max", "integer"], ["sum", "integer"]]


@pytest.mark.slow
def test_a_field_of_one_source_is_not_an_empty_tag_in_another(nodes: list[Node]) -> None:
    write(nodes[0], 'has_a f=1,status="ok" 1', 'has_a f=2,status="bad" 2', "has_b f=3 1", 'has_c f="on" 1')
    write(nodes[0], f'has_a f="off" {WEEK_S}')
    for node in nodes:
        assert node.rows("SELECT f FROM /^has_/ WHERE status != 'ok'", db="e", epoch="s") == [[2, 2]]
    for sources in ("/^has_/", "has_a"):
        assert nodes[0].rows(f"SELECT f INTO copied FROM {sources} WHERE status != 'ok'", db="e")[0][1] == 1
    write(nodes[0], "has_d,status=bad f=4 3")
    assert nodes[0].rows("SELECT f FROM /^has_/ WHERE status != 'ok'", db="e", epoch="s") == [[2, 2], [3, 4]]


def test_a_cast_previews_a_delete_of_another_type(nodes: list[Node]) -> None:
    write(nodes[0], "preview value=1 10", f"preview value=true {WEEK_S}", f"preview value=false {WEEK_S + 1}")
    preview = "SELECT value::boolean FROM preview WHERE value = true"
    assert nodes[0].rows(preview, db="e", epoch="s") == [[WEEK_S, True]]
    nodes[0].rows("DELETE FROM preview WHERE value = true", db="e")
    assert nodes[0].rows(preview, db="e") == []
    assert nodes[0].rows("SELECT count(value) FROM preview", db="e")[0][1] == 2
