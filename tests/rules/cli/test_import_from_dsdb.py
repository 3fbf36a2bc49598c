"""An import from a running node or from its directories copies everything, or names what it does not copy."""

import shutil

import pytest

from tests.helpers.histograms import stored_forms
from tests.inprocess.programs import run_cli
from tests.live.offline.imports import points, write
from tests.rules.balancing.conftest import half_empty_disk  # noqa: F401 - a fixture
from tests.rules.balancing.growing import Growing
from tests.rules.coordinator.mixed_types import VALUES, stored_values, write_values
from tests.rules.downsampling import history

both_ways = pytest.mark.parametrize("way", ["url", "directories"])
OPTIONS = 'REPLICA LABEL "a b" OTLP TRANSLATION PROMETHEUS'


def copy(way, sources, target, code=0):
    for node in sources if way == "directories" else ():
        node.stop()
    locations = [f"http://{sources[0].address}"] if way == "url" else [node.root for node in sources]
    done = run_cli("import", "-host", target.address, *locations)
    assert done.returncode == code, done.stdout + done.stderr
    return done.stdout + done.stderr


def with_options(cluster):
    node = cluster.add().start()
    node.rows(f'CREATE DATABASE d WITH CONSISTENCY all PARTITION BY "x y" NAME first {OPTIONS}')
    node.rows(
        "CREATE RETENTION POLICY second ON d DURATION INF REPLICATION 1 READ CONSISTENCY quorum PARTITION OFF SHARDS 3"
    )
    node.rows('CREATE DATABASE plain; ALTER RETENTION POLICY first ON d DOWNSAMPLE TO 1h AFTER 9000w EXCEPT "a b", /c/')
    for database in ("d", "plain"):
        write(node, "m v=1 1", database)
    return node


def settings(node):
    return node.rows("SHOW OPTIONS"), node.rows("SHOW RETENTION POLICIES ON d")


def run_advice(node, output):
    for line in output.splitlines():
        if line.startswith("Not copied") and ": ALTER " in line:
            node.rows(line[line.index("ALTER ") :])


@pytest.mark.slow
@both_ways
def test_options_are_copied_and_the_downsampling_rule_is_named(cluster, way):
    source, target = with_options(cluster), cluster.add().start()
    expected = settings(source)
    output = copy(way, [source], target)
    assert target.rows("SHOW OPTIONS") == expected[0] and "the options of" not in output
    assert "the downsampling rule of d.first" in output
    run_advice(target, output)
    assert settings(target) == expected


@pytest.mark.slow_except(way=["url"])
@both_ways
def test_options_that_an_existing_database_keeps_are_named(cluster, way):
    source, target = with_options(cluster), cluster.add().start()
    expected = source.rows("SHOW OPTIONS")
    target.rows("CREATE DATABASE d WITH NAME first REPLICA LABEL other; CREATE DATABASE plain WITH REPLICA LABEL r")
    write(target, "own v=1 1")
    before = target.rows("SHOW OPTIONS")
    output = copy(way, [source], target)
    assert target.rows("SHOW OPTIONS") == before
    assert any("first" in line and "CONSISTENCY" in line and "PARTITION" in line for line in output.splitlines())
    run_advice(target, output)
    assert target.rows("SHOW OPTIONS") == expected


@pytest.mark.slow
@both_ways
def test_every_type_in_a_shard_group_is_copied(cluster, way):
    source, target = cluster.add().start(), cluster.add().start()
    source.rows("CREATE DATABASE d")
    write_values(source, "d")
    copy(way, [source], target)
    assert stored_values(target, "d") == VALUES


@pytest.mark.slow
@pytest.mark.parametrize("way", ["url", "directories", "directories without metadata"])
def test_group_that_ended_early(cluster, way):
    world = Growing(cluster, 1, "WITH REPLICATION 1")
    world.write(0, 600, 1200, hosts=4)
    world.join()
    world.wait()
    assert len(world.groups()) == 2
    (deleted, _), (changed, _) = sorted(world.points)[-1], sorted(world.points)[-5]
    world.first.rows(f"DELETE FROM m WHERE time = {deleted}", db="d")
    write(world.first, f"m,host=h0 v=-1i {changed}\nn,host=a v=1 {world.groups()[0].end_ns - 1}")
    write(world.first, f'n,host=a v="text" {changed}')
    expected, target = stored_values(world.first, "d"), cluster.add().start()
    if way.endswith("metadata"):
        for node in world.nodes:
            node.stop()
            shutil.rmtree(node.root / "meta")
        assert run_cli("import", "-host", target.address, *(node.root for node in world.nodes)).returncode == 0
    else:
        copy(way, world.nodes, target)
    assert stored_values(target, "d") == expected


