"""An API token has exactly the access that was granted to it, wherever a password works."""

import base64
import hashlib
import random

import bcrypt
import pytest

from dsdbd.meta.commands import DescribeMetrics
from dsdbd.meta.state.encoding import encode_state
from dsdbd.model.metric_description import MetricDescription
from tests.inprocess.programs import run_cli
from tests.live.daemons import request, wait_until
from tests.rules.coordinator.test_partition_clauses import must_run
from tests.rules.privileges import roles
from tests.rules.privileges.roles import SETTINGS, administer, ask, create_user, login
from tests.rules.privileges.test_routes import RULES, status
from tests.rules.privileges.test_sql import FORBIDDEN, NOT_AUTHORIZED, connect, login_error, outcome

BCRYPT = bcrypt.hashpw(b"old password", b"$2a$04$" + b"." * 22).decode()
POLICIES = ("autogen", "p", "q")


def create(node, name, clauses):
    ((_, value),) = administer(node, f"CREATE TOKEN {name} {clauses}")
    return value


def sql_login(value):
    return {"u": "anyone", "p": value}


def write(node, authorization="", **params):
    return request("POST", node.url("/write", **{"db": "d"} | params), b"w v=1 1", {"Authorization": authorization})


def state_of(node):
    return node.call(lambda services: services.node.metadata.state)


def basic(text):
    return f"Basic {base64.b64encode(text.encode()).decode()}"


@pytest.mark.slow
@pytest.mark.parametrize(("user", "privilege"), [("reader", "READ"), ("writer", "WRITE"), ("owner", "ALL")])
def test_a_token_may_use_the_same_routes_as_a_user_with_its_privilege(node, user, privilege):
    administer(node, "CREATE RETENTION POLICY spare ON d DURATION INF REPLICATION 1")
    value = create(node, f"like_{user}", f"GRANT {privilege} ON d")
    found = {route: status(node.address, route, rule, sql_login(value)) for route, rule in RULES.items()}
    expected = {route: rule.status if user in rule.allowed else 403 for route, rule in RULES.items()}
    if user == "writer":  # As in InfluxDB 2.x, an unreadable bucket does not exist.
        expected |= {
            route: 404 if "{" in route else 200 for route in RULES if "/buckets" in route and "POST" not in route
        }
    assert found == expected


@pytest.mark.parametrize(
    "value", ["0123456789abcdef", "ann:with-a-colon==", "with.two.dots-like-a-jwt", ":starts-with-a-colon"]
)
def test_a_token_is_accepted_in_every_form(node, value):
    name = f"form{len(value)}"
    assert administer(node, f"CREATE TOKEN {name} GRANT ALL ON d WITH VALUE '{value}'") == []
    for _ in range(2):  # The second request finds the result of a password check in the cache.
        forms = [f"Token {value}", f"Bearer {value}", *(basic(f"{user}:{value}") for user in ("", "anyone", "reader"))]
        assert [write(node, form).status for form in forms] == [204] * len(forms)
        assert write(node, p=value).status == write(node, u="reader", p=value).status == 204
    assert write(node, f"Token {value}x").status == write(node, u="admin", p=value[:-1]).status == 401
    assert (
        write(node, basic(f"{value}:x")).status == 401
        if ":" not in value
        else write(node, f"Token :{value}").status == 204
    )
    assert login_error(node, "admin", "d", password=value) == {}
    assert node.get("/query", q="SHOW USERS", u="admin", p=value).status == 403
    node.rows("DELETE FROM w", db="d", p=value)
    events = node.get("/sql", q="SELECT kind, user_name FROM system.events", format="csv", **login("admin")).body
    assert f"delete,token:{name}".encode() in events and b"create_token,admin" in events
    assert value.encode() not in encode_state(state_of(node)) + events and value.strip(":")[:8] not in node.log


def test_a_password_that_is_also_a_token_still_identifies_its_user(node):
    administer(node, "CREATE USER twin WITH PASSWORD 'the-same-for-both' WITH ALL PRIVILEGES")
    administer(node, "CREATE TOKEN twin WITH VALUE 'the-same-for-both'")
    for _ in range(2):
        assert [node.get("/query", q="SHOW USERS", u=u, p="the-same-for-both").status for u in ("twin", "x")] == [
            200,
            403,
        ]


