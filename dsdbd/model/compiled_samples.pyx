# cython: language_level=3, boundscheck=False, wraparound=False
"""The compiled versions of the loops over the samples, series and fields of a write.

They avoid NumPy's fixed overhead for small writes, and never release the GIL, which is slow to reacquire.
"""

from cpython.bytes cimport PyBytes_AS_STRING, PyBytes_FromStringAndSize
from cpython.list cimport PyList_GET_ITEM
from cpython.ref cimport Py_INCREF, Py_XDECREF, PyObject
from cpython.unicode cimport PyUnicode_AsUTF8AndSize
from libc.stdint cimport int32_t, int64_t, uint8_t, uint32_t, uint64_t
from libcpp.algorithm cimport is_sorted, sort
from libcpp.string_view cimport string_view
from libcpp.vector cimport vector

import zlib

import numpy as np
import pyarrow as pa

from dsdbd.model.compiled_fields import all_accepted
from dsdbd.model.field_type import FieldType, has_changed_types
from dsdbd.model.samples import SampledField, Samples, join_texts
from dsdbd.model.words import NO_TEXTS, words_of

cdef extern from *:
    void prefetch "__builtin_prefetch"(const void*) noexcept nogil
    bint is_bytes "PyBytes_CheckExact"(PyObject*) noexcept
    Py_hash_t python_hash "PyObject_Hash"(PyObject*) except -1

cdef object _frombuffer = np.frombuffer
cdef object _INT64 = np.dtype(np.int64), _INT32 = np.dtype(np.int32), _BOOL = np.dtype(np.bool_)


def divide_samples(samples, const int64_t[:] part_of not None):
    """Return (partition number, samples) pairs. ``part_of`` holds a small, non-negative number for each sample."""
    cdef const int32_t[:] key_of = samples.key_of, field_of = samples.field_of
    cdef const int64_t[:] times = samples.time_ns, words = samples.words
    cdef const uint8_t[:] begins = None if samples.begins is None else samples.begins.view(np.uint8)
    cdef Py_ssize_t at, part, count = part_of.shape[0]
    cdef list keys = list(samples.keys), fields = list(samples.fields)
    if not count == key_of.shape[0] == field_of.shape[0] == times.shape[0] == words.shape[0] or (
        begins is not None and begins.shape[0] != count
    ):
        raise ValueError("the columns have different lengths")
    cdef vector[vector[int32_t]] members
    for at in range(count):
        if part_of[at] < 0 or not 0 <= key_of[at] < len(keys) or not 0 <= field_of[at] < len(fields):
            raise ValueError("a sample has no part, key or field")
        if part_of[at] >= <int64_t>members.size():
            members.resize(part_of[at] + 1)
        members[part_of[at]].push_back(at)
    cdef vector[int32_t] key_scratch = vector[int32_t](len(keys), -1), field_scratch = vector[int32_t](len(fields), -1)
    cdef vector[uint8_t] is_text = [field.type is FieldType.STRING for field in fields] if len(samples.texts) else []
    parts = []
    for part in range(<Py_ssize_t>members.size()):
        if members[part].empty():
            continue
        own_keys, own_key_of = _renumbered(keys, key_of, members[part], key_scratch)
        own_fields, own_field_of = _renumbered(fields, field_of, members[part], field_scratch)
        own_words, texts = _take(words, members[part]), NO_TEXTS
        if is_text.size():
            texts = _own_texts(samples.texts, <int64_t*>PyBytes_AS_STRING(own_words), field_of, members[part], is_text)
        own = Samples(
            own_keys,
            own_fields,
            own_key_of,
            own_field_of,
            _frombuffer(_take(times, members[part]), _INT64),
            _frombuffer(own_words, _INT64),
            texts,
            None if begins is None else _frombuffer(_take_flags(begins, members[part]), _BOOL),
        )
        parts.append((part, own))
    return parts


