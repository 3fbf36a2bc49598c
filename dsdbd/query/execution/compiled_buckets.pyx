# cython: language_level=3, boundscheck=False, wraparound=False, cdivision=True
"""Compiled kernels for bucket aggregation and for the final rows. The NumPy code is the reference."""

from cpython.buffer cimport PyBUF_SIMPLE, PyBuffer_Release, PyObject_GetBuffer
from libc.math cimport INFINITY, fabs
from libc.stdint cimport INT64_MAX, INT64_MIN, int32_t, int64_t, uint8_t
from libcpp.vector cimport vector

from operator import attrgetter

import numpy as np

from dsdbd.model.columns import Column
from dsdbd.model.field_type import FieldType
from dsdbd.query.logical_plan import Slot

cdef extern from *:
    bint __builtin_add_overflow(int64_t, int64_t, int64_t*) nogil
    bint __builtin_sub_overflow(int64_t, int64_t, int64_t*) nogil

ctypedef fused Number:
    double
    int64_t

cdef enum State:
    SUM, LOW, HIGH, FIRST, LAST

cdef struct Segment:
    # Consecutive rows of one series and bucket. ``cell`` identifies the group and the bucket.
    int64_t start
    int64_t stop
    int64_t cell

cdef int64_t ROWS_WITH_GIL = 20_000
cdef dict STATES = {
    "count": (), "sum": (SUM,), "mean": (SUM,), "min": (LOW,), "max": (HIGH,), "spread": (LOW, HIGH),
    "first": (FIRST,), "last": (LAST,),
}
cdef dict FINAL_STATES = {"sum": "sum", "mean": "sum", "min": "low", "max": "high", "first": "value", "last": "value"}
cdef object IRREGULARITIES = attrgetter("refs", "limit", "offset", "slimit", "soffset", "timezone", "parts", "months")
cdef int64_t LATEST_NS = INT64_MAX // 3
cdef tuple RATES = ("derivative", "non_negative_derivative")
cdef tuple NAMES = ("sum", "low", "high", "value", "value")
cdef object empty = np.empty, zeros = np.zeros, contiguous = np.ascontiguousarray
cdef object INT64 = np.dtype(np.int64), INT32 = np.dtype(np.int32), FLOAT64 = np.dtype(np.float64)
cdef object BOOL = np.dtype(np.bool_), FLOAT = FieldType.FLOAT, INTEGER = FieldType.INTEGER


cdef char* address(object array, int64_t size_bytes) except NULL:
    """Return the data pointer of a contiguous array of ``size_bytes`` bytes, which the caller must keep alive."""
    cdef Py_buffer view
    PyObject_GetBuffer(array, &view, PyBUF_SIMPLE)
    PyBuffer_Release(&view)
    if view.len != size_bytes:
        raise ValueError(f"an array has {view.len} bytes instead of {size_bytes}")
    return <char*> view.buf if view.buf else <char*> b""


cdef inline int64_t* integers(object array, int64_t count) except NULL:
    return <int64_t*> address(array, 8 * count)


cdef inline int64_t floor_divide(int64_t number, int64_t divisor) noexcept nogil:
    return number // divisor - (number % divisor < 0)


cdef bint reduce(
    State state, vector[Segment]& segments, const Number* values, const uint8_t* valid, const int64_t* times,
    Number* out, int64_t* out_times, int64_t cells,
) noexcept nogil:
    """Compute one aggregate state for every cell (group and bucket). Return False if an integer sum overflows."""
    cdef Segment segment
    cdef Number result, value
    cdef int64_t row, time = 0
    for row in range(cells):
        if state >= FIRST:
            out[row], out_times[row] = 0, INT64_MAX if state == FIRST else INT64_MIN
        elif Number is double:
            # Adding to a negative zero preserves the sign of every sum.
            out[row] = -0.0 if state == SUM else INFINITY if state == LOW else -INFINITY
        else:
            out[row] = 0 if state == SUM else INT64_MAX if state == LOW else INT64_MIN
    for segment in segments:
        result = out[segment.cell]
        if state >= FIRST:
            time = out_times[segment.cell]
        for row in range(segment.start, segment.stop):
            if valid != NULL and not valid[row]:
                continue
            value = values[row]
            if state == SUM:
                if Number is double:
                    result += value
                elif __builtin_add_overflow(result, value, &result):
                    return False
            elif state == LOW:
                result = min(result, value)
            elif state == HIGH:
                result = max(result, value)
            elif (times[row] < time if state == FIRST else times[row] > time) or (times[row] == time and value > result):
                result, time = value, times[row]
        out[segment.cell] = result
        if state >= FIRST:
            out_times[segment.cell] = time
    return True


