# cython: language_level=3, boundscheck=False, wraparound=False
"""The compiled version of ``add_hashes`` in ``dsdbd/model/digest.py``, which adds value hashes to row sums."""

from libc.stdint cimport uint8_t, uint64_t


cdef inline uint64_t mix(uint64_t value) noexcept nogil:
    value = (value ^ (value >> 30)) * <uint64_t> 0xBF58476D1CE4E5B9
    value = (value ^ (value >> 27)) * <uint64_t> 0x94D049BB133111EB
    return value ^ (value >> 31)


def add_value_hashes(
    uint64_t[::1] sums not None,
    const uint64_t[::1] keys not None,
    const uint64_t[::1] words not None,
    uint64_t seed,
    const uint8_t[::1] valid,
):
    cdef Py_ssize_t row, rows = sums.shape[0]
    if keys.shape[0] != rows or words.shape[0] != rows or (valid is not None and valid.shape[0] != rows):
        raise ValueError("the columns have different lengths")
    with nogil:
        if valid is None:
            for row in range(rows):
                sums[row] += mix(mix(words[row] + seed) + keys[row])
        else:
            for row in range(rows):
                if valid[row]:
                    sums[row] += mix(mix(words[row] + seed) + keys[row])