@pytest.mark.parametrize(
    ("clauses", "error"),
    [
        ("WITH VALUE '123456789012345'", "must have 16 to 1000 characters"),
        ("WITH VALUE 'with spaces in between'", "printable ASCII without spaces"),
        ("WITH HASH 'sha256'", "form of InfluxDB 2.x"),
        (f"WITH PASSWORD HASH '{BCRYPT.replace('$04$', '$31$')}'", "MAX_BCRYPT_COST"),
        ("EXPIRES '2001-01-01T00:00:00Z'", "would have expired"),
        ("EXPIRES 'soon'", "needs a time"),
        ("GRANT READ ON missing", "database not found"),
        ("GRANT READ ON d.missing", "retention policy not found"),
        ('GRANT READ ON "d/autogen"', "not the name of a database"),
        ("GRANT READ ON ORGANIZATION 'home'", "16 lowercase hex digits"),
    ],
)
def test_an_invalid_token_is_not_created(node, clauses, error):
    assert error in ask(node, "admin", f"CREATE TOKEN invalid {clauses}").json["results"][0]["error"]
    assert "invalid" not in state_of(node).tokens


@pytest.mark.slow
def test_a_token_sees_what_a_database_with_only_its_retention_policies_has(node):
    def fill(database, policies):
        administer(node, f"CREATE DATABASE {database}")
        for policy in policies:
            if policy != "autogen":
                administer(node, f"CREATE RETENTION POLICY {policy} ON {database} DURATION INF REPLICATION 1")
            lines = f"m,k=in_{policy} in_{policy}=1 1\nin_{policy},in_{policy}=a value=1 1"
            assert node.write(lines, db=database, rp=policy, **login("admin")).status == 204
            described = MetricDescription(f"in_{policy}", "gauge", "help", "")
            roles.propose(node, DescribeMetrics(database, (described,)))

    fill("whole", POLICIES)
    listings = ["MEASUREMENTS", "SERIES", "TAG KEYS", "TAG VALUES WITH KEY = k", "SERIES CARDINALITY", "FIELD KEYS"]
    for number in range(1, 7):
        allowed = [policy for bit, policy in enumerate(POLICIES) if number >> bit & 1]
        fill(f"part{number}", allowed)
        token = sql_login(create(node, f"part{number}", f"GRANT {', '.join(f'READ ON whole.{p}' for p in allowed)}"))
        rp = random.Random(number).choice(allowed)
        for text in (*(f"SHOW {one}" for one in listings), "SELECT * FROM /./"):
            expected = node.rows(text, db=f"part{number}", rp=rp, **login("admin"))
            assert node.rows(text, db="whole", rp=rp, **token) == expected != [], text
        assert [row[0] for row in node.rows("SHOW RETENTION POLICIES ON whole", **token)] == allowed
        assert [row[3] for row in node.rows("SHOW BUCKETS", **token)] == allowed
        assert node.rows("SHOW DATABASES", **token) == [["whole"]]
        assert list(node.get(f"/prometheus/whole/{rp}/api/v1/metadata", **token).json["data"]) == [f"in_{rp}"]
        for policy in POLICIES:
            source = f"whole.{policy}.m"
            answers = [
                *(
                    node.get("/query", q=text, db="whole", rp=policy, **token)
                    for text in ("SELECT * FROM m", "SHOW FIELD KEYS")
                ),
                *(
                    node.get("/query", q=text, db="whole", rp=rp, **token)
                    for text in (f"SELECT * FROM (SELECT * FROM {source})", f"SHOW SERIES FROM {source} WHERE time > 0")
                ),
                node.get("/sql", q=f"SELECT * FROM {source}", **token),
                node.get("/api/v3/query_sql", q="SELECT * FROM m", db=f"whole/{policy}", **token),
                node.get(f"/prometheus/whole/{policy}/api/v1/labels", **token),
            ]
            assert [f"in_{policy}".encode() in one.body for one in answers] == [policy in allowed] * len(answers)
        with connect(node, "anyone", "whole", token["p"]) as (wire, _):
            for text in (
                "SELECT 'in_' || retention_policy FROM system.shards",
                "SELECT table_name FROM information_schema.tables",
            ):
                shown = b"".join(row for letter, row in wire.ask(text) if letter == b"D")
                assert [policy for policy in POLICIES if f"in_{policy}".encode() in shown] == allowed, text
            assert b"in_" not in b"".join(row for _, row in wire.ask("SELECT * FROM system.tags"))