@pytest.mark.slow
@both_ways
def test_markers_histograms_and_names_that_differ_in_case(cluster, way):
    source, target = cluster.add().start(), cluster.add().start()
    for database in ("d", "D"):
        source.rows(f"CREATE DATABASE {database}")
        write(source, f'kWh,host=a v=1,V="{database}" 1\nkwh,host=a v=2 1\nkwh,host=A __stale__=1 2', database)
        write(source, "only,host=a __nonfinite__v=1 1\nretyped,host=a v=1,__stale__=1 1", database)
        write(source, f"retyped,host=a v=1i {10**18}\nretyped,host=a __stale__=1 {10**18 + 1}", database)

    write(source, stored_forms("h_bucket", {"schema": -53, "custom_values": [77]}, 1)[0])

    def contents(node):
        statement = "SELECT value, __native__, __stale__, __nonfinite__v FROM /.*/ GROUP BY *"
        return [stored_values(node, "D"), *(node.query(one, db="d") for one in (statement, "SELECT * FROM /.*/"))]

    expected = contents(source)
    copy(way, [source], target)
    assert contents(target) == expected


@pytest.mark.slow
@both_ways
def test_summaries_of_an_earlier_shard_duration_and_two_types(cluster, way):
    source, target = cluster.add(settings=history.SETTINGS).start(), cluster.add().start()
    history.create(source)
    seconds = range(history.START, history.START + 2 * history.DAY, 120)
    history.write(source, [f"m v={at % 7}.5 {at}" for at in seconds])
    history.write(source, [f"n v={at % 7}{'i' * (at >= seconds[720])} {at}" for at in seconds])
    history.downsample(source)
    source.rows(
        "ALTER RETENTION POLICY autogen ON d DOWNSAMPLE OFF; ALTER RETENTION POLICY autogen ON d SHARD DURATION 90m"
    )
    statement = "SELECT count(v), sum(v), min(v) FROM m, n"
    expected = source.rows(statement, db="d")
    copy(way, [source], target)
    assert target.rows(statement, db="d") == expected


@pytest.mark.slow
def test_unreachable_shard_fails_the_import(cluster):
    first, _, last = cluster.grow(3)
    first.rows("CREATE DATABASE d WITH REPLICATION 1")
    write(first, "\n".join(f"m,host=h{n} v=1 1" for n in range(30)))
    last.kill()
    assert "shard" in copy("url", [first], cluster.add().start(), code=1)


@pytest.mark.slow
@both_ways
@pytest.mark.parametrize("damage", ["corrupt", "removed", "shard", "tombstones"])
def test_damaged_shard_fails_the_import(cluster, way, damage):
    source, target = cluster.add().start(), cluster.add().start()
    source.rows("CREATE DATABASE d")
    write(source, f"m v=1 1\nm v=2 2\nm v=3 {10**18}")
    source.stop()
    source.start()
    source.rows("DELETE FROM m WHERE time = 2", db="d")
    source.stop()
    shard = next(source.root.glob("data/d/autogen/*/tombstones.json")).parent
    (segment,) = shard.glob("*/*.parquet")
    if damage == "corrupt":
        segment.write_bytes(b"damaged")
    elif damage == "shard":
        shutil.rmtree(shard)
    else:
        (segment if damage == "removed" else shard / "tombstones.json").unlink()
    if way == "url":
        source.start()
    done = run_cli("import", "-host", target.address, f"http://{source.address}" if way == "url" else source.root)
    assert done.returncode == 1 and (f"shard {shard.name}" in done.stderr or str(shard) in done.stderr), done
    assert "the same values" not in done.stderr
    assert way == "url" or ("m", 10**18, "v") in points(target)
