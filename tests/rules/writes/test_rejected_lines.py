"""A refused batch leaves nothing behind, and a partial write accounts for every line that it did not store."""

import json
import random
import time

import pytest

from dsdbd.limits import MAX_LISTED_LINES
from tests.helpers.examples import by_profile
from tests.live.daemons import request
from tests.rules.guarantees.statements import guarantee
from tests.rules.inputs.test_otlp import JSON, body, post

LIMIT = 12
CAUSES = {
    "syntax": ("m,host=a v= {now}", "missing field value"),
    "time range": ("m,host=a v=1 99999999999999", "time outside range"),
    "tag name": ("m,time=a v=1 {now}", "invalid tag key"),
    "field name": ("m,host=a time=1 {now}", "invalid field name"),
    "stored type": ('m,host=a v="x" {now}', 'field "v" on measurement "m" is type string'),
    "type in the batch": ("new,host=a w=true {now}", 'field "w" on measurement "new" is type boolean'),
    "retention": ("m,host=a v=1 1000", "points beyond retention policy"),
}
"""A line that is rejected after ``m v=1`` was stored and ``new w=1i`` was sent, and a part of its error."""


def write(node, lines, database="d", precision="second", **params):
    url = node.url("/api/v3/write_lp", db=database, precision=precision, **params)
    return request("POST", url, "\n".join(lines).encode())


def contents(node, database="d"):
    """Return the points and the registered fields."""
    schema = node.call(lambda services: services.node.metadata.state.databases[database].policies["autogen"].schema)
    points = node.query("SELECT * FROM /.*/ GROUP BY *", db=database)
    return points, {name: dict(fields) for name, fields in schema.items()}


def count(node, database="d"):
    found = node.query("SELECT * FROM /.*/", db=database)["results"][0].get("series", [])
    return sum(len(one["values"]) for one in found)


def create(node, database="d"):
    now = int(time.time())
    node.rows(f"CREATE DATABASE {database} WITH DURATION 30d REPLICATION 2 SHARD DURATION 30d")
    assert write(node, [f"m,host=a v=1 {now}"], database).status == 204
    return now


@pytest.fixture(scope="module")
def nodes(shared_cluster):
    return shared_cluster.grow(3, settings={"data": [f"series-limit = {LIMIT}"]})


@pytest.fixture
def node(nodes):
    yield nodes[0]
    nodes[0].rows("DROP DATABASE d NOW")


@guarantee("A batch that accept_partial=false")
@pytest.mark.parametrize("width", [0, 10], ids=["tables", "samples"])
@pytest.mark.parametrize("cause", CAUSES)
def test_refused_batch_leaves_nothing(node, cause, width):
    now = create(node)
    before, (line, reason) = contents(node), CAUSES[cause]
    more = "".join(f",f{number}=1" for number in range(width))
    batch = [f"new,host=a w=1i{more} {now}", f"m,host=b v=2,added=1i {now}", line.format(now=now)]
    response = write(node, batch, accept_partial="false")
    assert (response.status, response.json["error"]) == (400, "parsing failed for write_lp endpoint")
    assert response.json["data"]["line_number"] == 3 and reason in response.json["data"]["error_message"]
    assert contents(node) == before
    corrected = [f'new,host=a w="text" {now}', f"m,host=b v=2,added=1.5 {now}"]
    assert write(node, corrected, accept_partial="false").status == 204
    assert count(node) == 3


def test_refused_batch_does_not_use_up_the_series_limit(node):
    now = create(node)
    before = contents(node)
    response = write(node, [f"new,id={number} w=1 {now}" for number in range(10 * LIMIT)], accept_partial="false")
    assert "has reached the limit" in response.json["data"]["error_message"]
    assert contents(node) == before
    batch = [f"other,id={number} w=1 {now}" for number in range(LIMIT - 1)]
    assert write(node, [*batch, f"m,host=a v=true {now}"], accept_partial="false").status == 400
    assert write(node, [line.replace("other", "third") for line in batch], accept_partial="false").status == 204


def test_types_of_a_refused_batch_are_not_remembered(nodes, node):
    now = create(node)
    assert write(node, [f"m,host=a v=true,w=1i {now}", f"m,host=a w=1.5 {now}"], accept_partial="false").status == 400
    assert write(nodes[1], [f"m,host=a w=1.5 {now}"]).status == 204
    assert write(node, [f"m,host=a w=1i {now}"]).status == 400


def test_conflict_between_rows_with_different_fields(node):
    now = create(node)
    lines = [f"m,host=a v=1,f{number % 40}=1 {now - number}" for number in range(1, 4000)]
    response = write(node, [f"m,host=a a=1,w=1 {now}", *lines, f"m,host=a z=1,w=true {now}"], accept_partial="false")
    assert (response.status, count(node)) == (400, 1)


@pytest.mark.slow_except(sent=["0"])
@pytest.mark.parametrize(("sent", "stored"), [("0", 1), ("False", 1), ("flase", 1), ("1", 2), ("true", 2)])
def test_values_of_accept_partial(node, sent, stored):
    now = create(node)
    assert write(node, [f"m,host=b v=1 {now}", "m v="], accept_partial=sent).status == 400
    assert count(node) == stored


