"""No spelling of a password that the daemon accepts appears in its log."""

from __future__ import annotations

import http.client
import json
from random import Random
from typing import TYPE_CHECKING

import pytest

from tests.helpers.examples import by_profile
from tests.helpers.passwords import encode, leaks, new_password, spell_parameters, spell_statement
from tests.live.daemons import wait_until

if TYPE_CHECKING:
    from tests.live.daemons import Cluster

pytestmark = pytest.mark.slow


def test_no_accepted_spelling_is_logged(cluster: Cluster) -> None:
    random = Random(31)
    settings = {"http": ["auth-enabled = true"], "cluster": ['log-queries-after = "1ms"']}
    node = cluster.add(settings=settings, environ={"DSDB_LOG_LEVEL": "debug"}).start()
    password = new_password(random) + "'\"; zq7x"
    connection = http.client.HTTPConnection(node.address, timeout=30)

    def send(path: str, status: int = 200, body: str = "", **parameters: str) -> str:
        target = f"{path}?{spell_parameters(random, {'u': 'root', 'p': password, **parameters})}"
        referer = random.choice([f"http://host{target}", f"http://proxy/?to={encode(random, target)}"])
        connection.request("POST", target, body, {"Referer": referer} if len(referer) < 4000 else {})
        response = connection.getresponse()
        content = response.read().decode()
        assert response.status == status, (target, content)
        return content

    send("/query", q="CREATE USER root WITH PASSWORD $pw WITH ALL PRIVILEGES", params=json.dumps({"pw": password}))
    send("/query", q="CREATE DATABASE d")
    send("/query", q="CREATE SUBSCRIPTION s ON d.autogen DESTINATIONS ALL 'http://u:zq7x@127.0.0.1:1/?p=zq7x'")
    rounds = by_profile(quick=6, full=20)
    for _ in range(rounds):
        send("/query", db="d", q=spell_statement(random, new_password(random)))
        send("/write", 204, "m v=1", db="d")
    send("/sql", 400, db="d", q="ALTER ROLE root PASSWORD 'zq7x''zq7x'")
    shown = send("/query", q=f"SHOW SUBSCRIPTIONS; SHOW QUERIES; {spell_statement(random, password)}")
    send("/query", q="SHOW DATABASES", db="finished")
    connection.close()
    wait_until(lambda: "finished" in node.log and "delivery to a subscription" in node.log, "everything is logged")
    assert "SHOW QUERIES" in shown and not leaks(shown)
    assert node.log.count("POST /query") >= rounds
    assert [line for line in node.log.splitlines() if leaks(line)] == []