cdef class Buckets:
    cdef vector[Segment] segments
    cdef object time_ns
    cdef int64_t rows, cells
    cdef int64_t* times

    cdef tuple divide(self, object rows, int64_t interval, int64_t offset):
        """Split the runs into segments. Return each cell's group, bucket and row count, or None if cells are sparse."""
        self.time_ns, starts_array, groups_array = contiguous(rows.time_ns), contiguous(rows.run_starts), contiguous(rows.run_group)
        self.rows = len(self.time_ns)
        self.times = integers(self.time_ns, self.rows)
        cdef int64_t runs = len(starts_array), groups = len(rows.groups.name_codes), low = INT64_MAX, high = INT64_MIN
        cdef int64_t* starts = integers(starts_array, runs)
        cdef int32_t* group = <int32_t*> address(groups_array, 4 * runs)
        cdef int64_t run, row, stop, end, step, limit, first = 0, steps = 1, cell
        for run in range(runs):
            stop = starts[run + 1] if run + 1 < runs else self.rows
            if not (0 <= starts[run] < stop <= self.rows and 0 <= group[run] < groups):
                raise ValueError("a run is outside of its rows or groups")
            low, high = min(low, self.times[starts[run]]), max(high, self.times[stop - 1])
        if low < INT64_MIN // 4 or high > INT64_MAX // 4 or interval > INT64_MAX // 4:
            return None
        if interval:
            first = floor_divide(low - offset, interval)
            steps = floor_divide(high - offset, interval) - first + 1
        if steps > (8 * self.rows + 4096) // groups:
            return None
        cdef vector[int64_t] counts = vector[int64_t](groups * steps)
        self.segments.reserve(min(self.rows, runs * steps))
        for run in range(runs):
            row, stop = starts[run], starts[run + 1] if run + 1 < runs else self.rows
            step, limit = 0, INT64_MIN
            while row < stop:
                end = stop
                if interval:
                    if self.times[row] < limit + interval:  # Most rows are in the next bucket, and division is slow.
                        step += 1
                    else:
                        step = floor_divide(self.times[row] - offset, interval) - first
                    end, limit = row + 1, (first + step + 1) * interval + offset
                    while end < stop and self.times[end] < limit:
                        end += 1
                    if not 0 <= step < steps:
                        raise ValueError("the timestamps of a run are not ascending")
                cell = group[run] * steps + step
                self.cells += not counts[cell]
                counts[cell] += end - row
                self.segments.push_back(Segment(row, end, cell))
                row = end
        result = empty(self.cells, INT32), empty(self.cells, INT64), empty(self.cells, INT64)
        cdef int32_t* out_group = <int32_t*> address(result[0], 4 * self.cells)
        cdef int64_t* out_bucket = integers(result[1], self.cells)
        cdef int64_t* out_rows = integers(result[2], self.cells)
        row = 0
        for run in range(groups):
            for step in range(steps):
                cell = run * steps + step
                if counts[cell]:
                    out_group[row], out_rows[row] = run, counts[cell]
                    out_bucket[row] = (first + step) * interval + offset if interval else 0
                    counts[cell], row = row, row + 1
        for row in range(<int64_t> self.segments.size()):
            self.segments[row].cell = counts[self.segments[row].cell]
        return result

    cdef object count(self, const uint8_t* valid):
        counts = zeros(self.cells, INT64)
        cdef int64_t* out = integers(counts, self.cells)
        cdef int64_t row
        for segment in self.segments:
            for row in range(segment.start, segment.stop):
                out[segment.cell] += valid[row] != 0
        return counts

    cdef bint compute(self, State state, bint is_float, char* values, uint8_t* valid, char* out, int64_t* times) noexcept nogil:
        if is_float:
            return reduce[double](state, self.segments, <double*> values, valid, self.times, <double*> out, times, self.cells)
        return reduce[int64_t](state, self.segments, <int64_t*> values, valid, self.times, <int64_t*> out, times, self.cells)

    cdef bint add_call(self, dict states, str prefix, tuple needed, object column) except -1:
        cdef uint8_t* valid = NULL
        cdef int64_t* out_times = NULL
        cdef bint is_float = column.type is FLOAT, is_exact = True
        cdef char* values
        cdef char* out
        cdef State state
        if column.valid is not None:
            mask = contiguous(column.valid)
            valid = <uint8_t*> address(mask, self.rows)
            counts = self.count(valid)
            states[prefix + "n"] = Column(INTEGER, counts)
        for state in needed:
            if not is_float and column.type is not INTEGER:
                return False
            source, result = contiguous(column.values), empty(self.cells, FLOAT64 if is_float else INT64)
            values, out = address(source, 8 * self.rows), address(result, 8 * self.cells)
            present = None
            if state >= FIRST:
                times = empty(self.cells, INT64)
                out_times, states[prefix + "time"] = integers(times, self.cells), Column(INTEGER, times)
                present = None if valid == NULL else counts > 0
            if self.rows > ROWS_WITH_GIL:
                with nogil:
                    is_exact = self.compute(state, is_float, values, valid, out, out_times)
            else:
                is_exact = self.compute(state, is_float, values, valid, out, out_times)
            if not is_exact:
                return False
            states[prefix + NAMES[state]] = Column(column.type, result, present)
        return True