def test_a_token_changes_only_its_retention_policy(node):
    administer(node, "CREATE DATABASE two; CREATE RETENTION POLICY p ON two DURATION INF REPLICATION 1")
    token = sql_login(create(node, "narrow", "GRANT READ ON two.p, WRITE ON two.p"))
    assert [write(node, db="two", rp=rp, **token).status for rp in ("", "autogen", "default", "p")] == [403] * 3 + [204]
    assert write(node, db="two", **login("admin")).status == 204
    for text, rp in (
        ("DELETE FROM w", ""),
        ("SELECT v INTO autogen.copy FROM w", "p"),
        ("CREATE CONTINUOUS QUERY c ON two BEGIN SELECT max(v) INTO p.x FROM p.w GROUP BY time(1h) END", "p"),
    ):
        assert "not authorized" in node.query(text, db="two", rp=rp, **token)["error"]
    assert node.rows("EXPLAIN DELETE FROM w", db="two", rp="p", **token)[0][0] == 1
    node.rows("DROP SERIES FROM w", db="two", rp="p", **token)
    assert [len(administer(node, f"SELECT v FROM two.{rp}.w")) for rp in ("autogen", "p")] == [1, 0]


def test_privileges_follow_their_objects_through_drop_and_undrop(node):
    administer(node, "CREATE DATABASE gone; CREATE RETENTION POLICY p ON gone DURATION INF REPLICATION 1")
    token = sql_login(create(node, "follower", "GRANT WRITE ON gone.p"))
    assert write(node, db="gone", rp="p", **token).status == 204
    administer(node, "DROP DATABASE gone; CREATE DATABASE gone WITH NAME p")
    assert write(node, db="gone", rp="p", **token).status == 403
    administer(node, "UNDROP DATABASE gone AS back; GRANT READ ON back TO TOKEN follower")
    assert ["follower", "", "active", "READ ON back, WRITE ON back.p"] in [
        row[:4] for row in administer(node, "SHOW TOKENS")
    ]
    assert "revoke it there" in str(ask(node, "admin", "REVOKE READ ON back.p FROM TOKEN follower").json)


@pytest.mark.parametrize(
    ("change", "code"),
    [
        ("ALTER TOKEN {} DISABLE", NOT_AUTHORIZED),
        ("DROP TOKEN {}", NOT_AUTHORIZED),
        ("DROP TOKEN {0}; CREATE TOKEN {0} GRANT READ ON d", NOT_AUTHORIZED),
        ("REVOKE READ ON d.autogen FROM TOKEN {}", FORBIDDEN),
        ("GRANT WRITE ON d TO TOKEN {}", None),
    ],
)
def test_open_sessions_lose_revoked_tokens(node, change, code):
    name = f"session{len(change)}"
    with connect(node, "anyone", "d", create(node, name, "GRANT READ ON d.autogen")) as (wire, _):
        fetch_one = (b"E", b"\0\0\0\0\1")
        wire.send(
            (b"P", b"\0SELECT v FROM m UNION ALL SELECT v FROM m\0" + bytes(2)),
            (b"B", bytes(8)),
            fetch_one,
            (b"H", b""),
        )
        wire.until(b"s")
        administer(node, change.format(name))
        wire.send(fetch_one, (b"S", b""))
        assert outcome(wire).get("C") == code


