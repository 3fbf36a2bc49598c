"""Classification of a directory by its mark, its content and the number that the node recorded."""

from __future__ import annotations

import pytest

from dsdbd.cluster.disks.identity import (
    FLAG,
    DirectoryContent,
    Kind,
    Mark,
    Situation,
    classify_directory,
    foreign_data_message,
    is_accepted,
    problem,
)

CLUSTER, OTHER_CLUSTER = "c" * 32, "d" * 32
NODE, OTHER_NODE = "n", "o"
FULL, BARE = True, False


def mark(number: int = 7, cluster: str = CLUSTER, node: str = NODE, directory: str = "data") -> Mark:
    return Mark(cluster, node, directory, number)


@pytest.mark.parametrize(
    ("found", "has_points", "number", "had_points", "situation"),
    [
        # No recorded number: a new node, a new role, or a directory from the first release.
        (None, BARE, None, False, Situation.NEW),
        (None, FULL, None, True, Situation.NEW),
        (None, BARE, None, True, Situation.EMPTY),
        (mark(), BARE, None, True, Situation.NEW),
        (mark(), FULL, None, False, Situation.NEW),
        (mark(cluster=OTHER_CLUSTER), FULL, None, False, Situation.FOREIGN),
        (mark(cluster=OTHER_CLUSTER), BARE, None, False, Situation.NEW),
        # Recorded number: the mark is equal, or one ahead after a crash between writing the mark and the record.
        (mark(7), FULL, 7, False, Situation.OWN),
        (mark(7), BARE, 7, False, Situation.OWN),
        (mark(8), FULL, 7, False, Situation.OWN),
        (mark(6), FULL, 7, False, Situation.OLDER),
        (mark(6), BARE, 7, False, Situation.OLDER),
        (mark(9), FULL, 7, False, Situation.NEWER),
        (None, BARE, 7, False, Situation.EMPTY),
        (None, FULL, 7, False, Situation.OLDER),
        (None, BARE, 0, False, Situation.EMPTY),
        (None, FULL, 0, False, Situation.NEW),
        (mark(cluster=OTHER_CLUSTER), FULL, 7, False, Situation.FOREIGN),
        (mark(node=OTHER_NODE), BARE, 7, False, Situation.FOREIGN),
        (mark(directory="wal"), FULL, 7, False, Situation.FOREIGN),
    ],
)
def test_directory_classification(
    found: Mark | None, has_points: bool, number: int | None, had_points: bool, situation: Situation
) -> None:
    assert (
        classify_directory(Kind.DATA, DirectoryContent(found, has_points), CLUSTER, NODE, number, had_points=had_points)
        is situation
    )


@pytest.mark.parametrize(
    ("situation", "numbers", "accepted"),
    [
        (Situation.EMPTY, {7}, True),
        (Situation.EMPTY, {3, 7}, True),
        (Situation.OLDER, {7}, True),
        (Situation.NEWER, {7}, True),
        # A flag left over in a service file refers to an earlier data loss.
        (Situation.EMPTY, {6}, False),
        (Situation.EMPTY, (), False),
        # A directory that belongs to another node is never accepted, regardless of the flag.
        (Situation.FOREIGN, {7}, False),
    ],
)
def test_accept_lost_data_flag_applies_only_to_matching_loss(
    situation: Situation, numbers: set[int], accepted: bool
) -> None:
    assert is_accepted(situation, 7, frozenset(numbers)) is accepted


@pytest.mark.parametrize("situation", list(Situation))
def test_message_has_directory_and_remedy_and_never_advises_deletion(situation: Situation) -> None:
    said = problem({Kind.WAL: "/srv/wal"}, situation, mark(node=OTHER_NODE), 7, NODE)
    if situation in (Situation.OWN, Situation.NEW):
        assert said == ""
        return
    assert "[data] wal-dir /srv/wal" in said
    assert "disk" in said or "restore the newest " in said
    assert (f"{FLAG}=7" in said) is (situation is not Situation.FOREIGN)
    assert not any(word in said for word in ("delete", "remove it", "wipe"))


def test_directories_with_same_problem_share_one_message() -> None:
    said = problem({Kind.DATA: "/d", Kind.WAL: "/w", Kind.HH: "/h"}, Situation.EMPTY, None, 7, NODE)
    assert said.startswith("[data] dir /d, [data] wal-dir /w and [hinted-handoff] dir /h are empty")
    assert "swap them back" in problem({Kind.DATA: "/d"}, Situation.FOREIGN, mark(directory="wal"), 7, NODE)


def test_foreign_data_message_identifies_owner() -> None:
    said = foreign_data_message({Kind.DATA: "/d", Kind.HH: "/h"}, {Kind.DATA: None, Kind.HH: mark()}, "/m")
    assert "[data] dir /d and [hinted-handoff] dir /h hold points" in said
    assert f"node {NODE} of cluster {CLUSTER}" in said and "directories elsewhere" in said
    assert "another node" in foreign_data_message({Kind.DATA: "/d"}, {Kind.DATA: None}, "/m")
    assert "/d holds InfluxDB files" in foreign_data_message(
        {Kind.DATA: "/d"}, {Kind.DATA: None}, "/m", of_influxdb=True
    )
