"""Daily imports of tables continue the fields of a real node, including fields that a release created."""

import os
import shlex
import subprocess
import sys

import pytest

from tests.live.daemons import Cluster
from tests.live.released import released_environ

pytestmark = pytest.mark.slow


@pytest.fixture(scope="module")
def node(tmp_path_factory):
    cluster = Cluster(tmp_path_factory.mktemp("cluster"))
    yield cluster.add().start()
    cluster.close()


def load(node, directory, day, cells, *flags, release="", status=0):
    """Import one row for a day of January 2026, in which shard groups start on the 5th and the 12th."""
    (directory / "m.csv").write_text(f"time,{','.join(cells)}\n2026-01-{day:02}T10:00:00Z,{','.join(cells.values())}\n")
    return run(node, directory, *flags, release=release, status=status)


def run(node, directory, *flags, release="", status=0):
    environ = {**os.environ, "HOME": str(directory), **(released_environ(release) if release else {})}
    command = [sys.executable, "-m", "dsdb_cli.main", "import", "-host", node.address, "-database", directory.name]
    done = subprocess.run(
        [*command, *flags, "m.csv"], cwd=directory, env=environ, capture_output=True, text=True, check=False
    )
    assert done.returncode == status, done.stderr
    return done.stderr


def stored(node, directory, fields):
    return [row[1:] for row in node.rows(f"SELECT {fields} FROM m", db=directory.name)]


def test_the_advice_for_a_fraction_keeps_all_values(node, tmp_path):
    load(node, tmp_path, 5, {"rain": "1", "t": "1.5", "id": "A1"})
    load(node, tmp_path, 6, {"rain": "3.0", "t": "2", "id": "1.50"})
    day = {"rain": "0.5", "t": "ERR", "id": "7"}
    message = load(node, tmp_path, 7, day, status=1)
    assert load(node, tmp_path, 7, day, "-dry-run", status=1) == message
    assert len(stored(node, tmp_path, "id")) == 2
    node.query(message.splitlines()[-1], db=tmp_path.name)
    load(node, tmp_path, 7, day)
    assert stored(node, tmp_path, "rain, t, t_text, id") == [
        [1, 1.5, None, "A1"],
        [3, 2, None, "1.50"],
        [0.5, None, "ERR", "7"],
    ]


def test_the_advice_for_a_fraction_covers_every_retention_policy(node, tmp_path):
    load(node, tmp_path, 5, {"rain": "1"})
    node.rows(f'CREATE RETENTION POLICY "long term" ON {tmp_path.name} DURATION INF REPLICATION 1')
    node.rows('SELECT * INTO "long term".m FROM m', db=tmp_path.name)
    node.query(load(node, tmp_path, 6, {"rain": "0.5"}, status=1).splitlines()[-1], db=tmp_path.name)
    assert [row[1] for row in node.rows('SELECT rain FROM "long term".m', db=tmp_path.name)] == [1]
    assert stored(node, tmp_path, "rain") == [[1]]


def test_the_unit_of_a_field_is_remembered_until_it_is_dropped(node, tmp_path):
    assert "warning" not in load(node, tmp_path, 5, {"t": "21 °C"})
    load(node, tmp_path, 6, {"t": "70 °F"}, "-units", "t=°F", "-dry-run")
    assert "-units 't=°C'" in load(node, tmp_path, 6, {"t": "70 °F"}, status=1)
    assert "-units 't=°C'" in load(node, tmp_path, 6, {"t": "70 °F"}, "-policy", "autogen", status=1)
    node.rows("DROP MEASUREMENT m", db=tmp_path.name)
    load(node, tmp_path, 6, {"t": "70 °F"})
    (record,) = tmp_path.glob(".dsdb_imports/*.fields")
    record.write_text("[[")
    load(node, tmp_path, 7, {"t": "71 °F"})
    assert stored(node, tmp_path, "t") == [[70], [71]]


def test_dates_with_dots_keep_their_order(node, tmp_path):
    for date, flags, status in (
        ("01.12.2026", (), 0),
        ("01.13.2026", (), 1),
        ("01.13.2026", ("-dates", "month-first"), 0),
        ("02.01.2026", (), 1),
    ):
        (tmp_path / "m.csv").write_text(f"time,v\n{date},1\n")
        assert ("-dates month-first" in run(node, tmp_path, *flags, status=status)) == bool(status)


