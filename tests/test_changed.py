"""Tests of the test selection of ``make check``."""

import pytest

from tests.changed import select_tests


@pytest.mark.parametrize(
    ("changed", "selected"),
    [
        (["dsdbd/storage/index/select.py"], ["tests/storage/index"]),
        (["dsdbd/storage/index/select.py", "dsdbd/storage/store.py"], ["tests/storage"]),
        (["dsdb_cli/top/screen.py", "dsdb_tools/backup/flags.py"], ["tests/backup", "tests/cli/top"]),
        (["tests/config/bad/new.conf", "docs/guides/sql.md"], ["tests/config", "tests/docs"]),
        (["tests/text/test_redaction.py"], ["tests/text/test_redaction.py"]),
        (["tests/text/test_deleted.py"], ["tests/text"]),
        (["Makefile", "dsdbd/node.py"], []),
    ],
)
def test_changed_files_select_their_tests(changed, selected):
    assert select_tests(changed) == selected
