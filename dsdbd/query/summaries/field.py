"""The summaries of one field in a chunk of stored rows."""

from __future__ import annotations

from collections.abc import Mapping
from functools import cached_property
from typing import Any

import numpy as np

from dsdbd.model.columns import Column, Int64s
from dsdbd.model.field_type import FieldType
from dsdbd.model.summaries import STATES, read_float_sums, read_state
from dsdbd.model.summary_details import DETAILS
from dsdbd.model.summary_fields import state_field

ALL_STATES = (*STATES[FieldType.INTEGER], *DETAILS)
NOISE_STEP = 1.128
"""The mean difference between independent, normally distributed values, in standard deviations."""
_MAX_COUNTERMOVEMENT = 0.03
_MAX_RANGE_OF_CODES = 8


class FieldSummaries:
    """Returns each state as an array with one entry per row. A raw point is a summary of itself."""

    def __init__(self, columns: Mapping[str, Column], name: str) -> None:
        self._columns, self._name = columns, name
        self.last = columns[name]
        self.valid = np.ones(len(self.last), np.bool_) if self.last.valid is None else self.last.valid
        self.is_number = self.last.type in (FieldType.FLOAT, FieldType.INTEGER)

    def __getitem__(self, state: str) -> Any:
        return read_state(self._columns, self._name, state).values

    def floats(self, state: str) -> Any:
        """Return a state of a number or a boolean as floats."""
        return read_float_sums(self._columns, self._name) if state == "sum" else self[state].astype(np.float64)

    def take(self, rows: Int64s) -> FieldSummaries:
        """Return the summaries in some rows."""
        keys = self._columns.keys() & {self._name, *(self._key(state) for state in ALL_STATES)}
        return FieldSummaries({key: self._columns[key].take(rows) for key in keys}, self._name)

    def _key(self, state: str) -> str:
        return state_field(state, self._name, self.last.type)

    def runs(self, state: str) -> tuple[Any, Any]:
        """Return a mask of the rows that have a state that consists of runs, and the strings in these rows."""
        column = self._columns.get(self._key(state))
        if column is None or column.type is not FieldType.STRING:
            return np.zeros(len(self.valid), np.bool_), None
        valid = self.valid if column.valid is None else column.valid
        return valid, column.take(np.flatnonzero(valid)).values

    @cached_property
    def counts(self) -> Any:
        """The number of points, which is 0 if the row has no value."""
        return self["count"] * self.valid

    @cached_property
    def ages(self) -> Any:
        """The nanoseconds from the first point to the last point."""
        return self["firstage"] * self.valid

    @cached_property
    def varies(self) -> Any:
        """A mask of the summaries whose values may differ."""
        if self.last.type is FieldType.STRING:
            return (self.counts > 1) & ~self.runs("steps")[0]
        return (self.counts > 1) & (self["min"] != self["max"])

    @cached_property
    def is_lossy(self) -> Any:
        """A mask of the summaries that do not determine every value."""
        return self.varies & (self.counts > 2) & ~self.runs("steps")[0]

    @cached_property
    def has_details(self) -> Any:
        """A mask of the summaries that describe how their values vary, which those of version 0.3.0 never do."""
        return self.valid & ((self["swing"] != 0) | self.runs("steps")[0] | self.runs("signs")[0])

    @cached_property
    def has_two_values(self) -> Any:
        """A mask of the summaries of a number that have the largest variance that their mean and extremes allow."""
        with np.errstate(all="ignore"):
            mean, low, high = self.floats("sum") / self.counts, self.floats("min"), self.floats("max")
            return np.abs((mean - low) * (high - mean) * self.counts - self["m2"]) < 1e-6 * self["m2"]

    @cached_property
    def hides_state(self) -> Any:
        """A mask of the summaries of version 0.3.0 whose values appear to be states, but whose transitions are lost.

        A number appears to be a state if it has two values. If its values are whole or, as in set points, halves, a
        small range or a return to an extreme suffices.
        """
        if not self.is_number:
            return self.is_lossy
        first, last, low, high, total = map(self.floats, ("first", "last", "min", "max", "sum"))
        with np.errstate(all="ignore"):
            are_round = np.all([2 * one == np.rint(2 * one) for one in (first, last, low, high, total)], axis=0)
            returns = (first == last) & (first != 0) & ((first == low) | (first == high))
            are_codes = are_round & (returns | (self["max"] - self["min"] <= _MAX_RANGE_OF_CODES))
        return self.is_lossy & (self.has_two_values | are_codes) & ~self.has_details

    @cached_property
    def has_one_direction(self) -> Any:
        """A mask of the summaries whose values almost only rise, or almost only fall."""
        fall, change = self.floats("fall"), self.floats("last") - self.floats("first")
        return np.minimum(fall, fall + change) <= _MAX_COUNTERMOVEMENT * np.abs(change)

    @cached_property
    def has_one_reset(self) -> Any:
        """A mask of the summaries whose only decrease ends at their minimum."""
        reset, fall = self["reset"], self.floats("fall")
        is_single = np.abs(reset - fall - self.floats("min")) <= 1e-9 * np.abs(reset)
        return is_single & (fall > 0) & (reset <= self["max"]) & (self["minage"] < self.ages)

    def variation(self, bucket_ns: int) -> Any:
        """Return the part of the state ``m2`` that remains between the means of buckets, in which noise cancels."""
        steps = (2 * self.floats("fall") + self.floats("last") - self.floats("first")) / np.maximum(self.counts - 1, 1)
        noise = np.minimum((steps / NOISE_STEP) ** 2 * self.counts, self["m2"])
        return self["m2"] - noise * (1 - 1 / np.maximum(bucket_ns / np.maximum(self.ages, 1) * self.counts, 1))
