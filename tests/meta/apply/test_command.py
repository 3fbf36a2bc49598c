"""The state machine under random command histories: its invariants hold after every command."""

import typing

import msgspec
import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from dsdbd.errors import CorruptData
from dsdbd.limits import MAX_REMOVED_NODES, REQUEST_DEDUPE_CHUNK_BYTES, REQUEST_DEDUPE_ENTRIES
from dsdbd.meta import commands as c
from dsdbd.meta import results
from dsdbd.meta.apply.command import HANDLERS, apply, with_result
from dsdbd.meta.envelope import Envelope, encode_envelope
from dsdbd.meta.state import (
    MetaState,
    Privilege,
    RecentResults,
    SubscriptionMode,
    decode_state,
    encode_state,
    lookups,
)
from dsdbd.model.field_type import FieldType
from dsdbd.model.timestamps import MAX_TIME_NS, MIN_TIME_NS
from tests.helpers.examples import examples
from tests.meta.dialogue import Machine

HOUR = 3_600 * 10**9
names = st.sampled_from(["a", "b", "_internal", "autogen", "default", ""])
policies = st.sampled_from(["autogen", "default", "r1"])
ids = st.integers(1, 12)
hosts = st.sampled_from("nmopq")
durations = st.sampled_from([0, 1, HOUR, 2 * HOUR, 30 * HOUR, 300 * 24 * HOUR])
times = st.one_of(st.integers(-50 * HOUR, 50 * HOUR), st.integers(MIN_TIME_NS, MAX_TIME_NS), st.just(2**63 - 1))
privileges = st.sampled_from(Privilege)
specs = st.builds(
    c.PolicySpec,
    st.none() | policies,
    st.none() | durations,
    st.none() | st.integers(0, 4),
    st.none() | durations,
)
maybe_durations = st.none() | durations
keeping = st.sampled_from([0, HOUR])


def addresses(kind):
    return hosts.flatmap(
        lambda host: st.builds(kind, st.sampled_from([host, host + "2"]), st.just(host), st.just(host))
    )


