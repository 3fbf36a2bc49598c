"""Quorum recovery: when it is allowed, and the resulting metadata."""

from __future__ import annotations

from typing import TYPE_CHECKING

import pytest

from dsdbd.meta.raft.log.offline import back_up_log, force_sole_voter, read_stored
from dsdbd.meta.recovery import Survey, Witness, consequences, is_given_up, notices, recovered, refusal
from dsdbd.meta.state import Database, DataNode, MetaNode, MetaState, RetentionPolicy, Shard, ShardGroup, encode_state

if TYPE_CHECKING:
    from collections.abc import Mapping
    from pathlib import Path

GROUP = ShardGroup(1, 0, 10, (Shard(1, (1, 2)), Shard(2, (2, 3))))
STATE = MetaState(
    "c",
    index=90,
    max_node_id=3,
    max_shard_group_id=1,
    max_shard_id=2,
    meta_nodes=tuple(MetaNode(number, str(number), "", f"{name}:1") for number, name in enumerate("abc", 1)),
    data_nodes=tuple(DataNode(number, str(number), "", f"{name}:1") for number, name in enumerate("abc", 1)),
    databases={"d": Database("d", "p", {"p": RetentionPolicy("p", 0, 10, 2, (GROUP,))})},
)
AT_NS = 1_700_000_000 * 10**9


def survey(answers: Mapping[str, Witness] | None = None, *, voters: str = "abc", state: MetaState = STATE) -> Survey:
    return Survey("a:1", state, frozenset(f"{name}:1" for name in voters), 100, answers or {})


@pytest.mark.parametrize(
    ("found", "reason"),
    [
        (survey(), ""),
        (survey({"b:1": Witness(100)}, voters="abcde"), ""),
        (survey({"b:1": Witness(100)}), "a majority of the 3 voters is available: b:1, plus this node"),
        (survey({"b:1": Witness(101)}, voters="abcde"), "b:1 has newer metadata than this node"),
        (survey({"b:1": Witness(1, recovered_ns=5)}), "b:1 has already been recovered: start this node"),
        (survey({"d:1": Witness(1, leader="b:1")}), "d:1 is following the leader b:1"),
        (survey(voters="a"), "this node is the only voter"),
        # A non-voter learns the voters from a peer, or assumes that the unreachable nodes are voters.
        (survey(voters=""), ""),
        (survey({"b:1": Witness(1, voters=("b:1", "c:1", "d:1"))}, voters=""), ""),
        (survey({"b:1": Witness(1, voters=("b:1",))}, voters=""), "a majority of the 1 voters is available"),
    ],
)
def test_unsafe_or_unnecessary_recovery_is_rejected(found: Survey, reason: str) -> None:
    assert refusal(found).startswith(reason)
    assert bool(refusal(found)) == bool(reason)


def test_consequences_are_described() -> None:
    said = consequences(survey(), AT_NS)
    assert "given up:       b:1, c:1 (unreachable)" in said
    assert "index 100, written 2023-11-14T22:13:20Z" in said
    assert "1 of 2 have no reachable owner: 2" in said


def test_recovery_skips_ids_that_lost_nodes_may_have_assigned() -> None:
    state = recovered(survey(), AT_NS)
    (recovery,) = state.recoveries
    assert (recovery.given_up, state.recovered_ns) == (("b:1", "c:1"), AT_NS)
    assert recovery.first_shard == 3
    assert recovery.end_shard == state.max_shard_id + 1
    assert state.index == AT_NS // 1000
    assert state.max_node_id > STATE.max_node_id
    assert "a:1 on 2023-11-14T22:13:20Z: the voters b:1, c:1" in notices(state, AT_NS)[0]
    assert not notices(state, 2 * AT_NS)
    # The index also increases if the clock was set back.
    again = recovered(survey(state=state), 1)
    assert again.index > state.index
    assert again.recovered_ns > state.recovered_ns


def test_recovered_raft_log_has_one_voter_and_old_log_is_backed_up(tmp_path: Path) -> None:
    for index in (50, 60):
        force_sole_voter(tmp_path / "raft", "a:1", index, encode_state(STATE))
        back_up_log(tmp_path / "raft", tmp_path / str(index))
    stored, former = read_stored(tmp_path / "raft"), read_stored(tmp_path / "50")
    assert stored is not None
    assert former is not None
    assert (stored.voters, stored.last_index, former.last_index) == ({"a:1"}, 60, 50)
    # After a crash between writing the two files, the snapshot applies and the stale journal is ignored.
    (tmp_path / "raft" / "raft.journal").write_bytes((tmp_path / "50" / "raft.journal").read_bytes())
    stored = read_stored(tmp_path / "raft")
    assert stored is not None
    assert (stored.voters, stored.last_index, stored.commands) == ({"a:1"}, 60, ())


def test_later_recovery_skips_the_shard_ids_of_an_unknown_earlier_one() -> None:
    now_ns = 1_800_000_000 * 10**9
    earlier = recovered(survey(), now_ns)
    later = recovered(survey(), now_ns + 60 * 10**9)
    assert all(is_given_up(later, earlier.max_shard_id + created) for created in (1, 1000))
