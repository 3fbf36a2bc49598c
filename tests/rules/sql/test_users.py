"""A user's SQL statements cannot change anything, read DuckDB's own state, or leave state for another user."""

import pytest

from tests.inprocess.cluster import InProcessCluster
from tests.live.sql.workers import ONE_SLOT, ask

ADMIN, GUEST = {"u": "root", "p": "Sesame"}, {"u": "guest", "p": "Sesame"}
FUNCTIONS = """
import pyarrow as pa

remembered = []

def remember(value: str) -> str:
    remembered.extend(value.to_pylist())
    return pa.array([",".join(sorted(set(remembered)))] * len(value))
"""


@pytest.fixture(scope="module")
def node(tmp_path_factory):
    root = tmp_path_factory.mktemp("users")
    (root / "functions.py").write_text(FUNCTIONS)
    settings = {"sql": [*ONE_SLOT["sql"], f'functions-file = "{root}/functions.py"'], "http": ["auth-enabled = true"]}
    with InProcessCluster(root) as cluster:
        daemon = cluster.add(settings=settings).start()
        daemon.rows("CREATE USER root WITH PASSWORD 'Sesame' WITH ALL PRIVILEGES")
        daemon.rows("CREATE USER guest WITH PASSWORD 'Sesame'", **ADMIN)
        yield daemon
        assert "Traceback" not in daemon.log


@pytest.mark.slow
def test_no_state_passes_between_users(node):
    def remembered(value, user):
        return ask(node, f"SELECT remember('{value}')", **user).json["rows"][0][0]

    assert [remembered("a", GUEST), remembered("b", GUEST), remembered("c", ADMIN)] == ["a", "a,b", "c"]
    draws = set()
    for _ in range(2):
        assert ask(node, "SELECT setseed(0.5)", **GUEST).status == 200
        draws.add(ask(node, "SELECT random()", **GUEST).json["rows"][0][0])
    assert len(draws) == 2


@pytest.mark.parametrize(
    ("text", "reason"),
    [
        ("EXPLAIN ANALYZE CREATE MACRO round(x) AS 1", "SQL is read-only"),
        ("/* /* */ EXPLAIN SELECT 1 */ EXPLAIN (ANALYZE) SET TimeZone = 'Asia/Tokyo'", "SQL is read-only"),
        ("EXPLAIN EXPLAIN ANALYZE CREATE TABLE t (a INT)", "Only SELECT"),
        ("EXPLAIN SELECT 1; CREATE TABLE t (a INT)", "SQL is read-only"),
        ("WITH w AS (INSERT INTO t VALUES (1) RETURNING *) SELECT * FROM w", "SQL is read-only"),
        ("CALL enable_logging()", "SQL is read-only"),
        ("SELECT (SELECT 1 FROM system.main.GLOB('*'))", "glob is not available"),
        ("DESCRIBE FROM query('SELECT 1')", "query is not available"),
        ("FROM duckdb_settings()", "not available"),
        ("FROM duckdb_views", "does not exist"),
        ("WITH a AS (FROM sqlite_master), sqlite_master AS (SELECT 1) FROM a", "does not exist"),
        ("SHOW TABLES FROM temp.main", "not supported"),
        ("SELECT 1" + " + 1" * 3000, "limit of 1000 levels"),
        ("SELECT " + "(SELECT " * 400 + "1" + ")" * 400, "nested"),
    ],
    ids=lambda value: value[:40],
)
def test_rejected_statements(node, text, reason):
    response = ask(node, text, **GUEST)
    assert response.status == 400
    assert reason in response.json["error"]
