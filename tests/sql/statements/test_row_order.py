"""The rewritten calls follow the order of a subquery even if DuckDB uses several threads."""

import json

import duckdb

from dsdbd.sql.statements.row_order import keep_row_order


def test_order_is_kept_with_several_threads():
    with duckdb.connect(config={"threads": 4, "preserve_insertion_order": False}) as connection:

        def parse(text):
            return json.loads(connection.execute("SELECT json_serialize_sql(?)", [text]).fetchone()[0])

        connection.execute("CREATE TABLE t AS SELECT hash(range) AS v, range % 1000 AS g FROM range(1000000)")
        tree = parse("SELECT DISTINCT first(v) = max(v), last(v) = min(v) FROM (FROM t ORDER BY v DESC) GROUP BY g")
        keep_row_order(tree, lambda text: parse(text)["statements"][0]["node"], lambda _: False, is_translated=False)
        (text,) = connection.execute("SELECT json_deserialize_sql(?)", [json.dumps(tree)]).fetchone()
        assert connection.execute(text).fetchall() == [(True, True)]
