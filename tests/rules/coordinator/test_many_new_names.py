"""A request with a new name on every line is stored, and a request with a type conflict on every line is rejected."""

from __future__ import annotations

import pytest

from tests.inprocess.cluster import InProcessCluster

pytestmark = pytest.mark.slow

LINES = 5_000


@pytest.mark.parametrize(
    ("line", "listing"),
    [
        ("m{n} v=1 1", "SHOW MEASUREMENTS"),
        ("m f{n}=1 1", "SHOW FIELD KEYS"),
        ("m,t{n}=a v=1 1", "SHOW TAG KEYS"),
        ("m,t={n} v=1 1", "SHOW SERIES"),
    ],
)
def test_every_new_name_is_stored(cluster: InProcessCluster, line: str, listing: str) -> None:
    (daemon,) = cluster.grow(1)
    daemon.query("CREATE DATABASE d")
    body = "\n".join(line.format(n=number) for number in range(LINES))
    assert daemon.write(body, db="d").status == 204
    assert len(daemon.rows(listing, db="d")) == LINES


def test_type_conflicts_in_many_measurements_are_rejected(cluster: InProcessCluster) -> None:
    (daemon,) = cluster.grow(1)
    daemon.query("CREATE DATABASE d")
    for value, time, status in (("1", 1, 204), ('"a"', 2, 400)):
        body = "\n".join(f"m{number} v={value} {time}" for number in range(LINES))
        answer = daemon.write(body, db="d")
        assert answer.status == status
    assert answer.json["error"].endswith(f"dropped={LINES}")
