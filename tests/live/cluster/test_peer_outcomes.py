"""The RPC client derives the same typed outcomes from the responses of every release."""

from __future__ import annotations

import msgspec
import pytest

from dsdbd import query
from dsdbd.cluster.membership.messages import JoinRequest
from dsdbd.cluster.rpc import outcomes
from dsdbd.cluster.rpc.client import error_from_body
from dsdbd.cluster.rpc.message_codec import encode
from dsdbd.coordinator.reads.scatter_gather import ReadRequest
from dsdbd.errors import DSDBError
from dsdbd.influxql import ast, parse
from dsdbd.meta import commands, refusals
from dsdbd.meta.envelope import Envelope, encode_envelope
from dsdbd.meta.results import decode_result
from tests.live.daemons import Answer, Cluster
from tests.live.digests import signed_request
from tests.live.released import RELEASES, released_environ


def class_of(answer: Answer) -> type[DSDBError]:
    """Return the class of an error, which must also follow from the parts that an older peer reads or forwards."""
    kind = type(error_from_body(answer.status, answer.body, "peer"))
    stripped = msgspec.json.encode({key: answer.json[key] for key in ("error", "code")})
    assert type(error_from_body(answer.status, stripped, "peer")) is kind
    return kind


@pytest.mark.slow
@pytest.mark.parametrize("version", [*RELEASES, "current"])
def test_responses_are_translated(cluster: Cluster, version: str) -> None:
    environ = released_environ(version) if version in RELEASES else {}
    voter = cluster.add(environ=environ).start()
    voter.query("CREATE DATABASE d WITH REPLICATION 1 NAME p")
    assert voter.write("m v=1 1\nm v=2 2\nm v=3 3", db="d").status == 204
    ((shard_id, owner),) = [(row[0], int(row[7])) for row in voter.rows("SHOW SHARDS") if row[1] == "d"]
    follower = cluster.add(environ=environ, join=[voter.meta_address], settings={"meta": ["enabled = false"]}).start()

    def read(kind: str, argument: bytes = b"", most_rows: int = 0) -> Answer:
        request = ReadRequest(kind, "d", "p", [shard_id], argument, ["m"], most_rows=most_rows)
        return signed_request(voter, "POST", "/internal/read", encode(request))

    assert class_of(read("future")) is outcomes.UnknownReadKind
    (select,) = parse("SELECT v FROM d.p.m")
    assert isinstance(select, ast.Select)
    schemas = {("d", "p"): query.decode_schema(read("schema").body)}
    plan = query.plan_by_types(select, schemas, 10, query.time_parts(select, 10)).plans[0].plan
    assert outcomes.read_result(read("select", query.encode_plan(plan), 1).body) is outcomes.NoResult.DECLINED
    whole = outcomes.read_result(read("select", query.encode_plan(plan), 100).body)
    assert isinstance(whole, bytes)
    assert query.decode_partial(plan, whole).size_bytes()

    assert class_of(signed_request(follower, "GET", "/?index=0")) is outcomes.NotAVoter
    leader, state = outcomes.polled_metadata(signed_request(voter, "GET", "/?index=0").body)
    assert (leader, state is None) == (voter.address, False)

    hello = signed_request(voter, "GET", "/cluster/hello").json
    join = JoinRequest(hello["protocol"], "f" * 32, hello["version"], follower.address, "", follower.address)
    answer = signed_request(voter, "POST", "/cluster/prepare", msgspec.json.encode(join))
    assert class_of(answer) is outcomes.AddressTaken

    for command, code in (
        (commands.DropDataNode(owner, False), refusals.NOT_REPLICATED_CODE),
        (commands.CreateShardGroups("missing", "p", ()), refusals.NO_DATABASE_CODE),
    ):
        envelope = encode_envelope(Envelope(request_id=code, now_ns=1, command=command))
        failure = decode_result(signed_request(voter, "POST", "/execute", envelope).body).error
        assert failure is not None
        assert failure.code == code
