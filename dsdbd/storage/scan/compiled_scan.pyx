# cython: language_level=3, boundscheck=False, wraparound=False, cdivision=True
"""Compiled fast path for small scans, which selects rows here and merges them in ``small_scan.hpp``.

``scan.Scan`` is the general implementation and defines the expected results.
"""

from cpython.buffer cimport PyBUF_SIMPLE, PyBuffer_Release, PyObject_GetBuffer
from libc.stdint cimport INT64_MAX, INT64_MIN, int32_t, int64_t, uint8_t
from libcpp.algorithm cimport lower_bound, upper_bound
from libcpp.vector cimport vector

import numpy as np

from dsdbd.model.columns import Column
from dsdbd.model.field_type import FieldType
from dsdbd.storage.nonblocking import check_may_scan

cdef extern from "small_scan.hpp" namespace "small_scan" nogil:
    cdef struct Cells:
        const char* values
        const uint8_t* valid
    cdef struct Slice:
        int64_t position
        const int64_t* times
        int64_t rows
        size_t cells
        bint is_unique
    cdef struct Value:
        int64_t position
        int64_t time
        int64_t word
        size_t field
    cdef struct Output:
        char* values
        uint8_t* valid
        size_t width
        bint is_complete
    cdef cppclass Merger:
        vector[Slice] slices
        vector[Cells] cells
        vector[Value] loose
        vector[Output] fields
        int64_t* times
        int32_t* run_series
        int64_t* run_starts
        int64_t rows
        int64_t runs
        bint merge(int64_t, bint) except +

cdef int64_t LONG_RUN_ROWS = 65_536
"""Runs with more rows than this are trimmed using row group statistics before any timestamp is read."""
cdef int MAX_LOADS = 8
"""Maximum number of cache misses before falling back to the general scan, which decodes in bulk."""
cdef int64_t VALUES_WITH_GIL = 50_000
cdef int64_t COST_DIVISOR = 4
"""Divisor for the nonblocking read budget, because this scan is at least this many times faster per value."""

cdef object empty = np.empty
cdef object INT64 = np.dtype(np.int64), INT32 = np.dtype(np.int32), BOOL = np.dtype(np.bool_)
cdef object FLOAT64 = np.dtype(np.float64)
cdef object FLOAT = FieldType.FLOAT, BOOLEAN = FieldType.BOOLEAN


class _Declined(Exception):
    """Raised when the fast path does not apply and the caller must fall back to the general scan."""


cdef struct Written:
    # One value of a measurement's backlog.
    int64_t series
    int64_t time
    int64_t word


cdef struct Span:
    # The decoded rows of one column from ``start`` to ``stop``.
    int64_t start
    int64_t stop
    const char* values
    const uint8_t* valid


cdef char* address(object array, int64_t size_bytes) except NULL:
    """Return a pointer to the data of a contiguous array of ``size_bytes``. The caller must keep the array alive."""
    cdef Py_buffer view
    try:
        PyObject_GetBuffer(array, &view, PyBUF_SIMPLE)
    except (BufferError, ValueError):
        raise _Declined from None
    PyBuffer_Release(&view)
    if view.len != size_bytes:
        raise _Declined
    return <char*> view.buf if view.buf else <char*> b""


cdef inline int64_t* integers(object array, int64_t count) except NULL:
    return <int64_t*> address(array, 8 * count)


cdef inline uint8_t* mask(object array, int64_t count) except? NULL:
    if array is None:
        return NULL
    return <uint8_t*> address(array, count)


cdef inline int64_t find(int64_t* numbers, int64_t count, int64_t number) noexcept nogil:
    cdef int64_t at = lower_bound(numbers, numbers + count, number) - numbers
    return at if at < count and numbers[at] == number else -1