cdef tuple _renumbered(list items, const int32_t[:] index_of, vector[int32_t]& members, vector[int32_t]& scratch):
    """Return the items that the samples in ``members`` use, in order, and each sample's index into that list.

    Every entry of ``scratch`` is -1, both before and after the call.
    """
    cdef vector[int32_t] used
    cdef int32_t index
    cdef size_t at
    for at in range(members.size()):
        index = index_of[members[at]]
        if scratch[index] < 0:
            scratch[index] = 0
            used.push_back(index)
    if not is_sorted(used.begin(), used.end()):
        sort(used.begin(), used.end())
    for at in range(used.size()):
        scratch[used[at]] = at
    result = PyBytes_FromStringAndSize(NULL, members.size() * sizeof(int32_t))
    cdef int32_t* own = <int32_t*>PyBytes_AS_STRING(result)
    for at in range(members.size()):
        own[at] = scratch[index_of[members[at]]]
    for index in used:
        scratch[index] = -1
    return [items[index] for index in used], _frombuffer(result, _INT32)


cdef bytes _take(const int64_t[:] values, vector[int32_t]& members):
    result = PyBytes_FromStringAndSize(NULL, members.size() * sizeof(int64_t))
    cdef int64_t* own = <int64_t*>PyBytes_AS_STRING(result)
    cdef size_t at
    for at in range(members.size()):
        own[at] = values[members[at]]
    return result


cdef bytes _take_flags(const uint8_t[:] values, vector[int32_t]& members):
    result = PyBytes_FromStringAndSize(NULL, members.size())
    cdef char* own = PyBytes_AS_STRING(result)
    cdef size_t at
    for at in range(members.size()):
        own[at] = values[members[at]]
    return result


cdef object _own_texts(
    texts, int64_t* words, const int32_t[:] field_of, vector[int32_t]& members, vector[uint8_t]& is_text
):
    """Return the strings that the given samples use, and replace their ``words`` with indices into the result."""
    cdef list used = []
    cdef size_t at
    for at in range(members.size()):
        if is_text[field_of[members[at]]]:
            used.append(words[at])
            words[at] = len(used) - 1
    return texts.take(pa.array(used, pa.int64())) if used else NO_TEXTS


def samples_of_tables(tables):
    """Return ``Samples.of_tables(tables)`` for a sequence of tables."""
    cdef Py_ssize_t row, first, at = 0, count = sum([len(table) * len(table.fields) for table in tables])
    key_of, field_of = np.empty(count, _INT32), np.empty(count, _INT32)
    time_ns, words, begins = np.empty(count, _INT64), np.empty(count, _INT64), np.empty(count, _BOOL)
    cdef int32_t[::1] all_keys = key_of, all_fields = field_of
    cdef int64_t[::1] all_times = time_ns, all_words = words
    cdef uint8_t[::1] all_begins = begins.view(np.uint8)
    cdef const int32_t[:] own_keys
    cdef const int64_t[:] own_times
    cdef vector[_Column] columns
    cdef _Column column
    cdef int32_t first_key
    cdef list keys = [], texts = [], arrays = []
    cdef dict fields = {}
    for table in tables:
        own_keys, own_times, first_key = table.series_index.astype(_INT32, copy=False), table.time_ns, len(keys)
        if own_keys.shape[0] != own_times.shape[0]:
            raise ValueError("the columns have different lengths")
        columns.clear()
        for key, values in table.fields.items():
            column = _column_of(values, own_times.shape[0], texts, arrays)
            column.field = fields.setdefault(SampledField(table.measurement, key, values.type), len(fields))
            columns.push_back(column)
        for row in range(own_times.shape[0]):
            first = at
            for column in columns:
                if column.valid == NULL or column.valid[row]:
                    all_keys[at], all_fields[at] = first_key + own_keys[row], column.field
                    all_times[at], all_words[at], all_begins[at] = own_times[row], column.words[row], at == first
                    at += 1
        keys.extend(table.series)
    strings = pa.concat_arrays([own for own, _ in texts]) if texts else NO_TEXTS
    return Samples(keys, list(fields), key_of[:at], field_of[:at], time_ns[:at], words[:at], strings, begins[:at])


cdef struct _Column:
    const int64_t* words
    const uint8_t* valid  # NULL if every row has a value
    int32_t field


