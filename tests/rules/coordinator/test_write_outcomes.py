"""A write has one of the four outcomes listed in the HTTP reference, and each outcome keeps its guarantee."""

from __future__ import annotations

import contextlib
from typing import TYPE_CHECKING

import pytest

from dsdbd import errors
from dsdbd.coordinator.writes.consistency import client_error
from tests.clients.write_rules import REPEATS_PERMANENT_ERRORS, RULES, Reaction, clients_that
from tests.helpers.examples import by_profile
from tests.inprocess.cluster import InProcessCluster, Node
from tests.live.daemons import request, wait_until

if TYPE_CHECKING:
    from tests.live.daemons import Answer

DEADLINE_S = 60.0


def every_error() -> list[type[errors.DSDBError]]:
    def below(root: type[errors.DSDBError]) -> list[type[errors.DSDBError]]:
        return [root] + [found for child in root.__subclasses__() for found in below(child)]

    # Skip subclasses from other loaded modules, whose constructors take more than a message.
    return [
        found
        for found in below(errors.DSDBError)
        if not issubclass(found, errors.StartError) and found.__module__ == errors.__name__
    ]


@pytest.mark.parametrize("kind", every_error(), ids=lambda kind: kind.__name__)
def test_every_failure_is_one_of_four_outcomes(kind: type[errors.DSDBError]) -> None:
    outcome = client_error(kind("why"))
    assert outcome.http_status in (400, 401, 403, 404, 413, 415, 503, 504)
    assert "why" in outcome.message
    if outcome.http_status == 503:
        assert isinstance(outcome, errors.Unavailable)
    if issubclass(kind, errors.MembershipRejected):
        assert outcome.http_status == 503, "another node may store it"
    if kind.http_status == 500:
        assert isinstance(outcome, errors.OutcomeUnknown)


def test_internal_error_is_reported_as_unknown_outcome() -> None:
    outcome = client_error(ZeroDivisionError("secret detail"))
    assert isinstance(outcome, errors.OutcomeUnknown)
    assert "secret" not in outcome.message
    assert "it is safe to retry" in outcome.message


@pytest.fixture(scope="module")
def nodes(shared_cluster: InProcessCluster) -> list[Node]:
    """Start three nodes. Most writes are sent to the first node."""
    settings = {"cluster": ['write-timeout = "3s"'], "http": ["max-body-size = 100000"]}
    found = shared_cluster.grow(3, settings=settings)
    found[0].query("CREATE DATABASE d WITH REPLICATION 3")
    found[0].query("CREATE DATABASE lone WITH REPLICATION 1")
    assert found[0].write("m,host=a v=1 1", db="d", consistency="all").status == 204
    lines = "\n".join(f"m,host=h{number} v=1 1" for number in range(60))
    assert found[0].write(lines, db="lone", consistency="all").status == 204
    return found


def code(answer: Answer) -> str:
    """Return the error code, after checking that body and header agree and that known clients react correctly."""
    own = answer.json.get("dsdb_code", answer.json["code"])
    assert own == answer.headers["X-DSDB-Error-Code"]
    expected = Reaction.REPEATS if answer.status >= 500 else Reaction.DROPS
    exempt = {name for name, statuses in REPEATS_PERMANENT_ERRORS.items() if answer.status in statuses}
    if "partial write" in answer.json["error"]:
        exempt.discard("influxdb-java")
    assert clients_that(expected, answer.status, answer.json["error"]) >= RULES.keys() - exempt, answer.json["error"]
    return str(own)


def stored(node: Node, database: str = "d") -> set[str]:
    return {row[1] for row in node.rows("SELECT host, v FROM m", db=database)}


def test_successful_write_is_stored(nodes: list[Node]) -> None:
    for level in ("any", "one", "quorum", "all", ""):
        answer = nodes[1].write(f"m,host=ok{level} v=1 1", db="d", consistency=level)
        assert answer.status == 204
        wait_until(lambda level=level: f"ok{level}" in stored(nodes[1]), "the point is there", DEADLINE_S)


