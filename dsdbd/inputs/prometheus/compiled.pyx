# cython: language_level=3, wraparound=False
"""The compiled remote write parser: ``request_reader.hpp`` parses the bytes, and this module builds the arrays."""

cimport cython
from cpython.bytes cimport PyBytes_AS_STRING, PyBytes_FromStringAndSize, PyBytes_GET_SIZE
from cpython.list cimport PyList_GET_ITEM
from libc.math cimport isfinite
from libc.stdint cimport int32_t, int64_t, uint8_t, uint32_t, uint64_t
from libc.string cimport memcpy
from libcpp cimport bool as cbool
from libcpp.string cimport string
from libcpp.vector cimport vector

import numpy as np
import pyarrow as pa

from dsdbd.inputs.prometheus.descriptions import description_of
from dsdbd.inputs.prometheus.entry_limits import check_entries
from dsdbd.inputs.prometheus.known_series import ENTRY_BYTES, BadSeries, histogram_targets, target_of, too_many_labels
from dsdbd.inputs.prometheus.samples import FLOAT_START, HISTOGRAM_START, NEXT_FIELD, NEXT_POINT, Values, marker_of
from dsdbd.limits import MAX_KEY_BYTES, MAX_NATIVE_BUCKETS, MAX_NEW_KEY_BYTES, MAX_STRING_BYTES
from dsdbd.model.field_type import FieldType
from dsdbd.model.histograms import messages
from dsdbd.model.metric_storage import HISTOGRAM, NATIVE, SPARSE_BOUNDS, STALE, VALUE
from dsdbd.model.samples import SampledField, Samples, Target
from dsdbd.model.timestamps import MAX_TIME_NS
from dsdbd.model.words import NO_TEXTS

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
        uint32_t samples, histograms
        int32_t known
        cbool is_plain
    cdef cppclass LabelTable:
        int32_t find(string_view, uint64_t)
        void find_all(Series*, size_t)
        int32_t add(string_view, uint64_t) except +
    cdef struct Histogram:
        int64_t time_ms
        double count, sum
        size_t text_begin, text_end
    cdef cppclass HistogramReader:
        string texts
    cdef struct Limits:
        int64_t time_ms
        size_t buckets, expanded_bytes, string_bytes
    cdef cppclass Request:
        vector[Series] series
        vector[Sample] samples
        vector[Histogram] histograms
        HistogramReader packed
        vector[string_view] descriptions
        cbool read(string_view, int, Limits, const LabelTable*) except +
    cdef struct Entries:
        size_t series, symbols, parts
    Entries count_entries(string_view, int)
    uint64_t hash_labels(string_view)
    cbool is_stale(double)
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
cdef uint8_t _NEXT_FIELD = NEXT_FIELD, _NEXT_POINT = NEXT_POINT
cdef uint8_t _FLOAT_START = FLOAT_START, _HISTOGRAM_START = HISTOGRAM_START
cdef double _SPARSE_BOUNDS = SPARSE_BOUNDS
cdef object _frombuffer = np.frombuffer
cdef object _INT32 = np.dtype(np.int32), _INT64 = np.dtype(np.int64), _UINT8 = np.dtype(np.uint8)


cdef inline bytes _buffer(size_t size):
    return PyBytes_FromStringAndSize(NULL, size)


cdef int _count_new(int64_t* new_bytes, int64_t more) except -1:
    new_bytes[0] += more
    if new_bytes[0] > MAX_NEW_KEY_BYTES:
        raise too_many_labels()
    return 0


cdef enum:
    # The values of a histogram. The first three start its points.
    _COUNT, _SUM, _BUCKET, _MARKER, _PACKED, _HISTOGRAM_VALUES


@cython.final
cdef class _Field:
    """A field, with its index in the table of the request ``owner``, which saves a dictionary lookup per series."""

    cdef object field, name, owner
    cdef int32_t place

    def __cinit__(self, measurement, key):
        self.field = SampledField(measurement, key, FieldType.STRING if key == NATIVE else FieldType.FLOAT)
        self.name = measurement if key == VALUE else (measurement, key)


