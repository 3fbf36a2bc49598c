"""Who may use each HTTP route. A new route fails these tests until it has a row."""

import gc
import re
from typing import NamedTuple

import pyarrow as pa
import pytest

from dsdbd.cluster.secrets import invitations
from dsdbd.http.apps import Applications
from dsdbd.http.sockets.services import Service
from dsdbd.meta.commands import CreateDatabase
from tests.inputs.prometheus.requests import request_1, series
from tests.live.daemons import request
from tests.rules.privileges import roles
from tests.rules.privileges.roles import ADMINS, ANYONE, OWNERS, READERS, USERS, WRITERS, administer, login


class Rule(NamedTuple):
    """The users who may send a request, and the status that they receive."""

    allowed: tuple
    status: int = 200
    query: str = ""
    body: bytes = b""


POINT = b"w v=1 1"
SAMPLE = pa.compress(request_1(series({"__name__": "up"}, (1, 1.0))), "snappy", asbytes=True)
PROMQL = {
    "query": "query=up",
    "query_range": "query=up&start=0&end=1&step=1",
    "format_query": "query=up",
    "series": "match[]=up",
    "status/tsdb": "",
    **dict.fromkeys(("labels", "label/{name}/values", "status/buildinfo", "metadata", "rules", "query_exemplars"), ""),
    **dict.fromkeys(("status/config", "status/flags", "targets", "targets/metadata", "alertmanagers", "alerts"), ""),
}
BELOW_BASE_URL = {
    "GET BASE": Rule(READERS),
    "GET,POST BASE/federate": Rule(READERS, 200, "match[]=up"),
    "GET BASE/-/healthy": Rule(ANYONE),
    "GET BASE/-/ready": Rule(ANYONE),
    "POST BASE/api/v1/write": Rule(WRITERS, 204, "db=d", SAMPLE),
    "POST BASE/api/v1/read": Rule(READERS, 200, "db=d", b"\0"),
    "POST BASE/api/v1/otlp/v1/metrics": Rule(WRITERS, 200, "db=d", b"{}"),
    "POST BASE/v1/metrics": Rule(WRITERS, 200, "", b"{}"),
    **{f"GET,POST BASE/api/v1/{endpoint}": Rule(READERS, 200, query) for endpoint, query in PROMQL.items()},
}
# Requests that would disturb the cluster have no valid body, so they fail after the privilege check.
TABLE = {
    "GET /": Rule(ANYONE),
    "GET /page/{path}": Rule(ANYONE),
    "GET /ping": Rule(ANYONE, 204),
    "GET /status": Rule(ANYONE, 204),
    "GET /health": Rule(ANYONE),
    "GET /ready": Rule(ANYONE),
    "GET /listeners": Rule(USERS),
    "GET /metrics": Rule(ANYONE),
    "* /api/{generation}/{path}": Rule(ANYONE, 404),
    "POST /api/v2/query": Rule(USERS, 200, "", b'{"query": "buckets()"}'),  # see flux/test_access.py
    "POST /write": Rule(WRITERS, 204, "db={db}", POINT),
    "POST /api/v2/write": Rule(WRITERS, 204, "bucket={db}", POINT),
    "POST /api/v3/write_lp": Rule(WRITERS, 204, "db={db}", POINT),
    "POST /api/v1/prom/write": Rule(WRITERS, 204, "db={db}", SAMPLE),
    "POST /v1/metrics": Rule(WRITERS, 200, "db={db}", b"{}"),
    "POST /otlp/{bucket}/v1/metrics": Rule(WRITERS, 200, "", b"{}"),
    "POST /v1/{unknown}": Rule(USERS, 404),
    "POST /otlp/{bucket}/v1/{unknown}": Rule(USERS, 404),
    "GET,POST /query": Rule(READERS, 200, "db={db}&q=SELECT+v+FROM+m"),
    "GET,POST /sql": Rule(USERS, 400),  # see test_sql.py
    "GET,POST /api/v3/query_influxql": Rule(USERS, 400),  # see http/test_v3_queries.py
    "GET,POST /api/v3/query_sql": Rule(USERS, 400),
    "POST /arrow.flight.protocol.FlightService/{method}": Rule(USERS, 400),  # see flight/test_statuses.py
    "POST /opentelemetry.proto.collector.metrics.v1.MetricsService/Export": Rule(USERS, 400),
    "POST /opentelemetry.proto.collector.{signal}.v1.{service}/Export": Rule(USERS, 404),
    "GET /import": Rule(ADMINS),
    "POST /import": Rule(ADMINS, 400),
    "GET,POST /rewrites": Rule(READERS, 200, "db={db}"),
    "POST /api/v1/prom/read": Rule(READERS, 200, "db={db}", b"\0"),
    **{
        route.replace("BASE", f"/prometheus/{place}"): rule
        for place in ("{db}", "{db}/{rp}")
        for route, rule in BELOW_BASE_URL.items()
    },
    "GET /api/v2/orgs": Rule(USERS),
    "GET /api/v2/orgs/{id}": Rule(USERS),
    "GET /api/v2/buckets": Rule(READERS, 200, "name={db}"),
    "POST /api/v2/buckets": Rule(ADMINS, 201, "", b'{"name": "d/new"}'),
    "GET /api/v2/buckets/{bucket}": Rule(READERS),
    "PATCH /api/v2/buckets/{bucket}": Rule(ADMINS, 200, "", b'{"retentionRules": []}'),
    "DELETE /api/v2/buckets/{bucket}": Rule(ADMINS, 204),
    "POST /api/v2/delete": Rule(
        OWNERS, 204, "bucket={db}", b'{"start": "2001-01-01T00:00:00Z", "stop": "2002-01-01T00:00:00Z"}'
    ),
    "GET /debug/vars": Rule(ADMINS),
    "GET /debug/requests": Rule(ADMINS, 200, "seconds=0"),
    "GET /debug/report": Rule(ADMINS),
    "GET /cluster/status": Rule(ADMINS),
    "GET /cluster/nodes": Rule(ADMINS),
    "GET /cluster/moves": Rule(ADMINS),
    "POST /cluster/plan": Rule(ADMINS, 400),
    "POST /cluster/apply": Rule(ADMINS, 400),
    "POST /cluster/invite": Rule(ADMINS),
    "POST /cluster/open-join": Rule(ANYONE, 403),  # see cluster/test_open_join.py
    "POST /cluster/renew-secret": Rule(ADMINS),
    "POST /cluster/acknowledge-loss": Rule(ADMINS, 400),
    "POST /cluster/set-aside": Rule(ADMINS, 400),
    "GET /cluster/backup": Rule(ADMINS),
    "POST /cluster/backup": Rule(ADMINS, 204),
    "POST /cluster/backup/failed": Rule(ADMINS, 204),
    "POST /cluster/backup/unchanged": Rule(ADMINS, 400),
    "POST /cluster/backup/shards/{shard_id}": Rule(ADMINS),
    "GET /cluster/backup/shards/{shard_id}/files/{index}": Rule(ADMINS, 503),
    "DELETE /cluster/backup/shards/{shard_id}": Rule(ADMINS, 204),
    "POST /cluster/restore": Rule(ADMINS, 400),
    "POST /cluster/restore/ended": Rule(ADMINS, 204),
    "POST /cluster/restore/points": Rule(ADMINS, 400),
    "POST /cluster/restore/compare": Rule(ADMINS, 400),
    "GET /cluster/restore/digests": Rule(ADMINS, 400),
}
RULES = {f"{method} {key.split()[1]}": rule for key, rule in TABLE.items() for method in key.split()[0].split(",")}
EXAMPLES = {"rp": "autogen", "path": "dom.js", "generation": "v3", "unknown": "logs", "name": "k", "token": "0" * 32}
EXAMPLES["signal"] = "logs"