@pytest.mark.parametrize(
    ("body", "params", "status", "name"),
    [
        ("m,host=bad", {"db": "d"}, 400, "unparsable_points"),
        ("m,host=bad v=1 1", {"db": "nothing"}, 404, "not_found"),
        ("m,host=bad v=1 1", {"db": "d", "rp": "nothing"}, 404, "not_found"),
        ("m,host=bad v=1 1", {}, 400, "invalid_request"),
        ("m,host=bad v=1 1", {"db": "d", "precision": "year"}, 400, "invalid_request"),
        ("m,host=bad v=1 1", {"db": "d", "consistency": "most"}, 400, "invalid_request"),
        ('m,host=bad v="text" 1', {"db": "d"}, 400, "partial_write"),
        ("m,host=bad v=1 1\n" * 10_000, {"db": "d"}, 413, "body_too_large"),
    ],
)
def test_permanent_errors_are_not_retryable(
    nodes: list[Node], body: str, params: dict[str, str], status: int, name: str
) -> None:
    answer = nodes[0].write(body, **params)
    assert (answer.status, code(answer)) == (status, name)
    assert "Retry-After" not in answer.headers
    if "db" in params:
        bucket = {"bucket": "/".join(params[key] for key in ("db", "rp") if key in params)}
        others = {key: value for key, value in params.items() if key not in ("db", "rp")}
        answer = request("POST", nodes[0].url("/api/v2/write", **bucket, **others), body.encode())
        assert (answer.status, code(answer)) == (status, name)
    assert "bad" not in stored(nodes[0])


@pytest.mark.slow
def test_acknowledged_points_are_seen_through_every_node(nodes: list[Node]) -> None:
    """Create a shard group with each point, overwrite it through other nodes, and read it back immediately."""
    for copies in (1, 2, 3):
        name = f"seen{copies}"
        for number in range(by_profile(quick=4, full=12)):
            first, *others = nodes[number % 3 :] + nodes[: number % 3]
            if number == 0:
                first.query(f"CREATE DATABASE {name} WITH REPLICATION {copies}")
                assert all([name] in node.rows("SHOW DATABASES") for node in others)
            at_ns = number * 14 * 86400 * 10**9
            for value, writer in enumerate((first, *others)):
                assert writer.write(f"m{number} v={value} {at_ns}", db=name).status == 204
                for reader in nodes:
                    assert [row[1] for row in reader.rows(f"SELECT v FROM m{number}", db=name)] == [value]


@pytest.mark.slow
def test_acknowledged_points_are_visible_during_node_restart(nodes: list[Node]) -> None:
    """Peers briefly keep writing without the restarted node, so its replicas must not be read as complete."""
    first, second, third = nodes
    first.query("CREATE DATABASE back WITH REPLICATION 2")
    number = 0
    for turn in range(by_profile(quick=2, full=4)):
        third.kill()
        assert first.write(f"m{number} v=0 1", db="back").status == 204
        third.start(wait=False)
        end_s = first.cluster.now_s + DEADLINE_S
        while first.cluster.now_s < end_s:
            first.cluster.advance(0.05)
            number += 1
            at_ns = 1 if number % 2 else number * 14 * 86400 * 10**9
            assert (first, second)[turn % 2].write(f"m{number} v={number} {at_ns}", db="back").status == 204
            for reader in nodes:
                with contextlib.suppress(OSError):
                    answer = reader.query(f"SELECT v FROM m{number}", db="back")
                    assert "error" in answer or "series" in answer["results"][0], (turn, reader is third, answer)
                    if reader is third:
                        # The peers detect the node within a second of its first response.
                        end_s = min(end_s, first.cluster.now_s + 1)
    third.wait_ready()