cdef _Column _column_of(column, Py_ssize_t rows, list texts, list arrays) except *:
    """Return pointers to a column's words, whose memory ``arrays`` keeps alive.

    The strings of a string column are appended to ``texts``, together with the number of strings so far.
    """
    if column.type is FieldType.STRING:
        present = np.arange(rows) if column.valid is None else np.flatnonzero(column.valid)
        indices, own = words_of(column.take(present))
        before = texts[len(texts) - 1][1] if texts else 0
        texts.append((own, before + len(own)))
        found = np.zeros(rows, _INT64)
        found[present] = indices + before
    else:
        found = np.ascontiguousarray(words_of(column)[0])
    mask = None if column.valid is None else np.ascontiguousarray(column.valid).view(np.uint8)
    arrays.append((found, mask))
    cdef const int64_t[::1] words = found
    cdef const uint8_t[::1] valid = mask
    if words.shape[0] != rows or (mask is not None and valid.shape[0] != rows):
        raise ValueError("the columns have different lengths")
    cdef _Column result
    result.words, result.valid, result.field = &words[0], <const uint8_t*>NULL, 0
    if mask is not None:
        result.valid = &valid[0]
    return result


def concat_samples(parts):
    """Concatenate one or more tables in the given order."""
    cdef Py_ssize_t at, start = 0, count = sum([len(part.words) for part in parts])
    cdef bint has_begins = any([part.begins is not None for part in parts])
    key_of, field_of = np.empty(count, _INT32), np.empty(count, _INT32)
    time_ns, words, begins = np.empty(count, _INT64), np.empty(count, _INT64), np.empty(count, _BOOL)
    cdef int32_t[::1] all_keys = key_of, all_fields = field_of
    cdef int64_t[::1] all_times = time_ns, all_words = words
    cdef uint8_t[::1] all_begins = begins.view(np.uint8)
    cdef const int32_t[:] own_keys, own_fields
    cdef const int64_t[:] own_times, own_words
    cdef const uint8_t[:] own_begins
    cdef list keys = [], fields = []
    cdef size_t field_count = sum([len(part.fields) for part in parts])
    cdef vector[int32_t] places, slots = vector[int32_t](2 << (<object>field_count).bit_length(), -1)
    for part in parts:
        own_keys, own_fields, own_times, own_words = part.key_of, part.field_of, part.time_ns, part.words
        own_begins = None if part.begins is None else part.begins.view(np.uint8)
        count = own_words.shape[0]
        if not count == own_keys.shape[0] == own_fields.shape[0] == own_times.shape[0] or (
            own_begins is not None and own_begins.shape[0] != count
        ):
            raise ValueError("the columns have different lengths")
        places.clear()
        for field in part.fields:
            places.push_back(_place_of(field, fields, slots))
        for at in range(count):
            if <size_t>own_fields[at] >= places.size():
                raise ValueError("a sample has no field")
            all_keys[start + at], all_fields[start + at] = own_keys[at] + len(keys), places[own_fields[at]]
            all_times[start + at], all_words[start + at] = own_times[at], own_words[at]
            all_begins[start + at] = own_begins is None or own_begins[at]
        keys.extend(part.keys)
        start += count
    return Samples(keys, fields, key_of, field_of, time_ns, words, join_texts(parts, words), begins if has_begins else None)


cdef int32_t _place_of(field, list fields, vector[int32_t]& slots) except -1:
    """Return the index of a field in ``fields``, appending it if necessary.

    ``slots`` is a hash table of these indices, whose size is a power of two. Unlike a dictionary, it never grows and
    needs no integer objects.
    """
    if not isinstance(field, tuple) or len(<tuple>field) != 3:
        raise TypeError("a field must have a measurement, a key and a type")
    cdef size_t mask = slots.size() - 1
    cdef size_t at = (<size_t>hash((<tuple>field)[0]) + 2 * <size_t>hash((<tuple>field)[1])) & mask
    while slots[at] >= 0:
        other = fields[slots[at]]
        if other is field or (hash((<tuple>other)[0]) == hash((<tuple>field)[0]) and other == field):
            return slots[at]
        at = (at + 1) & mask
    slots[at] = len(fields)
    fields.append(field)
    return slots[at]