@cython.final
cdef class _Table:
    """The columns of ``Values`` while they are being filled. Bytes are cheaper to create and to access than arrays."""

    cdef list keys, fields
    cdef dict places
    cdef object identity
    cdef bytes key_of, field_of, order, time_ns, words, roles, texts, offsets
    cdef int32_t size, text_count, number
    cdef bint has_histograms, has_markers

    cdef allocate(self, Request* request):
        cdef size_t count = request.samples.size() + _HISTOGRAM_VALUES * request.histograms.size()
        self.keys, self.fields, self.places, self.identity = [], [], {}, object()
        self.key_of, self.field_of, self.order = _buffer(count * 4), _buffer(count * 4), _buffer(count * 4)
        self.time_ns, self.words, self.roles = _buffer(count * 8), _buffer(count * 8), _buffer(count)
        self.texts, self.offsets = _buffer(request.packed.texts.size()), _buffer(4 * request.histograms.size() + 4)
        (<int32_t*>PyBytes_AS_STRING(self.offsets))[0] = 0

    cdef inline int add(self, int32_t key, _Field field, uint8_t role, int64_t time_ms, double value) except -1:
        cdef int32_t place, at = self.size
        if not isfinite(value):
            marker, value = marker_of(value)
            self.has_markers |= role == _FLOAT_START and marker == STALE
            place = self.places.setdefault((field.name, marker), len(self.fields))
            if place == len(self.fields):
                self.fields.append(SampledField(field.name, marker))
        elif field.owner is self.identity:
            place = field.place
        else:
            place = self.places.setdefault(field.name, len(self.fields))
            if place == len(self.fields):
                self.fields.append(field.field)
            field.owner, field.place = self.identity, place
        (<int32_t*>PyBytes_AS_STRING(self.key_of))[at] = key
        (<int32_t*>PyBytes_AS_STRING(self.field_of))[at] = place
        (<int32_t*>PyBytes_AS_STRING(self.order))[at] = self.number
        (<int64_t*>PyBytes_AS_STRING(self.time_ns))[at] = time_ms * _NS
        memcpy(PyBytes_AS_STRING(self.words) + 8 * <size_t>at, &value, 8)
        PyBytes_AS_STRING(self.roles)[at] = role
        self.size += 1
        return 0

    cdef int add_histogram(self, tuple fields, Histogram* one, const char* texts) except -1:
        """Add a histogram, whose three series keys the caller appends afterwards."""
        cdef int32_t key = len(self.keys), size = one.text_end - one.text_begin
        cdef int64_t index = self.text_count
        cdef int32_t* offsets = <int32_t*>PyBytes_AS_STRING(self.offsets) + index
        self.has_histograms = True
        self.add(key + _COUNT, <_Field>fields[_COUNT], _HISTOGRAM_START, one.time_ms, one.count)
        self.add(key + _SUM, <_Field>fields[_SUM], _NEXT_POINT, one.time_ms, one.sum)
        self.add(key + _BUCKET, <_Field>fields[_BUCKET], _NEXT_POINT, one.time_ms, one.count)
        if not is_stale(one.sum):
            self.add(key + _BUCKET, <_Field>fields[_MARKER], _NEXT_FIELD, one.time_ms, _SPARSE_BOUNDS)
            self.add(key + _BUCKET, <_Field>fields[_PACKED], _NEXT_FIELD, one.time_ms, 0)
            memcpy(PyBytes_AS_STRING(self.words) + 8 * <size_t>(self.size - 1), &index, 8)
            memcpy(PyBytes_AS_STRING(self.texts) + offsets[0], texts + one.text_begin, size)
            offsets[1] = offsets[0] + size
            self.text_count += 1
        return 0

    cdef object values(self):
        texts, begins, size = NO_TEXTS, None, <object>self.size
        roles = _frombuffer(self.roles, _UINT8, size) if self.has_histograms else None
        if self.text_count:
            texts = pa.StringArray.from_buffers(self.text_count, pa.py_buffer(self.offsets), pa.py_buffer(self.texts))
            begins = roles != NEXT_FIELD
        key_of, field_of = _frombuffer(self.key_of, _INT32, size), _frombuffer(self.field_of, _INT32, size)
        time_ns, words = _frombuffer(self.time_ns, _INT64, size), _frombuffer(self.words, _INT64, size)
        points = Samples(self.keys, self.fields, key_of, field_of, time_ns, words, texts, begins)
        return Values(points, _frombuffer(self.order, _INT32, size), roles, self.has_markers)


@cython.final
cdef class _Generation:
    """One cache generation.

    ``keys``, ``fields`` and ``histograms`` are indexed by the label sets in ``numbers``, and ``descriptions`` by the
    messages in ``described``. The dictionaries hold the fields of each metric name.
    """

    cdef LabelTable numbers, described
    cdef list keys, fields, histograms, descriptions
    cdef dict field_of, histogram_fields
    cdef int64_t size_bytes

    def __cinit__(self):
        self.keys, self.fields, self.histograms, self.descriptions = [], [], [], []
        self.field_of, self.histogram_fields = {}, {}

    cdef tuple histogram(self, int32_t number, int64_t* new_bytes):
        """Return the three series keys of a label set's histograms and their fields, or None if they are invalid."""
        if self.histograms[number] is None:
            try:
                targets = histogram_targets(Target((<_Field>self.fields[number]).name, self.keys[number]))
            except BadSeries:
                return None
            keys, name = [one.series for one in targets], targets[_BUCKET].measurement
            _count_new(new_bytes, sum(map(len, keys)))
            if name not in self.histogram_fields:
                values = [_Field(one.measurement, VALUE) for one in targets]
                self.histogram_fields[name] = (*values, _Field(name, HISTOGRAM), _Field(name, NATIVE))
                self.size_bytes += 3 * (len(name) + _ENTRY_BYTES)
            self.histograms[number] = (*keys, self.histogram_fields[name])
            self.size_bytes += sum(map(len, keys)) + _ENTRY_BYTES
        return <tuple>self.histograms[number]

    cdef void find_all(self, Series* series, size_t count) noexcept:
        """Set ``known`` in each series to its index in this generation, or to -1, and prefetch the keys."""
        cdef size_t at
        self.numbers.find_all(series, count)
        for at in range(count):
            if series[at].known >= 0:
                prefetch(PyList_GET_ITEM(self.keys, series[at].known))


