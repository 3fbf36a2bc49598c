"""`dsdb top`: shows current cluster activity, either live on a terminal or printed for scripts."""

from __future__ import annotations

import sys
import time
from collections.abc import Mapping, Sequence
from dataclasses import dataclass

from dsdb_cli.errors import BadResponse, ConnectionFailed, RequestRejected, UsageError
from dsdb_cli.flags import parse_flags
from dsdb_cli.output import exact_json
from dsdb_cli.server.connect import open_client
from dsdb_cli.server.options import SERVER_FLAGS, ServerOptions, reject_arguments, server_options, text_or_json
from dsdb_cli.terminal import print_json
from dsdb_cli.top.cluster import ClusterSource
from dsdb_cli.top.screen import TIME_FORMAT, View, plain_text, screen_lines
from dsdbd.text.flags import Kind

USAGE = """\
Usage of dsdb top:
  dsdb top [-interval SECONDS] [-batch] [-n COUNT] [-format text|json]
           [-host H] [-port P] [-username U] [-password PW] [-ssl] [-unsafeSsl]

Shows current cluster activity: nodes, running queries, and writers. Rates are averaged over the
last ten seconds. Any node can report on the whole cluster.

  -interval SECONDS   time between updates (default 2)
  -batch              print once and exit; the default if the output is not a terminal
  -n COUNT            print COUNT updates and exit

Keys: q quit, s sort the nodes by the next column, up and down select a query, k kill it, p pause.
Exit status: 0 success, 2 the status could not be retrieved.
"""
FLAGS: Mapping[str, Kind] = {**SERVER_FLAGS, "interval": Kind.TEXT, "n": Kind.INTEGER, "batch": Kind.SWITCH}
EXIT_UNREACHABLE = 2
_LONGEST_INTERVAL_S = 3600.0


@dataclass(frozen=True, slots=True)
class TopOptions:
    """The options of `dsdb top`. ``count`` is the number of updates to print, or 0 for a live screen."""

    server: ServerOptions
    interval_s: float
    count: int
    output_format: str
    show_help: bool


def parse_top(args: Sequence[str], environ: Mapping[str, str]) -> TopOptions:
    """Parse the arguments of ``dsdb top``. Raises UsageError if they are invalid."""
    parsed = parse_flags(FLAGS, args)
    reject_arguments(parsed)
    output_format = text_or_json(parsed, "top")
    count = parsed.integer("n", int(parsed.switch("batch") or output_format == "json"))
    if count < 0 or ("n" in parsed.values and not count):
        raise UsageError(f'invalid value "{count}" for flag -n: must be at least 1')
    return TopOptions(
        server_options(parsed, environ),
        _interval_s(parsed.text("interval", "2")),
        count,
        output_format,
        parsed.switch("h") or parsed.switch("help"),
    )


def _interval_s(text: str) -> float:
    try:
        interval_s = float(text.removesuffix("s"))
    except ValueError:
        interval_s = 0.0
    if not 0.1 <= interval_s <= _LONGEST_INTERVAL_S:
        raise UsageError(f'invalid value "{text}" for flag -interval: must be between 0.1 and 3600 seconds')
    return interval_s


def run_top(args: Sequence[str], environ: Mapping[str, str]) -> int:
    """Show or print the cluster's activity. Return 0, or 2 if the activity cannot be retrieved."""
    options = parse_top(args, environ)
    if options.show_help:
        print(USAGE, end="")
        return 0
    is_terminal = sys.stdin.isatty() and sys.stdout.isatty() and environ.get("TERM", "dumb") not in ("", "dumb")
    try:
        client, _ = open_client(options.server)
        source = ClusterSource(client)
        if options.count or not is_terminal:
            _print(source, options)
        else:
            source.read()  # fail on a wrong password before switching screens
            from dsdb_cli.top.live import LiveScreen  # imported late because the import is slow

            LiveScreen(source, options.interval_s, colours=not environ.get("NO_COLOR")).run()
    except (ConnectionFailed, BadResponse, RequestRejected) as error:
        print(error.message, file=sys.stderr)
        return EXIT_UNREACHABLE
    return 0


def _print(source: ClusterSource, options: TopOptions) -> None:
    for number in range(options.count or 1):
        if number:
            time.sleep(options.interval_s)
        cluster = source.read()
        if options.output_format == "json":
            print_json(exact_json.encode(source.document))
        else:
            lines = map(plain_text, screen_lines(cluster, View(time.strftime(TIME_FORMAT)), None, None))
            print(*(["", ""] if number else []), *lines, sep="\n", flush=True)