def pack_columns(samples, const int64_t[:] fields not None, const int64_t[:] series not None):
    """Return the column ID of each sample as int64[n], given the IDs of ``samples.fields`` and ``samples.keys``."""
    cdef const int32_t[:] key_of = samples.key_of, field_of = samples.field_of
    cdef Py_ssize_t at
    if key_of.shape[0] != field_of.shape[0]:
        raise ValueError("the columns have different lengths")
    result = np.empty(key_of.shape[0], _INT64)
    cdef int64_t[::1] columns = result
    for at in range(key_of.shape[0]):
        if not 0 <= key_of[at] < series.shape[0] or not 0 <= field_of[at] < fields.shape[0]:
            raise ValueError("a sample has no key or field")
        columns[at] = fields[field_of[at]] << 32 | series[key_of[at]]
    return result


def uses_all_indices(const int32_t[:] indices not None, size_t count):
    """Return True if the distinct indices are exactly those from 0 to ``count - 1``."""
    cdef vector[uint8_t] is_unused = vector[uint8_t](count, 1)
    cdef Py_ssize_t at
    for at in range(indices.shape[0]):
        if <size_t>indices[at] >= is_unused.size():
            return False
        count -= is_unused[indices[at]]
        is_unused[indices[at]] = 0
    return count == 0


def positions_by_tag(keys, bytes marker not None, hash_of_value, hash_of_key, uint64_t count):
    """Return ``hash_of_key(key) % count`` for each series key, as int64[n].

    If a key has no escapes and contains ``marker``, such as ``,host=``, ``hash_of_value`` is tried first with the tag
    value that follows. It may return None. There are far fewer values than keys, so its cache remains small.
    """
    cdef list listed = keys if type(keys) is list else list(keys)
    result = PyBytes_FromStringAndSize(NULL, len(listed) * sizeof(int64_t))
    cdef int64_t* positions = <int64_t*>PyBytes_AS_STRING(result)
    cdef string_view text, previous, wanted = string_view(PyBytes_AS_STRING(marker), len(marker))
    cdef size_t start
    cdef Py_ssize_t at
    cdef bytes key
    known = None
    for at in range(len(listed)):
        key, found = listed[at], None
        text = string_view(<const char*>key, len(key))
        start = text.find(wanted)
        if start < text.size() and text.find(<char>b"\\") >= text.size():
            text = text.substr(start + wanted.size(), text.size())
            text = text.substr(0, text.find(<char>b","))
            if text.compare(previous) != 0:
                previous, known = text, hash_of_value(PyBytes_FromStringAndSize(text.data(), text.size()))
            found = known
        positions[at] = <uint64_t>(hash_of_key(key) if found is None else found) % count
    return _frombuffer(result, _INT64)


def match_schema(fields, tuple buckets not None):
    """Return True if all fields have their registered types, and no field of their measurements has changed its type.

    ``buckets`` belongs to the ``PersistentMap`` that holds the field types of each measurement.
    """
    return all_accepted(fields, buckets, _match_schema)


def _match_schema(fields, tuple buckets):
    cdef dict schemas = {}
    cdef tuple field
    cdef list keys = []
    for item in fields:
        if not isinstance(item, tuple) or len(<tuple>item) != 3:
            raise TypeError("a field must have a measurement, a key and a type")
        if not buckets:
            return False
        field = <tuple>item
        known = (<dict?>buckets[_crc32(field[0]) & (len(buckets) - 1)]).get(field[0])
        if known is None or known.get(field[1]) is not field[2]:
            return False
        if len(known) == 1:
            keys.append(field[1])
        else:
            schemas[field[0]] = known  # a measurement can have thousands of fields, so they are listed only once
    for known in schemas.values():
        keys.extend(known)
    return not has_changed_types(keys)


cdef uint32_t[256] _CRC_TABLE = [zlib.crc32(bytes([byte]), 0xFFFFFFFF) ^ 0xFFFFFFFF for byte in range(256)]


cdef int64_t _crc32(str text) except -1:
    """Return ``zlib.crc32(text.encode())``."""
    cdef Py_ssize_t at, size
    cdef const uint8_t* data = <const uint8_t*>PyUnicode_AsUTF8AndSize(text, &size)
    cdef uint32_t crc = 0xFFFFFFFFU
    for at in range(size):
        crc = _CRC_TABLE[(crc ^ data[at]) & 0xFF] ^ (crc >> 8)
    return crc ^ 0xFFFFFFFFU


