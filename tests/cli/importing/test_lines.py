"""Line protocol is split into lines in the same way as on the server."""

from __future__ import annotations

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from dsdb_cli.importing.lines import complete_lines, each_line, parse_plain, with_timestamps, within
from dsdbd.model.line_protocol.line_reader import numbered_lines
from tests.helpers.examples import examples

_GOOD = ('m v="a\n#b\r\n" 1', "m\\ n v=1 2", "# it's \"", "", 'm,t=" v=1i 3', "m v=1\r", r'm,a=\\ x,b=" v=1 4')
_PIECES = (
    "m",
    "m,a=b",
    ",",
    " ",
    "=",
    '"',
    "\\",
    "\n",
    "\r\n",
    "# c",
    "v=1",
    'v="a',
    '" 1\n',
    "é",
    " 17\n",
    'v="\n\n" 5\n',
)


@settings(deadline=None, max_examples=examples(200))
@given(st.lists(st.sampled_from(_GOOD), max_size=20))
def test_line_boundaries_match_daemon(lines: list[str]) -> None:
    body = "".join(f"{line}\n" for line in lines).encode()
    ours = [line.text for line in each_line(body) if line.text and not line.text.startswith(b"#")]
    assert ours == [line.strip(b"\r\n \t\0") for _, line in numbered_lines(body)]


@pytest.mark.slow
@settings(deadline=None, max_examples=examples(300))
@given(st.lists(st.sampled_from(_PIECES), max_size=40), st.integers(0, 60))
def test_no_bytes_are_lost_between_chunks(pieces: list[str], cut: int) -> None:
    text = "".join(pieces).encode()
    whole, rest = complete_lines(text[:cut])
    assert whole + rest == text[:cut]
    lines = list(each_line(whole))
    assert b"".join(whole[line.start : line.end] for line in lines) == whole
    if parse_plain(whole, "ns") is not None:
        assert all(line.newlines == 1 and line.text for line in lines)
        assert with_timestamps(whole, b"7") == whole


@pytest.mark.parametrize(
    ("text", "whole"),
    [
        (b"a v=1\nb v=2", b"a v=1\n"),
        (b'a v="x\ny" 1\nb v="x\n', b'a v="x\ny" 1\n'),
        (b'a,t=5" v=1\nb', b'a,t=5" v=1\n'),
        (b"# it's 5\"\na", b"# it's 5\"\n"),
    ],
)
def test_complete_lines(text: bytes, whole: bytes) -> None:
    assert complete_lines(text) == (whole, text[len(whole) :])


def test_missing_timestamps_are_added() -> None:
    body = b'm v=1 5\nm v=1\r\n# c\n\nm v="a\n 7"\nm v=1 6\n'
    assert with_timestamps(body, b"99") == b'm v=1 5\nm v=1 99\n# c\n\nm v="a\n 7" 99\nm v=1 6\n'
    assert with_timestamps(b"m v=1 5\nm v=1 -6 \r\n", b"99") == b"m v=1 5\nm v=1 -6 \r\n"


def test_time_range_filter_preserves_line_numbers() -> None:
    body = b'm v=1 5\nm v="a\nb" 6\nm v=2 7\n'
    assert within(body, 7_000, 7_999, 1000) == (b"\n\n\nm v=2 7\n", 1)
