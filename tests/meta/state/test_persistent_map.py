"""The persistent map against a dict, and the cost of its copies."""

from hypothesis import given, settings
from hypothesis import strategies as st

from dsdbd.meta.state.persistent_map import PersistentMap


@settings(deadline=None)
@given(st.lists(st.tuples(st.integers(0, 400).map(str), st.none() | st.integers()), max_size=300))
def test_persistent_map_matches_dict_and_preserves_old_versions(changes):
    model: dict[str, int] = {}
    current: PersistentMap[int] = PersistentMap()
    versions = [(current, {})]
    for key, value in changes:
        if value is None:
            model.pop(key, None)
            current = current.without(key)
        else:
            model[key] = value
            current = current.with_items({key: value})
        versions.append((current, dict(model)))
    for version, expected in versions:
        assert dict(version.items()) == expected
        assert len(version) == len(expected)
    assert all(current.get(key) == value for key, value in model.items())
    assert current.get("absent") is None


def test_bucket_count_grows_with_square_root_of_size():
    many: PersistentMap[int] = PersistentMap()
    for start in range(0, 20_000, 500):
        many = many.with_items({f"measurement{number}": number for number in range(start, start + 500)})
    assert 64 <= len(many.buckets) <= 256
    assert max(len(bucket) for bucket in many.buckets) < 6 * len(many.buckets)
    changed = many.with_items({"measurement7": -1})
    assert sum(a is not b for a, b in zip(many.buckets, changed.buckets, strict=True)) == 1