fields = st.dictionaries(
    st.sampled_from(["cpu", "mem"]), st.dictionaries(st.sampled_from(["x", "y"]), st.sampled_from(FieldType))
)
a_command = st.one_of(
    st.builds(c.InitCluster, st.sampled_from(["0" * 32, "1" * 32])),
    *(addresses(kind) for kind in (c.CreateMetaNode, c.CreateDataNode, c.CreateDataNode)),
    *(addresses(kind) for kind in (c.UpdateMetaNode, c.UpdateDataNode)),
    st.builds(c.DropMetaNode, ids),
    st.builds(c.DropDataNode, ids, st.booleans(), st.dictionaries(ids, ids, max_size=2)),
    st.builds(c.CreateDatabase, names, st.none() | specs, st.booleans(), st.integers(0, 4)),
    st.builds(c.DropDatabase, names, keeping),
    st.builds(c.CreateRetentionPolicy, names, policies, durations, st.integers(0, 4), durations, st.booleans()),
    st.builds(
        c.UpdateRetentionPolicy, names, policies, maybe_durations, st.none() | ids, maybe_durations, st.booleans()
    ),
    st.builds(c.SetDefaultRetentionPolicy, names, policies),
    st.builds(c.DropRetentionPolicy, names, policies, keeping),
    *[
        st.builds(
            c.CreateShardGroups,
            st.sampled_from(["a", "b"]),
            policies,
            st.lists(times, max_size=4).map(tuple),
            st.lists(ids, max_size=2).map(tuple),
        )
    ]
    * 3,
    st.builds(c.DeleteShardGroup, names, policies, ids, keeping),
    st.builds(c.PruneShardGroups, st.integers(0, 50 * 10**9)),
    st.builds(c.DropShard, ids, keeping),
    *[st.builds(c.Undrop, st.integers(7, 20), st.sampled_from(["", "", "a", "z"]), st.sampled_from(["", "y"]))] * 4,
    st.builds(c.FreeDropped, st.lists(st.integers(7, 30), max_size=3).map(tuple)),
    st.builds(c.AddShardOwner, ids, ids),
    st.builds(c.RemoveShardOwner, ids, ids),
    *[st.builds(c.BeginMoves, st.lists(st.builds(c.ShardMove, ids, ids, st.just(0) | ids), max_size=2).map(tuple))] * 3,
    st.builds(c.CompleteMove, ids, ids),
    st.builds(c.CancelMoves, st.just(0) | ids, st.just(0) | ids, st.just(0) | ids),
    st.builds(c.SetDraining, ids, st.booleans()),
    st.builds(c.RaiseReplication, st.integers(0, 4)),
    st.builds(c.CreateFields, names, policies, fields),
    st.builds(c.DropMeasurementSchema, names, st.sampled_from(["cpu", "mem"])),
    st.builds(c.CreateUser, names, st.sampled_from("xy"), st.booleans()),
    st.builds(c.UpdateUser, names, st.sampled_from("xy")),
    st.builds(c.DropUser, names),
    st.builds(c.DeclareAuthentication, ids.map(str), st.booleans()),
    st.builds(c.SetPrivilege, names, names, privileges),
    st.builds(c.RevokePrivilege, names, names, privileges),
    st.builds(c.SetAdminPrivilege, names, st.booleans()),
    st.builds(c.CreateContinuousQuery, names, names, names),
    st.builds(c.DropContinuousQuery, names, names),
    st.builds(c.CreateSubscription, names, policies, names, st.sampled_from(SubscriptionMode), st.just(("udp://h:1",))),
    st.builds(c.DropSubscription, names, policies, names),
)
# Every history starts with some objects, so that random commands often refer to objects that exist.
SETTING = (
    c.CreateDataNode("n", "n", "n"),
    c.CreateDataNode("m", "m", "m"),
    c.CreateMetaNode("n", "n", "n"),
    c.CreateDatabase("a"),
    c.CreateDatabase("b", c.PolicySpec(replica_n=1, shard_group_duration_ns=HOUR)),
    c.CreateShardGroups("b", "autogen", (0, 5 * HOUR)),
)
histories = st.builds(
    lambda level, tail: [*SETTING, c.RaiseFeatureLevel(level), *tail],
    st.sampled_from([0, 1]),
    st.lists(a_command, max_size=30),
)


def live_groups(state):
    return [g for db in state.databases.values() for rp in db.policies.values() for g in rp.shard_groups]


def check(state: MetaState) -> None:
    node_ids = [node.id for node in (*state.meta_nodes, *state.data_nodes, *state.tombstones)]
    assert len(set(node_ids)) == len(node_ids)
    assert max(node_ids, default=0) <= state.max_node_id
    alive = {node.id for node in state.data_nodes}
    groups = live_groups(state)
    shards = [shard for group in groups for shard in group.shards]
    assert len({group.id for group in groups}) == len(groups)
    assert len({shard.id for shard in shards}) == len(shards)
    assert all(group.id <= state.max_shard_group_id for group in groups)
    assert all(shard.id <= state.max_shard_id for shard in shards)
    for shard in shards:
        assert shard.owners, shard
        assert len(set(shard.owners)) == len(shard.owners)
        assert set(shard.owners) <= alive
        taking = [arrival.node for arrival in shard.incoming]
        assert len({*taking, *shard.owners}) == len(taking) + len(shard.owners)
        assert set(taking) <= alive
        replaced = [arrival.replaces for arrival in shard.incoming if arrival.replaces]
        assert len(set(replaced)) == len(replaced)
        assert set(replaced) <= set(shard.owners)
    for database in state.databases.values():
        for name, policy in database.policies.items():
            assert policy.name == name
            assert policy.duration_ns == 0 or policy.duration_ns >= max(HOUR, policy.shard_group_duration_ns)
            for left, right in zip(policy.shard_groups, policy.shard_groups[1:], strict=False):
                assert left.end_ns <= right.start_ns
            assert all(g.start_ns < g.end_ns and g.deleted_at_ns is None for g in policy.shard_groups)
            assert all(g.deleted_at_ns is not None for g in policy.deleted_groups)
            assert not any(shard.incoming for g in policy.deleted_groups for shard in g.shards)
    for user in state.users.values():
        assert set(user.privileges) <= set(state.databases)
    kept = [place.shard for entry in state.dropped for place in lookups.shards_of(entry.content)]
    assert not {shard.id for shard in kept} & {shard.id for shard in shards}
    assert not any(shard.incoming for shard in kept)
    assert not state.dropped or state.feature_level >= 1


