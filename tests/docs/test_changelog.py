"""Tests that each release in the changelog is short and starts with its highlights."""

from __future__ import annotations

import re

import pytest

from tests.docs.markdown import part
from tests.docs.readme import REPOSITORY

MAX_HIGHLIGHTS = 10
MAX_WORDS = 800
RELEASES = re.split(r"^(?=## )", (REPOSITORY / "CHANGELOG.md").read_text(encoding="utf-8"), flags=re.MULTILINE)[1:]

each_release = pytest.mark.parametrize("release", RELEASES, ids=lambda release: release.split()[1].strip("[]"))


def test_every_section_is_a_release() -> None:
    assert RELEASES
    assert [release.splitlines()[0] for release in RELEASES if not re.match(r"## \[\d+\.\d+\.\d+\]", release)] == []


@each_release
def test_a_release_starts_with_a_few_highlights(release: str) -> None:
    assert release.split("\n\n")[1] == "### Highlights"
    highlights = re.findall(r"^ *[-*] ", part(release, "Highlights"), re.MULTILINE)
    assert 1 <= len(highlights) <= MAX_HIGHLIGHTS


@each_release
def test_a_release_stays_within_its_word_limit(release: str) -> None:
    assert len(release.split()) <= MAX_WORDS
