# cython: language_level=3, wraparound=False
"""Separates the counts of stored histograms from their layouts. ``unpack`` is the reference."""

from libc.stdint cimport int64_t, uint64_t
from libc.string cimport memcpy
from libcpp.string cimport string
from libcpp.vector cimport vector

from binascii import a2b_base64

cdef enum:
    # The field numbers of prometheus.Histogram.
    COUNT_INT = 1, COUNT_FLOAT, SUM, SCHEMA, ZERO_THRESHOLD, ZEROS_INT, ZEROS_FLOAT
    NEGATIVE_SPANS, NEGATIVE_DELTAS, NEGATIVE_COUNTS, POSITIVE_SPANS, POSITIVE_DELTAS, POSITIVE_COUNTS
    RESET_HINT, TIMESTAMP, CUSTOM_VALUES

cdef enum:
    VARINT, FIXED64, BYTES

cdef const unsigned char* WIRE_TYPES = b"\7\0\1\1\0\1\0\1\2\2\2\2\2\2\0\0\2"


def by_layout(texts):
    """Group histograms, and omit all that have a sum of NaN or an unusual encoding.

    A key has a message without counts, whether the zero bucket holds values, and the numbers of negative and positive
    buckets. For each histogram, a value has these floats: its index, count, zero count and bucket counts.
    """
    cdef dict found = {}
    cdef bytes data
    cdef bytearray rows
    cdef string layout
    cdef vector[double] numbers
    cdef Py_ssize_t row, negative
    for row, text in enumerate(texts):
        try:
            data = a2b_base64(text, strict_mode=True)
        except ValueError:
            continue
        layout.clear()
        numbers.assign(3, 0.0)
        numbers[0] = row
        negative = split(data, len(data), layout, numbers)
        if negative >= 0:
            key = <bytes>layout, numbers[2] != 0, negative, <Py_ssize_t>numbers.size() - 3 - negative
            rows = found.get(key)
            if rows is None:
                rows = found[key] = bytearray()
            rows += (<char*>numbers.data())[: numbers.size() * sizeof(double)]
    return found


cdef Py_ssize_t split(const unsigned char* at, size_t size, string& layout, vector[double]& numbers) except -2:
    """Return the number of negative buckets, or -1 to omit the histogram."""
    cdef const unsigned char* end = at + size
    cdef const unsigned char* start
    cdef const unsigned char* value
    cdef uint64_t head = 0, word = 0, total
    cdef int field
    cdef Py_ssize_t negative = 0
    cdef bint has_integers = False, has_floats = False, is_float = False
    while at < end:
        start = at
        if not read_varint(&at, end, &head) or at - start > 2 or not COUNT_INT <= head >> 3 <= CUSTOM_VALUES:
            return -1
        field, word = head >> 3, 8
        if head & 7 != WIRE_TYPES[field] or (head & 7 != FIXED64 and not read_varint(&at, end, &word)):
            return -1
        value = at
        if head & 7 != VARINT:
            if word > <uint64_t>(end - at) or at - start > 5:
                return -1
            at += word
        if field in (COUNT_INT, ZEROS_INT):
            numbers[1 if field == COUNT_INT else 2], has_integers = word, True
        elif field in (COUNT_FLOAT, ZEROS_FLOAT):
            numbers[1 if field == COUNT_FLOAT else 2], has_floats = double_at(value), True
            is_float |= field == COUNT_FLOAT
        elif field == SUM:
            if double_at(value) != double_at(value):
                return -1
        elif field in (NEGATIVE_DELTAS, NEGATIVE_COUNTS, POSITIVE_DELTAS, POSITIVE_COUNTS):
            if <Py_ssize_t>numbers.size() != 3 + (negative if field > POSITIVE_SPANS else 0):
                return -1
            total = 0
            while value < at:
                if field in (NEGATIVE_DELTAS, POSITIVE_DELTAS):
                    if not read_varint(&value, at, &word):
                        return -1
                    total += (word >> 1) ^ -(word & 1)
                    numbers.push_back(<int64_t>total)
                    has_integers = True
                elif at - value < 8:
                    return -1
                else:
                    numbers.push_back(double_at(value))
                    value, has_floats = value + 8, True
            if field < POSITIVE_SPANS:
                negative = numbers.size() - 3
        elif field not in (RESET_HINT, TIMESTAMP):
            layout.append(<const char*>start, <size_t>(at - start))
    return -1 if (has_integers if is_float else has_floats) else negative


cdef inline bint read_varint(const unsigned char** at, const unsigned char* end, uint64_t* word) noexcept:
    cdef int shift = 0
    cdef uint64_t byte
    word[0] = 0
    while shift < 63 and at[0] < end:
        byte = at[0][0]
        at[0] += 1
        word[0] |= (byte & 0x7F) << shift
        if byte < 0x80:
            return True
        shift += 7
    return False


cdef inline double double_at(const unsigned char* at) noexcept:
    cdef double value = 0
    memcpy(&value, at, sizeof(value))
    return value
