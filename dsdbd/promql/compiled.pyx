# cython: language_level=3
"""Python bindings for the C++ kernels of PromQL. All arrays must be contiguous."""

from cpython.buffer cimport PyBUF_SIMPLE, PyBuffer_Release, PyObject_GetBuffer
from cpython.bytes cimport PyBytes_FromStringAndSize
from libc.stdint cimport INT64_MIN, int32_t, int64_t, uint8_t
from libc.stdlib cimport free, malloc
from libc.string cimport memcpy
from libcpp cimport bool as cpp_bool
from libcpp.vector cimport vector

import numpy as np

cdef extern from "kernels.hpp" namespace "promql" nogil:
    cdef struct Samples:
        int64_t series
        const int64_t* offsets
        const int64_t* time_ms
        const double* values
    cdef struct Windows:
        int64_t first_ms, step_ms, steps, range_ms
    const int64_t MAX_POINT_BYTES
    bint copy_times(const int64_t*, int64_t, bint, int64_t, int64_t*)
    void c_window_bounds "promql::window_bounds"(Samples, Windows, int64_t*, int64_t*)
    void c_last_values "promql::last_values"(Samples, Windows, double*, uint8_t*)
    void c_extrapolated "promql::extrapolated"(Samples, Windows, bint, bint, double*, uint8_t*) except +
    void c_group_sums "promql::group_sums"(
        const double*, const uint8_t*, const int64_t*, int64_t, int64_t, int64_t, double*, uint8_t*
    ) except +
    char* write_points(char*, const int64_t*, const double*, int64_t)

cdef extern from "histograms/kernels.hpp" namespace "histograms" nogil:
    cdef struct Head:
        int64_t size
    cdef struct Block:
        Head* heads
        int32_t* keys
        double* counts
    cdef cppclass Layout:
        int64_t schema
        double zero_threshold
        vector[double] custom
    cdef cppclass Decoder:
        vector[Layout] layouts
        int64_t buckets
        bint decode(const int32_t*, int64_t, const uint8_t*, int64_t, Block) except +
    int64_t c_add "histograms::add"(Block, const int64_t*, const double*, const int64_t*, int64_t, Block) except +
    bint c_decreases "histograms::decreases"(Block, int64_t, int64_t)

cdef extern from "reading/stretches.hpp" namespace "stretches" nogil:
    bint check_gaps(const int64_t*, const int64_t*, int64_t, int64_t, int64_t, int64_t, cpp_bool*)
    void c_before_resets "stretches::before_resets"(const double*, const int64_t*, int64_t, int64_t, double*)
    bint c_sums "stretches::sums"(const double*, const int64_t*, int64_t, int64_t, double, double*, double*)

cdef struct Piece:
    const int64_t* times
    const double* values
    int64_t count
    bint continues

cdef int64_t VALUES_WITH_GIL = 60_000
"""Reacquiring the GIL can take longer than processing this many values."""
cdef object empty = np.empty, zeros = np.zeros
cdef object INT64 = np.dtype(np.int64), BOOL = np.dtype(np.bool_)


cdef char* address(object array, int64_t size_bytes) except NULL:
    """Return the data pointer of an array of at least ``size_bytes`` bytes, which the caller must keep alive."""
    cdef Py_buffer view
    PyObject_GetBuffer(array, &view, PyBUF_SIMPLE)
    PyBuffer_Release(&view)
    if view.len < size_bytes:
        raise ValueError(f"an array has {view.len} bytes instead of {size_bytes}")
    return <char*> view.buf if view.buf else <char*> b""


cdef Samples samples_of(object offsets, object time_ms, object values) except *:
    cdef int64_t series = len(offsets) - 1
    cdef const int64_t* bounds = <const int64_t*> address(offsets, 8 * (series + 1))
    cdef int64_t size_bytes = 8 * bounds[series]
    return Samples(series, bounds, <int64_t*> address(time_ms, size_bytes), <double*> address(values, size_bytes))


cdef bint copy_pieces(vector[Piece]& pieces, bint are_ms, int64_t* times, double* values) noexcept nogil:
    cdef bint ascends = True
    cdef Piece piece
    for piece in pieces:
        ascends &= copy_times(piece.times, piece.count, are_ms, times[-1] if piece.continues else INT64_MIN, times)
        memcpy(values, piece.values, 8 * piece.count)
        times += piece.count
        values += piece.count
    return ascends


