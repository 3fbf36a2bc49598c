"""Every script in tests/meta/scripts produces its expected output."""

from pathlib import Path

import pytest

from tests.meta.dialogue import run

SCRIPTS = sorted((Path(__file__).parent / "scripts").glob("*.txt"))


@pytest.mark.parametrize("path", SCRIPTS, ids=lambda path: path.stem)
def test_script_produces_expected_output(path):
    assert run(path.read_text()) == path.read_text()


def test_scripts_exist():
    assert len(SCRIPTS) == 11
