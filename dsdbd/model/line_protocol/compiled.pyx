# cython: language_level=3
"""The compiled line protocol reader. ``body_reader.hpp`` parses the body, and this module builds the arrays."""

from cpython.bytes cimport PyBytes_AS_STRING, PyBytes_FromStringAndSize, PyBytes_GET_SIZE
from cpython.ref cimport Py_DECREF, Py_INCREF
from libc.stdint cimport int32_t, int64_t, uint64_t
from libc.string cimport memset
from libcpp cimport bool
from libcpp.deque cimport deque
from libcpp.string cimport string
from libcpp.vector cimport vector

import numpy as np
import pyarrow as pa

from dsdbd import limits
from dsdbd.model.columns import Column, Points
from dsdbd.model.field_type import FieldType
from dsdbd.model.memo import SERIES_MEMOS
from dsdbd.model.row_parts import MOST_CELLS, Part, points_of
from dsdbd.model.line_protocol.grammar import out_of_range, problem_of, read_point
from dsdbd.model.line_protocol.parsed import LineError, Parsed, reserved_name, too_many_fields
from dsdbd.model.samples import SampledField, Samples, are_small
from dsdbd.model.timestamps import MAX_TIME_NS, MIN_TIME_NS
from dsdbd.model.words import NO_TEXTS

cdef extern from "<string_view>" namespace "std" nogil:
    cdef cppclass string_view:
        string_view()
        string_view(const char*, size_t)
        const char* data()
        size_t size()

cdef extern from "body_reader.hpp" namespace "line_protocol" nogil:
    cdef enum Type:
        FLOAT, INTEGER, STRING, BOOLEAN, UNKNOWN
    cdef enum Reason:
        SYNTAX, TAG_TIME, FIELD_TIME, LARGE_UNSIGNED
    cdef struct Limits:
        size_t line_bytes, key_bytes, string_bytes, reported_lines, parts, columns
        int64_t min_time_ns, max_time_ns
    cdef struct Measurement:
        string_view name
        int32_t place
    cdef struct Field:
        Measurement* measurement
        string_view name
        Type type
    cdef struct KnownSeries:
        string_view key
        void* key_object "object"
    cdef cppclass SeriesCache:
        deque[KnownSeries] entries
        size_t size_bytes()
    cdef struct Series:
        Measurement* measurement
        KnownSeries* known
    cdef struct Row:
        pass
    cdef cppclass RefusedLine:
        int64_t number
        string_view line, measurement
        Reason reason
    cdef cppclass BodyReader:
        BodyReader(SeriesCache&, int64_t, const Limits&) except +
        void read(string_view, int64_t) except +
        vector[Measurement*] measurements
        vector[Series*] series
        vector[Field*] part_fields
        vector[Row] rows
        vector[uint64_t] words
        vector[int32_t] text_ends
        string texts
        vector[RefusedLine] errors, conflicts, omissions
        int64_t error_count, conflict_count, omission_count
        bint has_too_many_parts()

cdef extern from "tables.hpp" namespace "line_protocol" nogil:
    vector[Field*] write_samples(const BodyReader&, int32_t*, int32_t*, int64_t*, bool*) except +
    cdef cppclass Table:
        Measurement* measurement
        bint is_whole
        size_t rows, first_word, first_row
        vector[Field*] fields
        vector[size_t] values
    cdef cppclass Tables:
        Tables(const BodyReader&, size_t) except +
        void write(int64_t*, int32_t*, bool*) except +
        vector[Table] tables
        size_t words
        bint has_gaps

_TYPES = (FieldType.FLOAT, FieldType.INTEGER, FieldType.STRING, FieldType.BOOLEAN)
_INT64, _INT32, _FLOAT64, _BOOL = map(np.dtype, (np.int64, np.int32, np.float64, np.bool_))
_STRING = pa.string()
cdef object _frombuffer = np.frombuffer, _new_tuple = tuple.__new__
_BRIEF_BYTES = 64 << 10
"""The largest body that is parsed without releasing the GIL. Reacquiring it could take longer than the parsing."""
_KEYS_AT_ONCE = 10_000
"""The number of keys to process before giving other threads a chance to acquire the GIL."""