def concatenate(parts, list series, bint are_ms):
    """Concatenate the pieces of each series, like ``_concatenate`` in ``reading/samples.py``."""
    cdef vector[Piece] pieces
    cdef int64_t number, start, end, count = 0, row = 0
    cdef bint ascends
    offsets = empty(len(series) + 1, INT64)
    cdef int64_t* bounds = <int64_t*> address(offsets, 0)
    bounds[0] = 0
    for own in series:
        for _, number, start, end in <list> own:
            if not 0 <= start < end:
                raise ValueError("a run is empty")
            part = parts[number]
            pieces.push_back(Piece(
                <int64_t*> address(part.time_ns, 8 * end) + start,
                <double*> address(part.values, 8 * end) + start,
                end - start,
                count > bounds[row],
            ))
            count += end - start
        row += 1
        bounds[row] = count
    time_ms, values = empty(count, INT64), empty(count)
    cdef int64_t* times = <int64_t*> address(time_ms, 0)
    cdef double* copies = <double*> address(values, 0)
    if count <= VALUES_WITH_GIL:
        ascends = copy_pieces(pieces, are_ms, times, copies)
    else:
        with nogil:
            ascends = copy_pieces(pieces, are_ms, times, copies)
    return offsets, time_ms, values, ascends


def window_bounds(offsets, time_ms, ends, int64_t range_ms):
    """Return the index of the first sample in each window, and the index after the last, by series and step."""
    cdef Samples samples = samples_of(offsets, time_ms, time_ms)
    cdef Windows windows = Windows(ends[0], ends[1], ends[2], range_ms)
    first, end = empty(samples.series * windows.steps, INT64), empty(samples.series * windows.steps, INT64)
    c_window_bounds(samples, windows, <int64_t*> address(first, 0), <int64_t*> address(end, 0))
    return first, end


def last_values(offsets, time_ms, values, ends, int64_t range_ms):
    """Return the matrix of the last value in each window, and the mask of the windows that have one."""
    cdef Samples samples = samples_of(offsets, time_ms, values)
    cdef Windows windows = Windows(ends[0], ends[1], ends[2], range_ms)
    results, present = empty((samples.series, windows.steps)), empty((samples.series, windows.steps), BOOL)
    cdef double* cells = <double*> address(results, 0)
    cdef uint8_t* mask = <uint8_t*> address(present, 0)
    if samples.series * windows.steps <= VALUES_WITH_GIL:
        c_last_values(samples, windows, cells, mask)
    else:
        with nogil:
            c_last_values(samples, windows, cells, mask)
    return results, present


def extrapolated(offsets, time_ms, values, ends, int64_t range_ms, bint is_counter, bint per_second):
    """Return the matrix of ``rate``, ``increase`` or ``delta``, and the mask of the windows that have a result."""
    cdef Samples samples = samples_of(offsets, time_ms, values)
    cdef Windows windows = Windows(ends[0], ends[1], ends[2], range_ms)
    results, present = empty((samples.series, windows.steps)), empty((samples.series, windows.steps), BOOL)
    cdef double* cells = <double*> address(results, 0)
    cdef uint8_t* mask = <uint8_t*> address(present, 0)
    if samples.series * windows.steps + len(values) <= VALUES_WITH_GIL:
        c_extrapolated(samples, windows, is_counter, per_second, cells, mask)
    else:
        with nogil:
            c_extrapolated(samples, windows, is_counter, per_second, cells, mask)
    return results, present


def group_sums(values, present, group_of, int64_t groups):
    """Return the sums by group and step, and the mask of the sums that have a value. Group IDs must be in range."""
    cdef int64_t series = len(group_of), steps = values.shape[1]
    sums, found = zeros((groups, steps)), zeros((groups, steps), BOOL)
    c_group_sums(
        <double*> address(values, 8 * series * steps), <uint8_t*> address(present, series * steps),
        <int64_t*> address(group_of, 8 * series), series, steps, groups,
        <double*> address(sums, 0), <uint8_t*> address(found, 0),
    )
    return sums, found


def has_long_gap(time_ns, run_starts, int64_t min_ns, int64_t max_ns):
    """Examine the gaps within runs like ``_has_long_gap`` in ``reading/stretches.py``. The starts must be in range."""
    cdef int64_t count = len(time_ns), runs = len(run_starts)
    cdef const int64_t* times = <int64_t*> address(time_ns, 8 * count)
    cdef const int64_t* starts = <int64_t*> address(run_starts, 8 * runs)
    cdef cpp_bool found = False
    cdef bint are_apart
    if count <= VALUES_WITH_GIL:
        are_apart = check_gaps(times, starts, runs, count, min_ns, max_ns, &found)
    else:
        with nogil:
            are_apart = check_gaps(times, starts, runs, count, min_ns, max_ns, &found)
    return found if are_apart else None


