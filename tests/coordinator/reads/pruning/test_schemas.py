"""The schemas of some shards may plan a statement only if they resolve each name as those of all shards would."""

import pytest

from dsdbd.coordinator.reads.pruning.schemas import PrunedLookup, has_columns, has_only_raw_points, use_of_select
from dsdbd.coordinator.reads.scatter_gather import ReadRequest
from dsdbd.meta.state import Partition, RetentionPolicy, ShardGroup
from dsdbd.meta.state.persistent_map import PersistentMap
from dsdbd.model.field_type import FieldType
from dsdbd.model.predicate import required_values
from dsdbd.model.summary_fields import state_field
from dsdbd.query import MeasurementSchema, time_parts
from tests.query.query_engine import parse_one

FLOAT, INTEGER = FieldType.FLOAT, FieldType.INTEGER
FIELDS = {
    "m": {"v": FLOAT, "w": FLOAT},
    "n": {"v": FLOAT},
    "retyped": {"v": FLOAT, "w": FLOAT, "w\rinteger": INTEGER},
    "fielded": {"v": FLOAT, "host": FieldType.STRING},
    "copied": {"v": FLOAT, state_field("count", "v", FLOAT): INTEGER},
}
POLICY = RetentionPolicy("p", 0, 9, 1, schema=PersistentMap().with_items(FIELDS))
PLAIN, BY_HOST = ShardGroup(1, 0, 9, ()), ShardGroup(2, 9, 18, (), partition=Partition("host"))


def lookup(fields, names, condition="host = 'a'", patterns=()):
    request = ReadRequest("schema", "d", "p", [], names=names.split(), patterns=list(patterns))
    return PrunedLookup(use_of_select(parse_one(f"SELECT {fields} FROM m WHERE {condition}")), request, POLICY)


def schema(fields, tags="host", kind=FLOAT):
    return MeasurementSchema(dict.fromkeys(fields.split(), kind), frozenset(tags.split()))


@pytest.mark.parametrize(
    ("text", "names", "columns"),
    [
        ("time, abs((a + b)) FROM m WHERE c > 1 AND time > 5 GROUP BY d", "abcd", "ab"),
        ("count(DISTINCT a) FROM m WHERE b::tag =~ /x/ GROUP BY c::tag", "abc", "a"),
        ("a::field FROM m", "a", "a"),
        ("a FROM (SELECT b AS a FROM m WHERE c > 1), (SELECT d AS a FROM m) WHERE e > 1", "abcde", "bd"),
    ],
)
def test_names_that_depend_on_the_schemas(text, names, columns):
    use = use_of_select(parse_one(f"SELECT {text}"))
    assert (use.names, use.columns) == (set(names), set(columns))


@pytest.mark.parametrize(
    "text",
    [
        "* FROM m",
        "max(/a/) FROM m",
        "a FROM m GROUP BY *",
        "a::tag, b FROM m",
        "a INTO n FROM m",
        "a FROM (SELECT * FROM m)",
        "a FROM (SELECT a FROM m), m",
    ],
)
def test_statements_that_need_the_schemas_of_all_shards(text):
    assert use_of_select(parse_one(f"SELECT {text}")) is None


def test_a_field_with_the_name_of_the_partition_tag_selects_no_shards():
    assert required_values(lookup("v", "m absent", "host = 'a' AND dc = 'x'").series(), "host") == {"a"}
    assert required_values(lookup("v", "m fielded", "host = 'a' AND dc = 'x'").series(), "host") is None
    assert required_values(lookup("v", "m", patterns=["^field"]).series(), "host") is None


def test_only_the_types_of_the_referenced_fields_must_be_stable():
    assert lookup("v", "m retyped").has_stable_types()
    assert not lookup("w", "m retyped").has_stable_types()


@pytest.mark.parametrize(
    ("fields", "names", "found", "expected"),
    [
        ("v", "m", {"m": schema("v")}, True),
        ("v", "m", {"m": schema("v", tags="")}, True),
        ("v", "m", {"m": schema("v", kind=INTEGER)}, False),
        ("v", "m", {}, False),
        ("v, w", "m", {"m": schema("v")}, False),
        ("v, dc", "m", {"m": schema("v")}, False),
        ("v, dc", "m", {"m": schema("v", "dc")}, True),
        ("v", "m n", {"m": schema("v"), "n": schema("v")}, True),
        ("v", "m n", {"m": schema("v"), "n": schema("v", tags="")}, False),
        ("v", "m n", {"m": schema("v")}, False),
    ],
)
def test_the_found_schemas_must_have_every_name_that_matters(fields, names, found, expected):
    assert lookup(fields, names).suffices(found) == expected


def test_sql_also_needs_the_fields_whose_names_differ_only_in_case():
    known = {"v": FLOAT, "V": FLOAT, "w": FLOAT}
    assert has_columns(schema("v V"), known, {"v", "host"})
    assert not has_columns(schema("v w"), known, {"v"})
    assert not has_columns(schema("v V"), known, {"v", "dc"})
    assert not has_columns(schema(""), known, {"host"})
    assert not has_columns(schema("v w"), FIELDS["retyped"], {"w"})


def test_only_partitioned_raw_groups_without_copied_summaries_are_known_to_be_raw():
    downsampled = ShardGroup(3, 18, 27, (), downsampled_ns=5, partition=BY_HOST.partition)
    assert has_only_raw_points(POLICY, [BY_HOST], "m")
    assert not has_only_raw_points(POLICY, [BY_HOST], "copied")
    assert not has_only_raw_points(POLICY, [BY_HOST, PLAIN], "m")
    assert not has_only_raw_points(POLICY, [BY_HOST, downsampled], "m")


@pytest.mark.parametrize(
    ("condition", "hosts"),
    [("host = 'a' AND time > 5", {"a"}), ("(host = 'a' AND time < 5) OR (host = 'b' AND time > 9)", {"a", "b"})],
)
def test_the_lookup_covers_the_series_of_every_time_range(condition, hosts):
    select = parse_one(f"SELECT v FROM m WHERE {condition}")
    assert required_values(use_of_select(select, time_parts(select, 0)).series, "host") == hosts
