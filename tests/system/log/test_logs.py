"""Tests of ``dsdbd.system.log.logs``: format and levels of log lines, and removal of passwords."""

from __future__ import annotations

import io
import json
import logging
import random
import re
import warnings
from collections.abc import Iterator
from datetime import datetime

import pytest
import structlog
from structlog import get_logger

from dsdbd.config.schema import table
from dsdbd.errors import ConfigError
from dsdbd.system.log.logs import LEVELS, MAX_TEXT_CHARACTERS, RECENT, set_up_logging
from dsdbd.system.log.recent_log import RecentLog
from dsdbd.text.redaction import REDACTED


class Terminal(io.StringIO):
    def isatty(self) -> bool:
        return True


@pytest.fixture(autouse=True)
def restored_logging() -> Iterator[None]:
    root = logging.getLogger()
    handlers, level = list(root.handlers), root.level
    yield
    root.handlers[:], root.level = handlers, level
    logging.captureWarnings(False)
    structlog.reset_defaults()


def lines_of(stream: io.StringIO) -> list[dict[str, object]]:
    return [json.loads(line) for line in stream.getvalue().splitlines()]


def test_json_lines_carry_time_level_logger_event_and_values_in_this_order() -> None:
    stream = io.StringIO()
    set_up_logging({}, stream)
    get_logger("meta").info("node joined", node=3, host="dsdb1", lag_s=0.5, roles=("meta", "data"), leader=None)
    (line,) = lines_of(stream)
    assert list(line)[:4] == ["time", "level", "logger", "event"]
    assert re.fullmatch(r"\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d\.\d{6}Z", str(line["time"]))
    age = datetime.now().astimezone() - datetime.fromisoformat(str(line["time"]))
    assert abs(age.total_seconds()) < 60
    assert {**line, "time": ""} == {
        "time": "",
        "level": "info",
        "logger": "meta",
        "event": "node joined",
        "node": 3,
        "host": "dsdb1",
        "lag_s": 0.5,
        "roles": ["meta", "data"],
        "leader": None,
    }


def test_standard_logging_and_warnings_have_the_same_format() -> None:
    stream = io.StringIO()
    set_up_logging({}, stream)
    logging.getLogger("aiohttp.server").error("cannot %s %d", "serve", 7)
    with warnings.catch_warnings():
        warnings.simplefilter("always")
        logging.captureWarnings(True)
        warnings.warn("old thing", UserWarning, stacklevel=1)
    first, second = lines_of(stream)
    assert (first["logger"], first["level"], first["event"]) == ("aiohttp.server", "error", "cannot serve 7")
    assert second["logger"] == "py.warnings" and "old thing" in str(second["event"])


@pytest.mark.parametrize(
    ("environ", "terminal", "is_json"),
    [
        ({}, False, True),
        ({}, True, False),
        ({"DSDB_LOG_FORMAT": "human"}, False, False),
        ({"DSDB_LOG_FORMAT": "JSON"}, True, True),
    ],
)
def test_text_on_terminals_and_json_elsewhere(environ: dict[str, str], terminal: bool, is_json: bool) -> None:
    stream = Terminal() if terminal else io.StringIO()
    set_up_logging(environ, stream)
    get_logger("http").warning("slow query", took_s=3)
    text = stream.getvalue()
    assert text.startswith("{") is is_json
    assert "slow query" in text and text.count("\n") == 1
    assert ("\x1b[" in text) is (terminal and not is_json)


def test_no_colour_is_honoured() -> None:
    stream = Terminal()
    set_up_logging({"NO_COLOR": "1"}, stream)
    get_logger("http").error("x", y="z")
    assert "\x1b" not in stream.getvalue() and "y=z" in stream.getvalue()


def test_level_and_repeated_set_up() -> None:
    first, second = io.StringIO(), io.StringIO()
    set_up_logging({"DSDB_LOG_LEVEL": "debug"}, first)
    get_logger("a").debug("seen")
    set_up_logging({"DSDB_LOG_LEVEL": "warn"}, second)
    get_logger("a").info("not seen")
    logging.getLogger("b").info("not seen")
    get_logger("a").warning("seen again")
    assert [line["event"] for line in lines_of(first)] == ["seen"]
    assert [line["event"] for line in lines_of(second)] == ["seen again"]


@pytest.mark.parametrize(("name", "value"), [("DSDB_LOG_LEVEL", "loud"), ("DSDB_LOG_FORMAT", "xml")])
def test_unknown_choices_are_config_errors(name: str, value: str) -> None:
    with pytest.raises(ConfigError, match=f"{name} = '{value}': unknown value; must be one of"):
        set_up_logging({name: value}, io.StringIO())


