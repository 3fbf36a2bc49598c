# cython: language_level=3
"""Python bindings for the C++ Holt-Winters parameter search in ``parameter_search.hpp``."""

from libcpp cimport bool as cbool
from libcpp.pair cimport pair
from libcpp.vector cimport vector

cdef extern from "parameter_search.hpp" namespace "forecast" nogil:
    cdef cppclass Series:
        Series(const double*, size_t) except +
    cdef cppclass Simplex:
        Simplex(Series&, const vector[double]&) except +
        cbool step(double) except +
        pair[double, vector[double]] best() except +

cdef int STEPS_AT_ONCE = 64


def minimise_error(list series, list start, double epsilon, int most_steps, check):
    """Return the smallest fit error found near ``start`` and its parameters. ``check`` may raise to abort."""
    cdef vector[double] values = series
    cdef vector[double] point = start
    cdef Series* fitted = new Series(values.data(), values.size())
    cdef Simplex* simplex = NULL
    cdef int step = 0
    cdef cbool found = False
    try:
        with nogil:  # This fits the series once per parameter, which takes seconds for a long season.
            simplex = new Simplex(fitted[0], point)
        while step < most_steps and not found:
            check()
            with nogil:
                while step < most_steps and not found:
                    found = simplex.step(epsilon)
                    step += 1
                    if step % STEPS_AT_ONCE == 0:
                        break
        return simplex.best()
    finally:
        del simplex
        del fitted
