from dsdbd.inputs.prometheus.samples import Values
from dsdbd.model.metric_description import MetricDescription

class RequestReader:
    def __init__(self, max_bytes: int) -> None: ...
    @property
    def size_bytes(self) -> int: ...
    def read(
        self, body: bytes, version: int, packs_histograms: bool
    ) -> tuple[Values, list[MetricDescription], list[int]] | None: ...
