"""The CLI's exceptions. Each carries a message for the user and an exit status.

::

    DSDBError
    └── ShellError              exit 1
        ├── UsageError          exit 2   the command line is invalid
        ├── ConnectionFailed             the server is unreachable
        ├── BadResponse                    the peer is not a DSDB or InfluxDB 1.x server
        │   └── NeedsTls                 the server requires TLS
        ├── StaleResult                  the result may be out of date
        └── RequestRejected               the server returned an error
"""

from __future__ import annotations

import sys
from collections.abc import Callable
from typing import ClassVar

from dsdb_cli.terminal import shown_lines
from dsdbd.errors import DSDBError

EXIT_INTERRUPTED = 130


class ShellError(DSDBError):
    """Base class of the errors that the CLI reports.

    ``retryable`` is True if the same request may succeed shortly afterwards.
    """

    exit_code: ClassVar[int] = 1
    code = "shell"
    retryable = False

    @property
    def message(self) -> str:
        """The message for the user, with control characters escaped because it may contain text from a server."""
        return shown_lines(super().message)


class UsageError(ShellError):
    """The command line is invalid."""

    exit_code = 2
    code = "usage"


class ConnectionFailed(ShellError):
    """The server is unreachable. The message contains the address and the reason."""

    code = "connection_failed"
    retryable = True


class BadResponse(ShellError):
    """The response did not come from a DSDB or InfluxDB 1.x server."""

    code = "bad_answer"


class NeedsTls(BadResponse):
    """A plain HTTP request was sent to a server that requires TLS."""

    code = "needs_tls"


class StaleResult(ShellError):
    """The server warned that a result may be out of date."""

    code = "stale_result"
    retryable = True


class RequestRejected(ShellError):
    """The server returned an error response.

    ``status`` is the HTTP status and ``error_code`` is the error code in the response. ``retry_after_s`` is the delay
    that the server requested, or None.
    """

    code = "refused"

    def __init__(self, status: int, message: str, *, error_code: str = "", retry_after_s: float | None = None) -> None:
        super().__init__(message)
        self.status = status
        self.error_code = error_code
        self.retry_after_s = retry_after_s
        self.retryable = status in (503, 504)


def run_program(program: str, command: Callable[[], int], unnamed_file: str = "a file") -> int:
    """Run a `dsdb` subcommand and return its exit code. If the subcommand fails, print the error."""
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