def test_a_token_ends_on_every_node_and_is_throttled_like_a_password(cluster):
    first = roles.start(cluster)
    nodes = [first, cluster.add(join=[first.meta_address], settings=SETTINGS).start()]
    wait_until(lambda: len(state_of(first).data_nodes) == 2, "the second node has joined")
    brief, lasting = (
        f"Token {create(first, *one)}"
        for one in (("brief", "EXPIRES IN 1h GRANT WRITE ON d"), ("t", "GRANT WRITE ON d"))
    )
    for change, expected in (
        ("SHOW TOKENS", 204),
        ("ALTER TOKEN t DISABLE", 401),
        ("ALTER TOKEN t ENABLE", 204),
        ("DROP TOKEN t", 401),
    ):
        administer(first, change)
        assert [write(node, lasting).status for node in nodes * 2] == [expected] * 4
    started_s = cluster.now_s
    assert {write(first, f"Token wrong-{number}").status for number in range(6)} == {401}
    assert cluster.now_s - started_s > 1  # simulated seconds of backoff
    for number in range(6):
        assert write(first, u="admin", p=f"wrong-{number}").status == 401
    started_s = cluster.now_s
    assert write(first, brief).status == write(first, u="admin", p=brief.split()[1]).status == 204
    assert cluster.now_s - started_s < 1
    cluster.shift_wall_clocks(3602)
    assert ['"brief" is expired' in write(node, brief).json["error"] for node in nodes] == [True, True]


def test_disabled_tokens_count_as_failed_logins(cluster):
    node = roles.start(cluster)
    values = [create(node, f"off{number}", "DISABLED") for number in range(6)]
    started_s = cluster.now_s
    assert {write(node, f"Token {value}").status for value in values} == {401}
    assert cluster.now_s - started_s > 1  # simulated seconds of backoff


def test_imported_hashes_are_accepted_and_bcrypt_is_replaced_at_the_first_login(node):
    for algorithm in ("sha256", "sha512"):
        digest = base64.urlsafe_b64encode(hashlib.new(algorithm, algorithm.encode()).digest()).decode()
        administer(node, f"CREATE TOKEN {algorithm} GRANT WRITE ON d WITH HASH '$influxdb2-{algorithm}${digest}'")
        assert [write(node, f"Token {one}").status for one in (algorithm, digest)] == [204, 401]
    statements = (
        f"CREATE USER old WITH PASSWORD HASH '{BCRYPT}'; GRANT READ ON d TO old; "
        f"CREATE TOKEN v1 GRANT WRITE ON d WITH PASSWORD HASH '{BCRYPT}'"
    )
    administer(node, statements)
    assert write(node, u="v1", p="wrong").status == write(node, u="v1", p=BCRYPT).status == 401
    assert encode_state(state_of(node)).count(BCRYPT.encode()) == 2
    with connect(node, "old", "d", "old password") as (wire, _):
        assert write(node, u="v1", p="old password").status == 204
        assert BCRYPT.encode() not in encode_state(state_of(node))
        wire.send((b"Q", b"SELECT v FROM m\0"))
        assert outcome(wire) == {}
    administer(node, statements.rpartition(";")[2])  # A repeated import changes nothing.
    assert "imported before" in str(ask(node, "admin", statements).json)
    assert [write(node, u=name, p="old password").status for name in ("v1", "old", "v2")] == [204, 403, 401]
    administer(node, "ALTER TOKEN v1 DISABLE")
    assert write(node, u="v1", p="old password").status == 401


@pytest.mark.parametrize("later", ["autogen p", "autogen p q r", "autogen r"])
def test_a_repeated_import_with_other_buckets_does_not_revive_a_revoked_privilege(node, later):
    name = later.replace(" ", "_")
    digest = base64.urlsafe_b64encode(hashlib.sha256(name.encode()).digest()).decode()

    def imported(policies):
        grants = ", ".join(f"READ ON {name}.{policy}" for policy in policies)
        administer(node, f"CREATE TOKEN {name} GRANT {grants} WITH HASH '$influxdb2-sha256${digest}'")
        return {scope.partition("/")[2] for scope in state_of(node).tokens[name].privileges}

    administer(node, f"CREATE DATABASE {name}")
    for policy in "pqr":
        administer(node, f"CREATE RETENTION POLICY {policy} ON {name} DURATION INF REPLICATION 1")
    assert imported(["autogen", "p"]) == {"autogen", "p"}
    assert imported(["q"]) == set(POLICIES)
    administer(node, f"REVOKE READ ON {name}.autogen FROM TOKEN {name}")
    assert imported(later.split()) == {"p", "q"}
    again = f"CREATE TOKEN {name} GRANT READ ON {name}.p, READ ON {name}.r WITH HASH '$influxdb2-sha256${digest}'"
    assert ask(node, "admin", again).json["results"][0]["messages"][0]["text"].endswith(f"these: READ ON {name}.r")


