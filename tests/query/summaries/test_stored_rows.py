"""A scan finds every summary that overlaps its time range, although a summary is stored at its last point."""

from dataclasses import replace

import pytest

from dsdbd.model.field_type import FieldType
from dsdbd.model.predicate import EVERY_SERIES
from dsdbd.model.scan import Edge, ScanRequest
from dsdbd.model.summary_fields import row_count_field, state_field
from dsdbd.model.timestamps import MAX_TIME_NS
from dsdbd.query.summaries.stored_rows import interval_end, row_ages, row_counts, scan_overlapping
from tests.query.query_engine import MemoryShard, Row
from tests.query.summaries.rows import SECOND, chunk_of

ROWS = row_count_field(100 * SECOND)


def age_of(name):
    return state_field("firstage", name, FieldType.FLOAT)


def summary(name, first_s, last_s):
    states = {state_field("count", name, FieldType.FLOAT): 2, age_of(name): (last_s - first_s) * SECOND}
    return Row("m", (), last_s * SECOND, tuple({name: 1.0, ROWS: 2, **states}.items()))


class LimitedShard(MemoryShard):
    """Returns a chunk for each series, with no more rows than a request for an edge needs."""

    def scan(self, request):
        for chunk in super().scan(request):
            for number in chunk.run_series:
                own = chunk.where(chunk.run_series.repeat(chunk.run_lengths()) == number)
                yield own.where(own.time_ns == own.time_ns[-request.edge.newest]) if request.edge else own


def scanned(rows, min_ns, max_ns, fields=("v", "w"), edge=None):
    shard = LimitedShard(rows)
    request = ScanRequest(
        measurement="m", predicate=EVERY_SERIES, min_ns=min_ns, max_ns=max_ns, fields=list(fields), edge=edge
    )
    chunks = scan_overlapping(shard, request, shard.field_types("m"))
    return [time_ns // SECOND for chunk in chunks for time_ns in chunk.time_ns.tolist()]


@pytest.mark.parametrize("fields", [("v", "w"), ()])
def test_exactly_the_overlapping_summaries_are_returned(fields):
    spans = [("v", 0, 40), ("w", 10, 60), ("v", 50, 99), ("v", 100, 150)]
    rows = [summary(*one) for one in spans]
    for low_s, high_s in ((0, 5), (0, 10), (40, 40), (41, 50), (45, 99), (61, 100), (151, 199)):
        for high_ns in (high_s * SECOND - 1, high_s * SECOND, (high_s + 1) * SECOND - 1):
            expected = [last for _, first, last in spans if low_s * SECOND <= high_ns >= first * SECOND]
            assert scanned(rows, low_s * SECOND, high_ns, fields) == [one for one in expected if one >= low_s]


def test_a_summary_that_ends_one_nanosecond_after_the_range_is_returned():
    assert scanned([summary("v", 0, 40)], 0, 40 * SECOND - 1) == [40]


def test_the_oldest_point_can_be_in_a_summary_that_ends_after_the_oldest_row():
    rows = [summary("v", 20, 40), summary("w", 10, 60), summary("v", 100, 150)]
    oldest, newest = Edge(1, newest=False), Edge(1, newest=True)
    assert scanned(rows, 0, 199 * SECOND, edge=oldest) == [40, 60]
    assert scanned(rows, 0, 120 * SECOND, edge=oldest) == [40, 60, 150]
    other = replace(summary("v", 110, 120), tags=(("host", "b"),))
    assert {40, 60, 120} <= set(scanned([*rows, other], 0, 199 * SECOND, edge=oldest))
    assert scanned(rows, 0, 199 * SECOND, ["v"], oldest) == [40]
    assert scanned(rows, 0, 199 * SECOND, edge=newest) == [150]


def test_an_interval_ends_just_before_the_next_multiple_of_its_length():
    assert [interval_end(time_ns, [0, 10, 25]) for time_ns in (-1, 0, 24, 25, 30)] == [-1, 24, 29, 49, 49]
    assert interval_end(7, []) == 7
    assert interval_end(MAX_TIME_NS - 1, [SECOND]) == MAX_TIME_NS


def test_a_row_has_the_greatest_age_of_its_fields_and_a_raw_row_counts_once():
    fields = {age_of("v"): [5, None, 1], age_of("w"): [3, None, 8], ROWS: [4, None, 9], "v": [70, 80, 90]}
    chunk = chunk_of([10, 20, 30], fields)
    assert (row_ages(chunk).tolist(), row_counts(chunk).tolist()) == ([5, 0, 8], [4, 1, 9])
    assert row_counts(chunk_of([10], {ROWS: [4]})).tolist() == [4]
    foreign = chunk_of([10], {age_of("v"): [2.5], ROWS: ["a"]})
    assert (row_ages(foreign).tolist(), row_counts(foreign).tolist()) == ([0], [1])
