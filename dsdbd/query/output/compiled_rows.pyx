# cython: language_level=3
"""Python bindings for the C++ writer in ``row_writer.hpp``, which encodes result rows as JSON arrays."""

from cpython.buffer cimport PyBUF_SIMPLE, PyBuffer_Release, PyObject_GetBuffer
from cpython.bytes cimport PyBytes_FromStringAndSize
from libc.stdint cimport int32_t, int64_t, uint8_t
from libcpp.string cimport string
from libcpp.vector cimport vector

import numpy as np
import pyarrow as pa

cdef extern from "row_writer.hpp" namespace "json_rows" nogil:
    cdef enum Kind:
        FLOAT
        INTEGER
        BOOLEAN
        TEXT
        TIME
    cdef cppclass Column:
        Column()
        Kind kind
        const void* values
        const uint8_t* valid
        const int32_t* offsets
        const char* texts
        int64_t distinct
        int64_t unit_ns
    cdef cppclass Series:
        const int64_t* starts
        int64_t count
        int64_t rows
        vector[string] heads
        string tail
        char separator
    cdef cppclass Output:
        const char* data()
        size_t size()
        void reserve(size_t) except +
    void write_quoted(string&, const char*, size_t) except +
    int64_t write_rows(Output&, vector[Column]&, Series&, int64_t, int64_t, size_t) except +

cdef int64_t CELLS_WITH_GIL = 16_384
cdef object INT32 = np.dtype(np.int32), INT64 = np.dtype(np.int64)
cdef object StringArray = pa.StringArray, contiguous = np.ascontiguousarray

_KINDS = {"float": FLOAT, "integer": INTEGER, "boolean": BOOLEAN, "string": TEXT, "time": TIME}


cdef const void* address(object data) except? NULL:
    """Return a pointer to a contiguous buffer, which the caller must keep alive."""
    cdef Py_buffer view
    PyObject_GetBuffer(data, &view, PyBUF_SIMPLE)
    PyBuffer_Release(&view)
    return view.buf


cdef class RowWriter:
    """Writes the rows of a set of columns as JSON arrays.

    Each column is (kind, values, valid, offsets, texts, distinct, unit_ns), with contiguous buffers or None. ``values``
    is float64, int64 or bool. For strings it holds int32 dictionary codes, or is None if row i has string i.
    ``offsets`` and ``texts`` are the buffers of an Arrow string array with ``distinct`` entries.
    """

    cdef vector[Column] columns
    cdef list held

    def __cinit__(self, list columns):
        cdef Column column
        self.held = []
        for kind, values, valid, offsets, texts, distinct, unit_ns in columns:
            column = Column()
            column.kind = _KINDS[kind]
            column.values = self.address(values)
            column.valid = <const uint8_t*> self.address(valid)
            column.offsets = <const int32_t*> self.address(offsets)
            column.texts = <const char*> self.address(texts)
            column.distinct = distinct
            column.unit_ns = unit_ns
            self.columns.push_back(column)

    cdef const void* address(self, object data) except? NULL:
        """Return a pointer to the buffer of ``data``, which is kept alive for the lifetime of this writer."""
        if data is None:
            return NULL
        self.held.append(data)
        return address(data)

    def write(
        self, starts, list heads, bytes tail, int64_t start, int64_t stop, int64_t size, size_t most_bytes,
        bytes separator=b",",
    ):
        cdef Output out
        cdef Series series
        cdef int64_t row
        series.starts, series.count, series.rows, series.tail = <const int64_t*> self.address(starts), len(starts), size, tail
        series.heads = heads
        series.separator = separator[0]
        out.reserve(24 * self.columns.size() * (stop - start))
        # Releasing the GIL can delay a small result for longer than writing it takes.
        if (stop - start) * <int64_t> self.columns.size() > CELLS_WITH_GIL:
            with nogil:
                row = write_rows(out, self.columns, series, start, stop, most_bytes)
        else:
            row = write_rows(out, self.columns, series, start, stop, most_bytes)
        return PyBytes_FromStringAndSize(out.data(), out.size()), row


cdef quote(string& out, str text):
    cdef bytes encoded = text.encode()
    write_quoted(out, encoded, len(encoded))


cdef add_strings(vector[string]& heads, string& before, object strings, object all_codes, object chosen):
    """Append ``before`` and a quoted entry of an Arrow string array to each head."""
    cdef Py_buffer offsets, letters
    cdef int64_t code, first = strings.offset, count = len(strings)
    cdef const int32_t* bounds
    cdef size_t at
    all_codes = contiguous(all_codes, INT32)
    cdef int64_t group_count = len(all_codes)
    cdef const int32_t* codes = <const int32_t*> address(all_codes)
    cdef const int32_t* groups = <const int32_t*> address(chosen)
    buffers = strings.buffers()
    PyObject_GetBuffer(buffers[1], &offsets, PyBUF_SIMPLE)
    PyBuffer_Release(&offsets)
    PyObject_GetBuffer(buffers[2] or b"", &letters, PyBUF_SIMPLE)
    PyBuffer_Release(&letters)
    for at in range(heads.size()):
        code = codes[groups[at]] if 0 <= groups[at] < group_count else -1
        if not 0 <= code < count:
            raise IndexError("a group refers to a missing string")
        bounds = <const int32_t*> offsets.buf + first + code
        heads[at].append(before)
        write_quoted(heads[at], <const char*> letters.buf + bounds[0], bounds[1] - bounds[0])


def series_heads(object block, int64_t first, int64_t last):
    cdef string text = b'{"name":'
    cdef size_t at
    groups, chosen = block.groups, contiguous(block.group[first:last], INT32)
    for strings in (groups.names, *groups.texts):
        if type(strings) is not StringArray:
            return None
    cdef vector[string] heads = vector[string](len(chosen))
    add_strings(heads, text, groups.names, groups.name_codes, chosen)
    text = b',"tags":{'
    for key, place in sorted({key: place for place, key in enumerate(block.dimensions)}.items()):
        quote(text, key)
        text.push_back(b":")
        add_strings(heads, text, groups.texts[place], groups.codes[place], chosen)
        text = b","
    text = b',"columns":['
    if block.dimensions:
        text = b'},"columns":['
    for at, name in enumerate(block.columns):
        if at:
            text.push_back(b",")
        quote(text, name)
    text.append(b'],"values":[')
    for at in range(heads.size()):
        heads[at].append(text)
    return heads


def write_numbers(object block, int64_t unit_ns, int64_t max_rows, size_t most_bytes):
    size, columns = len(block.data[0].values), []
    if not 0 < size <= max_rows or block.timezone or block.time_column != 0:
        return None
    for column in block.data:
        kind = column.type._value_ if columns else "time"
        if kind == "string":
            return None
        valid = None if column.valid is None or not columns else contiguous(column.valid)
        columns.append((kind, contiguous(column.values), valid, None, None, 0, unit_ns))
    heads = series_heads(block, 0, len(block.starts))
    if heads is None:
        return None
    text, row = RowWriter(columns).write(contiguous(block.starts, INT64), heads, b"]}", 0, size, size, most_bytes)
    return text if row == size else None
