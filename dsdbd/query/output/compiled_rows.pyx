# cython: language_level=3
"""Python bindings for the C++ writer in ``row_writer.hpp``, which encodes result rows as JSON arrays."""

from cpython.buffer cimport PyBUF_SIMPLE, PyBuffer_Release, PyObject_GetBuffer
from cpython.bytes cimport PyBytes_FromStringAndSize
from libc.stdint cimport int32_t, int64_t, uint8_t
from libcpp.string cimport string
from libcpp.vector cimport vector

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
    int64_t write_rows(string&, vector[Column]&, Series&, int64_t, int64_t, size_t) except +

cdef int64_t CELLS_WITH_GIL = 4_096

_KINDS = {"float": FLOAT, "integer": INTEGER, "boolean": BOOLEAN, "string": TEXT, "time": TIME}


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
        cdef Py_buffer view
        if data is None:
            return NULL
        PyObject_GetBuffer(data, &view, PyBUF_SIMPLE)
        cdef const void* found = view.buf
        # The buffer does not move, and this writer holds a reference to it.
        PyBuffer_Release(&view)
        self.held.append(data)
        return found

    def write(
        self, starts, list heads, bytes tail, int64_t start, int64_t stop, int64_t size, size_t most_bytes,
        bytes separator=b",",
    ):
        cdef string out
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
