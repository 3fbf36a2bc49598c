"""The output of `dsdb status`."""

from __future__ import annotations

import json
from typing import Any

from dsdb_cli.commands.status import status_lines
from dsdb_cli.output.exact_json import decode_documents


def node(host: str, number: int, **changes: Any) -> dict[str, Any]:
    return {
        "host": host,
        "roles": ["meta", "data"],
        "meta_id": number,
        "data_id": number + 1,
        "http_addr": f"{host}:8088",
        "meta_http_addr": f"{host}:8091",
        "tcp_addr": f"{host}:8088",
        "state": "up",
        "is_leader": False,
        "applied_index": 17,
        "lag": 0,
        "version": "0.1.0",
        "last_contact_s": 0.1,
        "message": "",
        **changes,
    }


DOCUMENT = {
    "cluster_id": "4f1c",
    "version": "0.1.0",
    "status": "warn",
    "problems": ["influx2 does not answer since 12 s"],
    "leader": {"meta_id": 1, "tcp_addr": "influx1:8088"},
    "term": 3,
    "commit_index": 17,
    "nodes": [
        node("influx1", 1, is_leader=True),
        node("influx2", 3, state="down", roles=["data"], meta_id=None, applied_index=None, lag=None, message="refused"),
    ],
    "shards": {"groups": 3, "total": 9, "unavailable": 1},
}

HEADER = "NODE     ROLES      ID              HTTP          META HTTP     TCP           "
SCREEN = [
    "cluster    4f1c, version 0.1.0",
    "status     warn",
    "leader     meta node 1 at influx1:8088, term 3, commit index 17",
    "shards     9 in 3 groups, 1 unavailable",
    "",
    HEADER + "STATE  LEADER  APPLIED  LAG  CONTACT  VERSION",
    (
        "influx1  meta,data  meta 1, data 2  influx1:8088  influx1:8091  influx1:8088  "
        "up     leader  17       0    0.1 s    0.1.0"
    ),
    (
        "influx2  data       data 4          influx2:8088  influx2:8091  influx2:8088  "
        "down           -        -    0.1 s    0.1.0"
    ),
    "",
    "problems",
    "  influx2 does not answer since 12 s",
]


def test_status_output() -> None:
    assert status_lines(DOCUMENT, colours=False) == SCREEN


def test_a_paused_node_is_not_a_problem() -> None:
    paused = node("influx2", 3, state="down", paused_s=60, message="refused")
    lines = status_lines({**DOCUMENT, "status": "pass", "problems": [], "nodes": [paused]}, colours=False)
    assert "problems" not in lines
    assert "paused" in lines[-1].split()


def test_a_dead_node_is_not_shown_as_paused() -> None:
    dead = node("influx2", 3, state="down", paused_s=0, message="refused")
    (received,) = decode_documents(json.dumps({**DOCUMENT, "nodes": [dead]}))
    lines = status_lines(received, colours=False)
    assert "down" in lines[-4].split()
    assert lines[-2:] == SCREEN[-2:]


def test_fault_tolerance_is_shown() -> None:
    def losses(**borne: int | None) -> list[str]:
        lines = status_lines({**DOCUMENT, "losses_borne": borne}, colours=False)
        return lines[4 : lines.index("")]

    assert losses(metadata=2, reads=1, writes=0) == [
        "tolerance  metadata changes can tolerate 2 node failures",
        "           reads can tolerate 1 node failure",
        "           writes cannot tolerate a node failure",
    ]
    assert losses(metadata=-1, reads=1, writes=1) == [
        "tolerance  metadata changes are unavailable because too many nodes are down",
        "           reads and writes can tolerate 1 node failure",
    ]
    assert losses(metadata=None, reads=None, writes=None) == []


def test_colours_do_not_change_layout() -> None:
    coloured = "\n".join(status_lines(DOCUMENT, colours=True))
    assert "\x1b[33mwarn\x1b[0m" in coloured
    assert "\x1b[31mdown\x1b[0m" in coloured
    for code in ("\x1b[31m", "\x1b[32m", "\x1b[33m", "\x1b[0m"):
        coloured = coloured.replace(code, "")
    assert coloured.split("\n") == SCREEN


def test_missing_leader_and_missing_values_are_shown() -> None:
    lines = status_lines({**DOCUMENT, "leader": None, "nodes": [{"host": "x"}], "problems": None}, colours=False)
    assert lines[2] == "leader     none: metadata changes are unavailable, term 3, commit index 17"
    assert lines[-1].split() == ["x", "-", "-", "-", "-", "-", "-", "-", "-", "-", "-"]
    assert status_lines({"status": "fail"}, colours=False)[0] == "cluster    -, version -"


def test_last_scheduled_backup_is_shown() -> None:
    def line(**backup: Any) -> str:
        document = {**DOCUMENT, "backup": {"destination": "/backup", "node": "influx1:8088", **backup}}
        return status_lines(document, colours=False)[4]

    assert line(age_s=7200, is_running=False) == "backup     2.0 h ago, to /backup"
    assert line(age_s=None, is_running=True) == "backup     none yet, to /backup, another backup is in progress"