def aggregate(object rows, list functions, list columns, int64_t interval_ns, int64_t offset_ns):
    cdef Buckets buckets = Buckets.__new__(Buckets)
    for function in functions:
        if function not in STATES:
            return None
    cells = buckets.divide(rows, interval_ns, offset_ns % interval_ns if interval_ns else 0)
    if cells is None:
        return None
    states = {"n": Column(INTEGER, cells[2])}
    for position in range(len(functions)):
        if not buckets.add_call(states, f"{position}:", STATES[functions[position]], columns[position]):
            return None
    return cells[0], cells[1], states


def lay_out(object group, object bucket, int64_t first_ns, int64_t interval_ns, int64_t steps):
    group, bucket = contiguous(group), contiguous(bucket)
    cdef int64_t rows = len(group), row, step, at = 0, count = 0
    cdef int32_t* groups = <int32_t*> address(group, 4 * rows)
    cdef int64_t* buckets = integers(bucket, rows)
    for row in range(rows):
        count += steps if row == 0 or groups[row] != groups[row - 1] else 0
    result = empty(count, INT64), empty(count, INT32), empty(count, INT64)
    cdef int64_t* out_source = integers(result[0], count)
    cdef int32_t* out_group = <int32_t*> address(result[1], 4 * count)
    cdef int64_t* out_bucket = integers(result[2], count)
    cdef int32_t current
    row = 0
    while row < rows:
        current = groups[row]
        for step in range(steps):
            out_source[at], out_group[at], out_bucket[at] = -1, current, first_ns + step * interval_ns
            if row < rows and groups[row] == current and buckets[row] == out_bucket[at]:
                out_source[at], row = row, row + 1
            at += 1
        if row < rows and groups[row] == current:
            return None
    return result


cdef object last_present(object source, object group):
    """Replace each index of -1 with the previous index of the same group."""
    source, group = contiguous(source), contiguous(group, INT32)
    cdef int64_t row, size = len(source)
    cdef int64_t* sources = integers(source, size)
    cdef int32_t* groups = <int32_t*> address(group, 4 * size)
    result = empty(size, INT64)
    cdef int64_t* out = integers(result, size)
    for row in range(size):
        out[row] = out[row - 1] if sources[row] < 0 and row and groups[row] == groups[row - 1] else sources[row]
    return result


def take_or_missing(object column, object rows):
    values, rows = contiguous(column.values), contiguous(rows)
    cdef int64_t size = len(values), count = len(rows), row, source
    cdef int64_t* words = integers(values, size)
    cdef int64_t* sources = integers(rows, count)
    cdef bint is_complete = True
    taken, valid = empty(count, values.dtype), empty(count, BOOL)
    cdef int64_t* out = integers(taken, count)
    cdef char* out_valid = address(valid, count)
    for row in range(count):
        source = sources[row]
        if source >= size:
            raise IndexError("a row is outside of its column")
        out[row], out_valid[row] = words[source] if source >= 0 else 0, source >= 0
        is_complete &= source >= 0
    return Column(column.type, taken, None if is_complete else valid)


def means(object sums, object counts):
    values, counts = contiguous(sums.values), contiguous(counts)
    cdef int64_t size = len(values), row, exact = 2 ** 53
    cdef int64_t* words = integers(values, size)
    cdef int64_t* divisors = integers(counts, size)
    cdef bint is_float = sums.type is FLOAT
    result = empty(size, FLOAT64)
    cdef double* out = <double*> integers(result, size)
    for row in range(size):
        if not is_float and not -exact < words[row] < exact:
            return None
        out[row] = ((<double*> words)[row] if is_float else <double> words[row]) / max(divisors[row], 1)
    return result