def test_a_field_is_widened_in_a_new_shard_group(node, tmp_path):
    for day, cell in (10, "1"), (12, "0.5"), (13, "2"), (11, "3"):
        load(node, tmp_path, day, {"v": cell})
    assert stored(node, tmp_path, "v") == [[1], [3], [0.5], [2]]


def test_an_import_that_began_with_0_2_keeps_its_strings(node, tmp_path):
    load(node, tmp_path, 5, {"p": "1.2 kW", "n": "1.5"}, release="0.2.0")
    load(node, tmp_path, 6, {"p": "1.4 kW", "n": "2"})
    assert stored(node, tmp_path, "p, n") == [["1.2 kW", 1.5], ["1.4 kW", 2]]


def test_an_import_that_began_with_0_3_keeps_its_scales(node, tmp_path):
    usual = {"a": "1013 hPa", "b": "5 mm", "c": "21 °C", "d": "3.2 kWh"}
    load(node, tmp_path, 5, usual | {"p": "1.2 kW", "q": "12 ms"}, release="0.3.0")
    load(node, tmp_path, 6, usual | {"p": "0.9 kW", "q": "15 ms"})
    day = usual | {"p": "800 W", "q": "9 ms"}
    flag = shlex.split(load(node, tmp_path, 7, day, status=1).rpartition("as in ")[2])
    assert flag == ["-units", "p=kW"]
    load(node, tmp_path, 7, day, *flag)
    assert stored(node, tmp_path, "*") == [[1013, 5, 21, 3.2, *own] for own in ((1.2, 12), (0.9, 15), (0.8, 9))]


def test_a_query_result_that_0_3_read_as_a_table_keeps_its_names(node, tmp_path):
    for day, release in (5, "0.3.0"), (6, ""):
        text = f",result,table,_time,_value,_field,_measurement\n,_result,0,2026-01-0{day}T00:00:00Z,{day}.5,v,tank\n"
        (tmp_path / "m.csv").write_text(text)
        run(node, tmp_path, release=release)
    assert stored(node, tmp_path, "_value") == [[5.5], [6.5]]


def test_group_headings_do_not_rename_the_fields_of_0_3(node, tmp_path):
    header = ",Inside,,Outside,\ntime,temp,hum,temp,hum\n"
    (tmp_path / "m.csv").write_text(f"{header}2026-01-05,1,2,3,4\n")
    run(node, tmp_path, release="0.3.0")
    (tmp_path / "m.csv").write_text(f"{header}2026-01-06,5,6,7,8\n")
    assert 'renamed from "Outside temp"' in run(node, tmp_path)
    assert stored(node, tmp_path, "temp_2") == [[3], [7]]


def test_annotated_durations_continue_the_strings_of_0_3(node, tmp_path):
    header = "#datatype,dateTime:RFC3339,duration,string,string\n,_time,_value,_field,_measurement"
    for day, release in (5, "0.3.0"), (6, ""):
        (tmp_path / "m.csv").write_text(f"{header}\n,2026-01-0{day}T00:00:00Z,{day}h,v,m\n")
        run(node, tmp_path, release=release)
    assert stored(node, tmp_path, "v") == [["5h"], ["6h"]]


def test_a_tag_remains_a_tag_without_the_flag(node, tmp_path):
    load(node, tmp_path, 5, {"meter": "7", "v": "1.5"}, "-tags", "meter")
    load(node, tmp_path, 6, {"meter": "7", "v": "2.5"})
    assert stored(node, tmp_path, "v, meter::tag") == [[1.5, "7"], [2.5, "7"]]


def test_the_lookup_needs_neither_the_read_privilege_nor_a_cluster(cluster, tmp_path):
    node, admin = cluster.add(settings={"http": ["auth-enabled = true"]}).start(), {"u": "admin", "p": "secret"}
    node.rows("CREATE USER admin WITH PASSWORD 'secret' WITH ALL PRIVILEGES")
    name = tmp_path.name
    node.query(f"CREATE DATABASE {name}; CREATE USER w WITH PASSWORD 'secret'; GRANT WRITE ON {name} TO w", **admin)
    login = ("-username", "w", "-password", "secret")
    assert load(node, tmp_path, 5, {"p": "900 W", "t": "21 °C"}, *login).count("could not be read") == 1
    assert "-units 't=°C'" in load(node, tmp_path, 6, {"t": "70 °F"}, *login, status=1)
    assert node.rows("SELECT p FROM m", db=name, **admin)[0][1] == 900
    node.kill()
    assert "No cluster answers" in load(node, tmp_path, 6, {"p": "900 W"}, "-dry-run")
