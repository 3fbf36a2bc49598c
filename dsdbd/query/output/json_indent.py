"""Indents JSON, for ``pretty=true``."""

from __future__ import annotations

import re

_TOKENS = re.compile(rb'"(?>[^"\\]++|\\.)*+"?|[\[\]{},:]|[^\[\]{},:"]+')


class Indenter:
    """Indents compact JSON by four spaces, like Go's json.Indent. Input chunks must end at token boundaries."""

    def __init__(self) -> None:
        self._depth, self._last_token = self._marked = (0, b"")

    def mark(self) -> None:
        """Save the indentation state, so that ``back`` can restore it if a failed statement's output is discarded."""
        self._marked = (self._depth, self._last_token)

    def back(self) -> None:
        """Restore the indentation state that ``mark`` saved, after a failed statement's output has been discarded."""
        self._depth, self._last_token = self._marked

    def text(self, chunk: bytes) -> bytes:
        """Indent the next chunk of JSON."""
        out: list[bytes] = []
        for match in _TOKENS.finditer(chunk):
            token = match[0]
            opened = self._last_token in (b"[", b"{")
            if token in (b"]", b"}"):
                self._depth -= 1
                out.append(token if opened else self._line() + token)
            else:
                if opened:
                    out.append(self._line())
                if token in (b"[", b"{"):
                    self._depth += 1
                out.append(token)
                if token == b",":
                    out.append(self._line())
                elif token == b":":
                    out.append(b" ")
            self._last_token = token
        return b"".join(out)

    def _line(self) -> bytes:
        return b"\n" + b"    " * self._depth
