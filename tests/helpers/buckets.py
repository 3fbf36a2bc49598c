"""A local mock S3 service for tests that use object storage."""

from __future__ import annotations

import contextlib
import re
import subprocess
import sys
import tempfile
from pathlib import Path
from typing import TYPE_CHECKING

import pytest
from pyarrow import fs

from tests.live.daemons import wait_until

if TYPE_CHECKING:
    from collections.abc import Iterator

ENVIRONMENT = {
    "AWS_ACCESS_KEY_ID": "somebody",
    "AWS_SECRET_ACCESS_KEY": "very-secret",
    "AWS_EC2_METADATA_DISABLED": "true",
    "AWS_CONFIG_FILE": "/dev/null",
    "AWS_SHARED_CREDENTIALS_FILE": "/dev/null",
}
"""Environment variables that keep the S3 library from contacting anything but the mock service."""
_STARTED = re.compile(r"Running on http://(127\.0\.0\.1:\d+)")


@contextlib.contextmanager
def bucket_service() -> Iterator[str]:
    """Start the service with an empty ``backups`` bucket, and yield the URL query string needed to reach it."""
    pytest.importorskip("moto.server")
    words = [sys.executable, "-m", "moto.server", "-H", "127.0.0.1", "-p", "0"]
    with tempfile.TemporaryDirectory() as directory, pytest.MonkeyPatch.context() as patch:
        log = Path(directory) / "log"
        with log.open("wb") as target:
            process = subprocess.Popen(words, stderr=target, stdout=subprocess.DEVNULL)
        try:
            found = wait_until(lambda: _STARTED.search(log.read_text()), "the service has an address")
            for name, value in ENVIRONMENT.items():
                patch.setenv(name, value)
            options = {"region": "us-east-1", "scheme": "http", "endpoint_override": found[1]}
            fs.S3FileSystem(**options, allow_bucket_creation=True).create_dir("backups")
            yield "?" + "&".join(f"{name}={value}" for name, value in options.items())
        finally:
            process.kill()
            process.wait()