cdef Limits _limits():
    cdef Limits found
    found.line_bytes = limits.MAX_LINE_BYTES
    found.key_bytes = limits.MAX_KEY_BYTES
    found.string_bytes = limits.MAX_STRING_BYTES
    found.reported_lines = limits.MAX_REPORTED_LINES
    found.parts = limits.MAX_FIELD_SETS_PER_WRITE
    found.columns = limits.MAX_COLUMNS_PER_WRITE
    found.min_time_ns = MIN_TIME_NS
    found.max_time_ns = MAX_TIME_NS
    return found


cdef Limits LIMITS = _limits()


cdef inline string_view _view(bytes text):
    return string_view(PyBytes_AS_STRING(text), PyBytes_GET_SIZE(text))


cdef inline str _text(string_view text):
    return text.data()[:text.size()].decode()


cdef class _Cache:
    """Owns a ``SeriesCache`` and the Python objects of its keys."""

    cdef SeriesCache series
    cdef size_t counted_bytes

    def __dealloc__(self):
        cdef size_t index
        for index in range(self.series.entries.size()):
            if self.series.entries[index].key_object != NULL:
                Py_DECREF(<object>self.series.entries[index].key_object)


class _CachePool:
    """One series cache for each concurrent reader. ``SERIES_MEMOS`` limits their memory and clears them."""

    def __init__(self):
        self.idle = []
        SERIES_MEMOS.memos[id(self)] = self

    def clear(self):
        # A cache that is in use returns to the old list, and is freed with it.
        self.idle = []


_pool = _CachePool()


def read_bodies(bodies, int64_t unit_ns, list rows):
    """Parse request bodies, with the same arguments and result as ``line_reader.read_bodies``."""
    cdef list idle = _pool.idle
    cdef _Cache cache = idle.pop() if idle else _Cache()
    cdef BodyReader* reader = new BodyReader(cache.series, unit_ns, LIMITS)
    # The reader holds pointers into the bodies, so they must remain alive.
    bodies = list(bodies)
    try:
        _read(reader, bodies, rows)
        is_small = are_small(reader.part_fields.size(), reader.words.size(), len(bodies))
        parsed = Parsed(
            _samples(reader) if is_small else _tables(reader),
            tuple([_error(line, unit_ns) for line in reader.errors]),
            tuple([_error(line, unit_ns) for line in reader.conflicts]),
            reader.rows.size(),
            reader.error_count,
            reader.conflict_count,
            omissions=tuple([_error(line, unit_ns) for line in reader.omissions]),
            omission_count=reader.omission_count,
        )
    finally:
        if reader.rows.size() < _KEYS_AT_ONCE:
            del reader
        else:
            with nogil:
                del reader
    # After an exception the cache is dropped, because it can have an incomplete entry.
    if cache.series.size_bytes() > cache.counted_bytes:
        SERIES_MEMOS.add(cache.series.size_bytes() - cache.counted_bytes)
        cache.counted_bytes = cache.series.size_bytes()
    if cache.counted_bytes <= SERIES_MEMOS.max_bytes:
        idle.append(cache)
    return parsed


cdef int _read(BodyReader* reader, list bodies, list rows) except -1:
    cdef vector[string_view] texts
    cdef vector[int64_t] times
    cdef vector[size_t] counts = vector[size_t](len(bodies))
    cdef size_t size = 0
    for body, default_time_ns in bodies:
        texts.push_back(_view(body))
        times.push_back(default_time_ns)
        size += texts.back().size()
    if size <= _BRIEF_BYTES:
        _read_all(reader, texts, times, counts)
    else:
        with nogil:
            _read_all(reader, texts, times, counts)
    if reader.has_too_many_parts():
        raise too_many_fields()
    rows.extend(counts)
    return 0