def test_retention_policy_sets_default_write_consistency(nodes: list[Node]) -> None:
    """Two replicas on three nodes accept quorum writes with one node down. A request's level takes precedence."""
    first, second, third = nodes
    first.query("CREATE DATABASE sure WITH REPLICATION 2 CONSISTENCY quorum")
    first.query("CREATE RETENTION POLICY whole ON sure DURATION INF REPLICATION 3 CONSISTENCY all")
    assert [row[5] for row in second.rows("SHOW RETENTION POLICIES ON sure")] == ["quorum", "all"]
    lines = "\n".join(f"m,host=h{number} v=1 1" for number in range(20))
    assert first.write(lines, db="sure").status == 204
    assert first.write("m v=1 1", db="sure", rp="whole").status == 204
    third.kill()
    try:
        for node in (first, second):
            assert node.write(lines.replace("v=1", "v=2"), db="sure").status == 204
            assert node.write("m v=2 1", db="sure", rp="whole", consistency="one").status == 204
            answer = node.write("m v=2 1", db="sure", rp="whole")
            assert (answer.status, code(answer)) == (504, "outcome_unknown")
    finally:
        third.start()
    wait_until(lambda: {row[1] for row in third.rows("SELECT v FROM m", db="sure")} == {2}, "the hints", DEADLINE_S)


def test_good_lines_of_a_partial_write_are_stored(nodes: list[Node]) -> None:
    # An owner may be considered down for half a second after it starts.
    wait_until(lambda: nodes[0].write("m,host=a v=1 1", db="d", consistency="all").status == 204, "all owners")
    answer = nodes[0].write("m,host=good v=1 1\nm,host=worse\n", db="d", consistency="all")
    assert (answer.status, code(answer)) == (400, "partial_write")
    assert {"good"} <= stored(nodes[0])
    assert "worse" not in stored(nodes[0])


def test_unavailable_write_stores_nothing_and_can_be_retried(nodes: list[Node]) -> None:
    """Without an owner, or a leader for a new field, a write gets 503. It succeeds after recovery."""
    first, second, third = nodes
    third.kill()
    lines = [f"m,host=h{number} v=2 2" for number in range(60)]
    try:
        first.wait_down(third)
        answers = {line: first.write(line, db="lone") for line in lines}
        failed = [line for line, answer in answers.items() if answer.status != 204]
        assert failed, "the killed node owns a third of the series"
        assert {(answers[line].status, code(answers[line])) for line in failed} == {(503, "shard_unavailable")}
        assert all(int(answers[line].headers["Retry-After"]) >= 1 for line in failed)
        second.kill()
        wait_until(lambda: first.get("/ready").status == 503, "no majority", DEADLINE_S)
        refused = first.write("m,host=new fresh=1 1", db="d", timeout_s=DEADLINE_S)
        assert (refused.status, code(refused)) == (503, "no_leader"), refused
        assert "Retry-After" in refused.headers
    finally:
        for node in (second, third):
            if node.process is None:
                node.start(wait=False)
        for node in (second, third):
            node.wait_ready()
    wait_until(
        lambda: all(first.write(line, db="lone").status == 204 for line in failed), "the nodes are back", DEADLINE_S
    )
    wait_until(lambda: first.write("m,host=new fresh=1 1", db="d").status == 204, "a leader", DEADLINE_S)


@pytest.mark.slow
def test_write_with_unknown_outcome_is_safe_to_retry(nodes: list[Node]) -> None:
    """A hung owner prevents a write at ``all`` from being confirmed. A retry does not duplicate the point."""
    first, _, third = nodes
    wait_until(lambda: first.status()["status"] == "pass", "a healthy cluster", DEADLINE_S)
    line = "m,host=unknown v=1 7"
    assert third.process is not None
    with third.frozen():
        answer = first.write(line, db="d", consistency="all", timeout_s=DEADLINE_S)
        assert (answer.status, code(answer)) == (504, "outcome_unknown")
        assert "2 of 3 required owners" in answer.json["error"]
        assert first.write(line, db="d", consistency="quorum", timeout_s=DEADLINE_S).status == 204
    wait_until(lambda: first.write(line, db="d", consistency="all").status == 204, "all owners", DEADLINE_S)
    for node in nodes:
        assert node.rows("SELECT v FROM m WHERE host = 'unknown'", db="d") == [["1970-01-01T00:00:00.000000007Z", 1]]
