"""Aligns columns with tabs, using the elastic tabstop algorithm of Go's text/tabwriter.

The parameters match InfluxDB's original shell: minimum width 0, tab width 8, padding 1, and tab as the padding
character.
"""

from __future__ import annotations

from collections.abc import Sequence

TAB_WIDTH = 8
PADDING = 1


def align(lines: Sequence[Sequence[str]]) -> list[str]:
    """Return the lines with their cells aligned by tabs.

    Every cell except the last in a line belongs to a column. A column is a block of consecutive lines that have such a
    cell at the same position. Its width is its longest cell plus one, rounded up to whole tabs. The last cell of a line
    is never padded. Widths are measured in characters, as in Go.
    """
    texts = [""] * len(lines)
    column = 0
    while any(len(line) > column for line in lines):
        start = 0
        while start < len(lines):
            end = start
            while end < len(lines) and len(lines[end]) > column + 1:
                end += 1
            if end == start:
                if len(lines[start]) == column + 1:
                    texts[start] += lines[start][column]
                start += 1
                continue
            longest = max(len(line[column]) for line in lines[start:end])
            tabs = _tabs(longest + PADDING)
            for index in range(start, end):
                cell = lines[index][column]
                texts[index] += cell + "\t" * (tabs - len(cell) // TAB_WIDTH)
            start = end
        column += 1
    return texts


def _tabs(width: int) -> int:
    return -(-width // TAB_WIDTH)
