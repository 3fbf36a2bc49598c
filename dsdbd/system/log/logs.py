"""Daemon logging: one line per event on standard error, human-readable on a terminal and JSON elsewhere.

Every line has ``time`` (RFC 3339, UTC), ``level``, ``event`` and the event's values. Records from the standard
library's logging (pysyncobj, aiohttp, asyncio) use the same format. Passwords are redacted from every string.
"""

from __future__ import annotations

import contextlib
import functools
import json
import logging
import re
import sys
import time
from collections.abc import Mapping
from typing import Any, TextIO

import structlog
from structlog.typing import EventDict, Processor

from dsdbd.errors import ConfigError
from dsdbd.limits import MAX_RECENT_LOG_CHARS
from dsdbd.system.log.legacy_events import LEGACY_EVENTS
from dsdbd.system.log.recent_log import RecentLog
from dsdbd.text.redaction import are_free_of_secrets, redact
from dsdbd.text.typed_text import unquoted

MAX_TEXT_CHARACTERS = 8_192
"""The maximum length of a string in a log line, so that a statement or request body cannot flood the log."""
_MAX_TRACEBACK_CHARACTERS = 65_536
"""The maximum length of a traceback that is searched for passwords before it is shortened."""

RECENT = RecentLog(MAX_RECENT_LOG_CHARS)
"""The most recent log lines as JSON. Per-request lines are excluded because they would evict all other lines."""

CONSTANT_VALUES: dict[str, object] = {}
"""The values that every line of this process includes."""
_REQUEST_LOGGERS = (("http", "info"), ("query", "info"))
"""The logger names and levels of the lines that are written for every request."""
LEVELS = {
    "debug": logging.DEBUG,
    "info": logging.INFO,
    "warning": logging.WARNING,
    "warn": logging.WARNING,
    "error": logging.ERROR,
    "critical": logging.CRITICAL,
}
"""The accepted log level names, mapped to the standard library's levels."""
_LEVEL_NAMES = {"exception": "error", "warn": "warning"}
"""Maps logger method names to level names where the two differ."""
_FORMATS = ("human", "json")
_INTERNAL = ("_record", "_from_structlog")
"""The keys of a log event that are internal to structlog."""
_CONTROL = re.compile(r"[\x00-\x1f\x7f-\x9f]")
_ITEM = ', "{}": {}'.format
_quote = json.encoder.encode_basestring
_dump = json.JSONEncoder(ensure_ascii=False).encode


def set_up_logging(environ: Mapping[str, str], stream: TextIO | None = None) -> None:
    """Send all log output of the process to ``stream`` (standard error by default).

    DSDB_LOG_LEVEL (debug, info, warning, error, critical) and DSDB_LOG_FORMAT (human, json) select the level and
    format. The defaults are info, and human on a terminal. Raises ConfigError for any other value. If this is called
    again, loggers that have already been used keep their format.
    """
    stream = stream if stream is not None else sys.stderr
    level = _choose(environ, "DSDB_LOG_LEVEL", tuple(LEVELS)) or "info"
    form = _choose(environ, "DSDB_LOG_FORMAT", _FORMATS) or ("human" if stream.isatty() else "json")
    shared: list[Processor] = [_complete]
    renderer = _renderer(form, stream, environ)
    handler = _LogHandler(stream)
    handler.setFormatter(
        structlog.stdlib.ProcessorFormatter(
            foreign_pre_chain=shared,
            processors=[structlog.stdlib.ProcessorFormatter.remove_processors_meta, renderer],
        )
    )
    root = logging.getLogger()
    for old in [old for old in root.handlers if isinstance(old, _LogHandler)]:
        root.removeHandler(old)
    root.addHandler(handler)
    logging.captureWarnings(True)
    # The daemon's own events bypass the standard library's log records, which cost more to create than the line does to
    # write.
    structlog.configure(
        processors=[*shared, renderer],
        logger_factory=lambda *names: _Lines(handler, *names),
        wrapper_class=_Logger,
        cache_logger_on_first_use=True,
    )
    set_level(level)


def set_level(level: str) -> None:
    """Set the minimum log level, including for existing loggers."""
    logging.getLogger().setLevel(LEVELS[level])
    for name, method in vars(structlog.make_filtering_bound_logger(LEVELS[level])).items():
        if not name.startswith("__"):
            setattr(_Logger, name, method)


class _Logger(structlog.make_filtering_bound_logger(logging.DEBUG)):  # type: ignore[misc]  # a class made at run time
    """The daemon's logger class. ``set_level`` replaces the methods for disabled levels with no-ops."""

    def _proxy_to_logger(self, method_name: str, event: Any = None, **values: Any) -> None:
        sink = self._logger
        is_plain = self._processors[-1] is _json_line and (sink.name, method_name) in _REQUEST_LOGGERS
        if is_plain and not self._context and (line := _plain_line(sink.name, event, values)):
            sink.info(line)
            return
        super()._proxy_to_logger(method_name, event, **values)


class _LogHandler(logging.StreamHandler[TextIO]):
    def write_line(self, line: str) -> None:
        """Write an already formatted log line, ignoring errors, without creating a ``logging`` record."""
        try:
            with self.lock or contextlib.nullcontext():
                self.stream.write(line + self.terminator)
                self.stream.flush()
        except Exception:
            return

    def handleError(self, record: logging.LogRecord) -> None:  # noqa: N802 -- the name logging calls
        """Drop a line that cannot be written, so that a full log disk does not stop or flood the daemon."""
        del record


