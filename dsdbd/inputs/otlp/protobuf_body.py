"""Parses OTLP requests and encodes responses in protobuf. Importing this module loads the message classes."""

from __future__ import annotations

from google.protobuf.message import DecodeError
from opentelemetry.proto.collector.metrics.v1.metrics_service_pb2 import (
    ExportMetricsPartialSuccess,
    ExportMetricsServiceRequest,
    ExportMetricsServiceResponse,
)


def read_protobuf(body: bytes) -> ExportMetricsServiceRequest:
    """Parse a protobuf request. Raises ValueError if it is invalid."""
    try:
        return ExportMetricsServiceRequest.FromString(body)
    except DecodeError as error:
        raise ValueError(str(error)) from None


def partial_success(rejected: int, message: str) -> bytes:
    """Encode the response to a request in which some data points were rejected."""
    part = ExportMetricsPartialSuccess(rejected_data_points=rejected, error_message=message)
    return ExportMetricsServiceResponse(partial_success=part).SerializeToString()


def status(message: str) -> bytes:
    """Encode a ``google.rpc.Status`` by using another message type whose error text has the same field number."""
    return ExportMetricsPartialSuccess(error_message=message).SerializeToString()
