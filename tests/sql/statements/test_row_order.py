"""The rewritten calls follow the order of a subquery even if DuckDB uses several threads."""

import json

import duckdb
import pytest

from dsdbd.sql.interface import SqlError
from dsdbd.sql.statements.row_order import keep_row_order


@pytest.mark.slow
def test_order_is_kept_with_several_threads():
    with duckdb.connect(config={"threads": 4, "preserve_insertion_order": False}) as connection:

        def parse(text):
            return json.loads(connection.execute("SELECT json_serialize_sql(?)", [text]).fetchone()[0])

        connection.execute("CREATE TABLE t AS SELECT hash(range) AS v, range % 1000 AS g FROM range(1000000)")
        tree = parse("SELECT DISTINCT first(v) = max(v), last(v) = min(v) FROM (FROM t ORDER BY v DESC) GROUP BY g")
        keep_row_order(tree, lambda text: parse(text)["statements"][0]["node"], lambda _: False, is_translated=False)
        (text,) = connection.execute("SELECT json_deserialize_sql(?)", [json.dumps(tree)]).fetchone()
        assert connection.execute(text).fetchall() == [(True, True)]


def test_a_common_table_expression_is_not_copied_to_where_its_input_is_shadowed():
    def parse(text):
        return json.loads(duckdb.execute("SELECT json_serialize_sql(?)", [text]).fetchone()[0])

    def result(name):
        inner = f"WITH {name} AS (SELECT 2 AS v) SELECT first(v) FROM sorted"
        tree = parse(f"WITH a AS (SELECT 1 AS v), unused AS (FROM a), sorted AS (FROM a ORDER BY v) FROM ({inner})")
        keep_row_order(tree, lambda text: parse(text)["statements"][0]["node"], lambda _: False, is_translated=False)
        (text,) = duckdb.execute("SELECT json_deserialize_sql(?)", [json.dumps(tree)]).fetchone()
        return duckdb.execute(text).fetchall()

    assert result("unused") == [(1,)]
    with pytest.raises(SqlError, match="specify the order"):
        result("a")
