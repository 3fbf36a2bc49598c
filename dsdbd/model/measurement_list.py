"""A list of measurement names and patterns, as in the EXCEPT part of a DOWNSAMPLE clause."""

from __future__ import annotations

import msgspec
import re2


class MeasurementList(msgspec.Struct, frozen=True):
    """Exact names and unanchored RE2 patterns. The metadata and backup manifests store the attribute names."""

    names: tuple[str, ...] = ()
    patterns: tuple[str, ...] = ()

    def __bool__(self) -> bool:
        return bool(self.names or self.patterns)

    def __contains__(self, measurement: str) -> bool:
        return measurement in self.names or any(re2.search(pattern, measurement) for pattern in self.patterns)

    def without(self, other: MeasurementList) -> MeasurementList:
        """Return the names that ``other`` does not match, and the patterns that it does not list."""
        return MeasurementList(
            tuple(name for name in self.names if name not in other),
            tuple(pattern for pattern in self.patterns if pattern not in other.patterns),
        )
