"""Imported tokens and passwords keep working, and never allow more than they did in InfluxDB."""

import base64
import hashlib
import json

import bcrypt
import pytest

from tests.cli.importing.influxdb2.files import bolt_file, write_backup
from tests.cli.importing.influxdb2.stand_in import ORGANIZATIONS, TOKEN, Bucket, StandIn, serving
from tests.live.daemons import Daemon, request
from tests.reference.servers.influxd import influxd

pytestmark = [pytest.mark.slow, pytest.mark.debian]

HOME, LAB = ORGANIZATIONS.values()
BUCKETS = [Bucket(1, "house"), Bucket(2, "house/year"), Bucket(3, "bench", "the lab")]
RECREATED = Bucket(4, "house")
ROOT = ("-username", "root", "-password", "rootword")
BCRYPT = bcrypt.hashpw(b"old password", b"$2a$04$" + b"." * 22)
USERS = {
    name: {"id": name, "name": name, "status": "inactive" if name == "left" else "active"}
    for name in ("boss", "eve", "left")
}


def permissions(actions, resource="buckets", **where):
    return [{"action": action, "resource": {"type": resource, **where}} for action in actions.split()]


YEAR = {"id": BUCKETS[1].id, "orgID": HOME}
# Each token has its permissions, its other properties, and what it may read, write and delete in each bucket.
TOKENS = {
    "operator": (permissions("read write") + permissions("read write", "tasks"), {}, "rwd rwd rwd"),
    "all-access": (permissions("read write", orgID=HOME), {}, "rwd rwd ---"),
    "writer": (permissions("write", **YEAR), {}, "--- -w- ---"),
    "reader": (permissions("read", **YEAR), {}, "--- r-- ---"),
    "mixed": (permissions("read", orgID=HOME) + permissions("write", **YEAR), {}, "r-- rwd ---"),
    "dashboards": (permissions("read write", "dashboards", orgID=HOME), {}, "--- --- ---"),
    "deleted-bucket": (permissions("read write", id="f" * 16, orgID=HOME), {}, "--- --- ---"),
    "inactive": (permissions("read write"), {"status": "inactive"}, "--- --- ---"),
    "inactive-user": (permissions("read write"), {"userID": "left"}, "--- --- ---"),
}


def record(name, granted, more, is_hashed=False):
    digest = base64.urlsafe_b64encode(hashlib.sha256(f"{name}-value".encode()).digest()).decode()
    secret = {"hashedToken": f"$influxdb2-sha256${digest}"} if is_hashed else {"token": f"{name}-value"}
    common = {"id": name, "status": "active", "description": "it's\nmine", "orgID": HOME, "userID": "boss"}
    return common | secret | {"permissions": granted} | more


def access(node, **login):
    span = json.dumps(dict.fromkeys(("start", "stop"), "2001-01-01T00:00:00Z")).encode()

    def letters(bucket):
        database, _, policy = bucket.name.partition("/")
        answers = {
            "r": node.get("/query", q="SELECT v FROM m", db=database, rp=policy, **login),
            "w": request("POST", node.url("/api/v2/write", bucket=bucket.id, **login), b"w v=1"),
            "d": request("POST", node.url("/api/v2/delete", bucket=bucket.name, **login), span),
        }
        return "".join(letter if answer.status < 300 else "-" for letter, answer in answers.items())

    return " ".join(map(letters, BUCKETS))


@pytest.fixture(scope="module")
def engine(tmp_path_factory):
    directory = tmp_path_factory.mktemp("engine")
    with influxd(directory) as made:
        for bucket in (*BUCKETS, RECREATED):
            made.result(f'CREATE DATABASE "{bucket.id}"')
            made.write(bucket.id, f"m v={bucket.number} {bucket.number}")
        yield made, directory


@pytest.fixture
def node(tmp_path):
    made = Daemon(tmp_path / "node", settings={"http": ["auth-enabled = true"]}).start()
    try:
        made.query("CREATE USER root WITH PASSWORD 'rootword' WITH ALL PRIVILEGES")
        yield made
    finally:
        made.kill()


@pytest.fixture
def backup(engine, tmp_path):
    return backup_of(engine, tmp_path / "backup", BUCKETS, TOKENS)


def backup_of(engine, path, buckets, tokens):
    roles = [("boss", "instance", "1", "owner"), ("eve", "orgs", LAB, "member"), ("left", "orgs", HOME, "owner")]
    keys = ("userID", "resourceType", "resourceID", "userType")
    tables = {
        "authorizationsv1": {name: record(name, *row[:2], len(name) % 2) for name, row in tokens.items()},
        "legacy/authorizationsv1": {
            name: record(name, permissions("write", **YEAR), {"token": name}) for name in ("v1", "unset")
        },
        "legacy/authorizationPasswordv1": {"v1": BCRYPT},
        "usersv1": USERS,
        "userspasswordv1": dict.fromkeys(USERS, BCRYPT),
        "userresourcemappingsv1": {role[0]: dict(zip(keys, role, strict=True)) for role in roles},
    }
    bolt = bolt_file(buckets, (engine[1] / "meta/meta.db").read_bytes(), tables)
    write_backup(engine[0], bolt, buckets, path, "gzip", 1)
    return path