cdef class SmallScan:
    cdef Merger merger
    cdef list held, keys, kinds
    cdef int64_t* wanted
    cdef int64_t series, min_ns, max_ns, edge, rows, max_rows
    cdef bint newest
    cdef int loads
    cdef vector[int64_t] cutoff
    """For first/last-row scans: the timestamp of each series beyond which no more rows are needed."""
    cdef vector[size_t] widths
    cdef object block
    cdef list present
    cdef vector[bint] has_field
    cdef bint is_unique
    cdef Span clock
    cdef vector[Span] spans

    cdef add_rows(self, int64_t count):
        self.rows += count
        if self.rows > self.max_rows:
            raise _Declined

    cdef add_loose(self, object rows):
        cdef int64_t count = len(rows.time_ns), row, word, number = -1, position = -1
        cdef int64_t* series = integers(rows.series, count)
        cdef int64_t* times = integers(rows.time_ns, count)
        cdef char* values
        cdef uint8_t* valid
        cdef size_t field
        for field in range(self.widths.size()):
            column = rows.fields.get(self.keys[field])
            if column is None or column.type is not self.kinds[field]:
                continue
            check_may_scan(count // COST_DIVISOR)
            values = address(column.values, count * self.widths[field])
            valid = mask(column.valid, count)
            for row in range(count):
                if self.min_ns <= times[row] <= self.max_ns and (valid == NULL or valid[row]):
                    if series[row] != number:
                        number = series[row]
                        position = find(self.wanted, self.series, number)
                    if position >= 0:
                        word = values[row] if self.widths[field] == 1 else (<int64_t*> values)[row]
                        self.add_value(position, times[row], word, field)

    cdef add_values(self, dict backlog, list numbers):
        cdef const Written* values
        cdef int64_t row, position, low = self.wanted[0], high = self.wanted[self.series - 1]
        cdef size_t field
        cdef bytes packed
        for field in range(self.widths.size()):
            packed = backlog.get(numbers[field], b"")
            values = <const Written*> <const char*> packed
            for row in range(<int64_t> (len(packed) // sizeof(Written))):
                if low <= values[row].series <= high and self.min_ns <= values[row].time <= self.max_ns:
                    position = find(self.wanted, self.series, values[row].series)
                    if position >= 0:
                        self.add_value(position, values[row].time, values[row].word, field)

    cdef inline add_value(self, int64_t position, int64_t time, int64_t word, size_t field):
        self.add_rows(1)
        self.merger.loose.push_back(Value(position, time, word, field))
        if self.edge == 1:
            self.tighten(position, time)

    cdef inline void tighten(self, int64_t position, int64_t time) noexcept:
        if (time > self.cutoff[position]) == self.newest:
            self.cutoff[position] = time

    cdef add_source(self, object source):
        cdef size_t field
        self.block = source.block
        fields = self.block.fields
        self.present = []
        for field in range(self.widths.size()):
            self.has_field[field] = fields.get(self.keys[field]) is self.kinds[field]
            self.spans[field] = Span(0, 0, NULL, NULL)
            if self.has_field[field]:
                self.present.append(self.keys[field])
        if not self.present:
            return
        self.clock = Span(0, 0, NULL, NULL)
        self.is_unique = self.block.unique
        lookup = source.lookup
        runs = lookup.runs
        sorted_series, run_order = lookup.by_number()
        cdef int64_t count = len(sorted_series), position, run, low, high, start, stop
        cdef int64_t* series = integers(sorted_series, count)
        cdef int64_t* order = NULL
        if run_order is not None:
            order = integers(run_order, count)
        cdef int64_t* starts = integers(runs.starts, count)
        cdef int64_t* lengths = integers(runs.lengths, count)
        cdef int64_t* first = integers(runs.first_ns, count)
        cdef int64_t* last = integers(runs.last_ns, count)
        for position in range(self.series):
            run = find(series, count, self.wanted[position])
            if run < 0:
                continue
            run = run if order == NULL else order[run]
            low, high = self.min_ns, self.max_ns
            if self.edge and self.newest and self.cutoff[position] > low:
                low = self.cutoff[position]
            if self.edge and not self.newest and self.cutoff[position] < high:
                high = self.cutoff[position]
            if last[run] < low or first[run] > high:
                continue
            start, stop = starts[run], starts[run] + lengths[run]
            if lengths[run] > LONG_RUN_ROWS:
                start, stop = self.block.narrow(start, stop, low, high)
            self.add_run(position, start, stop, low, high)

    cdef add_run(self, int64_t position, int64_t start, int64_t stop, int64_t low, int64_t high):
        """Add the rows of one series in an inclusive time range, newest first if only the last rows are needed."""
        cdef bint backwards = self.edge and self.newest
        cdef int64_t begin, end, first, behind, row, found = 0, previous = 0
        cdef int64_t* times
        while start < stop:
            self.locate(&self.clock, None, 8, stop - 1 if backwards else start, 0)
            begin, end = max(start, self.clock.start), min(stop, self.clock.stop)
            times = <int64_t*> self.clock.values - self.clock.start
            first = lower_bound(times + begin, times + end, low) - times
            behind = upper_bound(times + first, times + end, high) - times
            if not self.edge:
                self.add_slices(position, times, first, behind)
            for row in range(behind - first if self.edge else 0):
                row = behind - 1 - row if backwards else first + row
                if found == self.edge and times[row] != previous:
                    return
                if self.has_value(row):
                    self.add_slices(position, times, row, row + 1)
                    found += not found or times[row] != previous
                    previous = times[row]
                    if found == self.edge:
                        self.tighten(position, previous)
                        if self.is_unique:
                            return
            if first > begin if backwards else behind < end:
                return
            start, stop = (start, begin) if backwards else (end, stop)

    cdef bint has_value(self, int64_t row) except -1:
        cdef Span* span
        cdef size_t field
        for field in range(self.widths.size()):
            if self.has_field[field]:
                span = &self.spans[field]
                self.locate(span, self.keys[field], self.widths[field], row, row + 1)
                if span.valid == NULL or span.valid[row - span.start]:
                    return True
        return False

    cdef add_slices(self, int64_t position, int64_t* times, int64_t start, int64_t stop):
        cdef int64_t end, offset
        cdef size_t field, first
        cdef Cells cells
        cdef Span* span
        self.add_rows(stop - start)
        while start < stop:
            end, first = stop, self.merger.cells.size()
            for field in range(self.widths.size()):
                cells.values = NULL
                cells.valid = NULL
                if not self.has_field[field]:
                    self.merger.cells.push_back(cells)
                    continue
                span = &self.spans[field]
                self.locate(span, self.keys[field], self.widths[field], start, stop)
                end, offset = min(end, span.stop), start - span.start
                cells.values = span.values + offset * self.widths[field]
                if span.valid != NULL:
                    cells.valid = span.valid + offset
                self.merger.cells.push_back(cells)
            self.merger.slices.push_back(Slice(position, times + start, end - start, first, self.is_unique))
            start = end

    cdef locate(self, Span* span, object key, size_t width, int64_t row, int64_t stop):
        """Point ``span`` to the decoded rows around ``row``. On a cache miss, decode the fields up to ``stop``."""
        if span.start <= row < span.stop:
            return
        found = self.block.decoded(key, row)
        if found is None:
            self.loads += 1
            if self.loads <= MAX_LOADS:
                self.block.decode(row, max(stop, row + 1), () if key is None else self.present)
                found = self.block.decoded(key, row)
            if found is None:
                raise _Declined
        start, values, valid = found
        self.held.append(found)
        cdef int64_t count = len(values)
        span.start, span.stop = start, <int64_t> start + count
        span.values = address(values, count * width)
        span.valid = mask(valid, count)
        if not span.start <= row < span.stop:
            raise _Declined

    cdef tuple result(self):
        cdef int64_t capacity = self.rows, runs = min(self.series, capacity), size = capacity * (1 + self.widths.size())
        cdef size_t field
        cdef bint is_merged
        cdef Output output = Output(NULL, NULL, 0, False)
        if not capacity:
            return ()
        check_may_scan((size + self.series) // COST_DIVISOR)
        times, run_series, run_starts = empty(capacity, INT64), empty(runs, INT32), empty(runs, INT64)
        self.merger.times = integers(times, capacity)
        self.merger.run_series = <int32_t*> address(run_series, 4 * runs)
        self.merger.run_starts = integers(run_starts, runs)
        arrays = []
        for field in range(self.widths.size()):
            kind = self.kinds[field]
            values = empty(capacity, FLOAT64 if kind is FLOAT else BOOL if kind is BOOLEAN else INT64)
            valid = empty(capacity, BOOL)
            arrays.append((values, valid))
            output.width = self.widths[field]
            output.values, output.valid = address(values, capacity * output.width), mask(valid, capacity)
            self.merger.fields.push_back(output)
        if size > VALUES_WITH_GIL:
            with nogil:
                is_merged = self.merger.merge(self.edge, self.newest)
        else:
            is_merged = self.merger.merge(self.edge, self.newest)
        if not is_merged:
            raise _Declined
        if not self.merger.rows:
            return ()
        rows, columns = slice(self.merger.rows), {}
        for field in range(self.widths.size()):
            values, valid = arrays[field]
            valid = None if self.merger.fields[field].is_complete else valid[rows]
            columns[self.keys[field]] = Column(self.kinds[field], values[rows], valid)
        return run_series[: self.merger.runs], run_starts[: self.merger.runs], times[rows], columns


def read(object request, dict types, object numbers, list sources, list loose, list values, list fields, int64_t max_values):
    cdef SmallScan scan = SmallScan.__new__(SmallScan)
    # Cython passes a dangling reference if a conditional expression is the argument of a C++ method.
    cdef size_t width
    cdef int64_t cutoff
    scan.held, scan.keys, scan.kinds = [], list(types), list(types.values())
    if not INT64_MIN <= request.min_ns <= request.max_ns <= INT64_MAX:
        return None
    scan.series, scan.min_ns, scan.max_ns = len(numbers), request.min_ns, request.max_ns
    scan.max_rows = max_values // (1 + len(types))
    for kind in scan.kinds:
        width = 1 if kind is BOOLEAN else 8
        scan.widths.push_back(width)
    scan.spans.resize(len(types))
    scan.has_field.resize(len(types))
    if request.edge is not None and request.edge.count <= max_values:
        scan.edge, scan.newest = request.edge.count, request.edge.newest
        cutoff = INT64_MIN if scan.newest else INT64_MAX
        scan.cutoff.assign(scan.series, cutoff)
    inside = []
    for source in sources:
        lookup = source.lookup
        if lookup.max_ns >= scan.min_ns and lookup.min_ns <= scan.max_ns:
            inside.append((-lookup.max_ns if scan.newest else lookup.min_ns, len(inside), source))
    inside.sort()
    try:
        scan.wanted = integers(numbers, scan.series)
        for backlog in values:
            scan.add_values(backlog, fields)
        for rows in loose:
            scan.add_loose(rows)
        for _, _, source in inside:
            scan.add_source(source)
        return scan.result()
    except _Declined:
        return None


def backlog_of(list tables, object fields, object known_series, dict earlier):
    cdef vector[int64_t] numbers = sorted(fields)
    cdef int64_t known = len(known_series), rows = 0, low = INT64_MAX, high = INT64_MIN, count, row, series
    cdef int64_t* columns
    cdef int64_t* times
    cdef int64_t* words
    cdef uint8_t* marks
    cdef vector[vector[Written]] found = vector[vector[Written]](numbers.size())
    cdef int64_t field
    try:
        marks = <uint8_t*> address(known_series, known)
        for table in tables:
            count = len(table.column)
            columns, times = integers(table.column, count), integers(table.time_ns, count)
            words = integers(table.words, count)
            for row in range(count):
                field = find(numbers.data(), numbers.size(), columns[row] >> 32)
                if field >= 0:
                    series = columns[row] & 0xFFFFFFFFU
                    if series >= known or not marks[series]:
                        return None
                    rows, low, high = rows + 1, min(low, times[row]), max(high, times[row])
                    found[field].push_back(Written(series, times[row], words[row]))
    except _Declined:
        return None
    backlog = earlier.copy()  # Scans in other threads may still read the earlier values.
    for field in range(<int64_t> numbers.size()):
        if found[field].size():
            added = (<char*> found[field].data())[: found[field].size() * sizeof(Written)]
            backlog[numbers[field]] = earlier.get(numbers[field], b"") + added
    return rows, low, high, backlog
