"""The command line of `dsdb top`."""

from __future__ import annotations

import pytest

from dsdb_cli.commands.top import parse_top
from dsdb_cli.errors import UsageError


def test_flags_select_live_or_batch_mode() -> None:
    def count(*words: str) -> int:
        return parse_top(words, {}).count

    assert (count(), count("-batch"), count("-n", "3"), count("-batch", "-n=3"), count("-format", "json")) == (
        0,
        1,
        3,
        3,
        1,
    )
    assert parse_top(["-interval", "0.5"], {}).interval_s == parse_top(["-interval=0.5s"], {}).interval_s == 0.5


@pytest.mark.parametrize(
    "words", [["-n", "0"], ["-n", "-1"], ["-interval", "0"], ["-interval", "nan"], ["-interval", "soon"], ["db1"]]
)
def test_invalid_arguments_are_rejected(words: list[str]) -> None:
    with pytest.raises(UsageError):
        parse_top(words, {})
