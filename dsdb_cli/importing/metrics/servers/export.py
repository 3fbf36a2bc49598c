"""Reads VictoriaMetrics through its export API, which streams one line of JSON for each part of a series."""

from __future__ import annotations

import json
import struct
import time
from contextlib import suppress

from dsdb_cli.errors import RequestRejected
from dsdb_cli.importing.metrics.selectors import Matcher, Selector, selector_text
from dsdb_cli.importing.metrics.series import Series
from dsdb_cli.importing.metrics.servers.api import Api, Results, Window, labels_of
from dsdb_cli.importing.metrics.servers.connection import ERROR_BYTES, MAX_DOCUMENT_BYTES
from dsdbd.model.metric_storage import STALE_NAN_BITS

_START, _VALUES, _TIMES, _END = b'{"metric":', b',"values":[', b'],"timestamps":[', b"]}\n"
_LIKELY_FROM_MS = 1_420_070_400_000  # 2015
_MAX_INDEXED_MS = 39 * 86_400_000
"""For a longer time range, the server lists the labels of all times."""
_STALE: float = struct.unpack("<d", STALE_NAN_BITS.to_bytes(8, "little"))[0]


class Export(Api):
    """The export API of VictoriaMetrics."""

    note = "is read with the export API of VictoriaMetrics."
    everything = Matcher("__name__", "!=", "__none__")  # unlike a pattern, this includes series without a name
    earliest_ms = 0

    def may_have_samples(self, selector: Selector, window: Window) -> bool:
        """Return False if a window is certainly empty.

        The server completes an export even if its client has gone, so the index is asked wherever samples are likely.
        """
        if window.end_ms > _LIKELY_FROM_MS and window.start_ms < time.time() * 1000 + _MAX_INDEXED_MS:
            with suppress(RequestRejected):  # a proxy may allow only the export
                return window.end_ms - window.start_ms > _MAX_INDEXED_MS or bool(
                    self.listed("labels", selector, window)
                )
        return super().may_have_samples(selector, window)

    def read(self, selector: Selector, window: Window) -> Results:
        """Yield at least the samples in a window."""
        parameters = {"match[]": selector_text(self.complete(selector)), "max_rows_per_line": "10000"}
        with self.connection.stream("export", parameters | self.range_of(window)) as (kind, body):
            if "json" not in kind:
                raise ValueError(f"its content type is {kind}")
            while line := body.readline(MAX_DOCUMENT_BYTES + 1):
                self.connection.check_size(len(line))
                if not line.startswith(_START) or not line.endswith(_END):
                    raise self.connection.failure(500, line + body.read(ERROR_BYTES))
                yield parse_line(line)


def parse_line(line: bytes) -> Series:
    """Parse an exported line. It is not always valid JSON, because some versions write ``NaN`` and ``+Inf``."""
    rest, _, times = line[len(_START) : -len(_END)].rpartition(_TIMES)
    metric, _, numbers = rest.rpartition(_VALUES)
    texts = numbers.replace(b'"', b"").split(b",") if numbers else []
    # The only NaN that VictoriaMetrics stores is the stale marker.
    values = [_STALE if text in (b"null", b"NaN") else float(text) for text in texts]
    time_ms = json.loads(b"[%b]" % times)
    if len(time_ms) != len(values):
        raise ValueError("a series has different numbers of values and timestamps")
    return Series(labels_of(json.loads(metric.decode(errors="replace"), strict=False)), time_ms, values, [])
