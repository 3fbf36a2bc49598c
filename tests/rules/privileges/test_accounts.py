"""Changes to users, passwords and grants take effect on the next request."""

import base64
import hmac
import json
import time

import pytest

from dsdbd.auth.authorizer import Authorizer
from dsdbd.auth.credentials import BearerToken, UserPassword
from tests.live.daemons import request
from tests.rules.privileges.roles import PASSWORD, SECRET, SETTINGS, administer, ask, create_user, login

FIRST_ADMIN = f"CREATE USER admin WITH PASSWORD '{PASSWORD}' WITH ALL PRIVILEGES"


def abilities(node, user):
    answers = {
        "read": ask(node, user, "SELECT v FROM m"),
        "write": node.write("m v=1 1", db="d", **login(user)),
        "manage": ask(node, user, "SHOW USERS"),
    }
    return " ".join(name for name, answer in answers.items() if answer.status < 300)


def token(user, secret=SECRET, valid_s=60):
    def encode(data):
        return base64.urlsafe_b64encode(data).rstrip(b"=")

    parts = {"alg": "HS256", "typ": "JWT"}, {"username": user, "exp": int(time.time() + valid_s)}
    signed = b".".join(encode(json.dumps(part).encode()) for part in parts)
    return (signed + b"." + encode(hmac.digest(secret.encode(), signed, "sha256"))).decode()


def write_with(node, text):
    return request("POST", node.url("/write", db="d"), b"m v=1 1", {"Authorization": f"Bearer {text}"})


def test_grants_and_revocations(node):
    create_user(node, "ann")
    for statement, expected in [
        ("GRANT ALL ON other TO ann", ""),
        ("REVOKE READ ON d FROM ann", ""),
        ("GRANT READ ON d TO ann", "read"),
        ("GRANT WRITE ON d TO ann", "write"),
        ("GRANT ALL ON d TO ann", "read write"),
        ("REVOKE WRITE ON d FROM ann", "read"),
        ("GRANT ALL PRIVILEGES TO ann", "read write manage"),
        ("REVOKE ALL PRIVILEGES FROM ann", "read"),
        ("DROP USER ann", ""),
    ]:
        administer(node, statement)
        assert abilities(node, "ann") == expected, statement
    create_user(node, "ann")
    assert abilities(node, "ann") == ""


def test_a_new_password_replaces_the_cached_one(node):
    administer(node, f"CREATE USER bob WITH PASSWORD '{PASSWORD}'")
    node.rows("SET PASSWORD FOR bob = 'new'", **login("bob"))
    assert [node.get("/query", q="SHOW DATABASES", u="bob", p=one).status for one in (PASSWORD, "new")] == [401, 200]


@pytest.mark.parametrize(
    ("statement", "error"),
    [
        (f"CREATE USER reader WITH PASSWORD '{PASSWORD}'", ""),
        (f"CREATE USER reader WITH PASSWORD '{PASSWORD}' WITH ALL PRIVILEGES", "already exists"),
        ("CREATE USER reader WITH PASSWORD 'different'", "already exists"),
        ("CREATE USER new WITH PASSWORD ' '", "password is empty"),
        ("SET PASSWORD FOR reader = ''", "password is empty"),
        ("SET PASSWORD FOR missing = 'p'", "user not found"),
        ("DROP USER missing", "user not found"),
        ("GRANT READ ON missing TO reader", "database not found"),
        ("REVOKE READ ON missing FROM reader", "database not found"),
        ("DROP USER admin", "administrator"),
        ("REVOKE ALL PRIVILEGES FROM admin", "administrator"),
    ],
)
def test_statement_changes_no_account(node, statement, error):
    before = node.call(lambda services: services.node.metadata.state.users)
    (result,) = ask(node, "admin", statement).json["results"]
    assert error in result["error"] if error else "error" not in result
    assert node.call(lambda services: services.node.metadata.state.users) == before


def test_a_token_has_the_privileges_of_its_user(node):
    assert [write_with(node, token(user)).status for user in ("writer", "reader", "missing")] == [204, 403, 401]
    assert write_with(node, token("writer", "another secret")).status == 401
    assert write_with(node, token("writer", valid_s=-1)).status == 401


def test_only_verified_credentials_are_known_without_hashing(node):
    right, wrong = UserPassword("reader", PASSWORD), UserPassword("reader", "wrong")
    candidates = [None, wrong, UserPassword("missing", PASSWORD), right, BearerToken(token("writer"))]

    async def known(services):
        auth = Authorizer(services.node)
        assert auth.known_user(right) is None
        await auth.logins.account(right, "")
        return [auth.known_user(one) for one in candidates]

    assert node.call(known) == [None, None, None, "reader", "writer"]


def test_only_one_client_creates_the_first_administrator(cluster):
    node = cluster.add(settings={"http": ["auth-enabled = true"]}).start()
    assert ask(node, None, "CREATE DATABASE d").status == 403
    first, second = ask(node, None, f"{FIRST_ADMIN}; {FIRST_ADMIN.replace('admin', 'late')}").json["results"]
    assert "error" not in first and "error" in second
    assert administer(node, "SHOW USERS") == [["admin", True]]
    assert ask(node, None, FIRST_ADMIN).status == 401
    assert "bearer auth disabled" in write_with(node, token("admin", "")).json["error"]


def test_a_node_without_the_setting_enforces_the_requirement_of_its_cluster(cluster):
    first = cluster.add(settings=SETTINGS).start()
    create_user(first, "admin", admin=True)
    second = cluster.add(join=[first.meta_address]).start()
    assert [ask(second, user, "SHOW USERS").status for user in (None, "admin")] == [401, 200]


def test_users_restrict_nobody_while_authentication_is_disabled(cluster):
    (node,) = cluster.grow(1)
    create_user(node, "root", admin=True)
    node.rows(f"CREATE DATABASE d; {FIRST_ADMIN}")
    assert abilities(node, None) == abilities(node, "missing") == "read write manage"
    for path in ("/prometheus/d/api/v1/labels", "/rewrites", "/cluster/nodes"):
        assert node.get(path, db="d").status == 200


def test_a_client_cannot_preempt_the_administrator_from_the_variables(cluster):
    first, second = cluster.grow(2)
    cluster.advance(2)
    first.stop()
    second.kill()
    first.settings, first.environ = SETTINGS, {"DSDB_ADMIN_PASSWORD": PASSWORD}
    first.start(wait=False)
    cluster.advance(1)
    assert b"from its variables" in ask(first, None, FIRST_ADMIN).body


def test_a_user_who_is_dropped_during_a_request_sees_no_databases(node):
    administer(node, f"CREATE USER leaving WITH PASSWORD '{PASSWORD}' WITH ALL PRIVILEGES")
    before, _, after = ask(node, "leaving", "SHOW DATABASES; DROP USER leaving; SHOW DATABASES").json["results"]
    assert ["d"] in before["series"][0]["values"]
    assert not after["series"][0].get("values")
