# cython: language_level=3
"""Python bindings for ``footer.hpp`` and ``pages.hpp``."""

from cpython.buffer cimport PyBUF_READ, PyBUF_SIMPLE, PyBuffer_Release, PyObject_GetBuffer
from cpython.bytes cimport PyBytes_FromStringAndSize
from cpython.memoryview cimport PyMemoryView_FromMemory
from libc.stdint cimport int64_t, uint8_t, uint64_t
from libcpp.string cimport string
from libcpp.vector cimport vector

import numpy as np

cdef extern from "footer.hpp" namespace "dsdb_parquet" nogil:
    cdef cppclass Leaf:
        string name
        int64_t type, repetition
    cdef cppclass Footer:
        vector[Leaf] columns
        vector[int64_t] rows, chunks
        string value
        bint parse(const uint8_t*, int64_t, string) except +

cdef extern from "pages.hpp" namespace "dsdb_parquet" nogil:
    cdef cppclass Pages:
        int64_t frames_size, decompressed_size, rows
        uint8_t* frames "frames.get"()
        bint read(const char*, uint64_t, int64_t, const int64_t*, int64_t) except +
        bint decode(const uint8_t*, int, uint64_t, void*, uint8_t*) except +

cdef int64_t VALUES_WITH_GIL = 60_000
"""Reacquiring the GIL can take longer than decoding this many values."""
cdef object empty = np.empty, BOOL = np.dtype(np.bool_)


cdef uint8_t* address(object array, int64_t size_bytes) except NULL:
    """Return the data pointer of an array of exactly ``size_bytes`` bytes, which the caller must keep alive."""
    cdef Py_buffer view
    PyObject_GetBuffer(array, &view, PyBUF_SIMPLE)
    PyBuffer_Release(&view)
    if view.len != size_bytes or not size_bytes:
        raise ValueError(f"an array has {view.len} bytes instead of {size_bytes}")
    return <uint8_t*> view.buf


def parse_footer(bytes data, bytes key):
    """Return the value of a metadata key, the columns, the rows by group and the bytes of the chunks, or None."""
    cdef Footer footer
    if not footer.parse(data, len(data), key):
        return None
    columns = [(one.name, one.type, one.repetition == 1) for one in footer.columns]
    chunks = PyBytes_FromStringAndSize(<char*> footer.chunks.data(), 8 * footer.chunks.size())
    return footer.value, columns, footer.rows, chunks


def read_column(bytes path, uint64_t inode, int64_t size, chunks, decompress, dtype, uint64_t factor, bint nullable):
    """Return the values and the validity mask of the chunks, given as rows of offset, size and row count, or None."""
    cdef Pages pages
    cdef int64_t count = len(chunks)
    cdef const int64_t* places = <int64_t*> address(chunks, 24 * count)
    cdef const char* name = path
    cdef int width = 8 if dtype.itemsize == 8 else 4
    cdef bint is_intact
    with nogil:
        is_intact = pages.read(name, inode, size, places, count)
    if not is_intact or not pages.decompressed_size:
        return None
    frames = PyMemoryView_FromMemory(<char*> pages.frames(), pages.frames_size, PyBUF_READ)
    decompressed = decompress(frames, pages.decompressed_size)
    values, valid = empty(pages.rows, dtype), empty(pages.rows, BOOL) if nullable else None
    cdef const uint8_t* data = address(decompressed, pages.decompressed_size)
    cdef uint8_t* out = address(values, width * pages.rows)
    cdef uint8_t* mask = address(valid, pages.rows) if nullable else NULL
    if pages.rows <= VALUES_WITH_GIL:
        is_intact = pages.decode(data, width, factor, out, mask)
    else:
        with nogil:
            is_intact = pages.decode(data, width, factor, out, mask)
    return (values, valid) if is_intact else None
