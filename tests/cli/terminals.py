"""A process on a pseudo-terminal."""

from __future__ import annotations

import contextlib
import fcntl
import os
import pty
import re
import select
import signal
import struct
import subprocess
import sys
import termios
import time
from collections.abc import Sequence
from pathlib import Path

DEADLINE_S = 15.0
_FORWARD = re.compile(r"\x1b\[(\d*)C")
_CONTROL = re.compile(r"\x1b\[[0-9;?]*[A-Za-z]|\x1b[=>]|[\r\x08]")


class Terminal:
    """A process on a terminal. ``screen`` is all of its output, without control sequences."""

    def __init__(
        self,
        words: list[str],
        environ: dict[str, str],
        rows: int = 50,
        columns: int = 160,
        program: Sequence[str] = (sys.executable, "-m", "dsdb_cli.main"),
    ) -> None:
        self._master, slave = pty.openpty()
        self.resize(rows, columns)
        self.process = subprocess.Popen(
            [*program, *words],
            stdin=slave,
            stdout=slave,
            stderr=slave,
            env=environ,
            start_new_session=True,
            preexec_fn=_take_terminal,
        )
        os.close(slave)
        self._raw = b""
        self._seen = 0

    @property
    def screen(self) -> str:
        text = self._raw.decode("utf-8", errors="replace")
        return _CONTROL.sub("", _FORWARD.sub(lambda move: " " * int(move.group(1) or 1), text))

    def read(self, timeout_s: float) -> bool:
        """Read the process's output for up to ``timeout_s``. Return False if the process has exited."""
        if not select.select([self._master], [], [], timeout_s)[0]:
            return True
        try:
            data = os.read(self._master, 65536)
        except OSError:
            return False
        if b"\x1b[6n" in data:
            # The line editor queries the terminal for the cursor position.
            os.write(self._master, b"\x1b[40;1R")
        self._raw += data
        return bool(data)

    def expect(self, text: str) -> str:
        """Wait for ``text`` to appear after the previous match, and return the output between the two."""
        deadline_s = time.monotonic() + DEADLINE_S
        while True:
            screen = self.screen
            place = screen.find(text, self._seen)
            if place >= 0:
                before = screen[self._seen : place]
                self._seen = place + len(text)
                return before
            assert time.monotonic() < deadline_s, f"{text!r} did not appear in {screen[self._seen :]!r}"
            assert self.read(0.2) or text in self.screen[self._seen :], f"ended before {text!r}: {self.screen!r}"

    def resize(self, rows: int, columns: int) -> None:
        """Resize the terminal, which makes a full-screen application redraw everything."""
        fcntl.ioctl(self._master, termios.TIOCSWINSZ, struct.pack("HHHH", rows, columns, 0, 0))

    def send(self, text: str) -> None:
        os.write(self._master, text.encode())

    def expect_reading(self) -> None:
        """Wait until the process blocks, because a Ctrl-C between a plain prompt and its read is delayed."""
        deadline_s = time.monotonic() + DEADLINE_S
        while Path(f"/proc/{self.process.pid}/stat").read_text().rpartition(")")[2].split()[0] != "S":
            assert time.monotonic() < deadline_s, self.screen
            time.sleep(0.01)

    def wait(self) -> int:
        deadline_s = time.monotonic() + DEADLINE_S
        while self.process.poll() is None:
            assert time.monotonic() < deadline_s, self.screen
            self.read(0.05)
        while self.read(0):
            if not select.select([self._master], [], [], 0)[0]:
                break
        return self.process.returncode

    def close(self) -> None:
        with contextlib.suppress(ProcessLookupError):
            self.process.send_signal(signal.SIGKILL)
        self.process.wait()
        os.close(self._master)


def _take_terminal() -> None:
    # A test run in the background may ignore Ctrl-C, and its children inherit that.
    signal.signal(signal.SIGINT, signal.SIG_DFL)
    fcntl.ioctl(0, termios.TIOCSCTTY, 0)
