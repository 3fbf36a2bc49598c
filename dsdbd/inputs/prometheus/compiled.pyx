# cython: language_level=3, wraparound=False
"""The compiled remote write parser: ``request_reader.hpp`` parses the bytes, and this module builds the arrays."""

from cpython.bytes cimport PyBytes_AS_STRING, PyBytes_FromStringAndSize, PyBytes_GET_SIZE
from cpython.list cimport PyList_GET_ITEM
from libc.math cimport isfinite
from libc.stdint cimport int32_t, int64_t, uint64_t
from libcpp cimport bool as cbool
from libcpp.string cimport string
from libcpp.vector cimport vector

import numpy as np

from dsdbd.inputs.prometheus.known_series import ENTRY_BYTES, BadSeries, target_of, too_many_labels
from dsdbd.inputs.prometheus.samples import PlainSamples, marker_of
from dsdbd.limits import MAX_KEY_BYTES, MAX_NEW_KEY_BYTES
from dsdbd.model.histograms import messages
from dsdbd.model.samples import SampledField
from dsdbd.model.timestamps import MAX_TIME_NS

cdef extern from "<string_view>" namespace "std" nogil:
    cdef cppclass string_view:
        string_view()
        string_view(const char*, size_t)
        const char* data()
        size_t size()

cdef extern from *:
    void prefetch "__builtin_prefetch"(const void*) noexcept nogil

cdef extern from "request_reader.hpp" namespace "remote_write" nogil:
    cdef struct Sample:
        int64_t time_ms
        double value
    cdef struct Series:
        string_view labels
        uint64_t hash
        size_t samples
        int32_t known
        cbool is_plain
    cdef cppclass LabelTable:
        int32_t find(string_view, uint64_t)
        void find_all(Series*, size_t)
        int32_t add(string_view, uint64_t) except +
    cdef cppclass Request:
        vector[Series] series
        vector[Sample] samples
        cbool read(string_view, int64_t, const LabelTable*) except +
    cbool make_key(string_view, size_t, string_view&, string&) except +

cdef int64_t _NS = 1_000_000
cdef int64_t _MOST_MS = MAX_TIME_NS // _NS
cdef size_t _MOST_PLAIN_BYTES = MAX_KEY_BYTES // 4
"""Labels up to this size always produce a series key within the key length limit."""
cdef size_t _BRIEF_BYTES = 512 << 10
"""Bodies up to this size are parsed with the GIL held, which gives access to the cache and takes under 1 ms."""
cdef int64_t _ENTRY_BYTES = ENTRY_BYTES
cdef size_t _SERIES_AT_ONCE = 10_000
"""The GIL is released briefly after this many series, so that other threads can run."""
cdef size_t _BLOCK_SERIES = 64
"""The number of series that are looked up together."""
cdef object _frombuffer = np.frombuffer
cdef object _INT32 = np.dtype(np.int32), _INT64 = np.dtype(np.int64), _FLOAT64 = np.dtype(np.float64)


cdef inline bytes _buffer(size_t size):
    return PyBytes_FromStringAndSize(NULL, size)


cdef class _Generation:
    """One cache generation: series keys and fields by label set index. ``field_of`` maps metric names to fields."""

    cdef LabelTable numbers
    cdef list keys, fields
    cdef dict field_of
    cdef int64_t size_bytes

    def __cinit__(self):
        self.keys, self.fields, self.field_of = [], [], {}

    cdef void find_all(self, Series* series, size_t count) noexcept:
        """Set ``known`` in each series to its index in this generation, or to -1, and prefetch the keys."""
        cdef size_t at
        self.numbers.find_all(series, count)
        for at in range(count):
            if series[at].known >= 0:
                prefetch(PyList_GET_ITEM(self.keys, series[at].known))