cdef int _read_all(
    BodyReader* reader, vector[string_view]& texts, vector[int64_t]& times, vector[size_t]& counts
) except -1 nogil:
    cdef size_t index, before
    for index in range(texts.size()):
        before = reader.rows.size()
        reader.read(texts[index], times[index])
        counts[index] = reader.rows.size() - before
    return 0


cdef inline object _key(KnownSeries* known):
    """Return the key of a series. It is the same object for every body, so its hash is computed once."""
    if known.key_object == NULL:
        key = known.key.data()[:known.key.size()]
        Py_INCREF(key)
        known.key_object = <void*>key
        return key
    return <object>known.key_object


cdef object _error(RefusedLine& refused, int64_t unit_ns):
    line = refused.line.data()[:refused.line.size()]
    if refused.reason == SYNTAX:
        return LineError.of(refused.number, line, problem_of(line, unit_ns))
    if refused.reason == LARGE_UNSIGNED:
        return LineError.of(refused.number, line, out_of_range(read_point(line, unit_ns).omitted))
    kind = "tag" if refused.reason == TAG_TIME else "field"
    return LineError.of(refused.number, line, reserved_name(kind, _text(refused.measurement)))


cdef object _samples(BodyReader* reader):
    """Return all parsed values as one ``Samples`` table."""
    cdef size_t number, count = reader.words.size()
    cdef Field* field
    key_of, field_of = _buffer(count * sizeof(int32_t)), _buffer(count * sizeof(int32_t))
    times, begins = _buffer(count * sizeof(int64_t)), _buffer(count)
    cdef vector[Field*] found = write_samples(
        reader[0],
        <int32_t*>PyBytes_AS_STRING(key_of),
        <int32_t*>PyBytes_AS_STRING(field_of),
        <int64_t*>PyBytes_AS_STRING(times),
        <bool*>PyBytes_AS_STRING(begins),
    )
    names = [_text(measurement.name) for measurement in reader.measurements]
    fields = []
    for field in found:
        members = names[field.measurement.place], _text(field.name), _TYPES[<int>field.type]
        fields.append(_new_tuple(SampledField, members))
    keys = []
    for number in range(reader.series.size()):
        keys.append(_key(reader.series[number].known))
        _let_others_run(number)
    return Samples(
        keys,
        fields,
        _frombuffer(key_of, _INT32),
        _frombuffer(field_of, _INT32),
        _frombuffer(times, _INT64),
        _frombuffer((<char*>reader.words.data())[:count * sizeof(int64_t)], _INT64),
        _texts(reader),
        None if count == reader.rows.size() else _frombuffer(begins, np.bool_),
    )


cdef tuple _tables(BodyReader* reader):
    """Return the points of each measurement. All numbers are in one buffer, and the arrays are views of it."""
    cdef Tables* layout = new Tables(reader[0], MOST_CELLS)
    cdef Table* table
    cdef size_t number
    try:
        words, valid = _buffer(layout.words * sizeof(int64_t)), _buffer(layout.words if layout.has_gaps else 0)
        indexes = _buffer(reader.rows.size() * sizeof(int32_t))
        if layout.has_gaps:
            memset(PyBytes_AS_STRING(words), 0, len(words))
            memset(PyBytes_AS_STRING(valid), 0, len(valid))
        layout.write(
            <int64_t*>PyBytes_AS_STRING(words), <int32_t*>PyBytes_AS_STRING(indexes), <bool*>PyBytes_AS_STRING(valid)
        )
        keys = [[] for _ in range(reader.measurements.size())]
        for number in range(reader.series.size()):
            (<list>keys[reader.series[number].measurement.place]).append(_key(reader.series[number].known))
            _let_others_run(number)
        points, parts = [], []
        for number in range(layout.tables.size()):
            table = &layout.tables[number]
            name, series = _text(table.measurement.name), keys[table.measurement.place]
            index = _frombuffer(indexes, _INT32, table.rows, table.first_row * sizeof(int32_t))
            times = _frombuffer(words, _INT64, table.rows, (table.first_word + table.rows) * sizeof(int64_t))
            fields = _fields(reader, table, words, valid)
            if table.is_whole:
                points.append(Points(name, series, index, times, fields))
                continue
            numbers = _frombuffer(words, _INT64, table.rows, table.first_word * sizeof(int64_t))
            parts.append(Part(numbers, index, times, fields))
            if number + 1 == layout.tables.size() or layout.tables[number + 1].measurement != table.measurement:
                points += points_of(name, series, parts)
                parts = []
        return tuple(points)
    finally:
        del layout


