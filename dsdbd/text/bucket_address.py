"""Parses an S3 address: ``s3://bucket/path?region=…&endpoint_override=…&scheme=http``. This module performs no I/O."""

from __future__ import annotations

import re
from typing import NamedTuple
from urllib.parse import parse_qsl, unquote, urlsplit

SCHEME = "s3://"
_BUCKET = re.compile(r"[a-z0-9A-Z][a-zA-Z0-9._-]{1,254}")
_OPTIONS = ("region", "endpoint_override", "scheme")


class BucketAddress(NamedTuple):
    """A parsed S3 address. ``path`` has no leading or trailing slash. Empty options use the AWS defaults."""

    bucket: str
    path: str
    region: str = ""
    endpoint: str = ""
    scheme: str = ""

    def __str__(self) -> str:
        """Return the address without its options, for use in messages."""
        return f"{SCHEME}{self.bucket}" + (f"/{self.path}" if self.path else "")


def is_bucket(text: str) -> bool:
    """Return True if a destination is an S3 address and not a directory."""
    return text.lower().startswith(SCHEME)


def parse_bucket(text: str) -> BucketAddress:
    """Parse an S3 address. Raises ValueError, whose message omits the address because it may contain a password."""
    parts = urlsplit(text)
    if "@" in parts.netloc:
        raise ValueError(
            "the address must not contain credentials, because other users may see it; set AWS_ACCESS_KEY_ID and "
            "AWS_SECRET_ACCESS_KEY, or put the credentials in ~/.aws/credentials"
        )
    if _BUCKET.fullmatch(parts.netloc) is None:
        raise ValueError("missing or invalid bucket name; use s3://bucket/path")
    if parts.fragment:
        raise ValueError('"#" is not allowed in the address; use s3://bucket/path')
    options = dict(parse_qsl(parts.query, keep_blank_values=True))
    if unknown := options.keys() - set(_OPTIONS):
        raise ValueError(f"unknown option {min(unknown)}; valid options are {', '.join(_OPTIONS)}")
    scheme = options.get("scheme", "")
    if scheme not in ("", "http", "https"):
        raise ValueError("invalid scheme; use scheme=http or scheme=https")
    path = "/".join(part for part in unquote(parts.path).split("/") if part)
    if ".." in path.split("/"):
        raise ValueError('".." is not allowed in a bucket path; use the full path')
    return BucketAddress(parts.netloc, path, options.get("region", ""), options.get("endpoint_override", ""), scheme)
