"""The screen of `dsdb top` for terminals of many sizes."""

from __future__ import annotations

from hypothesis import given
from hypothesis import strategies as st

from dsdb_cli.top.cells import text_width
from dsdb_cli.top.cluster import Activity, Cluster, Node, Query, Rate, RunningQuery
from dsdb_cli.top.screen import SELECTED, Order, View, plain_text, screen_lines, shares

GIB = 1 << 30


def activity(points: float, busy: float, *queries: Query) -> Activity:
    return Activity(
        uptime_s=7980,
        points=points,
        writes=points / 100,
        queries=0.5,
        processor=busy * 4,
        processors=4,
        memory_bytes=GIB,
        memory_total_bytes=4 * GIB,
        disk_free_bytes=5 * GIB,
        disk_total_bytes=100 * GIB,
        running=len(queries),
        oldest_queries=queries,
        measurements=(Rate("home", "cpu", points), Rate("home", "m\x07", 1)),
        senders=(Rate("", "telegraf", points + 1),),
    )


SLOW = Query(7, "SELECT *\nFROM cpu", "home", "anna", "10.0.0.9", 65.0)
SHORT = Query(3, "SHOW SERIES", "", "", "10.0.0.8", 1.5, killed=True)
CLUSTER = Cluster(
    status="warn",
    problems=("db1:8088: the disk is nearly full", "db3:8088 is unreachable: connection refused"),
    nodes=(
        Node("db1:8088", "db1:8088", ("meta", "data"), "up", True, "1", "the disk is nearly full", activity(900, 0.1)),
        Node("db2:8088", "db2:8088", ("data",), "up", False, "1", "", activity(1000, 0.95, SHORT, SLOW)),
        Node("db3:8088", "db3:8088", ("meta", "data"), "down", False, "", "connection refused"),
    ),
)


def texts(cluster: Cluster, view: View, width: int | None, height: int | None) -> list[str]:
    return [plain_text(line) for line in screen_lines(cluster, view, width, height)]


def test_screen_on_standard_terminal() -> None:
    assert texts(CLUSTER, View("03:12:45"), 80, 23) == [
        "03:12:45  warn  3 nodes  1.9k points/s  19 writes/s  1.0 queries/s  2 running",
        "db3:8088 is unreachable: connection refused",
        "db1:8088: the disk is nearly full",
        "",
        "NODE      ROLES        STATE  POINTS/S  QUERIES/S  CPU  MEM  DISK",
        "db3:8088  meta,data    down          -          -    -    -     -",
        "db1:8088  leader,data  warn        900        0.5  10%  25%   95%",
        "db2:8088  data         up         1.0k        0.5  95%  25%   95%",
        "",
        " TIME  ID  USER      DATABASE  QUERY",
        "1m05s   7  anna      home      SELECT * FROM cpu",
        " 1.5s   3  10.0.0.8  -         (killed) SHOW SERIES",
        "",
        "POINTS/S  MEASUREMENT                    POINTS/S  WRITER",
        "    1.9k  home.cpu                           1.9k  telegraf",
        "     2.0  home.m\\x07",
    ]


def test_batch_output_is_not_truncated() -> None:
    lines = texts(CLUSTER, View("03:12:45"), None, None)
    assert "1.1 GB   95%  5.4 GB  2h13m" in lines[6]
    assert any(line.endswith("SELECT * FROM cpu") and "db2:8088" in line for line in lines)


def test_nodes_are_sorted_and_one_that_is_down_comes_first() -> None:
    def order_by(order: Order) -> list[str]:
        return [line[:3] for line in texts(CLUSTER, View("", order), 80, 23) if line[3:8] == ":8088"][-3:]

    assert order_by(Order.ADDRESS) == ["db3", "db1", "db2"]
    assert order_by(Order.PROCESSOR) == ["db3", "db2", "db1"]
    assert Order.DISK.next() is Order.ADDRESS


def test_selected_query_is_highlighted_and_visible() -> None:
    queries = tuple(Query(number, f"q{number}", duration_s=100 - number) for number in range(50))
    cluster = Cluster(nodes=(Node("a:1", activity=activity(0, 0, *queries)),))
    lines = screen_lines(cluster, View("", selected=RunningQuery("a:1", queries[40])), 80, 23)
    (marked,) = [line for line in lines if any(style == SELECTED for style, _ in line)]
    assert plain_text(marked).endswith("q40")


def test_older_versions_are_reported() -> None:
    old, new = Node("old:1", state="up"), Node("new:1", state="up", activity=activity(0, 0))
    asked_new, asked_old = (texts(Cluster(nodes=nodes), View(""), 80, 23)[1] for nodes in ((old, new), (old, old)))
    assert asked_new == "old:1 runs an older version that does not report its activity"
    assert asked_old == "the connected node runs an older version that does not report node activity"


@given(st.integers(1, 250), st.integers(1, 60), st.integers(0, 40))
def test_screen_fits_any_terminal_size(width: int, height: int, more: int) -> None:
    queries = tuple(Query(number, "SELECT 日本 " * 20, "d" * 50, "u" * number) for number in range(more))
    nodes = tuple(Node(f"{'n' * number}:1", activity=activity(1, 1, *queries)) for number in range(more // 4))
    lines = screen_lines(Cluster("pass", ("p" * 300,) * more, nodes), View(""), width, height)
    assert len(lines) <= height
    assert all(sum(text_width(text) for _, text in line) <= width for line in lines)


def test_tables_share_the_lines() -> None:
    assert shares(10, [3, 0, 50]) == [3, 0, 7]
    assert shares(2, [3, 3, 3]) == [1, 1, 0]
    assert shares(-4, [1]) == [0]
