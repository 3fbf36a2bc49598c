"""New series and names are rejected when they have used their share of the memory budget."""

from __future__ import annotations

import itertools

import pytest

from tests.live.daemons import Cluster, wait_until
from tests.live.released import released_environ

pytestmark = pytest.mark.slow


def test_names_in_the_metadata_are_limited(cluster: Cluster) -> None:
    node = cluster.add(settings={"data": ['max-memory = "192m"']}).start()
    node.rows("CREATE DATABASE d")
    names = (f"m{number:050000}" for number in itertools.count())

    def is_rejected() -> bool:
        body = "\n".join(f"{name} value=1 1" for name in itertools.islice(names, 10))
        response = node.write(body, db="d")
        for shard_id, *_ in node.rows("SHOW SHARDS"):
            node.rows(f"DROP SHARD {shard_id} NOW")  # as retention does, which leaves the names
        return b"measurement and field names have used" in response.body

    wait_until(is_rejected, "new names are rejected", 120)
    assert node.write(f"m{0:050000} value=1 1", db="d").status == 204


def test_full_index_rejects_only_new_series_until_some_are_dropped(cluster: Cluster) -> None:
    node = cluster.add(settings={"data": ['max-memory = "256m"']}, installed=True).start()
    node.rows("CREATE DATABASE d")

    def batch(number: int, time_s: int = 1) -> str:
        return "\n".join(f"cpu,batch=b{number},pod={number}-{pod:04000} value=1 {time_s}" for pod in range(200))

    def is_rejected(body: str) -> bool:
        response = wait_until(lambda: (r := node.write(body, db="d", precision="s")).status != 503 and r, "no 503", 60)
        assert response.status == 204 or "share of the memory budget" in response.json["error"], response.body
        return response.status != 204

    accepted = next(number for number in range(200) if is_rejected(batch(number)))
    assert node.metric("dsdb_series_index_full") == 1
    assert not is_rejected(batch(0, 2))
    assert is_rejected(batch(0, 3).replace("value=", "other="))
    node.rows("DROP SERIES WHERE batch != 'b0'", db="d")
    wait_until(lambda: not is_rejected(batch(accepted)), "the dropped series are released", 60)
    assert node.rows("SELECT count(value) FROM cpu", db="d")[0][1] == 600


def test_an_owner_without_a_series_epoch_is_asked_for_every_write(cluster: Cluster) -> None:
    old = cluster.add(environ=released_environ("0.3.0"), settings={"data": ["series-limit = 1"]}).start()
    new = cluster.add(join=[old.meta_address], settings=old.settings).start()
    old.rows("CREATE DATABASE d WITH REPLICATION 2")
    for node in (old, new, new, new):
        assert node.write("cpu,host=a value=1 1", db="d").status == 204
    wait_until(lambda: old.metric("dsdb_http_requests_total", route="/internal/read/series") == 3, "three checks")
    old.rows("DROP SERIES FROM cpu", db="d")
    assert old.write("cpu,host=b value=1 1", db="d").status == 204
    assert new.write("cpu,host=a value=1 1", db="d").status == 400
