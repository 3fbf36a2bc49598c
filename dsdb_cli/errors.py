"""Errors of the shell: each carries the message for the user and the exit status.

::

    DSDBError
    └── ShellError              exit 1
        ├── UsageError          exit 2   the command line itself is wrong
        ├── ConnectionFailed             no server answered at the address
        ├── BadAnswer                    the peer is not a DSDB or InfluxDB 1.x server
        │   └── NeedsTls                 it is one that speaks TLS only
        └── RequestRefused               the server answered with an error
"""

from __future__ import annotations

import sys
from collections.abc import Callable
from typing import ClassVar

from dsdb_cli.terminal import shown_lines
from dsdbd.errors import DSDBError

EXIT_INTERRUPTED = 130


class ShellError(DSDBError):
    """Root of the errors that the shell itself reports.

    ``retryable``: the same request may succeed a moment later.
    """

    exit_code: ClassVar[int] = 1
    code = "shell"
    retryable = False

    @property
    def message(self) -> str:
        """The sentence for the user, which may hold names and texts of a server."""
        return shown_lines(super().message)


class UsageError(ShellError):
    """The command line cannot be understood."""

    exit_code = 2
    code = "usage"


class ConnectionFailed(ShellError):
    """No server answered; the message names the address and the reason."""

    code = "connection_failed"
    retryable = True


class BadAnswer(ShellError):
    """The answer cannot come from a DSDB or InfluxDB 1.x server."""

    code = "bad_answer"


class NeedsTls(BadAnswer):
    """The server speaks TLS, and was asked without."""

    code = "needs_tls"


class StaleResult(ShellError):
    """The server warned that a result may be out of date."""

    code = "stale_result"
    retryable = True


class RequestRefused(ShellError):
    """The server answered a request with an error.

    ``status`` is the HTTP status, ``error_code`` the code in the answer, ``retry_after_s`` the wait the server asked
    for, None when it asked for none.
    """

    code = "refused"

    def __init__(self, status: int, message: str, *, error_code: str = "", retry_after_s: float | None = None) -> None:
        super().__init__(message)
        self.status = status
        self.error_code = error_code
        self.retry_after_s = retry_after_s
        self.retryable = status in (503, 504)


def run_program(program: str, command: Callable[[], int], unnamed_file: str = "a file") -> int:
    """Run a program that `dsdb` starts by its name; prints the error that ends it, and returns the exit code."""
    try:
        return command()
    except UsageError as error:
        message, code = f"{error.message}\nRun 'dsdb {program} -h' for usage.", error.exit_code
    except DSDBError as error:
        message, code = error.message, 1
    except OSError as error:
        message, code = f"{error.filename or unnamed_file}: {error.strerror or error}", 1
    except KeyboardInterrupt:
        message, code = "interrupted", EXIT_INTERRUPTED
    sys.stderr.write(f"{program}: {shown_lines(message)}\n")
    return code
