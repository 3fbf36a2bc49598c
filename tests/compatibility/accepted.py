"""Reads ``accepted.toml``, the list of intended differences between the releases and this version."""

import tomllib
from pathlib import Path

ACCEPTED = tomllib.loads(Path(__file__).with_name("accepted.toml").read_text())
"""The entries of each check."""
REASONS = ("wrong_result", "security_hole", "option", "removed_code")


def accepted(check, release):
    """Return the entries of a check that apply to a release."""
    return [one for one in ACCEPTED.get(check, ()) if release in one["releases"]]
