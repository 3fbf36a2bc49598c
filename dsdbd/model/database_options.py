"""The options of a database that do not belong to a retention policy."""

from __future__ import annotations

import msgspec


class DatabaseOptions(msgspec.Struct, frozen=True):
    """The options in the metadata, a backup or a statement. In a statement, None leaves an option unchanged."""

    replica_label: str | None = None
    """The label that distinguishes the servers of a high-availability pair. An empty string turns the option off."""
    translates_otlp: bool | None = None
    """Whether OpenTelemetry metrics are stored with Prometheus' names and labels."""

    def __bool__(self) -> bool:
        """Return True if any option is specified."""
        return self.replica_label is not None or self.translates_otlp is not None

    def updated(self, changes: DatabaseOptions) -> DatabaseOptions:
        """Return the options after a statement, with None for those that are off."""
        label = self.replica_label if changes.replica_label is None else changes.replica_label
        translates = self.translates_otlp if changes.translates_otlp is None else changes.translates_otlp
        return DatabaseOptions(label or None, translates or None)


NO_OPTIONS = DatabaseOptions()