cdef class RequestReader:
    """Parses the plain series of a request, and caches their labels as ``KnownSeries`` does.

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

    def read(self, bytes body, int version, bint packs_histograms):
        """Return the values, the metric descriptions, and the indexes of the series that Python must parse.

        Returns None if the Python parser must handle the whole body. Raises BodyTooLarge.
        """
        cdef size_t buckets = MAX_NATIVE_BUCKETS if packs_histograms else 0
        cdef Limits limits = Limits(_MOST_MS, buckets, MAX_NEW_KEY_BYTES, MAX_STRING_BYTES)
        cdef list others = []
        cdef string_view text = string_view(PyBytes_AS_STRING(body), PyBytes_GET_SIZE(body))
        cdef Request* request = new Request()
        cdef cbool is_read
        cdef Entries entries
        cdef _Generation searched = self.recent  # the generation can change before the request is finished
        try:
            if text.size() <= _BRIEF_BYTES:
                is_read = request.read(text, version, limits, &searched.numbers)
            else:
                with nogil:
                    entries = count_entries(text, version)
                check_entries(text.size(), entries.series, entries.symbols, entries.parts)
                with nogil:
                    is_read = request.read(text, version, limits, NULL)
            return (self._values(request, searched, others), self._descriptions(request), others) if is_read else None
        finally:
            del request

    cdef object _values(self, Request* request, _Generation searched, list others):
        cdef Series* series
        cdef size_t number, at, samples_end = 0, histograms_end = 0
        cdef int64_t new_bytes = 0
        cdef int32_t known
        cdef _Generation cache
        cdef _Field field
        cdef tuple parts = None
        cdef _Table table = _Table()
        table.allocate(request)
        for number in range(request.series.size()):
            series, table.number = &request.series[number], number
            samples_end += series.samples
            histograms_end += series.histograms
            if number % _BLOCK_SERIES == 0:
                searched.find_all(series, min(_BLOCK_SERIES, request.series.size() - number))
            if number % _SERIES_AT_ONCE == _SERIES_AT_ONCE - 1:
                with nogil:
                    pass
            known, cache = series.known, searched
            if known < 0 and series.is_plain:
                known = self._find(series)
                if known < 0 and (series.samples or series.histograms):
                    known = self._add(series, &new_bytes)
                cache = self.recent
            if known >= 0 and series.histograms:
                parts = cache.histogram(known, &new_bytes)
            if known < 0 or (series.histograms and parts is None):
                others.append(number)
                continue
            if series.samples:
                field = <_Field>cache.fields[known]
                for at in range(samples_end - series.samples, samples_end):
                    sample = &request.samples[at]
                    table.add(len(table.keys), field, _FLOAT_START, sample.time_ms, sample.value)
                table.keys.append(cache.keys[known])
            if series.histograms:
                for at in range(histograms_end - series.histograms, histograms_end):
                    table.add_histogram(<tuple>parts[3], &request.histograms[at], request.packed.texts.data())
                for at in range(3):
                    table.keys.append(parts[at])
        return table.values()

    cdef list _descriptions(self, Request* request):
        cdef list found = []
        cdef string_view text
        cdef uint64_t code
        cdef int32_t number
        for text in request.descriptions:
            code = hash_labels(text)
            number = self.recent.described.find(text, code)
            if number >= 0:
                description = self.recent.descriptions[number]
            else:
                description = description_of(text.data()[1:text.size()], text.data()[0] != 0)
                self._make_room(2 * text.size())
                self.recent.described.add(text, code)
                self.recent.descriptions.append(description)
            if description is not None:
                found.append(description)
        return found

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
        _count_new(new_bytes, len(key))
        return self._remember(series, key, self.recent.field_of.get(name) or _Field(name, VALUE))

    cdef int32_t _remember(self, Series* series, bytes key, _Field field) except -2:
        self._make_room(2 * len(key))
        self.recent.keys.append(key)
        self.recent.fields.append(self.recent.field_of.setdefault(field.name, field))
        self.recent.histograms.append(None)
        return self.recent.numbers.add(series.labels, series.hash)

    cdef _make_room(self, int64_t size_bytes):
        """Account for a new entry of ``recent``, and start a new generation first if necessary."""
        if self.recent.size_bytes > self.max_bytes // 2:
            self.older, self.recent = self.recent, _Generation()
        self.recent.size_bytes += size_bytes + _ENTRY_BYTES
