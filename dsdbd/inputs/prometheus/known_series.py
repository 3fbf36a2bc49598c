"""A cache that maps recently seen Prometheus label sets to their series."""

from __future__ import annotations

import re
from bisect import bisect_left
from typing import TYPE_CHECKING

from dsdbd.errors import BodyTooLarge
from dsdbd.inputs.series_names import rejection_reason, series_of_labels
from dsdbd.limits import MAX_KEY_BYTES, MAX_KNOWN_LABELS_BYTES, MAX_NEW_KEY_BYTES
from dsdbd.model.metric_storage import original_label
from dsdbd.model.samples import Target
from dsdbd.model.series import parse_key

if TYPE_CHECKING:
    from collections.abc import Hashable, Iterable, Sequence

ENTRY_BYTES = 300
"""The Python object overhead of a cache entry, in addition to its labels and series key."""
_NAME, _NAME_BYTES = "__name__", b"__name__"
_SPECIAL = re.compile(rb"[\\,= \n\r]")
_SPECIAL_IN_NAMES = re.compile(rb"[#{\x00-\x1f]")
_SHOWN_LABELS, _SHOWN_BYTES = 30, 100
_UNNAMED = "prom_metric_not_specified"
"""The measurement for a series that has no metric name, as in InfluxDB 1.x."""


class BadSeries(Exception):
    """A label set does not form a valid series. The arguments are the series and the reason."""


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


def shown_labels(labels: Sequence[tuple[bytes, bytes]]) -> bytes:
    """Format an invalid label set like a series key for an error message, and shorten it if necessary."""
    metric = next((value for name, value in labels if name == _NAME_BYTES), b"")
    pairs = [name[:_SHOWN_BYTES] + b"=" + value[:_SHOWN_BYTES] for name, value in labels[:_SHOWN_LABELS]]
    return b",".join([metric[:_SHOWN_BYTES] or _UNNAMED.encode(), *pairs])


def target_of(labels: Iterable[tuple[bytes, bytes]]) -> Target:
    """Return the series for a label set, in any order. Raises BadSeries if the labels are invalid."""
    labels = list(labels)
    if sum([len(name) + len(value) for name, value in labels]) > MAX_KEY_BYTES:
        raise BadSeries(shown_labels(labels), f"the labels exceed {MAX_KEY_BYTES} bytes")
    return _plain_target(labels) or _target_of_tags(_decoded(labels))


def histogram_targets(own: Target) -> tuple[Target, Target, Target]:
    """Return the count, sum and +Inf bucket series of a native histogram. Raises BadSeries.

    ``own`` is the series of float samples with the histogram's labels.
    """
    return classic_target(own, "_count"), classic_target(own, "_sum"), classic_target(own, "_bucket", "+Inf")


def classic_target(own: Target, suffix: str, bound: str = "") -> Target:
    """Append a suffix to the name of a series, and add a non-empty bound as the label ``le``. Raises BadSeries."""
    key = own.series
    is_plain = key.isascii() and b"\\" not in key and len(key) < MAX_KEY_BYTES // 2
    if is_plain and b",__name__=" in key and b",le=" not in key:
        name, *pairs = key.split(b",")
        pairs[pairs.index(b"__name__=" + name)] += suffix.encode()
        if bound:
            pairs.insert(bisect_left(pairs, b"le", key=lambda pair: pair.partition(b"=")[0]), b"le=" + bound.encode())
        return Target(own.measurement + suffix, b",".join([name + suffix.encode(), *pairs]))
    tags = {original_label(name): original_label(value) for name, value in parse_key(key).tags}
    if "le" in tags:
        raise BadSeries(key, 'a native histogram cannot have the label "le", which names its buckets; rename the label')
    return _target_of_tags(tags | {_NAME: tags.get(_NAME, "") + suffix, "le": bound})


def _decoded(labels: Sequence[tuple[bytes, bytes]]) -> dict[str, str]:
    tags: dict[str, str] = {}
    for name, value in labels:
        try:
            text = name.decode()
            problem = "has an empty name" if not text else "is repeated" if text in tags else ""
            tags[text] = value.decode()
        except UnicodeDecodeError:
            problem = "is not valid UTF-8"
        if problem:
            label = name[:_SHOWN_BYTES].decode(errors="replace")
            raise BadSeries(shown_labels(labels), f'the label "{label}" {problem}')
    return tags


def _target_of_tags(tags: dict[str, str]) -> Target:
    series = series_of_labels(tags.get(_NAME) or _UNNAMED, tags)
    key = series.key()
    reason = rejection_reason(series, key)
    if reason is not None:
        raise BadSeries(key, reason)
    return Target(series.measurement, key)
