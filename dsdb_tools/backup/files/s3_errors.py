"""Turns an error message of the S3 library into the reason that the S3 service reported, followed by advice.

This module performs no I/O.
"""

from __future__ import annotations

import re
from typing import NamedTuple

_AWS_ERROR = re.compile(
    r"(?>.*?AWS Error )([A-Z_]++)(?: \(HTTP status (\d++)\))?(?>.*?during )(\w++) operation: (.*)", re.S
)
_UNKNOWN_CODE = re.compile(r"Unable to parse ExceptionName: (\S*+) Message: ?(.*)", re.DOTALL)
_NO_REASON = ("No response body", "Failed to flush response stream")
_FULL = re.compile(r"Quota|StorageFull|InsufficientStorage|CapExceeded|HTTP 507", re.IGNORECASE)
_PERMISSIONS = "the credentials need permission to list, read, write and delete objects under this path"
_REGION = "set the bucket's region with ?region= in the address, AWS_REGION or the profile"
_ADVICE = {
    "NoSuchBucket": "create the bucket, or correct its name",
    "AccessDenied": _PERMISSIONS,
    "InvalidAccessKeyId": "check AWS_ACCESS_KEY_ID or ~/.aws/credentials",
    "SignatureDoesNotMatch": "check AWS_SECRET_ACCESS_KEY or ~/.aws/credentials",
    "AuthorizationHeaderMalformed": _REGION,
    "PermanentRedirect": _REGION,
    "RequestTimeTooSkewed": "correct the clock of this host",
    "NetworkConnection": "check the endpoint and its scheme (endpoint_override in the address, or AWS_ENDPOINT_URL)",
}
_UNTRUSTED_CERTIFICATE = "curlCode: 60,"


class S3Error(NamedTuple):
    """A failed S3 request. ``code`` and ``operation`` are empty if the S3 library's message has an unknown form."""

    operation: str
    code: str
    message: str

    @property
    def has_no_reason(self) -> bool:
        """True if the S3 error has no explanation, because the response body was empty (HEAD) or too long to be read.

        The body is too long if it exceeds the requested byte range.
        """
        return not self.message or self.message.startswith(_NO_REASON)

    @property
    def is_full(self) -> bool:
        """Whether the S3 service has no space left, or the bucket has reached its quota."""
        return _FULL.search(self.code) is not None

    def explain(self, endpoint: str) -> str:
        """Return a message with the reason for the S3 error, followed by advice on how to fix it.

        The reason comes first, because status reports truncate long messages.
        """
        if not self.operation:
            return self.message
        advice = "raise the bucket's quota, or add space" if self.is_full else _ADVICE.get(self.code, "")
        if _UNTRUSTED_CERTIFICATE in self.message:
            advice = "the certificate must match the host name; for a private CA, set AWS_CA_BUNDLE to its PEM file"
        reason = (
            f"{self.code}: {self.message.rstrip('. ') or 'no message'} ({self.operation} at {endpoint or 'Amazon S3'})"
        )
        return f"{reason}; {advice}" if advice else reason


def parse_error(text: str) -> S3Error:
    """Split an error message of the S3 library into its parts."""
    found = _AWS_ERROR.fullmatch(text)
    if found is None:
        return S3Error("", "", text.strip())
    name, status, operation, message = found.groups()
    code = name.title().replace("_", "")
    if unknown := _UNKNOWN_CODE.fullmatch(message):
        code, message = unknown.groups()
    if status and code in ("", "Unknown"):
        code = f"HTTP {status}"
    return S3Error(operation, code, " ".join(message.split()))
