"""`dsdb node`: its command line, plans, progress and list of nodes."""

from __future__ import annotations

import pytest

from dsdb_cli.commands.node import node_lines, plan_lines, progress_line
from dsdb_cli.commands.node_options import parse_node
from dsdb_cli.errors import UsageError


def test_flags_may_precede_or_follow_node_ids() -> None:
    for words in (
        "-host a:1 replace 4 8 -dry-run",
        "replace 4 -dry-run 8 -host a:1",
        "replace -dry-run=true -host=a:1 4 8",
    ):
        options = parse_node(words.split(), {})
        assert (options.command, options.node, options.to, options.dry_run) == ("replace", 4, 8, True)
        assert (options.server.host, options.server.port, options.detach) == ("a", 1, False)


@pytest.mark.parametrize(
    ("words", "reason"),
    [
        ("", "dsdb node needs a command: expected one of list, add"),
        ("ad 4", 'unknown command "ad"'),
        ("add", "takes one node ID or name, but got none"),
        ("replace 4", r"takes two node IDs or names \(old and new\), but got 1"),
        ("list 4", "takes no node IDs, but got 1"),
        ("add 0", '"0" is not a valid node ID'),
        ("drain 4 -for 4h", "-for applies only to dsdb node pause, not to drain"),
        ("drain 4 -force", "flag provided but not defined: -force"),
        ("list -format csv", "supports only text or json"),
    ],
)
def test_invalid_arguments_are_rejected(words: str, reason: str) -> None:
    with pytest.raises(UsageError, match=reason):
        parse_node(words.split(), {})


def test_pause_accepts_duration() -> None:
    options = parse_node(["pause", "4", "-for", "4h"], {})
    assert (options.command, options.node, options.duration) == ("pause", 4, "4h")
    assert parse_node(["pause", "4"], {}).duration == ""


def test_help_needs_no_command() -> None:
    assert parse_node(["-help"], {}).show_help


def test_a_plan_lists_the_moves_with_their_bytes() -> None:
    move = {"shard": 3, "database": "d", "retention_policy": "rp", "to": 8, "replaces": 6, "bytes": 2_500_000}
    added = {**move, "shard": 4, "replaces": None, "bytes": 500}
    plan = {"moves": [move, added], "removals": [], "bytes": 2_500_500, "seconds": 200.0, "refusals": []}
    assert plan_lines(plan) == [
        "2 shard transfers, 2.5 MB, about 3 min:",
        "  shard 3 of d.rp to data node 8, in place of data node 6: 2.5 MB",
        "  shard 4 of d.rp to data node 8: 500 B",
    ]
    surplus = {**plan, "moves": [], "removals": [{"shard": 9, "from": 4}]}
    assert plan_lines(surplus) == [
        "shard 9 has more replicas than its replication factor: the replica on data node 4 will be removed"
    ]
    assert plan_lines({**plan, "moves": []}) == ["no shards need to move"]
    assert plan_lines({**plan, "refusals": ["shard 7 has no other copy"]}) == [
        "rejected:",
        "  shard 7 has no other copy",
    ]


def test_progress_shows_the_first_error() -> None:
    moves = [
        {"state": "copying", "bytes": 10, "total_bytes": 20, "error": ""},
        {"state": "failed", "bytes": 0, "total_bytes": 0, "error": "no owner of shard 3 answers"},
    ]
    assert progress_line(moves, 9) == (
        "7 of 9 shard transfers complete, 1 in progress: 10 B of 20 B; no owner of shard 3 answers"
    )
    assert (
        progress_line([{**moves[0], "state": "waiting", "error": ""}], 1)
        == "0 of 1 shard transfer complete, 0 in progress"
    )


def test_plan_lists_leaving_nodes_and_remaining_meta_nodes() -> None:
    plan: dict[str, object] = {"moves": [], "removals": [], "bytes": 0, "seconds": 0.0, "refusals": []}
    leaves = [{"role": "data", "id": 4}, {"role": "meta", "id": 3}]
    assert plan_lines({**plan, "notes": ["shards 1 cannot be read"]}) == ["shards 1 cannot be read"]
    assert plan_lines({**plan, "leaves": leaves, "votes_left": 2}) == [
        "no shards need to move",
        "data node 4 and meta node 3 will leave the cluster",
        "remaining meta nodes: 2; metadata changes are impossible while any of them is down",
    ]
    assert plan_lines({**plan, "leaves": leaves, "votes_left": 4})[-1].endswith("with up to 1 of them down")
    assert plan_lines({**plan, "leaves": leaves[:1], "votes_left": 3}) == [
        "no shards need to move",
        "data node 4 will leave the cluster",
    ]


def test_the_list_shows_shards_and_hints_and_a_dash_for_unknown_values() -> None:
    up = {
        "data_id": 2,
        "meta_id": 1,
        "tcp_addr": "a:1",
        "state": "draining",
        "shards": 3,
        "incoming": 0,
        "leaving": 3,
        "bytes": 1_234,
        "kept_bytes": 0,
    }
    down = {"data_id": 4, "meta_id": None, "tcp_addr": "b:1", "state": "down", "shards": 1, "incoming": 0, "leaving": 0}
    assert node_lines([up, down]) == [
        "DATA  META  TCP  STATE     SHARDS  INCOMING  LEAVING  BYTES   HANDOFF",
        "2     1     a:1  draining  3       0         3        1.2 kB  0 B",
        "4     -     b:1  down      1       0         0        -       -",
    ]
    only_answers = {"data_id": None, "meta_id": None, "query_id": 5, "tcp_addr": "c:1", "state": "up"}
    assert node_lines([only_answers]) == [
        "DATA  META  QUERY  TCP  STATE  SHARDS  INCOMING  LEAVING  BYTES  HANDOFF",
        "-     -     5      c:1  up     -       -         -        -      -",
    ]
    assert node_lines([{**up, "zone": "rack 1"}, {**down, "zone": "", "paused_s": 7_200}]) == [
        "DATA  META  TCP  STATE                   SHARDS  INCOMING  LEAVING  BYTES   HANDOFF  ZONE",
        "2     1     a:1  draining                3       0         3        1.2 kB  0 B      rack 1",
        "4     -     b:1  down, paused for 2.0 h  1       0         0        -       -        -",
    ]