def without_marks(state: MetaState) -> MetaState:
    return msgspec.structs.replace(state, index=0, recent_results=RecentResults())


@settings(max_examples=examples(150), deadline=None)
@given(histories)
def test_invariants_hold_after_every_command(history):
    machine = Machine()
    given_ids: dict[int, tuple] = {}
    for command in history:
        before = machine.state
        result = machine.submit(command)
        check(machine.state)
        assert machine.state.index == before.index + 1
        assert result.error is None or result.error.code not in ("internal", "bad_command"), result
        if not result.ok:
            assert without_marks(machine.state) == without_marks(before)
        for role, nodes in (("m", machine.state.meta_nodes), ("d", machine.state.data_nodes)):
            for node in nodes:
                assert given_ids.setdefault(node.id, (role, node.uuid)) == (role, node.uuid)


@settings(max_examples=examples(60), deadline=None)
@given(histories, st.integers(0, 30))
def test_restart_from_snapshot_yields_same_state(history, cut):
    straight, restarted = Machine(), Machine()
    for step, command in enumerate(history):
        if step == cut:
            restarted.state = decode_state(encode_state(restarted.state))
        assert straight.submit(command) == restarted.submit(command)
    assert straight.state == restarted.state
    assert encode_state(straight.state) == encode_state(restarted.state)
    assert decode_state(encode_state(straight.state)) == straight.state


@settings(max_examples=examples(60), deadline=None)
@given(histories, st.data())
def test_duplicate_request_returns_first_result_without_effect(history, data):
    machine = Machine()
    answers = [machine.submit(command, f"id{step}") for step, command in enumerate(history)]
    again = data.draw(st.integers(0, len(history) - 1))
    before = machine.state
    assert machine.submit(history[again], f"id{again}") == answers[again]
    assert machine.state == msgspec.structs.replace(before, index=before.index + 1)


@settings(deadline=None)
@given(st.binary(max_size=200))
def test_random_bytes_are_rejected(junk):
    state, answer = apply(MetaState(), 7, junk)
    result = results.decode_result(answer)
    assert result.error.code == "bad_command"
    assert state == MetaState(index=7)


@settings(deadline=None)
@given(a_command, st.data())
def test_corrupt_commands_never_raise(command, data):
    good = bytearray(encode_envelope(Envelope("r", 1, command)))
    position = data.draw(st.integers(0, len(good) - 1))
    good[position] = data.draw(st.integers(0, 255))
    for blob in (bytes(good), bytes(good[:position]), bytes(good) + b"\x00"):
        state, answer = apply(MetaState(), 1, blob)
        assert state.index == 1
        assert results.decode_result(answer).index == 1


def test_deeply_nested_and_unknown_commands_are_rejected():
    for blob in (b"\x91" * 100_000 + b"\xc0", msgspec.msgpack.encode(["r", 1, ["NoSuchCommand"]])):
        assert results.decode_result(apply(MetaState(), 1, blob)[1]).error.code == "bad_command"


def test_every_command_has_a_handler():
    assert set(HANDLERS) == set(typing.get_args(c.Command))


def test_handler_bug_returns_error_result(monkeypatch):
    def broken(_state, _command, _context):
        raise KeyError("x")

    monkeypatch.setitem(HANDLERS, c.DropUser, broken)
    machine = Machine()
    before = machine.state
    result = machine.submit(c.DropUser("u"))
    assert result.error == results.Failure("internal", "DropUser failed inside dsdbd: KeyError")
    assert without_marks(machine.state) == without_marks(before)