cdef struct _Slot:
    PyObject* key  # an owned reference, or NULL in a free slot
    uint32_t hash
    uint32_t number

cdef enum:
    _BLOCK = 32  # the number of keys whose memory is prefetched together
    _FIRST_SLOTS = 16


cdef class CompiledKeyNumbers:
    """A hash table that maps series keys to IDs below 2**32. The GIL makes each lookup and insertion atomic.

    Successive writes have different series, so nearly every lookup misses the CPU caches. Unlike a dictionary, this
    table waits for the memory of many lookups at the same time.
    """

    cdef vector[_Slot] slots
    cdef size_t count

    def __cinit__(self):
        self.slots.resize(_FIRST_SLOTS)

    def __dealloc__(self):
        self._release()

    def __len__(self):
        return self.count

    def clear(self):
        """Remove all keys."""
        cdef vector[_Slot] empty = vector[_Slot](_FIRST_SLOTS)
        self._release()
        self.slots.swap(empty)
        self.count = 0

    def update(self, pairs):
        """Set the IDs of several keys, given as (key, ID) pairs."""
        cdef bytes key
        cdef uint32_t number, code
        cdef _Slot* slot
        for key, number in pairs:
            if 2 * self.count >= self.slots.size():
                self._grow()
            code = _hash_of(<PyObject*>key)
            slot = self._slot_of(<PyObject*>key, code)
            if slot.key == NULL:
                Py_INCREF(key)
                slot.key, slot.hash = <PyObject*>key, code
                self.count += 1
            slot.number = number

    def find(self, keys):
        """Return the ID of each key as int64[n], and the number of unknown keys, whose ID is -1."""
        # The loops borrow the keys, because changing a reference count would move the key between the cores' caches.
        cdef list wanted = keys if type(keys) is list else list(keys)
        cdef Py_ssize_t start = 0, stop, at, unknown = 0, count = len(wanted)
        result = np.empty(count, _INT64)
        cdef int64_t[::1] numbers = result
        cdef uint32_t[_BLOCK] codes
        cdef size_t mask = self.slots.size() - 1
        cdef _Slot* slot
        while start < count:
            stop = min(start + _BLOCK, count)
            for at in range(stop, min(stop + _BLOCK, count)):
                prefetch(PyList_GET_ITEM(wanted, at))
            for at in range(start, stop):
                codes[at - start] = _hash_of(PyList_GET_ITEM(wanted, at))
                prefetch(&self.slots[codes[at - start] & mask])
            for at in range(start, stop):
                prefetch(self.slots[codes[at - start] & mask].key)
            for at in range(start, stop):
                slot = self._slot_of(PyList_GET_ITEM(wanted, at), codes[at - start])
                numbers[at] = -1 if slot.key == NULL else <int64_t>slot.number
                unknown += slot.key == NULL
            start = stop
        return result, unknown

    cdef _Slot* _slot_of(self, PyObject* key, uint32_t code) except NULL:
        """Return the slot that holds a key, or the free slot in which the key belongs."""
        cdef size_t mask = self.slots.size() - 1, at = code & mask
        cdef _Slot* slot = &self.slots[at]
        while slot.key != NULL and slot.key != key and (slot.hash != code or <bytes>slot.key != <bytes>key):
            at = (at + 1) & mask
            slot = &self.slots[at]
        return slot

    cdef int _grow(self) except -1:
        cdef vector[_Slot] larger = vector[_Slot](2 * self.slots.size())
        cdef size_t at, mask = larger.size() - 1
        for slot in self.slots:
            if slot.key != NULL:
                at = slot.hash & mask
                while larger[at].key != NULL:
                    at = (at + 1) & mask
                larger[at] = slot
        self.slots.swap(larger)
        return 0

    cdef void _release(self) noexcept:
        for slot in self.slots:
            Py_XDECREF(slot.key)


cdef inline uint32_t _hash_of(PyObject* key) except? 0:
    """Return the low bits of Python's hash, which has a secret seed and is cached in the key."""
    if not is_bytes(key):
        raise TypeError("a series key must be bytes")
    return <uint32_t>python_hash(key)
