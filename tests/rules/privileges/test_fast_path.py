"""The fast path decides about a token as aiohttp's handlers do, and serves it without a verification."""

import contextlib
import http.client
import itertools

from tests.live import daemons
from tests.rules.privileges import roles
from tests.rules.privileges.roles import administer

BY_AIOHTTP = {"TE": "trailers"}
REQUESTS = (
    ("POST", "/write?db=d&rp={}", b"w v=1 1"),
    ("GET", "/query?db=d&rp={}&q=SELECT+v+FROM+m", None),
    ("GET", "/prometheus/d/{}/api/v1/labels", None),
)


def exchange(node, method, path, body, headers):
    """Return the status, and whether the fast path has responded. It takes writes only if the connection stays open."""

    def send():
        with contextlib.closing(http.client.HTTPConnection(node.address, timeout=15)) as connection:
            connection.request(method, path, body, headers)
            response = connection.getresponse()
            response.read()
            # aiohttp adds its Server header before the version headers.
            return response.status, response.getheaders()[-1][0].lower() == "server"

    return daemons.timekeeper.exchange(node.url(""), send)


def statuses(node, value, policy="autogen"):
    found, headers = [], {"Authorization": f"Token {value}"}
    for method, path, body in REQUESTS:
        status, is_fast = exchange(node, method, path.format(policy), body, headers)
        assert exchange(node, method, path.format(policy), body, headers | BY_AIOHTTP) == (status, False)
        assert is_fast == (status < 300), (path, status)
        found.append(status)
    return found


def test_both_paths_follow_the_scope_and_the_status_of_a_token(cluster):
    node = roles.start(cluster)
    administer(node, "CREATE RETENTION POLICY p ON d DURATION INF REPLICATION 1")
    brief, lasting = (
        administer(node, f"CREATE TOKEN {clauses}")[0][1]
        for clauses in ("brief EXPIRES IN 1h GRANT ALL ON d", "t GRANT WRITE ON d.autogen, READ ON d.p")
    )
    assert statuses(node, brief) == [204, 200, 200]
    assert [statuses(node, lasting, policy) for policy in ("autogen", "p")] == [[204, 403, 403], [403, 200, 200]]
    for change, expected in (
        ("ALTER TOKEN t DISABLE", [401] * 3),
        ("ALTER TOKEN t ENABLE; GRANT READ ON d TO TOKEN t", [204, 200, 200]),
        ("REVOKE WRITE ON d.autogen FROM TOKEN t", [403, 200, 200]),
        ("DROP TOKEN t", [401] * 3),
    ):
        administer(node, change)
        assert statuses(node, lasting) == expected, change
    cluster.shift_wall_clocks(3602)
    assert statuses(node, brief) == [401] * 3


def test_both_paths_write_to_the_target_of_a_mapping_in_an_existing_database(node):
    administer(node, "SET BUCKET FOR other.autogen = 'b' MAPPING d.alias DEFAULT")
    values = [administer(node, f"CREATE TOKEN {name} GRANT WRITE ON {name}")[0][1] for name in ("d", "other")]
    for time, (policy, more) in enumerate(itertools.product(("", "alias"), ({}, BY_AIOHTTP))):
        path, body = f"/write?db=d&rp={policy}", b"w v=1 %d" % time
        found = [exchange(node, "POST", path, body, {"Authorization": f"Token {one}"} | more)[0] for one in values]
        assert found == [403, 204]
    assert [len(administer(node, f"SELECT v FROM {name}.autogen.w")) for name in ("d", "other")] == [0, 4]
