"""The rows that replace summaries: their times, their order, and which of them a query receives."""

import numpy as np
import pytest
from msgspec.structs import replace

from dsdbd.errors import Overloaded, RequestError
from dsdbd.model.field_type import FieldType
from dsdbd.model.summary_fields import row_count_field, state_field
from dsdbd.query.logical_plan import Shape
from dsdbd.query.summaries import points
from dsdbd.query.summaries.points import RowRules, estimate_points
from dsdbd.query.tables.column_ops import decode_dictionary
from dsdbd.storage.nonblocking import WouldBlock, nonblocking
from dsdbd.system.memory.memory_budget import MemoryBudget
from dsdbd.system.memory.query_memory import QueryMemory
from tests.query.summaries.rows import SECOND, chunk_of, summarized

PLAIN, REAL, ALL_TIME, DEFAULT = Shape(), Shape(real=True, states_ns=1, times="value"), (-(2**62), 2**62), RowRules()
ROWS = row_count_field(3600 * SECOND)


def rows_of(chunk, times_ns=ALL_TIME, rules=DEFAULT, **shapes):
    """Return the time and the values of each row."""
    found = []
    for one in estimate_points(chunk, {name: (name, shape) for name, shape in shapes.items()}, times_ns, rules):
        columns = [decode_dictionary(column).to_arrow().to_pylist() for column in one.fields.values()]
        assert len(one)
        found += zip(one.time_ns.tolist(), *columns, strict=True)
    return found


def times_of(chunk, **options):
    return [row[0] for row in rows_of(chunk, **options)]


def constants(name, counts, ages):
    """Return the columns of summaries whose values are all 1.0."""
    states = {"count": counts, "firstage": ages}
    values = [None if count is None else 1.0 for count in counts]
    return {name: values} | {state_field(state, name, FieldType.FLOAT): one for state, one in states.items()}


@pytest.mark.parametrize("unit", [1, 10**3, 10**6, SECOND])
def test_estimated_times_are_even_and_have_the_precision_of_the_real_times(unit):
    def times(count, age):
        return times_of(chunk_of([age], constants("v", [count], [age])), v=PLAIN)

    assert times(2, 7 * unit) == [0, 7 * unit]
    assert times(4, 21 * unit) == [0, 7 * unit, 14 * unit, 21 * unit]
    assert times(4, 11 * unit) == [0, 4 * unit, 8 * unit, 11 * unit]
    assert times(4, 3 * unit) == [0, unit, 2 * unit, 3 * unit]
    assert times(3, 1000 * unit) == [0, 500 * unit, 1000 * unit]
    assert times(4, 1000 * unit) == [0, 334 * unit, 667 * unit, 1000 * unit]
    assert times(3, 3000 * unit) == [0, 1500 * unit, 3000 * unit], "even spacing comes before precision"


def test_missing_points_stay_missing_except_in_an_area():
    time_ns = [at * SECOND for at in (0, 1, 3, 4, 10, 12, 14)]
    chunk = summarized(v=[[1.0] * 4, [2.0] * 3], time_ns=time_ns)
    assert times_of(chunk, v=PLAIN) == times_of(chunk, v=REAL) == time_ns
    assert times_of(chunk, v=Shape(area=True)) == [0, 1_333_333_334, 2_666_666_667, *time_ns[3:]]


@pytest.mark.parametrize("unit", [1, SECOND])
@pytest.mark.parametrize(
    ("times", "has_details", "real"),
    [
        ([0, 10, 20, 30], True, [0, 10, 20, 30]),
        ([0, 1, 2, 3], True, [0, 1, 2, 3]),
        ([0, 7, 19, 30], True, [0, 30]),
        ([0, 7, 19], False, [0, 19]),
        ([0, 10, 20, 30], False, [0, 10, 20, 30]),
    ],
)
def test_readings_at_irregular_times_are_omitted(unit, times, has_details, real):
    chunk = summarized(v=[[1.0] * len(times)], time_ns=[at * unit for at in times], has_details=has_details)
    assert times_of(chunk, v=REAL) == [at * unit for at in real]


def test_irregular_times_of_one_summary_do_not_affect_the_next():
    chunk = summarized(v=[[1.0] * 4, [1.0] * 3], time_ns=[0, 7, 19, 30, 40, 50, 60])
    assert times_of(chunk, v=REAL) == [0, 30, 40, 50, 60]