class _Lines:
    """The output sink for a component's logger. It receives log lines that are already formatted."""

    def __init__(self, handler: _LogHandler, name: str = "root") -> None:
        self.name = name
        self.debug = self.info = self.warning = self.error = self.critical = handler.write_line


def _choose(environ: Mapping[str, str], name: str, allowed: tuple[str, ...]) -> str:
    chosen = unquoted(environ.get(name, "")).lower()
    if chosen and chosen not in allowed:
        raise ConfigError(
            f"environment variable {name} = {environ[name]!r}: unknown value; must be one of {', '.join(allowed)}"
        )
    return chosen


def _renderer(form: str, stream: TextIO, environ: Mapping[str, str]) -> Processor:
    if form == "json":
        return _json_line
    return structlog.dev.ConsoleRenderer(
        colors=stream.isatty() and not environ.get("NO_COLOR"),
        timestamp_key="time",
        exception_formatter=structlog.dev.plain_traceback,
        pad_event_to=0,
    )


def _json_line(logger: Any, method: str, event_dict: EventDict) -> str:
    """Render an event as ``json.dumps`` would, with a fast path that halves the time for string values."""
    del logger, method
    items = [
        f"{_quote(key)}: {_quote(value) if type(value) is str else _dump(value)}" for key, value in event_dict.items()
    ]
    return f"{{{', '.join(items)}}}"


def _plain_line(name: str, event: str, values: EventDict) -> str:
    """Render a per-request event whose values are strings that need no cleaning. Otherwise, return an empty string."""
    texts = values.values()
    try:
        joined = event + "".join(texts)
    except TypeError:
        return ""
    if len(joined) > MAX_TEXT_CHARACTERS or not joined.isprintable() or event in LEGACY_EVENTS:
        return ""
    if redact(event) is not event or (values and not are_free_of_secrets(texts)):
        return ""
    rest = "".join(map(_ITEM, CONSTANT_VALUES, map(_dump, CONSTANT_VALUES.values()))) if CONSTANT_VALUES else ""
    if values:
        rest += "".join(map(_ITEM, values, map(_quote, map(str.rstrip, texts))))
    now = _time_text(time.time_ns())
    return f'{{"time": "{now}", "level": "info", "logger": "{name}", "event": {_quote(event.rstrip())}{rest}}}'


def _complete(logger: Any, method: str, event_dict: EventDict) -> EventDict:
    """Add the time, level and logger, then redact, escape and truncate all strings in an event.

    The result is also added to ``RECENT``.
    """
    if event_dict.get("exc_info"):
        event_dict = structlog.processors.format_exc_info(logger, method, event_dict)
    record = event_dict.get("_record")
    line: EventDict = {
        "time": _time_text(time.time_ns()),
        "level": _LEVEL_NAMES.get(method, method),
        "logger": logger.name if record is None else record.name,
        "event": _clean_value(event_dict.pop("event", "")),
        **CONSTANT_VALUES,
    }
    if legacy := LEGACY_EVENTS.get(str(line["event"])):
        line["legacy_event"] = legacy
    for key, value in event_dict.items():
        # Leave structlog's internal keys unchanged, because the renderers need their objects.
        line[key] = value if key in _INTERNAL else _clean_value(value, lines=key in ("exception", "stack"))
    if not is_about_request(line):
        RECENT.add(_json_line(None, "", {key: line[key] for key in line if key not in _INTERNAL}))
    return line


def is_about_request(line: Mapping[str, Any]) -> bool:
    """Return True for a per-request log line, which may contain a client's timestamps, names and values."""
    return (line.get("logger"), line.get("level")) in _REQUEST_LOGGERS


def _time_text(time_ns: int) -> str:
    second, rest_ns = divmod(time_ns, 10**9)
    return f"{_second_text(second)}.{rest_ns // 1000:06d}Z"


@functools.lru_cache(maxsize=2)
def _second_text(second: int) -> str:
    return time.strftime("%Y-%m-%dT%H:%M:%S", time.gmtime(second))


def _clean_value(value: object, *, lines: bool = False) -> object:
    if not isinstance(value, str):
        if value is None or isinstance(value, int | float):
            return value
        if isinstance(value, Mapping):
            return {str(key): _clean_value(item) for key, item in value.items()}
        if isinstance(value, list | tuple | set | frozenset):
            return [_clean_value(item) for item in value]
        value = str(value)
    # Truncate first to bound the work; a truncated password is treated as an unclosed quote and still redacted.
    if lines:
        return _without_middle(redact(_truncate(value, _MAX_TRACEBACK_CHARACTERS)))
    text = redact(_truncate(value, MAX_TEXT_CHARACTERS))
    # Escape line breaks and control codes, so that a logged string cannot forge a line on a terminal.
    text = text.rstrip()
    return text if text.isprintable() else _CONTROL.sub(lambda match: f"\\x{ord(match[0]):02x}", text)


def _without_middle(traceback: str) -> str:
    """Shorten a traceback by removing its middle. The end is kept because it contains the error message."""
    omitted, half = len(traceback) - MAX_TEXT_CHARACTERS, MAX_TEXT_CHARACTERS // 2
    return traceback if omitted <= 0 else f"{traceback[:half]}… ({omitted} more characters) …{traceback[-half:]}"


def _truncate(text: str, most: int) -> str:
    if len(text) <= most:
        return text
    return f"{text[:most]}… ({len(text) - most} more characters)"
