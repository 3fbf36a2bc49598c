"""Reads raw samples with range selectors, from a server that has only the query API, such as Thanos Query."""

from __future__ import annotations

from dsdb_cli.errors import BadResponse
from dsdb_cli.importing.metrics.selectors import Selector, selector_text
from dsdb_cli.importing.metrics.series import Series, labels_text
from dsdb_cli.importing.metrics.servers.api import Api, Results, Window, labels_of, seconds
from dsdb_cli.importing.source import InputProblem

_HISTOGRAMS = "the query API does not return native histograms exactly; import them from a server with remote read"


class QueryApi(Api):
    """The query API of Prometheus."""

    note = (
        "is read with the query API, because it offers neither remote read nor an export. Not copied: stale markers, "
        "downsampled data, and external labels that queries do not show (add those with -labels)."
    )
    earliest_ms = 0
    streams = False

    def read(self, selector: Selector, window: Window) -> Results:
        """Yield at least the samples in a window."""
        start_ms, end_ms = window
        # Whether a range includes its start depends on the server's version.
        query = f"{selector_text(self.complete(selector))}[{end_ms - start_ms + 1}ms]"
        data = self.connection.data("query", {"query": query, "time": seconds(end_ms)})
        try:
            for series in data["result"] or ():
                labels, samples = labels_of(series["metric"]), series.get("values") or ()
                yield Series(labels, [round(one[0] * 1000) for one in samples], [float(one[1]) for one in samples], [])
                if count := sum(start_ms <= round(one[0] * 1000) < end_ms for one in series.get("histograms") or ()):
                    yield InputProblem(self.connection.url, _HISTOGRAMS, count, labels_text(labels))
        except (ValueError, LookupError, TypeError) as error:
            raise BadResponse(f"{self.connection.url}/api/v1/query returned an invalid result: {error}") from error
