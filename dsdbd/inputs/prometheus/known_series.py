"""KnownSeries: the series that belong to labels which came lately."""

from __future__ import annotations

import re
from typing import TYPE_CHECKING

from dsdbd.errors import BodyTooLarge
from dsdbd.inputs.series_names import refusal, series_of
from dsdbd.limits import MAX_KEY_BYTES, MAX_KNOWN_LABELS_BYTES, MAX_NEW_KEY_BYTES
from dsdbd.model.samples import Target

if TYPE_CHECKING:
    from collections.abc import Hashable, Iterable

ENTRY_BYTES = 300
"""Objects around the labels and the key of an entry."""
_NAME, _NAME_BYTES = "__name__", b"__name__"
_SPECIAL = re.compile(rb"[\\,= \n\r]")
_UNNAMED = "prom_metric_not_specified"
"""The measurement of a series without a name, as in InfluxDB 1.x."""


class BadSeries(Exception):
    """No point can have these labels; the arguments are the series, as far as it goes, and the reason."""


def too_many_labels() -> BodyTooLarge:
    """The error of a request whose new series take more memory than one may."""
    return BodyTooLarge(
        f"nothing is stored: the labels of all series take more than {MAX_NEW_KEY_BYTES >> 20} MB; "
        "send them in several requests"
    )


class KnownSeries:
    """Remembers the series of labels, as long as there is room; any thread may use it.

    ``recent``: what was asked for since half of the room was used; ``find`` also knows what was asked for in the half
    before.
    """

    def __init__(self, max_bytes: int = MAX_KNOWN_LABELS_BYTES) -> None:
        self.recent: dict[Hashable, Target] = {}
        self._older: dict[Hashable, Target] = {}
        self._max_bytes = max_bytes
        self._recent_bytes = self._older_bytes = 0

    @property
    def size_bytes(self) -> int:
        """The estimated memory of the labels and keys."""
        return self._recent_bytes + self._older_bytes

    def find(self, labels: Hashable) -> Target | None:
        """The series of some labels, in the form in which ``add`` got them; None where they are unknown."""
        found = self.recent.get(labels)
        if found is None and (found := self._older.get(labels)) is not None:
            self.add(labels, found)
        return found

    def add(self, labels: Hashable, target: Target) -> None:
        """Remember the series of some labels."""
        if self._recent_bytes > self._max_bytes // 2:
            self._older, self._older_bytes = self.recent, self._recent_bytes
            self.recent, self._recent_bytes = {}, 0
        self.recent[labels] = target
        # The labels take about as much as the key.
        self._recent_bytes += 2 * len(target.series) + ENTRY_BYTES


def _plain_target(labels: list[tuple[bytes, bytes]]) -> Target | None:
    """The same for labels as nearly all are: a name, in order, and without a character that a key would escape."""
    names = [name for name, _ in labels]
    values = [value for _, value in labels]
    text = b"".join(names + values)
    if not text.isascii() or _SPECIAL.search(text) or b"time" in names or not (all(names) and all(values)):
        return None
    if _NAME_BYTES not in names or len(text) > MAX_KEY_BYTES // 2 or names != sorted(set(names)):
        return None
    measurement = values[names.index(_NAME_BYTES)]
    return Target(measurement.decode(), b",".join([measurement, *[b"=".join(label) for label in labels]]))


def target_of(labels: Iterable[tuple[bytes, bytes]], suffix: str = "", bound: str = "") -> Target:
    """The series of labels: the metric's name with ``suffix``, and ``bound`` as the label ``le``. Raises BadSeries."""
    labels = list(labels)
    if not suffix:
        plain = _plain_target(labels)
        if plain is not None:
            return plain
    if sum(len(name) + len(value) for name, value in labels) > MAX_KEY_BYTES:
        raise BadSeries(b"", f"its labels have more than {MAX_KEY_BYTES} bytes")
    tags = {name.decode(errors="replace"): value.decode(errors="replace") for name, value in labels}
    if suffix:
        tags[_NAME] = tags.get(_NAME, "") + suffix
    if bound:
        tags["le"] = bound
    series = series_of(tags.get(_NAME) or _UNNAMED, tags)
    key = series.key()
    reason = refusal(series, key)
    if reason is not None:
        raise BadSeries(key, reason)
    return Target(series.measurement, key)
