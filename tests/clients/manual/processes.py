"""Runs real clients. A test is skipped if its program is not on PATH."""

import contextlib
import os
import re
import signal
import subprocess

import pytest

from tests.helpers.tools import find
from tests.live.daemons import wait_until


def program(name, version="", at_least=()):
    """Return the path of a program. ``version`` is the argument that makes it print its version."""
    if (path := find(name)) is None:
        pytest.skip(f"{name} is not on PATH")
    if version:
        text = subprocess.run([path, version], capture_output=True, text=True, check=False)
        found = re.search(r"(\d+)\.(\d+)", text.stdout + text.stderr)
        if found and tuple(map(int, found.groups())) < at_least:
            pytest.skip(f"{name} {found[0]} is older than {'.'.join(map(str, at_least))}")
    return path


class Process:
    """A program that runs in the background during a ``with`` block, and writes its output to a file."""

    def __init__(self, directory, *command, **environ):
        directory.mkdir(parents=True, exist_ok=True)
        self._path = directory / "output"
        with self._path.open("wb") as output:
            self._process = subprocess.Popen(
                command,
                cwd=directory,
                env=os.environ | environ,
                stdin=subprocess.DEVNULL,
                stdout=output,
                stderr=output,
                start_new_session=True,
            )

    @property
    def log(self):
        return self._path.read_text(errors="replace")

    def wait(self, condition, what, timeout_s=60):
        """Wait for a condition while the program runs, and return its value."""

        def holds():
            has_exited = self._process.poll() is not None
            with contextlib.suppress(OSError):
                if value := condition():
                    return value
            assert not has_exited, f"the program has exited before {what}"
            return None

        try:
            return wait_until(holds, what, timeout_s, 0.1)
        except AssertionError as error:
            error.add_note(self.log[-3000:])
            raise

    def wait_logged(self, text):
        """Wait until the output has a text, in which quotes may be escaped."""
        self.wait(lambda: text in self.log.replace("\\", ""), f"the program logs {text}")

    def reload(self):
        self._process.send_signal(signal.SIGHUP)

    def __enter__(self):
        return self

    def __exit__(self, *_):
        """Let the program flush its data and exit, and then end its children."""
        self._process.terminate()
        with contextlib.suppress(subprocess.TimeoutExpired):
            self._process.wait(60)
        with contextlib.suppress(ProcessLookupError):
            os.killpg(self._process.pid, signal.SIGKILL)
        self._process.wait()


def run(*command, cwd=None, **environ):
    """Run a command that must succeed, and return its output and its error output."""
    done = subprocess.run(command, cwd=cwd, env=os.environ | environ, capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stdout[-3000:] + done.stderr[-3000:]
    return done.stdout + done.stderr