def imported(dsdb, node, *words):
    done = dsdb("import", "-host", node.address, *words)
    output = done.stdout + done.stderr
    assert done.returncode == 0, output
    assert not any(secret in output + node.log for secret in ("-value", "$influxdb2", BCRYPT.decode()))
    return output


def test_a_backup_keeps_tokens_and_passwords(dsdb, node, backup):
    imported(dsdb, node, *ROOT, "-dry-run", backup)
    output = imported(dsdb, node, *ROOT, backup)
    assert {name: access(node, p=f"{name}-value") for name in TOKENS} == {name: row[2] for name, row in TOKENS.items()}
    passwords = {
        "v1": "--- -w- ---",
        "unset": "--- --- ---",
        "boss": "rwd rwd rwd",
        "eve": "--- --- r--",
        "left": "--- --- ---",
    }
    assert {name: access(node, u=name, p="old password") for name in passwords} == passwords
    for start, end in (
        ("Narrowed: the token writer ", "delete points"),
        ("Narrowed: the token operator ", "other resources (tasks)"),
        ("warning: the token writer ", "fewer than 16 characters"),
        ("Not copied: the token dashboards ", "no permission"),
        ("Not copied: the v1 authorization unset ", "no password"),
        ('Not copied: the user "left"', "is inactive"),
    ):
        assert end in output.partition(start)[2].partition("mine")[2 * ("user" not in start)].partition("\n")[0], start
    assert "Narrowed: the token all-access" not in output and "no effect yet" not in output
    changes = (
        "ALTER TOKEN reader DISABLE; DROP TOKEN writer; DROP TOKEN v1; DROP USER boss; REVOKE READ ON bench FROM eve"
    )
    node.rows(f"{changes}; SET BUCKET FOR bench.autogen = 'mine' ID '{BUCKETS[2].id}'", u="root", p="rootword")
    node.rows("DROP DATABASE house; UNDROP DATABASE house", u="root", p="rootword")
    revoked = dict.fromkeys(("reader", "writer", "v1", "boss", "eve"), "--- --- ---")
    tokens = {name: row[2] for name, row in TOKENS.items()}

    def check(**changed):
        found = {name: access(node, p=f"{name}-value") for name in TOKENS}
        found |= {name: access(node, u=name, p="old password") for name in passwords}
        assert found == tokens | passwords | revoked | changed

    again = imported(dsdb, node, *ROOT, "-since", "2100-01-01T00:00:00Z", backup)
    check()
    texts = ("already exist", "Imported before", "created as disabled", "gets a random password", "Already the bucket")
    assert [again.count(text) for text in texts] == [0, 1, 2, 1, 1]
    # The privileges that were lost with the dropped databases are granted again.
    node.rows("DROP DATABASE house; DROP DATABASE bench; ALTER TOKEN writer ENABLE", u="root", p="rootword")
    imported(dsdb, node, *ROOT, backup)
    check(writer=tokens["writer"], eve=passwords["eve"])


def test_a_recreated_bucket_is_kept_apart_from_the_deleted_one(dsdb, engine, node, tmp_path):
    old, new, gone, off = (f"{number:016}" for number in range(4))
    grants = {one.id: (permissions("read", id=one.id, orgID=HOME), {}) for one in (BUCKETS[0], RECREATED)}
    whole = permissions("read", orgID=HOME)
    before = {old: grants[BUCKETS[0].id], gone: (whole, {}), off: (whole, {})}
    after = {old: before[old], new: grants[RECREATED.id], off: (whole, {"status": "inactive"})}
    imported(dsdb, node, *ROOT, backup_of(engine, tmp_path / "1", BUCKETS, before))
    later = backup_of(engine, tmp_path / "2", [RECREATED, *BUCKETS[1:]], after)
    done = dsdb("import", "-host", node.address, *ROOT, later)
    assert done.returncode == 1 and "its name still selects" in done.stderr

    def values(token, policy):
        result = node.query("SELECT v FROM m", db="house", rp=policy, p=f"{token}-value")
        return "error" not in result and [row[1] for row in result["results"][0]["series"][0]["values"]]

    found = [[values(token, policy) for policy in ("autogen", "autogen_2")] for token in (old, new, gone)]
    assert found == [[[1], False], [False, [4]], [[1], [4]]]
    warned = [line.split()[3:6] for line in done.stderr.splitlines() if "still works in the cluster" in line]
    assert warned == [[gone, "is", "missing"], [off, "is", "inactive"]]
    assert "warning: the bucket" in imported(dsdb, node, *ROOT, later)
    node.rows(done.stderr.partition("To move the name, run: ")[2].partition("\n")[0], u="root", p="rootword")
    assert "its name still selects" not in imported(dsdb, node, *ROOT, later)
    listed = node.get("/api/v2/buckets", name="house", p=f"{new}-value").json["buckets"]
    assert [one["id"] for one in listed] == [RECREATED.id] and values(new, "") == [4]


