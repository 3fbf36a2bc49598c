"""Events that share a time are stored once each, however they are divided between imports."""

import random
from itertools import pairwise

import pytest

from dsdb_cli.main import run
from tests.helpers.examples import by_profile
from tests.live.daemons import Cluster

pytestmark = pytest.mark.slow
ADMIN = {"u": "admin", "p": "secret"}


@pytest.fixture(scope="module")
def node(tmp_path_factory):
    cluster = Cluster(tmp_path_factory.mktemp("cluster"))
    node = cluster.add(settings={"http": ["auth-enabled = true"]}).start()
    node.rows("CREATE USER admin WITH PASSWORD 'secret' WITH ALL PRIVILEGES")
    yield node
    cluster.close()


@pytest.fixture
def load(node, tmp_path, monkeypatch, capsys):
    monkeypatch.setenv("HOME", str(tmp_path))

    def load(rows, *flags, header="time,v", name="m", user="admin", status=0):
        path = tmp_path / f"{name}.csv"
        path.write_text("\n".join([header, *rows, ""]))
        target = ["-host", node.address, "-database", tmp_path.name, "-username", user, "-password", "secret"]
        code = run(["import", *target, "-keep-all", *flags, str(path)])
        message = capsys.readouterr().err
        assert code == status, message
        return message

    return load


@pytest.fixture
def stored(node, tmp_path):
    return lambda query="* FROM m": sorted(node.rows(f"SELECT {query}", db=tmp_path.name, **ADMIN), key=str)


@pytest.mark.parametrize("seed", range(by_profile(quick=2, full=4)))
def test_parts_and_overlaps_equal_the_whole(load, stored, seed):
    generator = random.Random(seed)
    days = sorted(generator.choices(range(1, 6), k=30), reverse=seed % 2)
    rows = [
        f"2026-01-0{day},{generator.choice('ab')},{2**60 + row},{row / 2},{generator.choice(['', 'rent'])},true"
        for row, day in enumerate(days)
    ]
    flags, header = ["-tags", "account", "-types", "memo=string"], "time,account,id,v,memo,ok"
    load(rows, *flags, header=header, name="whole")
    cuts = [0, *sorted(generator.sample(range(3, 30), 4)), 30]
    parts = [rows[max(0, start - generator.choice([0, 0, 2])) : end] for start, end in pairwise(cuts)]
    for files in parts, [parts[2], rows[::-1]]:
        for part in files:
            load(part, *flags, header=header)
        assert stored() == stored("* FROM whole")
    assert len(stored()) == 30


def test_identical_events_are_counted(load, stored):
    load(["2026-01-05,1"] * 2)
    assert "found 2 rows" in load(["2026-01-05,1"] * 3)
    assert "adding 1 row" in load(["2026-01-05,2"])
    assert stored("count(v), sum(v) FROM m")[0][1:] == [4, 5]


def test_a_widened_field_still_matches(load, stored):
    load(["2026-01-05,1"])
    load(["2026-01-15,0.5"])
    load(["2026-01-05,1", "2026-01-25,2"], "-types", "v=integer")
    assert len(stored()) == 3


@pytest.mark.parametrize("days", ["567", "555"])
def test_a_possible_correction_stops(load, stored, days):
    old, new = (
        [f"2026-01-0{day},{value}" for day, value in zip(days, values, strict=True)] for values in ("123", "193")
    )
    load(old)
    before, message = stored(), load(new, status=1)
    assert "m.csv:3: a stored event" in message
    assert "use -file-tag file" in message
    assert load(new, "-dry-run", status=1) == message
    assert stored() == before
    load(new, "-file-tag", "file")
    assert len(stored()) == 6


def test_a_user_who_cannot_read_is_warned(node, load, tmp_path):
    name = tmp_path.name
    node.query(f"CREATE DATABASE {name}; CREATE USER w WITH PASSWORD 'secret'; GRANT WRITE ON {name} TO w", **ADMIN)
    assert "-keep-all overwrites" in load(["2026-01-05,1"], user="w")


@pytest.mark.parametrize(("duration", "warns"), [("1w", True), ("520w", False)])
def test_the_shard_warning_follows_the_target(node, load, tmp_path, duration, warns):
    node.query(f"CREATE DATABASE {tmp_path.name} WITH SHARD DURATION {duration}", **ADMIN)
    rows = [f"{year}-{month:02},1" for year in range(1975, 2025) for month in range(1, 13)]
    assert ("SHARD DURATION" in load(rows, "-dry-run")) == warns
