"""A schema lookup covers every series that a statement reads, because its extents bound the pages of a large result."""

import pytest

from dsdbd.coordinator.reads.pruning.schemas import use_of_select
from dsdbd.influxql.parser.statements import parse
from dsdbd.model.predicate import required_values


@pytest.mark.parametrize(
    ("source", "hosts"),
    [
        ("(SELECT v FROM m WHERE host = 'a'), (SELECT v FROM m WHERE host = 'b')", {"a", "b"}),
        ("(SELECT v FROM m WHERE host = 'a'), (SELECT v FROM m)", None),
        ("(SELECT v, dc AS host FROM m) WHERE host = 'a'", None),
        ("m WHERE host::tag = 'a'", {"a"}),
        ("m WHERE host::field = 'a'", None),
    ],
)
def test_hosts_of_a_lookup(source, hosts):
    (select,) = parse(f"SELECT v FROM {source}")
    assert required_values(use_of_select(select).series, "host") == hosts
