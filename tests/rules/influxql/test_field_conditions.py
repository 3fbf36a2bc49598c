"""As in InfluxDB 1.6 to 1.8, a listing of tags ignores an equality on a field."""

import pytest

LINES = """job,host=a state="idle",load=1 1
job,host=b state="busy",load=9 2
job,host=c load=1 3
a.b/c,host=d state="idle" 4
door,host=e,state=busy open=1 5
door,host=f,state=idle open=1 6
door,host=g open=1 7
"""


@pytest.fixture(scope="module")
def node(shared_cluster):
    first, *_ = shared_cluster.grow(3)
    first.rows("CREATE DATABASE d WITH REPLICATION 1")
    assert first.write(LINES, db="d").status == 204
    return first


@pytest.mark.parametrize(
    ("condition", "hosts"),
    [
        ("state = 'busy'", "abcde"),
        ("state =~ /^b/ AND host != 'a'", "bcde"),
        ("state != 'busy'", "abcdfg"),
        ("state::tag = 'busy'", "e"),
        ("state::field = 'busy' AND host != 'a'", "bcdefg"),
        ("load = state AND host =~ /[a-c]/", "abc"),
        ("load = 9 AND host = 'c'", "c"),
        ("unknown = 'busy'", ""),
    ],
)
def test_only_tags_select_series(node, condition, hosts):
    values = node.rows(f"SHOW TAG VALUES WITH KEY = host WHERE {condition}", db="d")
    assert "".join(sorted(host for _, host in values)) == hosts
    assert len(node.rows(f"SHOW SERIES WHERE {condition}", db="d")) == len(hosts)


def test_measurements_may_be_named(node):
    assert node.rows("SHOW TAG KEYS FROM job, missing WHERE state = 'busy'", db="d") == [["host"]]
    assert len(node.rows("SHOW SERIES FROM /o/ WHERE state = 'busy'", db="d")) == 4