def test_members_get_no_privilege_on_other_retention_policies_of_a_database(dsdb, node, backup):
    node.rows(
        "CREATE DATABASE bench; CREATE RETENTION POLICY own ON bench DURATION INF REPLICATION 1", u="root", p="rootword"
    )
    output = imported(dsdb, node, *ROOT, backup)
    assert 'Narrowed: the user "eve"' in output and output.count("already existed") == 1
    assert node.rows("SHOW GRANTS FOR eve", u="root", p="rootword") == []


def test_the_tokens_of_one_organization_never_reach_the_buckets_of_another(dsdb, node, cluster, backup):
    foreign = f"CREATE DATABASE house; SET BUCKET FOR house.autogen = 'house' ID '{'e' * 16}' ORGANIZATION '{'e' * 16}'"
    node.rows(foreign, u="root", p="rootword")
    refused = dsdb("import", "-host", node.address, *ROOT, backup)
    assert refused.returncode == 1 and "-database-prefix" in refused.stderr
    assert node.rows("SHOW MEASUREMENTS ON house", u="root", p="rootword") == []
    cluster.rows(foreign)  # Without authentication, the points are merged, as in earlier releases.
    assert imported(dsdb, cluster, backup).count("tokens have no effect yet") == 1
    assert "house" not in str([row[3] for row in cluster.rows("SHOW TOKENS")])


def test_a_partial_import_copies_only_the_credentials_of_its_organization(dsdb, node, backup):
    assert "Not copied: tokens and users" in imported(dsdb, node, *ROOT, "-database", "bench", backup)
    assert node.rows("SHOW TOKENS", u="root", p="rootword") == []
    node.rows("CREATE USER eve WITH PASSWORD 'somebody else'", u="root", p="rootword")
    assert "its organization is not imported" in imported(dsdb, node, *ROOT, "-source-org", "the lab", backup)
    assert node.rows("SHOW GRANTS FOR eve", u="root", p="rootword") == []
    assert [row[0] for row in node.rows("SHOW TOKENS", u="root", p="rootword")] == [
        "inactive",
        "inactive-user",
        "operator",
    ]


def test_a_running_server_reveals_only_plain_tokens(dsdb, engine, node):
    records = [record("writer", *TOKENS["writer"][:2]), record("reader", TOKENS["reader"][0], {"token": ""})]
    routes = {
        "GET /api/v2/authorizations": (200, {"authorizations": records}),
        "GET /api/v2/users/boss": (200, USERS["boss"]),
    }
    with serving(StandIn(engine[0], BUCKETS[:2], failures=routes)) as url:
        output = imported(dsdb, node, *ROOT, "-source-token", TOKEN, url)
    assert "Not copied: the token reader" in output and access(node, p="writer-value") == TOKENS["writer"][2]


def test_the_users_of_influxdb_1_keep_their_passwords(dsdb, engine, node, tmp_path):
    old, database = engine[0], BUCKETS[0].id
    old.result(f"CREATE USER ann WITH PASSWORD 'her password'; GRANT WRITE ON \"{database}\" TO ann")
    old.result(f"CREATE USER bob WITH PASSWORD 'old'; GRANT WRITE ON \"{database}\" TO bob")
    node.rows("CREATE USER bob WITH PASSWORD 'new'", u="root", p="rootword")
    old.backup(tmp_path / "portable", "-portable")
    assert "Not copied: passwords" not in imported(dsdb, node, *ROOT, tmp_path / "portable")
    assert [node.write("w v=1", db=database, u="ann", p=one).status for one in ("her password", "other") * 2] == [
        204,
        401,
    ] * 2
    assert [node.write("w v=1", db=database, u="bob", p=one).status for one in ("new", "old")] == [204, 401]
    # A running server does not reveal passwords, but must not undo a revocation either.
    node.rows(f'REVOKE WRITE ON "{database}" FROM ann', u="root", p="rootword")
    old.result("CREATE USER late WITH PASSWORD 'late'")
    output = imported(dsdb, node, *ROOT, "-since", "2100-01-01T00:00:00Z", f"http://{old.address}")
    assert node.write("w v=1", db=database, u="ann", p="her password").status == 403
    assert 'for: "bob", "late"\n' in output