cdef class RequestReader:
    """Parses the plain series of a ``WriteRequest``, and caches their labels as ``KnownSeries`` does.

    The class is thread-safe, because the GIL protects the cache.
    """

    cdef _Generation recent, older
    cdef int64_t max_bytes

    def __init__(self, int64_t max_bytes):
        self.recent, self.older = _Generation(), _Generation()
        self.max_bytes = max_bytes

    @property
    def size_bytes(self):
        """The estimated memory usage of the cached labels and series keys."""
        return self.recent.size_bytes + self.older.size_bytes

    def read(self, bytes body):
        """Return the samples in a body, or None if the Python parser must handle it. Raises BodyTooLarge."""
        cdef string_view text = string_view(PyBytes_AS_STRING(body), PyBytes_GET_SIZE(body))
        cdef Request* request = new Request()
        cdef cbool is_read
        cdef _Generation searched = self.recent  # the generation can change before the request is finished
        try:
            if text.size() <= _BRIEF_BYTES:
                is_read = request.read(text, _MOST_MS, &searched.numbers)
            else:
                with nogil:
                    is_read = request.read(text, _MOST_MS, NULL)
            return self._samples(request, searched) if is_read else None
        finally:
            del request

    cdef object _samples(self, Request* request, _Generation searched):
        cdef Series* series
        cdef Sample* sample
        cdef size_t number, at = 0, end = 0
        cdef int64_t new_bytes = 0
        cdef int32_t known, stored = 0, before, place = 0
        cdef list keys = [], fields = [], others = []
        cdef dict places = {}
        cdef object last = None, field, marker
        count = request.samples.size()
        # Bytes are cheaper to create and to access than arrays.
        key_of, field_of, number_of = _buffer(count * 4), _buffer(count * 4), _buffer(count * 4)
        time_ns, values = _buffer(count * 8), _buffer(count * 8)
        cdef int32_t* keys_at = <int32_t*>PyBytes_AS_STRING(key_of)
        cdef int32_t* fields_at = <int32_t*>PyBytes_AS_STRING(field_of)
        cdef int32_t* numbers_at = <int32_t*>PyBytes_AS_STRING(number_of)
        cdef int64_t* times_at = <int64_t*>PyBytes_AS_STRING(time_ns)
        cdef double* values_at = <double*>PyBytes_AS_STRING(values)
        for number in range(request.series.size()):
            series = &request.series[number]
            at, end = end, end + series.samples
            if number % _BLOCK_SERIES == 0:
                searched.find_all(series, min(_BLOCK_SERIES, request.series.size() - number))
            if series.known >= 0:
                key, field = searched.keys[series.known], searched.fields[series.known]
            else:
                known = self._find(series) if series.is_plain else -1
                if known < 0 and series.is_plain and at < end:
                    known = self._add(series, &new_bytes)
                if known < 0:
                    others.append(number)
                    continue
                key, field = self.recent.keys[known], self.recent.fields[known]
            if field is not last:
                last, place = field, -1
            before = stored
            while at < end:
                sample = &request.samples[at]
                at += 1
                if isfinite(sample.value):
                    if place < 0:
                        place = places.setdefault((<tuple>field)[0], len(fields))
                        if place == <int32_t>len(fields):
                            fields.append(field)
                    fields_at[stored], values_at[stored] = place, sample.value
                else:
                    marker, values_at[stored] = marker_of(sample.value)
                    marker = (<tuple>field)[0], marker
                    fields_at[stored] = places.setdefault(marker, len(fields))
                    if fields_at[stored] == <int32_t>len(fields):
                        fields.append(SampledField(*marker))
                keys_at[stored], numbers_at[stored], times_at[stored] = len(keys), number, sample.time_ms * _NS
                stored += 1
            if stored > before:
                keys.append(key)
            if number % _SERIES_AT_ONCE == _SERIES_AT_ONCE - 1:
                with nogil:
                    pass
        return PlainSamples(
            keys,
            fields,
            _frombuffer(key_of, _INT32, stored),
            _frombuffer(field_of, _INT32, stored),
            _frombuffer(number_of, _INT32, stored),
            _frombuffer(time_ns, _INT64, stored),
            _frombuffer(values, _FLOAT64, stored),
            others,
        )

    cdef int32_t _find(self, Series* series) except -2:
        """Return the index of a cached label set in ``recent``, or -1 if it is not cached."""
        cdef int32_t number = self.recent.numbers.find(series.labels, series.hash)
        if number >= 0:
            return number
        number = self.older.numbers.find(series.labels, series.hash)
        return -1 if number < 0 else self._remember(series, self.older.keys[number], self.older.fields[number])

    cdef int32_t _add(self, Series* series, int64_t* new_bytes) except -2:
        """Cache a new label set and return its index in ``recent``, or -1 if it is not a valid series."""
        cdef string_view metric
        cdef string key_text
        if make_key(series.labels, _MOST_PLAIN_BYTES, metric, key_text):
            name, key = metric.data()[:metric.size()].decode(), key_text.data()[:key_text.size()]
        else:
            try:
                labels = messages.TimeSeries.FromString(series.labels.data()[:series.labels.size()]).labels
                name, key, _ = target_of([(one.name, one.value) for one in labels])
            except (BadSeries, messages.DecodeError):
                return -1
        new_bytes[0] += len(key)
        if new_bytes[0] > MAX_NEW_KEY_BYTES:
            raise too_many_labels()
        return self._remember(series, key, self.recent.field_of.get(name) or SampledField(name, "value"))

    cdef int32_t _remember(self, Series* series, bytes key, object field) except -2:
        if self.recent.size_bytes > self.max_bytes // 2:
            self.older, self.recent = self.recent, _Generation()
        self.recent.keys.append(key)
        self.recent.fields.append(self.recent.field_of.setdefault(field[0], field))
        self.recent.size_bytes += 2 * len(key) + _ENTRY_BYTES
        return self.recent.numbers.add(series.labels, series.hash)
