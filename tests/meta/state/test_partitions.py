"""Reads look for a series in the shard in which writes place it."""

import hashlib

import pytest
from hypothesis import given
from hypothesis import strategies as st

from dsdbd.meta.state import Partition
from dsdbd.meta.state.partitions import matching_positions, placement_by_value, placement_hash
from dsdbd.model.predicate import AllOf, AnyOf, TagEquals, TagMatches, matches
from dsdbd.model.series import Series
from tests.helpers.tools import NOT_COMPILED

KEYS = st.sampled_from(["host", "ghost", "hos", "a,host", "host=a", "ä b"])
VALUES = st.sampled_from(["a", "b", "a b", "a,host=b", "a=", "c:\\d", "é"])
SERIES = st.builds(
    lambda name, tags: Series(name, tuple(sorted(tags.items()))),
    st.sampled_from(["m", "m,host=a", "host=b"]),
    st.dictionaries(KEYS, VALUES),
)
PATTERNS = st.sampled_from(["^a$", "^(a|b)$", "^(a|)$", "a", "^a|b$", "(?i)^A$", r"^(c:\\d|é)$", "^$"])
TESTED = st.sampled_from(["host", "ghost"])
PREDICATES = st.recursive(
    st.builds(TagEquals, TESTED, VALUES | st.just(""), st.booleans())
    | st.builds(TagMatches, TESTED, PATTERNS, st.booleans()),
    lambda inner: st.one_of(st.lists(inner, max_size=3).map(tuple).map(kind) for kind in (AllOf, AnyOf)),
    max_leaves=5,
)


def test_hash_covers_the_unescaped_value_or_else_the_series_key():
    place = placement_hash(Partition("host", ("busy",)))
    for key, hashed in [(b"m,a=b,host=x\\ y", b"x y"), (b"m,host=busy", b"m,host=busy"), (b"m,a=b", b"m,a=b")]:
        assert place(key) == int.from_bytes(hashlib.blake2b(hashed, digest_size=8).digest(), "little")


@pytest.mark.slow
@given(st.lists(SERIES, min_size=10, max_size=20), KEYS, st.lists(VALUES, max_size=2))
def test_compiled_placement_matches_python(many, tag, spread):
    compiled = pytest.importorskip("dsdbd.model.compiled_samples", reason=NOT_COMPILED)
    partition = Partition(tag, tuple(spread), len(spread) % 2)
    plain = [f"m,ghost=x,host={value}{rest}".encode() for value in "aabé" for rest in ("", ",z=1")]
    keys, place = [*(one.key() for one in many), *plain, b"m,a=1,host=a=b"], placement_hash(partition)
    found = compiled.positions_by_tag(keys, *placement_by_value(partition), place, 101)
    assert found.tolist() == [place(key) % 101 for key in keys]


@pytest.mark.slow
@given(PREDICATES, st.lists(SERIES, min_size=10, max_size=20), st.sampled_from([(), ("b",)]))
def test_every_matching_series_is_in_a_selected_shard(predicate, many, spread):
    partition = Partition("host", spread, len(spread) % 2)
    needed = {placement_hash(partition)(one.key()) % 101 for one in many if matches(predicate, one)}
    assert needed <= set(matching_positions(partition, 101, predicate))


def test_only_the_shards_of_the_required_values_are_selected():
    def count(predicate):
        return len(matching_positions(Partition("host", ("busy",)), 101, predicate))

    one, two = TagEquals("host", "a"), TagMatches("host", "^(b|c)$")
    assert [count(one), count(two), count(AnyOf((one, two))), count(AllOf((one, two)))] == [1, 2, 3, 1]
    for other in (TagEquals("host", "busy"), TagEquals("host", ""), TagEquals("host", "b", True), TagEquals("x", "a")):
        assert (count(AllOf((one, other))), count(AnyOf((one, other)))) == (1, 101)


def test_the_salted_hash_never_changes():
    assert placement_hash(Partition("host", salt=7))(b"m,host=a") == 1882803011