cdef dict _fields(BodyReader* reader, Table* table, bytes words, bytes valid):
    """Return the columns of the fields, which follow the row numbers and the timestamps."""
    cdef size_t place, first
    cdef Field* field
    cdef bool* has_value
    fields = {}
    for place in range(table.fields.size()):
        field, first = table.fields[place], table.first_word + (2 + place) * table.rows
        has_value = <bool*>PyBytes_AS_STRING(valid) + first if table.values[place] < table.rows else NULL
        mask = None if has_value == NULL else _frombuffer(valid, _BOOL, table.rows, first)
        if field.type == STRING:
            values = _strings(reader, <int64_t*>PyBytes_AS_STRING(words) + first, has_value, table.rows)
        else:
            values = _frombuffer(words, _FLOAT64 if field.type == FLOAT else _INT64, table.rows, first * sizeof(int64_t))
            if field.type == BOOLEAN:
                values = values.astype(_BOOL)
        fields[_text(field.name)] = Column(_TYPES[<int>field.type], values, mask)
    return fields


cdef object _strings(BodyReader* reader, const int64_t* numbers, const bool* has_value, size_t rows):
    """Return an Arrow array of the strings with the given indices. ``has_value`` is NULL if no row is null."""
    cdef size_t row, start
    cdef string content
    offsets, bits = _buffer((rows + 1) * sizeof(int32_t)), _buffer((rows + 7) // 8)
    cdef int32_t* ends = <int32_t*>PyBytes_AS_STRING(offsets)
    cdef unsigned char* bit = <unsigned char*>PyBytes_AS_STRING(bits)
    memset(bit, 0, len(bits))
    ends[0] = 0
    for row in range(rows):
        if has_value == NULL or has_value[row]:
            start = reader.text_ends[numbers[row] - 1] if numbers[row] else 0
            content.append(reader.texts.data() + start, reader.text_ends[numbers[row]] - start)
            bit[row >> 3] |= 1 << (row & 7)
        ends[row + 1] = content.size()
    validity = None if has_value == NULL else pa.py_buffer(bits)
    buffers = [validity, pa.py_buffer(offsets), pa.py_buffer(content.data()[:content.size()])]
    return pa.Array.from_buffers(_STRING, rows, buffers)


cdef inline int _let_others_run(size_t number) except -1:
    """Release the GIL periodically during a long loop."""
    if number % _KEYS_AT_ONCE == _KEYS_AT_ONCE - 1:
        with nogil:
            pass
    return 0


cdef inline bytes _buffer(size_t size):
    return PyBytes_FromStringAndSize(NULL, size)


cdef object _texts(BodyReader* reader):
    cdef size_t count = reader.text_ends.size()
    if not count:
        return NO_TEXTS
    offsets = np.zeros(count + 1, _INT32)
    offsets[1:] = _frombuffer((<char*>reader.text_ends.data())[:count * sizeof(int32_t)], _INT32)
    buffers = [None, pa.py_buffer(offsets), pa.py_buffer(reader.texts.data()[:reader.texts.size()])]
    return pa.Array.from_buffers(pa.string(), count, buffers)
