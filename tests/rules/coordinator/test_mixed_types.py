"""Exact casts read each type of a field, and a copy declares the types that may share a shard group."""

from __future__ import annotations

import pytest

from tests.inprocess.cluster import InProcessCluster, Node
from tests.rules.coordinator.mixed_types import DECLARATION, VALUES, stored_values, write_values


@pytest.fixture(scope="module")
def nodes(shared_cluster: InProcessCluster) -> list[Node]:
    nodes = shared_cluster.grow(2)
    nodes[0].rows("CREATE DATABASE d WITH REPLICATION 1 SHARD DURATION 1h; CREATE DATABASE other")
    shared_cluster.barrier()
    write_values(nodes[0], "d")
    return nodes


@pytest.mark.slow
def test_exact_casts_return_every_value_once(nodes: list[Node]) -> None:
    assert [stored_values(node, "d") for node in nodes] == [VALUES] * 2
    for node in nodes:
        node.stop()
    for node in nodes:
        node.start(wait=False)
    for node in nodes:
        node.wait_ready()
    assert stored_values(nodes[1], "d") == VALUES


@pytest.mark.parametrize(
    ("statement", "rows"),
    [
        (
            "SELECT level::exact_float, level::exact_integer FROM pump WHERE host = 'a'",
            [[1, 0.5, None], [2, None, 2**62 + 1]],
        ),
        ("SELECT level::exact_integer FROM pump LIMIT 1", [[2, 2**62 + 1]]),
        ("SELECT level::exact_float FROM plain", []),
        ("SELECT count(state::exact_string), count(state::exact_float), count(state) FROM door", [[0, 3, 1, 5]]),
        ("SELECT count(state::exact_integer) FROM door WHERE time >= 0 AND time < 1h GROUP BY time(1h)", [[0, 2]]),
        ("SELECT state::exact_string FROM door WHERE heat < 21", [[1, "open"]]),
        ("SELECT max(level) FROM (SELECT level::exact_float FROM pump)", [[2, 7]]),
    ],
)
def test_exact_casts_convert_nothing(nodes: list[Node], statement: str, rows: list[list[object]]) -> None:
    assert nodes[1].rows(statement, db="d", epoch="ns") == rows


def test_exact_cast_of_many_small_measurements(nodes: list[Node]) -> None:
    lines = "\n".join(f"small{number} v=1{'i' * (number == 3)} 1" for number in range(40))
    assert nodes[0].write(lines, db="other", consistency="all").status == 204
    assert nodes[0].rows("SELECT v::exact_integer FROM /small/", db="other", epoch="ns") == [[1, 1]]


@pytest.mark.parametrize(
    "statement",
    [
        "SELECT sum(level::exact_float) FROM pump",
        "SELECT difference(level::exact_float) FROM pump",
        "SELECT level::exact_float FROM (SELECT level FROM pump)",
    ],
)
def test_exact_cast_is_refused_where_values_are_converted(nodes: list[Node], statement: str) -> None:
    assert "level::exact_float" in nodes[0].query(statement, db="d")["results"][0]["error"]


@pytest.mark.slow
@pytest.mark.parametrize("others", [0, 200], ids=["one table", "many tables"])
def test_only_declared_types_share_a_group(nodes: list[Node], others: int) -> None:
    def write(line: str, **params: str) -> bytes:
        lines = [DECLARATION, f"{line} {others}", *(f"filler{number} v=1 1" for number in range(others))]
        return nodes[0].write("\n".join(lines), db="other", consistency="all", **params).body

    assert write("pump level=true,flow=1") == write("door state=1") == b""
    assert b"field type conflict" in write("pump level=1", mixed_types="true")
    assert b"field type conflict" in write("pump flow=1i", mixed_types="true")
    assert b"field type conflict" in write('door state="open"')
    assert write('door state="open"', mixed_types="true") == b""


@pytest.mark.parametrize("first", ["m v=1 1", "# MIXED-TYPES: {", '# MIXED-TYPES: {"m": {"v": ["text"]}}'])
def test_invalid_declaration_stores_nothing(nodes: list[Node], first: str) -> None:
    answer = nodes[0].write(f"{first}\nm v=1 2", db="other", mixed_types="true")
    assert (answer.status, b"invalid declaration of mixed types" in answer.body) == (400, True)
    assert nodes[0].rows("SELECT * FROM m", db="other") == []