def routes_of(node, service):
    """Return the method and path of each route. HEAD shares the handler of GET, and OPTIONS returns no content."""

    def build(services):
        (applications,) = (one for one in gc.get_referrers(services.node) if type(one) is Applications)
        return list(applications.build([service], tls=False).router.routes())

    return {
        f"{one.method} {one.resource.canonical}" for one in node.call(build) if one.method not in ("HEAD", "OPTIONS")
    }


def status(address, route, rule, credentials, database="d"):
    method, path = route.replace("*", "PUT").split()
    values = EXAMPLES | {"db": database, "bucket": f"{database}/spare"}
    query = "&".join(filter(None, [rule.query, *map("=".join, credentials.items())]))
    target = re.sub(r"\{(\w+)\}", lambda found: values.get(found[1], "1"), f"{path}?{query}")
    headers = {"Content-Type": "application/json"} if rule.body.startswith(b"{") else {}
    if "/api/v1/" in path and path.endswith(("/write", "/read")):
        headers = {"Content-Type": "application/x-protobuf", "Content-Encoding": "snappy"}
    return request(method, f"http://{address}{target}", rule.body or None, headers).status


def test_every_client_route_has_a_rule(node):
    assert routes_of(node, Service.PUBLIC) == routes_of(node, Service.ADMIN) == set(RULES)


@pytest.mark.parametrize("route", RULES)
def test_route(node, route):
    rule = RULES[route]
    if "{bucket}" in route:
        administer(node, "CREATE RETENTION POLICY spare ON d DURATION INF REPLICATION 1")
    assert {user: status(node.address, route, rule, login(user)) for user in ANYONE} == {
        user: rule.status if user in rule.allowed else 403 if user else 401 for user in ANYONE
    }
    if rule.allowed != ANYONE:
        assert status(node.address, route, rule, {"u": "admin", "p": "wrong"}) == 401
    if "nobody" not in rule.allowed:
        assert status(node.address, route, rule, login("owner"), "other") == 403


def test_no_data_is_accessible_before_an_administrator_exists(cluster):
    node = cluster.add(settings=roles.SETTINGS).start()
    roles.propose(node, CreateDatabase("d"))
    guarded = [route for route, rule in RULES.items() if "nobody" not in rule.allowed]
    assert {route: status(node.address, route, RULES[route], {}) for route in guarded} == dict.fromkeys(guarded, 403)
    assert "user is required" in node.write(POINT, db="d").json["error"]


def test_routes_between_nodes_accept_no_user(node):
    routes = routes_of(node, Service.META) - set(RULES) - {"GET /peers", f"POST {invitations.PATH}"}
    assert "POST /execute" in routes
    for address, user in ((node.address, "admin"), (node.meta_address, None)):
        assert {one: status(address, one, Rule(()), login(user)) for one in routes} == dict.fromkeys(routes, 403)


def test_meta_address_serves_no_client_route(node):
    guarded = [route for route, rule in RULES.items() if rule.allowed != ANYONE]
    assert {status(node.meta_address, route, RULES[route], login("admin")) for route in guarded} == {404, 503}


@pytest.mark.parametrize("user", USERS)
def test_lists_name_only_permitted_databases(node, user):
    readable = {"d", "other"} if user == "admin" else {"d"} if user in READERS else set()
    buckets = node.get("/api/v2/buckets", **login(user)).json["buckets"]
    assert {bucket["id"].partition("/")[0] for bucket in buckets} == readable
    assert {name for (name,) in node.rows("SHOW DATABASES", **login(user))} == ({"d"} if user == "writer" else readable)
    assert (b'database="other"' in node.get("/metrics", **login(user)).body) == (user == "admin")