def before_resets(values, starts):
    """Add up the values before resets like ``_before_resets`` in ``reading/stretches.py``."""
    cdef int64_t count = len(values), stretches = len(starts)
    sums = empty(stretches)
    cdef const double* numbers = <double*> address(values, 8 * count)
    cdef const int64_t* firsts = <int64_t*> address(starts, 8 * stretches)
    cdef double* out = <double*> address(sums, 0)
    if count <= VALUES_WITH_GIL:
        c_before_resets(numbers, firsts, stretches, count, out)
    else:
        with nogil:
            c_before_resets(numbers, firsts, stretches, count, out)
    return sums


def stretch_sums(values, starts, double max_magnitude):
    """Add up stretches like ``_sums`` in ``reading/stretches.py``. The starts must be in range."""
    cdef int64_t count = len(values), stretches = len(starts)
    high, low = empty(stretches), empty(stretches)
    cdef const double* numbers = <double*> address(values, 8 * count)
    cdef const int64_t* firsts = <int64_t*> address(starts, 8 * stretches)
    cdef double* highs = <double*> address(high, 0)
    cdef double* lows = <double*> address(low, 0)
    cdef bint is_exact
    if count <= VALUES_WITH_GIL:
        is_exact = c_sums(numbers, firsts, stretches, count, max_magnitude, highs, lows)
    else:
        with nogil:
            is_exact = c_sums(numbers, firsts, stretches, count, max_magnitude, highs, lows)
    return (high, low) if is_exact else None


def points(time_ms, values, int64_t start, int64_t stop):
    """Encode the samples from ``start`` up to ``stop`` as JSON arrays, separated by commas."""
    cdef const int64_t* times = <int64_t*> address(time_ms, 8 * stop)
    cdef const double* numbers = <double*> address(values, 8 * stop)
    if not 0 <= start < stop:
        raise ValueError("the range is empty")
    cdef char* text = <char*> malloc(MAX_POINT_BYTES * (stop - start))
    if text == NULL:
        raise MemoryError
    try:
        return PyBytes_FromStringAndSize(text, write_points(text, times + start, numbers + start, stop - start) - text)
    finally:
        free(text)


cdef Block block_of(object heads, object keys, object counts) except *:
    return Block(
        <Head*> address(heads, sizeof(Head) * len(heads)),
        <int32_t*> address(keys, 4 * len(keys)),
        <double*> address(counts, 8 * len(keys)),
    )


def decode_histograms(offsets, data, head_type):
    """Decode histograms like ``_decode`` in ``histograms/decoding.py``, or return None for an unusual encoding."""
    cdef int64_t count = len(offsets) - 1, size = len(data)
    cdef const int32_t* bounds = <int32_t*> address(offsets, 4 * (count + 1))
    cdef const uint8_t* text = <uint8_t*> address(data, size)
    heads, keys, counts = empty(count, head_type), empty(size, np.int32), empty(size)
    cdef Block out = block_of(heads, keys, counts)
    cdef Decoder decoder
    cdef bint is_decoded
    if size <= VALUES_WITH_GIL:
        is_decoded = decoder.decode(bounds, count, text, size, out)
    else:
        with nogil:
            is_decoded = decoder.decode(bounds, count, text, size, out)
    if not is_decoded:
        return None
    layouts = [(one.schema, one.zero_threshold, one.custom) for one in decoder.layouts]
    return heads, keys[:decoder.buckets], counts[:decoder.buckets], layouts


def add_histograms(heads, keys, counts, rows, weights, offsets):
    """Add groups of rows like ``_add`` in ``histograms/arithmetic.py``. The rows must exist."""
    cdef Block table = block_of(heads, keys, counts)
    cdef int64_t groups = len(offsets) - 1, size = 0, at
    cdef const int64_t* bounds = <int64_t*> address(offsets, 8 * (groups + 1))
    cdef const int64_t* members = <int64_t*> address(rows, 8 * bounds[groups])
    cdef const double* factors = <double*> address(weights, 8 * bounds[groups])
    for at in range(bounds[0], bounds[groups]):
        size += table.heads[members[at]].size
    sums, new_keys, new_counts = empty(groups, heads.dtype), empty(size, np.int32), empty(size)
    size = c_add(table, members, factors, bounds, groups, block_of(sums, new_keys, new_counts))
    return sums, new_keys[:size], new_counts[:size]


def decreases(heads, keys, counts, previous, current):
    """Compare pairs of rows like ``_decreases`` in ``histograms/arithmetic.py``. The rows must exist."""
    cdef Block table = block_of(heads, keys, counts)
    cdef int64_t pairs = len(current), at
    cdef const int64_t* before = <int64_t*> address(previous, 8 * pairs)
    cdef const int64_t* after = <int64_t*> address(current, 8 * pairs)
    results = empty(pairs, BOOL)
    cdef uint8_t* mask = <uint8_t*> address(results, 0)
    for at in range(pairs):
        mask[at] = c_decreases(table, before[at], after[at])
    return results
