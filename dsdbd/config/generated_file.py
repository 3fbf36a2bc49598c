"""Distinguishes the lines that `dsdbd config` or the package generated from those that an operator wrote.

This module performs no I/O.

A generated file lists every default. Such lines must neither override the cluster file nor cause warnings.
"""

from __future__ import annotations

import re

HEADER = "# Configuration of the DSDB daemon."
PACKAGE_MARK = "# package default: a cluster file overrides it unless you remove this comment"
"""The comment after the loopback address in the package's file. It marks the line as not set by an operator."""

_RELEASED_COMMENT = re.compile(r"^# Address of the API\. Packages begin with this machine only;.*\n#.*\n", re.MULTILINE)
"""The comment above ``[http] bind-address`` in the released files that predate ``PACKAGE_MARK``."""
_HOME_DIRECTORY = re.compile(r'^dir = ".*/\.dsdb/meta"', re.MULTILINE)


def is_generated(text: str) -> bool:
    """Return whether a configuration file started as the output of `dsdbd config`."""
    return HEADER in text


def is_marked(text: str, line: int) -> bool:
    """Return whether a line, counted from 1, is marked as the package's default."""
    return any(PACKAGE_MARK in one for one in text.split("\n")[line - 1 : line])


def is_from_released_package(text: str, line: int) -> bool:
    """Return whether a line is ``[http] bind-address`` in the file that a released package installed.

    Without ``-packaged``, `dsdbd config` printed the same comment, but with directories in the user's home directory
    and without a loopback address.
    """
    found = _RELEASED_COMMENT.search(text)
    return found is not None and text.count("\n", 0, found.end()) + 1 == line and not _HOME_DIRECTORY.search(text)
