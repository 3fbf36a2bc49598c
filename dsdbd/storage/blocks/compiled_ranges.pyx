# cython: language_level=3, boundscheck=False, wraparound=False
"""Compiled versions of ``gather`` and ``first_at_least`` in ``row_ranges.py``, for many ranges."""

from libc.stdint cimport int64_t
from libc.string cimport memcpy
from libcpp.algorithm cimport lower_bound

import numpy as np

cdef int64_t VALUES_WITH_GIL = 60_000
"""Reacquiring the GIL can take longer than copying this many values."""
cdef object empty = np.empty, INT64 = np.dtype(np.int64)


cdef int64_t total_rows(const int64_t[:] starts, const int64_t[:] stops, int64_t size) except -1:
    """Return the number of rows in the ranges, which must lie in an array of ``size`` rows."""
    cdef int64_t at, rows = 0
    if starts.shape[0] != stops.shape[0]:
        raise ValueError("the numbers of starts and stops differ")
    for at in range(starts.shape[0]):
        if not 0 <= starts[at] <= stops[at] <= size:
            raise IndexError("a row range is out of bounds")
        rows += stops[at] - starts[at]
    return rows


cdef void copy(const int64_t* values, const int64_t[:] starts, const int64_t[:] stops, int64_t* out) noexcept nogil:
    cdef int64_t at
    for at in range(starts.shape[0]):
        memcpy(out, values + starts[at], 8 * (stops[at] - starts[at]))
        out += stops[at] - starts[at]


def gather(values, const int64_t[:] starts, const int64_t[:] stops):
    """Concatenate ranges of a contiguous array whose elements have eight bytes."""
    cdef const int64_t[::1] words = values.view(INT64)
    cdef int64_t rows = total_rows(starts, stops, words.shape[0])
    found = empty(rows, INT64)
    cdef int64_t[::1] out = found
    if rows > VALUES_WITH_GIL:
        with nogil:
            copy(&words[0], starts, stops, &out[0])
    elif rows:
        copy(&words[0], starts, stops, &out[0])
    return found.view(values.dtype)


def first_at_least(const int64_t[::1] times, const int64_t[:] starts, const int64_t[:] stops, const int64_t[:] bounds):
    """Return the first row of each range whose timestamp is at least the range's bound, or else the range's stop."""
    cdef int64_t at
    cdef const int64_t* first = &times[0]
    total_rows(starts, stops, times.shape[0])
    if bounds.shape[0] != starts.shape[0]:
        raise ValueError("the numbers of ranges and bounds differ")
    found = empty(starts.shape[0], INT64)
    cdef int64_t[::1] out = found
    for at in range(starts.shape[0]):
        out[at] = lower_bound(first + starts[at], first + stops[at], bounds[at]) - first
    return found
