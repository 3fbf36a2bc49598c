"""The InfluxDB 2.x bucket and delete routes: their effects and required privileges."""

from __future__ import annotations

import json
import urllib.parse
from typing import TYPE_CHECKING, Any

import pytest

from tests.live.daemons import Answer, Daemon, request

if TYPE_CHECKING:
    pass

DAY_S = 86400


@pytest.fixture(scope="module")
def daemon(shared_cluster) -> Daemon:
    """A node with an administrator and bob, who may read the database ``shared``."""
    made = shared_cluster.add(settings={"http": ["auth-enabled = true"]}).start()
    made.query("CREATE USER root WITH PASSWORD 'rootword' WITH ALL PRIVILEGES")
    for text in (
        "CREATE DATABASE shared",
        "CREATE DATABASE private",
        "CREATE USER bob WITH PASSWORD 'bobword'",
        "GRANT READ ON shared TO bob",
    ):
        made.query(text, u="root", p="rootword")
    return made


def ask(daemon: Daemon, method: str, path: str, order: Any = None, user: str = "root", **params: str) -> Answer:
    target = f"{daemon.url(path)}?{urllib.parse.urlencode(params)}"
    body = None if order is None else json.dumps(order).encode()
    return request(method, target, body, {"Authorization": f"Token {user}:{user}word"})


def policies(daemon: Daemon, database: str) -> list[list[Any]]:
    return daemon.rows(f'SHOW RETENTION POLICIES ON "{database}"', u="root", p="rootword")


def test_bucket_is_created_found_updated_and_dropped(daemon: Daemon) -> None:
    month = {"name": "home/month", "retentionRules": [{"type": "expire", "everySeconds": 30 * DAY_S}]}
    made = ask(daemon, "POST", "/api/v2/buckets", month)
    assert (made.status, made.json["id"], made.json["name"]) == (201, "home/month", "home/month")
    assert policies(daemon, "home") == [["month", "720h0m0s", "24h0m0s", 1, True]]
    assert ask(daemon, "POST", "/api/v2/buckets", month).status == 201, "the same again"
    longer = month | {"retentionRules": [{"everySeconds": 60 * DAY_S}]}
    assert ask(daemon, "POST", "/api/v2/buckets", longer).status == 400
    assert ask(daemon, "POST", "/api/v2/buckets", {"name": "home/ever"}).status == 201
    assert policies(daemon, "home")[1] == ["ever", "0s", "168h0m0s", 1, False]

    assert ask(daemon, "GET", "/api/v2/buckets", name="home/month").json["buckets"] == [made.json]
    assert ask(daemon, "GET", "/api/v2/buckets/home%2Fmonth").json == made.json
    changed = ask(daemon, "PATCH", "/api/v2/buckets/home%2Fmonth", longer)
    assert (changed.status, changed.json["retentionRules"][0]["everySeconds"]) == (200, 60 * DAY_S)
    assert ask(daemon, "PATCH", "/api/v2/buckets/home%2Fmonth", {"name": "home/year"}).status == 400
    assert ask(daemon, "DELETE", "/api/v2/buckets/home%2Fmonth").status == 204
    assert ask(daemon, "GET", "/api/v2/buckets/home%2Fmonth").status == 404
    assert ask(daemon, "GET", "/api/v2/buckets", name="home/month").json["buckets"] == []
    assert [row[0] for row in policies(daemon, "home")] == ["ever"]


def test_name_without_slash_means_default_retention_policy(daemon: Daemon) -> None:
    made = ask(daemon, "POST", "/api/v2/buckets", {"name": "plain", "orgID": "x", "description": "of a room"})
    assert (made.status, made.json["name"], made.json["id"]) == (201, "plain", "plain/autogen")
    assert policies(daemon, "plain")[0][0] == "autogen"
    assert ask(daemon, "GET", "/api/v2/buckets", name="plain").json["buckets"] == [made.json]


