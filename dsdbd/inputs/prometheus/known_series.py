"""A cache that maps recently seen Prometheus label sets to their series."""

from __future__ import annotations

import re
from typing import TYPE_CHECKING

from dsdbd.errors import BodyTooLarge
from dsdbd.inputs.series_names import rejection_reason, series_of_labels
from dsdbd.limits import MAX_KEY_BYTES, MAX_KNOWN_LABELS_BYTES, MAX_NEW_KEY_BYTES
from dsdbd.model.samples import Target

if TYPE_CHECKING:
    from collections.abc import Hashable, Iterable

ENTRY_BYTES = 300
"""The Python object overhead of a cache entry, in addition to its labels and series key."""
_NAME, _NAME_BYTES = "__name__", b"__name__"
_SPECIAL = re.compile(rb"[\\,= \n\r]")
_SPECIAL_IN_NAMES = re.compile(rb"[#{\x00-\x1f]")
_UNNAMED = "prom_metric_not_specified"
"""The measurement for a series that has no metric name, as in InfluxDB 1.x."""


class BadSeries(Exception):
    """A label set does not form a valid series. The arguments are the series key, if known, and the reason."""


def too_many_labels() -> BodyTooLarge:
    """Return the error for a request whose new series exceed the per-request memory limit."""
    return BodyTooLarge(
        f"nothing was stored: the labels of all series exceed {MAX_NEW_KEY_BYTES >> 20} MB; send them in several "
        "requests"
    )


class KnownSeries:
    """A thread-safe, size-limited cache that maps label sets to series.

    The cache has two generations of half the size each. ``recent`` is the current generation; ``find`` also searches
    the previous one.
    """

    def __init__(self, max_bytes: int = MAX_KNOWN_LABELS_BYTES) -> None:
        self.recent: dict[Hashable, Target] = {}
        self._older: dict[Hashable, Target] = {}
        self._max_bytes = max_bytes
        self._recent_bytes = self._older_bytes = 0

    @property
    def size_bytes(self) -> int:
        """The estimated memory usage of the cached labels and series keys."""
        return self._recent_bytes + self._older_bytes

    def find(self, labels: Hashable) -> Target | None:
        """Return the cached series for a label set, or None.

        The labels must be in the form that was passed to ``add``.
        """
        found = self.recent.get(labels)
        if found is None and (found := self._older.get(labels)) is not None:
            self.add(labels, found)
        return found

    def add(self, labels: Hashable, target: Target) -> None:
        """Cache the series for a label set."""
        if self._recent_bytes > self._max_bytes // 2:
            self._older, self._older_bytes = self.recent, self._recent_bytes
            self.recent, self._recent_bytes = {}, 0
        self.recent[labels] = target
        # The labels use about as much memory as the series key.
        self._recent_bytes += 2 * len(target.series) + ENTRY_BYTES


def _plain_target(labels: list[tuple[bytes, bytes]]) -> Target | None:
    """Return the series for a Prometheus label set in the common simple case, or None for other label sets.

    In the simple case, the labels are sorted, include the metric name and need no escaping.
    """
    names = [name for name, _ in labels]
    values = [value for _, value in labels]
    text = b"".join(names + values)
    if not text.isascii() or _SPECIAL.search(text) or b"time" in names or not (all(names) and all(values)):
        return None
    if _NAME_BYTES not in names or len(text) > MAX_KEY_BYTES // 2 or names != sorted(set(names)):
        return None
    measurement = values[names.index(_NAME_BYTES)]
    if _SPECIAL_IN_NAMES.search(b"".join([measurement, *names])):
        return None
    return Target(measurement.decode(), b",".join([measurement, *[b"=".join(label) for label in labels]]))


def target_of(labels: Iterable[tuple[bytes, bytes]], suffix: str = "", bound: str = "") -> Target:
    """Return the series for a label set. Raises BadSeries if the labels are invalid.

    ``suffix`` is appended to the metric name, and a non-empty ``bound`` is added as the label ``le``.
    """
    labels = list(labels)
    if not suffix:
        plain = _plain_target(labels)
        if plain is not None:
            return plain
    if sum(len(name) + len(value) for name, value in labels) > MAX_KEY_BYTES:
        raise BadSeries(b"", f"the labels exceed {MAX_KEY_BYTES} bytes")
    tags = {name.decode(errors="replace"): value.decode(errors="replace") for name, value in labels}
    if suffix:
        tags[_NAME] = tags.get(_NAME, "") + suffix
    if bound:
        tags["le"] = bound
    series = series_of_labels(tags.get(_NAME) or _UNNAMED, tags)
    key = series.key()
    reason = rejection_reason(series, key)
    if reason is not None:
        raise BadSeries(key, reason)
    return Target(series.measurement, key)