@pytest.mark.slow_except(seed=[0])
@pytest.mark.parametrize("seed", range(by_profile(quick=4, full=40)))
def test_partial_write_lists_exactly_the_lines_that_it_did_not_store(node, seed):
    rng, now = random.Random(seed), create(node)
    lines, reasons = ["# a comment", f"new,host=a w=1i {now}"], {}
    more = "".join(f",f{number}=1" for number in range(seed % 2 * 20))
    for number in range(3, 203):
        if rng.random() < 0.5:
            line, reasons[number] = CAUSES[rng.choice(sorted(set(CAUSES) - {"time range"}))]
            lines.append(line.format(now=now))
        else:
            lines.append(f"m,host=a,id={number} v={number}{more} {now}")
    response = write(node, lines, precision=rng.choice(["second", "auto"]))
    listed = {one["line_number"]: one for one in response.json["data"]}
    stored = {row[1] for row in node.rows("SELECT v FROM m WHERE v > 1", db="d")}
    assert list(listed) == [number for number in range(3, 203) if number not in stored]
    assert response.json["rejected_lines"] == len(listed)
    for number, entry in listed.items():
        assert entry["original_line"] == lines[number - 1]
        assert reasons.get(number, "cannot create series") in entry["error_message"] or "new,host=a" in str(entry)


def test_lines_beyond_the_limit_are_counted(node):
    now = create(node)
    response = write(node, ["m v="] * (MAX_LISTED_LINES + 2))
    assert (len(response.json["data"]), response.json["rejected_lines"]) == (MAX_LISTED_LINES, MAX_LISTED_LINES + 2)
    assert response.json["data"][-1]["error_message"].endswith("2 more lines were also rejected")
    response = write(node, [f"m,host=a v=true {now}"] * (MAX_LISTED_LINES + 2))
    assert response.json["error"].endswith(f"dropped={MAX_LISTED_LINES + 2}")


@pytest.mark.parametrize(("path", "name"), [("/write", "db"), ("/api/v2/write", "bucket")])
def test_error_names_every_cause(node, path, name):
    now = create(node)
    lines = [f"new,host=a w=1i {now}"] + [line.format(now=now) for line, _ in CAUSES.values()]
    url = node.url(path, precision="s", **{name: "d"})
    error = request("POST", url, "\n".join(lines).encode()).json["error"]
    assert all(CAUSES[cause][1] in error for cause in ("syntax", "time range", "tag name", "retention"))
    assert "field type conflict" in error and error.endswith("dropped=5") and count(node) == 2
    error = request("POST", url, "\n".join(lines[1:4]).encode()).json["error"]
    assert error.count("unable to parse") == 2 and error.endswith("dropped=1")


def test_otlp_counts_every_cause(node):
    now = create(node)
    points = [{"timeUnixNano": str(at_s * 10**9), "asDouble": 1} for at_s in (now, 1000)]
    for number in range(10 * LIMIT):
        points.append(points[0] | {"attributes": [{"key": "id", "value": {"stringValue": str(number)}}]})
    partial = json.loads(post(node, "/v1/metrics?db=d", body(*points), JSON).body)["partialSuccess"]
    assert int(partial["rejectedDataPoints"]) == len(points) - (count(node) - 1)
    assert "retention policy" in partial["errorMessage"] and "cannot create series" in partial["errorMessage"]


def test_large_unsigned_value_costs_only_that_value(cluster):
    node = cluster.add().start()
    node.rows("CREATE DATABASE d")
    lines = [f"procstat,pid={pid} rss=8u,hard={2**64 - 1}u,soft={2**64 - 1}u 1" for pid in range(30)]
    cause = 'unsigned values of fields "hard", "soft" are out of range'

    refused = write(node, lines, accept_partial="false")
    assert refused.status == 400 and cause in refused.json["data"]["error_message"]
    assert "stored" not in refused.json["data"]["error_message"] and count(node) == 0

    listed = write(node, [*lines, "procstat rss="]).json
    assert (listed["error"], listed["rejected_lines"]) == ("partial write of line protocol occurred", 1)
    assert [cause in one["error_message"] for one in listed["data"]] == [True] * 30 + [False]
    assert node.rows("SELECT * FROM procstat GROUP BY pid", db="d", epoch="s") == [[1, 8]] * 30

    url = node.url("/api/v3/write_lp", db="d")
    assert cause in request("POST", url, lines[0].encode(), {"User-Agent": "Telegraf/1.39.3"}).json["error"]

    # Concurrent requests are combined, but each has its own response.
    bodies = ["other v=1u 1", f"other v=2u,hard={2**63}u 2", "other v=3u 3"]
    responses = cluster.map(lambda body: node.write(body, db="d"), bodies)
    assert [one.status for one in responses] == [204, 400, 204]
    error = responses[1].json["error"]
    assert error.startswith('partial write: unsigned value of field "hard"') and error.endswith("dropped=0")
    assert node.rows("SELECT * FROM other", db="d", epoch="ns") == [[1, 1], [2, 2], [3, 3]]


def test_clients_of_influxdb_2_find_the_cause_in_the_key_message(cluster):
    node = cluster.add().start()
    document = request("POST", node.url("/api/v2/write", bucket="d"), b"m v=1").json
    cause = 'database not found: "d"'
    assert document == {"error": cause, "code": "not found", "message": cause, "dsdb_code": "not_found"}
