"""A daemon serves the PostgreSQL catalog queries that clients send."""

from __future__ import annotations

import json
from collections.abc import Iterator, Sequence

import pytest

from tests.inprocess.cluster import InProcessCluster
from tests.live.daemons import request
from tests.sql.catalog.asking import DATABASE, Asker, Rows, read_questions
from tests.sql.catalog.record import QUESTIONS

LINES = {
    "autogen": 'cpu,host=a n=1i,ok=true,v=0.5 1\nOdd\\ "name".x\\ é,Tag\\ one=a v=1 1',
    "one_week": 'cpu note="x" 1',
}


@pytest.fixture(scope="module")
def server(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Asker]:
    """A node with the tables of ``asking.TABLES``."""

    def ask(text: str, parameters: Sequence[object]) -> Rows:
        body = json.dumps({"db": DATABASE, "q": text, "params": list(parameters)}).encode()
        answer = request("POST", daemon.url("/sql"), body, {"Content-Type": "application/json"})
        assert answer.status == 200, (text, answer.body)
        return [column["name"] for column in answer.json["columns"]], answer.json["rows"]

    with InProcessCluster(tmp_path_factory.mktemp("catalogs")) as cluster:
        daemon = cluster.add().start()
        daemon.query(f"CREATE DATABASE {DATABASE}")
        daemon.query(f"CREATE RETENTION POLICY one_week ON {DATABASE} DURATION INF REPLICATION 1")
        for policy, lines in LINES.items():
            assert daemon.write(lines, db=DATABASE, rp=policy).status == 204
        yield Asker(ask)


@pytest.mark.slow
def test_catalog_results_match_postgresql(server: Asker) -> None:
    for path in sorted(QUESTIONS.glob("*.txt")):
        for question in read_questions(path):
            # The daemon also lists the cluster's system tables, and encodes bytes in base64.
            rows = [row.replace("Yg==", "b") for row in server.answer(question)]
            answer = [row for row in rows if "system" not in row.split(" | ")]
            assert question.difference or sorted(answer) == sorted(question.answer), (path.name, question.title)