@pytest.mark.slow
def test_backups_keep_tokens_and_bucket_names_but_do_not_revive_a_revoked_token(cluster, tmp_path):
    source = cluster.add().start()
    source.rows("CREATE DATABASE d; SET BUCKET FOR d.autogen = 'b' ORGANIZATION '00000000000000aa' MAPPING x.y DEFAULT")
    result = source.query("CREATE TOKEN t EXPIRES IN 9d GRANT WRITE ON ORGANIZATION '00000000000000aa', READ ON d")
    assert "no effect yet" in str(result)
    value = result["results"][0]["series"][0]["values"][0][1]
    assert write(source).status == 204
    imports = f"CREATE TOKEN v1 WITH PASSWORD HASH '{BCRYPT}'; CREATE USER old WITH PASSWORD HASH '{BCRYPT}'"
    source.rows(f"{imports}; DROP TOKEN v1; DROP USER old")
    must_run("backup", source, tmp_path / "all")
    must_run("backup", source, "-database", "d", tmp_path / "one")
    assert [b"sha256$" in (tmp_path / name / "meta.00").read_bytes() for name in ("all", "one")] == [True, False]
    target = cluster.add(settings=SETTINGS).start()
    create_user(target, "admin", admin=True)
    must_run("restore", target, "-username", "admin", "-password", roles.PASSWORD, tmp_path / "all")
    assert state_of(target).tokens == state_of(source).tokens
    assert write(target, f"Token {value}", db="x").status == 204
    again = str(ask(target, "admin", imports).json)
    assert "ALTER TOKEN v1 ENABLE" in again and state_of(target).tokens["v1"].is_disabled
    assert "were imported before" in again and "old" not in state_of(target).users
    copied = run_cli("import", "-host", cluster.add().start().address, source.url(""))
    assert "Not copied: tokens, and the names of buckets" in copied.stderr
    source.rows("DROP TOKEN t")
    must_run("restore", source, tmp_path / "all")
    assert source.rows("SHOW TOKENS")[0][2] == "disabled"
    with pytest.MonkeyPatch.context() as patch:
        for module in ("startup.member", "cluster.membership.detection.failure_detector"):
            patch.setattr(f"dsdbd.{module}.FEATURE_LEVEL", 11)
        old = cluster.add().start()
        assert "and repeat the restore" in str(run_cli("restore", "-host", old.address, tmp_path / "all"))
        for text in (
            "CREATE TOKEN t",
            "SET BUCKET FOR d.autogen = 'b'",
            f"CREATE USER u WITH PASSWORD HASH '{BCRYPT}'",
        ):
            assert "DSDB 0.5.0 or later" in str(old.query(text))
        assert request("POST", old.url("/api/v2/buckets"), b'{"name": "new"}').status == 201
        assert [row[0] for row in old.rows("SHOW BUCKETS")] == ["d/autogen", "new/autogen"]
        old.stop()


def test_the_command_manages_tokens(node):
    def token(*words):
        return run_cli("token", "-host", node.address, "-username", "admin", "-password", roles.PASSWORD, *words)

    created = token("create", "my boiler", "-write", "d/autogen,other", "-expires", "2d", "-description", "it's")
    header = f"Token {created.stdout.strip()}"
    assert [write(node, header, db=name).status for name in ("d", "other")] == [204, 204]
    (line,) = (one for one in token("list").stdout.splitlines() if one.startswith("my boiler"))
    assert "WRITE ON d.autogen, WRITE ON other" in line and line.endswith("it's")
    for command, expected in (("disable", 401), ("enable", 204), ("revoke", 401)):
        assert token(command, "my boiler").returncode == 0
        assert write(node, header).status == expected
    mistakes = [
        ("revoke", "my boiler"),
        ("create", "x"),
        ("create", "x", "-read", "d", "-read", "other"),
        ("list", "x"),
    ]
    assert [token(*words).returncode for words in mistakes] == [1, 2, 2, 2]
