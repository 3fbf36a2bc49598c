"""The interface of a protocol that reads raw samples, with the requests that all servers have in common."""

from __future__ import annotations

from abc import ABC, abstractmethod
from collections.abc import Generator, Mapping
from contextlib import closing
from typing import NamedTuple

from dsdb_cli.importing.metrics.selectors import Matcher, Selector, selector_text
from dsdb_cli.importing.metrics.series import MAX_MS, Labels, Series
from dsdb_cli.importing.metrics.servers.connection import Connection
from dsdb_cli.importing.source import InputProblem
from dsdbd.model.metric_description import MetricDescription

Results = Generator[Series | InputProblem, None, None]
_MAX_LISTED = 100_000


class Window(NamedTuple):
    """A half-open time range."""

    start_ms: int
    end_ms: int


class Api(ABC):
    """A way to read the samples of a server. All methods raise ShellError, and TooLarge if a limit is exceeded."""

    note = ""
    """Tells the user how the server is read, and what that cannot copy."""
    everything = Matcher("__name__", "!=", "")
    earliest_ms = -MAX_MS
    streams = True
    """Whether the server sends a response without first building it in memory."""

    def __init__(self, connection: Connection) -> None:
        self.connection = connection

    @abstractmethod
    def read(self, selector: Selector, window: Window) -> Results:
        """Yield at least the samples in a window. A series may be yielded in several parts."""

    def request_for(self, selector: Selector) -> Selector:
        """Return a selector for which the server returns at least the series that ``selector`` selects."""
        # Whether a dot matches a line break depends on the server's version.
        return tuple(
            one._replace(value=f"(?s:{one.value})") if "~" in one.operator and "." in one.value else one
            for one in selector
        )

    def may_have_samples(self, selector: Selector, window: Window) -> bool:
        """Return False if a window, which may be years long, is certainly empty."""
        if not self.streams:
            return bool(self.listed("labels", (), window))
        # The label index is not used here, because that of Prometheus can omit out-of-order samples.
        with closing(self.read(selector, window)) as results:
            return next(results, None) is not None

    def listed(self, route: str, selector: Selector, window: Window) -> list[str]:
        """Return label names or values. The list may be truncated, and may include those of other series."""
        parameters = self.range_of(window) | {"limit": str(_MAX_LISTED)}
        if selector:
            parameters["match[]"] = selector_text(self.complete(selector))
        return list(self.connection.data(route, parameters) or ())

    def descriptions(self) -> list[MetricDescription]:
        """Return the types, help texts and units that the server knows."""
        return [
            MetricDescription(name, one.get("type", "unknown"), one.get("help", ""), one.get("unit", ""))
            for name, entries in (self.connection.data("metadata", {}) or {}).items()
            for one in entries[:1]
        ]

    def complete(self, selector: Selector) -> Selector:
        """Return an equivalent selector that servers accept even if it selects everything."""
        return (*selector, self.everything)

    def range_of(self, window: Window) -> dict[str, str]:
        """Return the parameters for a window, with a margin, because servers round fractional seconds differently."""
        return {"start": seconds(max(self.earliest_ms, window.start_ms - 1)), "end": seconds(window.end_ms)}


def seconds(time_ms: int) -> str:
    """Format a timestamp as a parameter."""
    return f"{time_ms / 1000:.3f}"


def labels_of(metric: Mapping[str, str]) -> Labels:
    """Convert the labels in a JSON response."""
    return tuple((name.encode(), value.encode()) for name, value in metric.items())
