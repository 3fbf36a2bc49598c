"""A read for one value of the partition tag selects exactly the shard in which a write places that value."""

import pytest

from dsdbd.meta.state import Partition
from dsdbd.meta.state.partitions import matching_positions, placement_by_value, placement_hash
from dsdbd.model.predicate import AnyOf, TagEquals


@pytest.mark.parametrize("salt", [0, 5])
def test_reads_and_both_kinds_of_writes_agree(salt):
    partition = Partition("host", ("busy",), salt)
    _, by_value = placement_by_value(partition)
    for value in "abcdef":
        placed = placement_hash(partition)(f"m,dc=x,host={value}".encode())
        assert by_value(value.encode()) == placed
        assert matching_positions(partition, 7, TagEquals("host", value)) == [placed % 7]
    assert by_value(b"busy") is None


def test_a_bucket_is_also_looked_for_in_the_series_of_its_native_histogram():
    partition = Partition("le")
    expected = {placement_hash(partition)(key) % 101 for key in (b"m,le=1", b"m,le=+Inf")}
    assert matching_positions(partition, 101, TagEquals("le", "1")) == sorted(expected)


def test_a_read_of_no_series_asks_one_shard_and_an_unpartitioned_group_needs_all():
    assert matching_positions(Partition("host"), 1, AnyOf(())) == [0]
    assert list(matching_positions(None, 3, TagEquals("host", "a"))) == [0, 1, 2]
