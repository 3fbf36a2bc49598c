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
        int64_t decompressed_size, rows
        bint read(const char*, uint64_t, int64_t, const int64_t*, int64_t, vector[uint8_t]&) except +
        bint decode(const uint8_t*, int, uint64_t, void*, uint8_t*) except +

cdef struct Job:
    const int64_t* chunks
    int64_t count
    int width
    uint64_t factor
    uint8_t* values
    uint8_t* valid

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


def read_columns(bytes path, uint64_t inode, int64_t size, list columns, decompress):
    """Return the values and the validity mask of each column, or None.

    A column is its chunks as rows of offset, size and row count, its dtype, its factor, and whether it is nullable. All
    columns take each step together, because reacquiring the GIL can take longer than a step.
    """
    cdef vector[Pages] pages = vector[Pages](len(columns))
    cdef vector[Job] jobs
    cdef vector[uint8_t] frames
    cdef const char* name = path
    cdef int64_t total = 0, values = 0
    cdef size_t at
    cdef bint is_intact = True
    for chunks, dtype, factor, _ in columns:
        width = 8 if dtype.itemsize == 8 else 4
        jobs.push_back(Job(<int64_t*> address(chunks, 24 * len(chunks)), len(chunks), width, factor, NULL, NULL))
    with nogil:
        for at in range(jobs.size()):
            is_intact = is_intact and pages[at].read(name, inode, size, jobs[at].chunks, jobs[at].count, frames)
            total, values = total + pages[at].decompressed_size, values + pages[at].rows
    if not is_intact or not total:
        return None
    decompressed = decompress(PyMemoryView_FromMemory(<char*> frames.data(), frames.size(), PyBUF_READ), total)
    cdef const uint8_t* data = address(decompressed, total)
    found = []
    for at, (_, dtype, _, nullable) in enumerate(columns):
        array, valid = empty(pages[at].rows, dtype), empty(pages[at].rows, BOOL) if nullable else None
        jobs[at].values = address(array, jobs[at].width * pages[at].rows)
        jobs[at].valid = address(valid, pages[at].rows) if nullable else NULL
        found.append((array, valid))
    if values <= VALUES_WITH_GIL:
        is_intact = decode(pages, jobs, data)
    else:
        with nogil:
            is_intact = decode(pages, jobs, data)
    return found if is_intact else None


cdef bint decode(vector[Pages]& pages, vector[Job]& jobs, const uint8_t* data) except -1 nogil:
    cdef size_t at
    for at in range(jobs.size()):
        if not pages[at].decode(data, jobs[at].width, jobs[at].factor, jobs[at].values, jobs[at].valid):
            return False
        data += pages[at].decompressed_size
    return True