def test_the_time_range_is_inclusive_and_the_condition_sees_the_estimates():
    chunk = summarized(v=[[10.0, 20.0, 30.0, 40.0, 50.0]], time_ns=range(5))
    assert rows_of(chunk, (1, 3), v=PLAIN, absent=PLAIN) == [(1, 20), (2, 30), (3, 40)]
    assert rows_of(chunk, (7, 9), v=PLAIN) == []
    assert times_of(chunk, rules=RowRules(condition=lambda one: one.fields["v"].values > 25), v=PLAIN) == [2, 3, 4]
    assert rows_of(chunk_of([1, 2, 3], {"v": [7, 8, 9]}), (2, 2), v=REAL) == [(2, 8)]


@pytest.mark.parametrize(
    ("drops", "first", "second", "middle"),
    [
        ("", REAL, REAL, [(1, None, 5)]),
        ("any", REAL, REAL, []),
        ("all", REAL, REAL, [(1, None, 5)]),
        ("all", REAL, Shape(totals=True), []),
        ("real", REAL, REAL, [(1, None, 5)]),
        ("real", REAL, PLAIN, []),
        ("all", replace(REAL, times="row"), PLAIN, []),
        ("", replace(REAL, times="row"), PLAIN, [(1, None, 5)]),
    ],
)
def test_rows_with_omitted_values(drops, first, second, middle):
    chunk = summarized(v=[[10.1, 20.3, 30.9]], w=[[5, 5, 5]], time_ns=range(3))
    assert rows_of(chunk, rules=RowRules(drops=drops), v=first, w=second) == [(0, 10.1, 5), *middle, (2, 30.9, 5)]


def test_a_row_whose_values_are_all_omitted_is_dropped_unless_rows_are_counted():
    chunk = summarized(v=[[10.1, 20.3, 30.9]], time_ns=range(3))
    assert times_of(chunk, v=REAL) == [0, 2]
    assert times_of(chunk, rules=RowRules(drops=""), v=REAL) == [0, 1, 2]


def test_old_summaries_of_fields_with_different_points_are_replaced_separately():
    fields = constants("v", [3, 2, None], [20, 5, None]) | constants("w", [3, 3, 2], [10, 5, 1])
    found = rows_of(chunk_of([20, 30, 40], fields), v=PLAIN, w=PLAIN)
    assert sorted(row[0] for row in found if row[1]) == [0, 10, 20, 25, 30]
    assert sorted(row[0] for row in found if row[2]) == [10, 15, 20, 25, 28, 30, 39, 40]
    assert len(found) == 13


def test_rows_without_the_field_are_returned_only_on_request():
    chunk = chunk_of(
        [10, 30, 40], constants("v", [2, None, None], [10, None, None]) | constants("w", [2, 3, 1], [10, 4, 0])
    )
    chunk = replace(chunk, fields={**chunk.fields, **chunk_of([0], {ROWS: [2, 3, 5]}).fields})
    assert times_of(chunk, v=PLAIN) == [0, 10]
    assert times_of(chunk, rules=RowRules(every_row=True), v=PLAIN) == [0, 10, 26, 28, 30, 40]


def test_overlapping_summaries_are_merged_in_time_order_within_each_series():
    fields = constants("v", [2, None, 2], [10, None, 3]) | constants("w", [None, 2, None], [None, 10, None])
    (found,) = estimate_points(chunk_of([10, 15, 4], fields, [0, 2]), {one: (one, PLAIN) for one in "vw"}, ALL_TIME)
    assert (found.time_ns.tolist(), found.run_starts.tolist()) == ([0, 5, 10, 15, 1, 4], [0, 4])
    assert found.fields["v"].valid.tolist() == [True, False, True, False, True, True]
    fields = constants("v", [2, None], [2, None]) | constants("w", [None, 2], [None, 12])
    assert times_of(chunk_of([10, 15], fields), v=PLAIN, w=PLAIN) == [3, 8, 10, 15]


