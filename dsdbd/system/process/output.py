"""Writes the output of ``dsdbd`` commands, tolerating a closed pipe."""

from __future__ import annotations

import os
import sys


def write_output(text: str) -> None:
    """Write and flush text. If the pipe was closed, for example by ``head``, discard this and all later output."""
    try:
        sys.stdout.write(text)
        sys.stdout.flush()
    except BrokenPipeError:
        null = os.open(os.devnull, os.O_WRONLY)
        os.dup2(null, sys.stdout.fileno())
        os.close(null)