cdef object final_values(object call, int position, object states):
    """Return a call's values, or None unless they are numbers, exist in every row, and follow from a single state."""
    state = FINAL_STATES.get(call.function)
    if state is None or f"{position}:n" in states or f"{position}:wraps" in states:
        return None
    column = states[f"{position}:{state}"]
    if (column.type is not FLOAT and column.type is not INTEGER) or column.type._value_ != call.ref.type:
        return None
    values = means(column, states["n"].values) if call.function == "mean" else contiguous(column.values)
    if values is None:
        return None
    kind = FLOAT if call.function == "mean" else column.type
    cdef int64_t row, size = len(values)
    cdef double* numbers = <double*> integers(values, size)
    for row in range(size if kind is FLOAT else 0):
        if numbers[row] != numbers[row]:
            return None
    return Column(kind, values)


def rates(object plan, int position, object states):
    call = plan.calls[position]
    if not (plan.interval_ns and plan.ascending and plan.fill in ("null", "none")) or any(IRREGULARITIES(plan)):
        return None
    if len(call.transforms) != 1 or call.transforms[0].name not in RATES or call.input_time is not None:
        return None
    column = final_values(call, position, states.columns)
    if column is None or not -LATEST_NS < plan.min_ns <= plan.max_ns < LATEST_NS or plan.interval_ns > LATEST_NS // 4:
        return None
    group, bucket = contiguous(states.group), contiguous(states.bucket)
    cdef int64_t row, size = len(group), count = 0
    cdef int32_t* groups = <int32_t*> address(group, 4 * size)
    cdef int64_t* buckets = integers(bucket, size)
    cdef int64_t* words = integers(column.values, size)
    cdef double* floats = <double*> words
    cdef double rate, unit = call.transforms[0].arg or plan.interval_ns
    cdef bint is_float = column.type is FLOAT, keeps_negative = call.transforms[0].name == "derivative"
    result = empty(size, INT32), empty(size, INT64), empty(size, FLOAT64)
    cdef int32_t* out_group = <int32_t*> address(result[0], 4 * size)
    cdef int64_t* out_bucket = integers(result[1], size)
    cdef double* out = <double*> integers(result[2], size)
    cdef int64_t change = 0
    for row in range(1, size):
        if groups[row] != groups[row - 1]:
            continue
        if not is_float and __builtin_sub_overflow(words[row], words[row - 1], &change):
            return None
        rate = floats[row] - floats[row - 1] if is_float else <double> change
        rate /= fabs((buckets[row] - buckets[row - 1]) / unit)
        if keeps_negative or not rate < 0:
            out_group[count], out_bucket[count], out[count] = groups[row], buckets[row], rate
            count += 1
    return result[0][:count], result[1][:count], Column(FLOAT, result[2][:count])


def finish(object plan, object states, int64_t max_rows):
    cdef int64_t interval, first, steps, row, size, count = 0
    if not (plan.interval_ns and plan.ascending and plan.fill in ("null", "none", "previous")) or any(IRREGULARITIES(plan)):
        return None
    if not -LATEST_NS < plan.min_ns <= plan.max_ns < LATEST_NS or plan.interval_ns > LATEST_NS:
        return None
    interval, offset = plan.interval_ns, plan.offset_ns % plan.interval_ns
    first = floor_divide(plan.min_ns - offset, interval)
    steps = floor_divide(plan.max_ns - offset, interval) - first + 1
    group, bucket, source = contiguous(states.group), states.bucket, None
    if not len(group) or not plan.columns or steps > max_rows // (len(states.groups.name_codes) * len(plan.columns)):
        return None
    titles, data = [plan.time_name], []
    for column in plan.columns:
        if type(column.expr) is not Slot or plan.calls[column.expr.index].transforms:
            return None
        titles.append(column.name)
        data.append(final_values(plan.calls[column.expr.index], column.expr.index, states.columns))
        if data[len(data) - 1] is None:
            return None
    if plan.fill != "none" and len(group) != steps * len(states.groups.name_codes):
        layout = lay_out(group, bucket, first * interval + offset, interval, steps)
        if layout is None:
            return None
        source, group, bucket = layout
        if plan.fill == "previous":
            source = last_present(source, group)
        data = [take_or_missing(column, source) for column in data]
    size = len(group)
    cdef int32_t* groups = <int32_t*> address(group, 4 * size)
    for row in range(size):
        count += row == 0 or groups[row] != groups[row - 1]
    starts, present = empty(count, INT64), empty(count, INT32)
    cdef int64_t* out_starts = integers(starts, count)
    cdef int32_t* out_present = <int32_t*> address(present, 4 * count)
    count = 0
    for row in range(size):
        if row == 0 or groups[row] != groups[row - 1]:
            out_starts[count], out_present[count] = row, groups[row]
            count += 1
    return states.groups, present, starts, tuple(plan.dimensions), tuple(titles), (Column(INTEGER, bucket), *data)