def test_context_is_bound_and_exceptions_are_part_of_the_line() -> None:
    stream = io.StringIO()
    set_up_logging({}, stream)
    try:
        raise ValueError("bad: SET PASSWORD FOR x = 'hidden1'")
    except ValueError as error:
        get_logger("http").bind(request_id="r1").exception("failed", error=error)
    (line,) = lines_of(stream)
    assert line["request_id"] == "r1" and line["level"] == "error"
    assert "Traceback" in str(line["exception"]) and "ValueError" in str(line["exception"])
    assert (
        "hidden1" not in stream.getvalue() and stream.getvalue().count(REDACTED) == 3
    )  # value, source line and message of the traceback


@pytest.mark.parametrize("form", ["json", "human"])
def test_passwords_are_redacted_anywhere_in_line(form: str) -> None:
    stream = io.StringIO()
    set_up_logging({"DSDB_LOG_FORMAT": form}, stream)
    statement = "CREATE USER a WITH PASSWORD 'hidden'"
    get_logger("q").info(statement, query=statement, several=[statement], deep={"x": [statement]})
    logging.getLogger("aiohttp.access").info("GET %s", "/query?u=a&p=hidden&q=x")
    try:
        raise RuntimeError(statement)
    except RuntimeError:
        logging.getLogger("x").exception("failed")
    assert "hidden" not in stream.getvalue()
    assert stream.getvalue().count(REDACTED) == 6


def test_logged_text_cannot_forge_lines_and_is_truncated() -> None:
    stream = io.StringIO()
    set_up_logging({"DSDB_LOG_FORMAT": "human"}, stream)
    get_logger("x").info("a\nb\x1b[2J", body="y\r\n" + "z" * (MAX_TEXT_CHARACTERS + 10))
    text = stream.getvalue()
    assert text.count("\n") == 1 and "\x1b" not in text and "\r" not in text
    assert r"a\x0ab\x1b[2J" in text
    assert "13 more characters" in text and len(text) < MAX_TEXT_CHARACTERS + 300


def test_log_calls_survive_a_full_disk() -> None:
    class Full(io.StringIO):
        def write(self, text: str) -> int:
            raise OSError(28, "No space left on device")

    set_up_logging({}, Full())
    get_logger("x").info("lost")
    logging.getLogger("y").info("lost too")


def test_recent_lines_exclude_request_lines() -> None:
    set_up_logging({"DSDB_LOG_FORMAT": "human"}, io.StringIO())
    get_logger("http").info("10.0.0.1 - - GET /query")
    get_logger("query").info("statement", text="SELECT v FROM m")
    get_logger("query").warning("slow query", text="CREATE USER u WITH PASSWORD 'hunter2'")
    logging.getLogger("asyncio").warning("late by %d ms", 7)
    last = [json.loads(line) for line in RECENT.lines()[-2:]]
    assert [(line["logger"], line["event"]) for line in last] == [("query", "slow query"), ("asyncio", "late by 7 ms")]
    assert last[0]["text"] == f"CREATE USER u WITH PASSWORD {REDACTED}"


def test_oldest_lines_are_evicted() -> None:
    recent = RecentLog(10)
    for line in ("one", "two", "three", "four"):
        recent.add(line)
    assert recent.lines() == ["three", "four"]
    recent.add("x" * 11)
    assert recent.lines() == []


def test_configuration_choices_match_log_levels() -> None:
    assert table.SECTIONS["logging"].settings["level"].choices == tuple(LEVELS)


def test_a_long_traceback_keeps_its_last_error() -> None:
    stream = io.StringIO()
    set_up_logging({}, stream)
    error = ValueError("the last error: CREATE USER u WITH PASSWORD '" + "secret " * 1_000 + "'")
    error.__cause__ = OSError("x " * MAX_TEXT_CHARACTERS)
    get_logger("test").error("failed", exc_info=error)
    text = str(lines_of(stream)[0]["exception"])
    assert "ValueError: the last error" in text and "secret" not in text
    assert len(text) < MAX_TEXT_CHARACTERS + 100


@pytest.mark.slow
def test_request_lines_equal_the_lines_of_other_loggers() -> None:
    stream, rng = io.StringIO(), random.Random(56)
    set_up_logging({}, stream)
    texts = ["a", "", "-", 'q"\\', "b ", "é", "x\ny", "WITH PASSWORD 's'", "?p=s", "x" * (MAX_TEXT_CHARACTERS + 1)]
    for _ in range(300):
        event, values = rng.choice(texts), {key: rng.choice([*texts, 1]) for key in "ab"[: rng.randrange(3)]}
        for name in ("query", "other"):
            get_logger(name).info(event, **values)
    lines = [line.partition('"event"')[2] for line in stream.getvalue().splitlines()]
    assert len(lines) == 600 and lines[::2] == lines[1::2]