def test_the_table_of_recent_results_is_bounded_and_drops_the_oldest():
    answers = RecentResults()
    for number in range(2 * REQUEST_DEDUPE_ENTRIES):
        answers = with_result(answers, f"r{number}", b"x")
    assert sum(len(chunk) for chunk in answers.chunks) <= REQUEST_DEDUPE_ENTRIES
    assert answers.get(f"r{REQUEST_DEDUPE_ENTRIES - 1}") is None
    assert answers.get(f"r{REQUEST_DEDUPE_ENTRIES + 100}") == b"x"
    for number in range(1000):
        answers = with_result(answers, f"big{number}", bytes(REQUEST_DEDUPE_CHUNK_BYTES // 2))
    assert sum(len(v) for chunk in answers.chunks for v in chunk.values()) <= 100 * REQUEST_DEDUPE_CHUNK_BYTES


def test_removed_node_list_is_bounded():
    machine = Machine()
    machine.submit(c.CreateMetaNode("stay", "stay", "stay"))
    for number in range(MAX_REMOVED_NODES + 5):
        node = machine.submit(c.CreateMetaNode(f"u{number}", "h", "h")).value
        assert machine.submit(c.DropMetaNode(node.id)).ok
    assert len(machine.state.tombstones) == MAX_REMOVED_NODES
    assert machine.state.tombstones[-1].uuid == f"u{MAX_REMOVED_NODES + 4}"


@pytest.mark.parametrize("data", [b"", b"\x92\x01", b"\x92\x02\x90", b"\x92\x01\x91\x05", b"\xff" * 50])
def test_corrupt_snapshot_is_rejected(data):
    with pytest.raises(CorruptData, match="metadata snapshot"):
        decode_state(data)


def test_unsupported_snapshot_format_reports_both_versions():
    with pytest.raises(CorruptData, match="format 14, this version of dsdbd reads formats up to 13"):
        decode_state(msgspec.msgpack.encode([14, []]))


def test_raised_feature_level_uses_newer_snapshot_format():
    machine = Machine()
    assert msgspec.msgpack.decode(encode_state(machine.state))[0] == 1
    assert machine.submit(c.RaiseFeatureLevel(1)).ok
    assert machine.submit(c.RaiseFeatureLevel(0)).ok, "never lowered, and no error"
    assert machine.state.feature_level == 1
    encoded = encode_state(machine.state)
    assert msgspec.msgpack.decode(encoded)[0] == 2
    assert decode_state(encoded) == machine.state


def test_command_with_too_many_groups_is_rejected_atomically():
    machine = Machine()
    machine.submit(c.CreateDataNode("n", "n", "n"))
    machine.submit(c.CreateDatabase("d", c.PolicySpec(shard_group_duration_ns=HOUR)))
    many = tuple(hour * HOUR for hour in range(1001))
    error = machine.submit(c.CreateShardGroups("d", "autogen", many)).error
    assert error.code == "too_many_shard_groups"
    # Results are replicated state, so every release must produce this text.
    assert error.message == "the points need more than 1000 new shard groups: split the write by time"
    assert not live_groups(machine.state)
    assert len(machine.submit(c.CreateShardGroups("d", "autogen", many[:1000])).value.groups) == 1000


@pytest.mark.slow
def test_group_limit_does_not_depend_on_the_cluster_size():
    machine = Machine()
    machine.submit(c.RaiseFeatureLevel(5))
    for number in range(37):
        machine.submit(c.CreateDataNode(*[f"n{number}"] * 3))
    machine.submit(c.CreateDatabase("d", c.PolicySpec(shard_group_duration_ns=HOUR)))
    result = machine.submit(c.CreateShardGroups("d", "autogen", tuple(hour * HOUR for hour in range(1000))))
    assert [len(group.shards) for group in result.value.groups] == [37] * 1000