def test_buckets_are_listed_in_pages(daemon: Daemon) -> None:
    for number in range(5):
        ask(daemon, "POST", "/api/v2/buckets", {"name": f"pages/p{number}"})
    every = [bucket["id"] for bucket in ask(daemon, "GET", "/api/v2/buckets").json["buckets"]]
    assert every == sorted(every) and "pages/p3" in every
    after = ask(daemon, "GET", "/api/v2/buckets", after="pages/p1", limit="2").json
    assert [bucket["name"] for bucket in after["buckets"]] == ["pages/p2", "pages/p3"]
    following = ask(daemon, "GET", "/api/v2/buckets", after="pages/p3", limit="2").json["buckets"]
    login = {"Authorization": "Token root:rootword"}
    assert request("GET", daemon.url("") + after["links"]["next"], headers=login).json["buckets"] == following
    second = ask(daemon, "GET", "/api/v2/buckets", offset="1", limit="1").json["buckets"]
    assert [bucket["id"] for bucket in second] == every[1:2]
    assert ask(daemon, "GET", "/api/v2/buckets", limit="many").status == 400


def test_delete_affects_only_one_bucket(daemon: Daemon) -> None:
    for name in ("cut/a", "cut/b"):
        ask(daemon, "POST", "/api/v2/buckets", {"name": name})
        lines = "\n".join(f"{of},room={room} v=1 {at}" for of in ("air", "sun") for room in ("x", "y") for at in (1, 2))
        login = {"Authorization": "Token root:rootword"}
        written = request("POST", daemon.url("/api/v2/write", bucket=name, precision="s"), lines.encode(), login)
        assert written.status == 204
    order = {"start": "1970-01-01T00:00:02Z", "stop": "1970-01-01T00:00:03Z"}
    some = order | {"predicate": '_measurement="air" AND room="x"'}
    assert ask(daemon, "POST", "/api/v2/delete", some, bucket="cut/a").status == 204

    def left(policy: str) -> list[list[Any]]:
        text = f"SELECT count(v) FROM cut.{policy}.air, cut.{policy}.sun GROUP BY room"
        answer = daemon.query(text, epoch="s", u="root", p="rootword")["results"][0]["series"]
        return [[series["name"], series["tags"]["room"], series["values"][0][1]] for series in answer]

    whole = [["air", "x", 2], ["air", "y", 2], ["sun", "x", 2], ["sun", "y", 2]]
    assert (left("a"), left("b")) == ([["air", "x", 1], *whole[1:]], whole)
    assert ask(daemon, "POST", "/api/v2/delete", order, bucket="cut/b").status == 204
    assert left("b") == [[name, room, 1] for name, room, _ in whole]
    for bucket, status in (("cut/none", 404), ("none", 404), ("", 404)):
        assert ask(daemon, "POST", "/api/v2/delete", order, bucket=bucket).status == status
    assert ask(daemon, "POST", "/api/v2/delete", {"stop": "x"}, bucket="cut/b").status == 400
    assert request("POST", daemon.url("/api/v2/delete", bucket="cut/b"), b"{", login).status == 400


def test_privileges_are_enforced(daemon: Daemon) -> None:
    seen = [bucket["id"] for bucket in ask(daemon, "GET", "/api/v2/buckets", user="bob").json["buckets"]]
    assert seen == ["shared/autogen"]
    year = {"start": "2026-01-01T00:00:00Z", "stop": "2027-01-01T00:00:00Z"}
    refused = [
        ask(daemon, "GET", "/api/v2/buckets/private%2Fautogen", user="bob"),
        ask(daemon, "GET", "/api/v2/buckets", user="bob", name="private/autogen"),
        ask(daemon, "POST", "/api/v2/buckets", {"name": "new"}, user="bob"),
        ask(daemon, "POST", "/api/v2/buckets", {"name": "shared/new"}, user="bob"),
        ask(daemon, "PATCH", "/api/v2/buckets/shared%2Fautogen", {"retentionRules": []}, user="bob"),
        ask(daemon, "DELETE", "/api/v2/buckets/shared%2Fautogen", user="bob"),
        ask(daemon, "POST", "/api/v2/delete", year, user="bob", bucket="shared"),
    ]
    assert [answer.status for answer in refused] == [403] * len(refused)
    for path in ("/api/v2/buckets", "/api/v2/orgs"):
        assert request("GET", daemon.url(path)).status == 401
