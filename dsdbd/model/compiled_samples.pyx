# cython: language_level=3, boundscheck=False, wraparound=False
"""The compiled version of ``Samples.divide``, which avoids NumPy's fixed overhead when splitting small writes."""

from cpython.bytes cimport PyBytes_AS_STRING, PyBytes_FromStringAndSize
from libc.stdint cimport int32_t, int64_t, uint8_t
from libcpp.algorithm cimport sort
from libcpp.vector cimport vector

import numpy as np
import pyarrow as pa

from dsdbd.model.field_type import FieldType
from dsdbd.model.samples import Samples
from dsdbd.model.words import NO_TEXTS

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
