# cython: language_level=3, boundscheck=False, wraparound=False
"""Remembers what the write path has derived from a ``SampledField``, by the identity of the object.

A remote write has almost as many fields as samples, and the parser returns the same objects for every request. Hashing
and comparing their names would miss the CPU caches several times per field, whereas a lookup by address reads one slot.

A slot owns its field, which is immutable, so the address cannot be reused. The GIL protects the table: a pointer to a
slot must not be kept across a call into Python.
"""

from cpython.list cimport PyList_GET_ITEM
from cpython.ref cimport Py_XDECREF, Py_XINCREF, PyObject
from cpython.unicode cimport PyUnicode_AsUTF8AndSize
from libc.stdint cimport int64_t, uint8_t, uint64_t
from libc.string cimport memcpy
from libcpp.string cimport string

import numpy as np

from dsdbd.model.field_type import TYPES

cdef extern from *:
    void prefetch "__builtin_prefetch"(const void*) noexcept nogil
    Py_ssize_t reference_count "Py_REFCNT"(PyObject*) noexcept

cdef enum:
    _SLOT_BITS = 14
    _WAYS = 4  # the number of adjacent slots that can hold a field
    _AHEAD = 8  # the distance of the field whose slot is prefetched
    _ENCODED_BYTES = 95  # longer names are not remembered, which bounds the memory that the table keeps alive

cdef struct _Slot:
    PyObject* field  # an owned reference, or NULL
    int64_t schema  # the last schema that accepted the field, or 0
    int64_t registry  # the registry to which ``number`` belongs, or 0
    int64_t number
    uint8_t size
    char[_ENCODED_BYTES] encoded

cdef _Slot[(1 << _SLOT_BITS) + _WAYS] _slots
cdef size_t _evictions = 0
cdef object _last_schema = None
cdef int64_t _schemas = 0
cdef object _INT64 = np.dtype(np.int64)
cdef tuple _TYPES = tuple(TYPES)


def encode_fields(fields):
    """Return the MessagePack array of each field's measurement, key and index in ``TYPES``."""
    cdef list listed = _listed(fields)
    cdef string encoded
    cdef Py_ssize_t at, count = len(listed)
    cdef _Slot* slot
    if count < 16:
        _append_header(encoded, 0x90 | count, 0, 0)
    else:
        _append_header(encoded, 0xDC if count < 1 << 16 else 0xDD, count, 2 if count < 1 << 16 else 4)
    for at in range(count):
        slot = _find(listed, at)
        if slot == NULL:
            _append_field(encoded, listed[at])
        else:
            encoded.append(slot.encoded, slot.size)
    return encoded.data()[:encoded.size()]


def remembered_numbers(fields, int64_t registry, numbers_of):
    """Return ``numbers_of(fields)``, calling it only for the fields whose number is not remembered.

    ``registry`` is a positive number that identifies ``numbers_of``, whose result for a field must never change.
    """
    cdef list listed = _listed(fields), unknown = []
    result = np.empty(len(listed), _INT64)
    cdef int64_t[::1] numbers = result
    cdef Py_ssize_t at, place = 0
    cdef _Slot* slot
    for at in range(len(listed)):
        slot = _find(listed, at)
        if slot != NULL and slot.registry == registry:
            numbers[at] = slot.number
        else:
            numbers[at] = -1
            unknown.append(listed[at])
    if not unknown:
        return result
    cdef const int64_t[:] found = numbers_of(unknown)
    if found.shape[0] != len(unknown):
        raise ValueError("a field has no number")
    for at in range(len(listed)):
        if numbers[at] < 0:
            numbers[at] = found[place]
            place += 1
            slot = _remember(listed, at)
            if slot != NULL:
                slot.registry, slot.number = registry, numbers[at]
    return result