def test_strings_states_and_raw_points_keep_their_values():
    strings = summarized(s=[["a", "b", "b"], ["c", "c"]], has_details=False)
    first = chunk_of([0], {state_field("first", "s", FieldType.STRING): ["a", None]}).fields
    assert [row[1] for row in rows_of(replace(strings, fields={**strings.fields, **first}), s=PLAIN)] == list("abbcc")
    codes = [[1, 404, 404, 1], [7, 7], [3, 0, 9]]
    assert [row[1] for row in rows_of(summarized(v=codes, is_state=True), v=PLAIN)] == [*codes[0], *codes[1], *codes[2]]
    assert times_of(chunk_of([5, 10, 20], constants("v", [1, 2, 1], [0, 2, 0])), v=PLAIN) == [5, 8, 10, 20]


def test_a_counter_for_promql_has_floats():
    (found,) = estimate_points(summarized(v=[[1, 2, 3]]), {"v": ("v", Shape(increase="reset"))}, ALL_TIME)
    assert (found.fields["v"].type, found.fields["v"].values.dtype) == (FieldType.FLOAT, np.float64)


def test_a_summary_cannot_have_more_points_than_nanoseconds_or_than_a_query_may_read(monkeypatch):
    monkeypatch.setattr(points, "MAX_QUERY_ROWS", 10)
    assert len(rows_of(chunk_of([9], constants("v", [10], [9])), v=PLAIN)) == 10
    for count, age in ((10, 8), (11, 100)):
        with pytest.raises(RequestError, match="summary is invalid"):
            rows_of(chunk_of([9], constants("v", [count], [age])), v=PLAIN)


@pytest.mark.parametrize(("columns", "largest"), [(1, 2**16), (63, 2**14)])
def test_chunks_have_a_bounded_number_of_points_and_values(columns, largest):
    count = largest // 8
    chunk = chunk_of(np.arange(1, 18) * count, constants("v", [count] * 17, [count - 1] * 17))
    sizes = [len(one) for one in estimate_points(chunk, {str(at): ("v", PLAIN) for at in range(columns)}, ALL_TIME)]
    assert (sum(sizes), max(sizes)) == (17 * count, largest)


def test_only_raw_points_are_read_on_the_event_loop():
    with nonblocking(100):
        assert times_of(chunk_of([1], {"v": [1.0]}), v=PLAIN) == [1]
        with pytest.raises(WouldBlock):
            rows_of(summarized(v=[[1, 2, 3]]), v=PLAIN)


def test_one_area_makes_the_times_of_all_columns_even():
    chunk = summarized(v=[[1.0] * 3], w=[[2.0] * 3], time_ns=[0, 10, 30])
    assert times_of(chunk, v=Shape(area=True), w=PLAIN) == [0, 15, 30]


def test_states_that_are_stored_for_every_row_need_no_mask():
    def times(age, **states):
        fields = constants("v", [3], [age]) | {state_field(key, "v", FieldType.FLOAT): [states[key]] for key in states}
        return times_of(chunk_of([age], fields), v=REAL)

    assert times(30, area=0.0) == [0, 15, 30]
    assert times(30, area=0.5) == [0, 30]
    assert times(31, spacing="2 10 1 21") == [0, 10, 31]


def test_times_that_are_even_only_in_a_finer_unit_are_irregular():
    def times(count, age):
        return times_of(chunk_of([age], constants("v", [count], [age])), v=REAL)

    assert times(3, 3 * SECOND) == [0, 3 * SECOND]
    assert times(3, SECOND) == [0, SECOND // 2, SECOND]
    assert times(3, 3002) == [0, 1501, 3002]


def test_an_omitted_estimate_is_null_next_to_a_field_that_is_missing_in_other_rows():
    chunk = summarized(v=[[10.1, 20.3, 30.9]] * 2, w=[[5, 5, 5]] * 2, time_ns=range(6))
    partly = replace(chunk.fields["v"], valid=np.array([True, False]))
    found = rows_of(replace(chunk, fields={**chunk.fields, "v": partly}), v=REAL, w=PLAIN)
    assert [row[1] for row in found] == [10.1, None, 30.9, None, None, None]


def test_the_points_of_a_large_summary_count_against_the_memory_of_the_query():
    memory = QueryMemory(MemoryBudget(256 << 20))
    chunk = chunk_of([10**7], constants("v", [9 * 10**6], [10**7]))
    with pytest.raises((RequestError, Overloaded), match="memory"):
        memory.run(lambda: next(estimate_points(chunk, {"v": ("v", PLAIN)}, ALL_TIME)))