def all_accepted(fields, schema not None, accepts):
    """Return ``accepts(fields, schema)``, omitting the fields that the immutable ``schema`` has already accepted."""
    global _last_schema, _schemas
    cdef list listed = _listed(fields), unknown = []
    cdef Py_ssize_t at
    cdef _Slot* slot
    _schemas += schema is not _last_schema
    cdef int64_t number = _schemas
    _last_schema = schema
    for at in range(len(listed)):
        slot = _find(listed, at)
        if slot == NULL or slot.schema != number:
            unknown.append(listed[at])
    if unknown and not accepts(unknown, schema):
        return False
    for at in range(len(unknown)):
        slot = _find(unknown, at)
        if slot != NULL:
            slot.schema = number
    return True


cdef inline list _listed(fields):
    return fields if type(fields) is list else list(fields)


cdef inline _Slot* _first_slot(PyObject* field) noexcept:
    return &_slots[(<uint64_t><size_t>field >> 4) * 0x9E3779B97F4A7C15ULL >> (64 - _SLOT_BITS)]


cdef inline _Slot* _find(list fields, Py_ssize_t at) noexcept:
    """Return the slot of ``fields[at]``, or NULL."""
    if at + _AHEAD < len(fields):
        prefetch(_first_slot(PyList_GET_ITEM(fields, at + _AHEAD)))
    cdef PyObject* field = PyList_GET_ITEM(fields, at)
    cdef _Slot* slot = _first_slot(field)
    cdef int way
    for way in range(_WAYS):
        if slot[way].field == field:
            return slot + way
        if slot[way].field == NULL:
            break
    return NULL


cdef _Slot* _remember(list fields, Py_ssize_t at) except? NULL:
    """Return the slot of ``fields[at]``, adding it if necessary, or NULL if the field is not worth remembering."""
    global _evictions
    cdef _Slot* slot = _find(fields, at)
    cdef PyObject* field = PyList_GET_ITEM(fields, at)
    # A field that only the write and the list of unknown fields refer to will not be seen again.
    if slot != NULL or reference_count(field) <= 2:
        return slot
    cdef string encoded
    _append_field(encoded, <object>field)
    if encoded.size() > _ENCODED_BYTES:
        return NULL
    cdef int way = 0
    slot = _first_slot(field)
    while way < _WAYS and slot[way].field != NULL:
        way += 1
    _evictions += way == _WAYS
    slot += <int>(_evictions % _WAYS) if way == _WAYS else way
    Py_XINCREF(field)
    Py_XDECREF(slot.field)
    slot.field, slot.schema, slot.registry, slot.size = field, 0, 0, encoded.size()
    memcpy(slot.encoded, encoded.data(), encoded.size())
    return slot


cdef int _append_field(string& encoded, field) except -1:
    if not isinstance(field, tuple) or len(<tuple>field) != 3:
        raise TypeError("a field must have a measurement, a key and a type")
    cdef Py_ssize_t at, size
    cdef const char* text
    _append_header(encoded, 0x93, 0, 0)
    for at in range(2):
        text = PyUnicode_AsUTF8AndSize((<tuple>field)[at], &size)
        if size < 32:
            _append_header(encoded, 0xA0 | size, 0, 0)
        elif size < 1 << 8:
            _append_header(encoded, 0xD9, size, 1)
        else:
            _append_header(encoded, 0xDA if size < 1 << 16 else 0xDB, size, 2 if size < 1 << 16 else 4)
        encoded.append(text, size)
    for at in range(len(_TYPES)):
        if _TYPES[at] is (<tuple>field)[2]:
            return _append_header(encoded, at, 0, 0)
    raise TypeError("the type of a field must be a FieldType")


cdef inline int _append_header(string& encoded, uint8_t code, uint64_t size, int size_bytes) except -1:
    """Append a MessagePack type code, followed by a big-endian size."""
    encoded.push_back(<char>code)
    while size_bytes:
        size_bytes -= 1
        encoded.push_back(<char>(size >> 8 * size_bytes))
    return 0
