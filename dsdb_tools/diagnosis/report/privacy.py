"""Removes private data from a report: secrets, point values and, on request, names. This module performs no I/O.

``dsdbd.text.redaction`` detects passwords. Each string of a document is passed to it separately, because it redacts the
rest of any string that it cannot parse.
"""

from __future__ import annotations

import json
import re
from collections.abc import Callable, Iterable, Mapping
from typing import Any

from dsdb_tools.diagnosis.report.literals import without_literals
from dsdb_tools.diagnosis.report.log_privacy import clean_log
from dsdbd.text.redaction import REDACTED, redact

_QUERIES = "queries.json"
_MIN_SECRET_CHARS = 4
"""The minimum length of a secret to redact. Redacting a shorter string everywhere would garble the report.

The pattern of redactions would also reveal the secret.
"""
_POINT = re.compile(r"(unable to parse )'.*'", re.DOTALL)
_POINT_KEY = "example"
"""The key under which the daemon log records an input line or packet that could not be parsed."""
_ADDRESS = re.compile(
    r"(?<![\w.:-])\d{1,3}(?:\.\d{1,3}){3}(?!\w|\.\d)|(?<![\w.:])(?=[0-9a-f:]*::|(?:[0-9a-f]+:){7})[0-9a-f:]{3,}",
    re.IGNORECASE,
)
_URL_HOST = re.compile(r"(://(?:[^/\s@]*@)?)([^/:\s\"'\[\]]+)")
_WORD = re.compile(r"[\w-]+")
_KEPT = frozenset({"127.0.0.1", "0.0.0.0", "::1", "localhost"})  # noqa: S104 - not identifying


class Pseudonyms:
    """Anonymizes a diagnostic report by replacing each name and network address with a consistent pseudonym."""

    def __init__(self, names: Mapping[str, Iterable[str]], ordinary: Iterable[str] = ()) -> None:
        """Assign pseudonyms to ``names``, which are grouped by kind, such as ``database``.

        A name that occurs as a word in one of the ``ordinary`` strings is kept: a name such as `disk` reveals nothing
        and appears throughout a report.
        """
        self._words: dict[str, str] = {}
        self._addresses: dict[str, str] = {}
        kept = {"", *_KEPT, *(word for text in ordinary for word in _WORD.findall(text))}
        for kind, known in names.items():
            for number, name in enumerate(sorted(set(known) - kept), 1):
                self._words.setdefault(name, f"{kind}-{number}")
        # Names that consist of several words need a separate search.
        long = sorted((name for name in self._words if not _WORD.fullmatch(name)), key=len, reverse=True)
        self._long = re.compile("|".join(rf"(?<![\w-]){re.escape(name)}(?![\w-])" for name in long)) if long else None

    def replace(self, text: str) -> str:
        """Return the text with names and addresses replaced by pseudonyms."""
        if self._long is not None:
            text = self._long.sub(lambda found: self._words[found[0]], text)
        text = _URL_HOST.sub(lambda found: found[1] + self._address(found[2]), text)
        text = _ADDRESS.sub(lambda found: self._address(found[0]), text)
        return _WORD.sub(lambda found: self._words.get(found[0], found[0]), text)

    def _address(self, address: str) -> str:
        known = self._words.get(address, "")
        if known or address in _KEPT or address in self._words.values():
            return known or address
        return self._addresses.setdefault(address, f"address-{len(self._addresses) + 1}")


def without_secrets(secrets: Iterable[str]) -> Callable[[str], str]:
    """Return a function that removes passwords, the given secrets and logged data points from a string."""
    known = sorted({secret for secret in secrets if len(secret) >= _MIN_SECRET_CHARS}, key=len, reverse=True)

    def clean(text: str) -> str:
        text = _POINT.sub(r"\1'…'", redact(text))
        for secret in known:
            text = text.replace(secret, REDACTED)
        return text

    return clean


def _without_statement_literals(name: str, text: str) -> str:
    """Return one file of a diagnostic report with the literals removed from the statements that it contains."""
    if name.endswith(".jsonl"):
        return clean_log(text)
    if name != _QUERIES:
        return text
    try:
        document = json.loads(text)
        for series in (series for result in document["results"] for series in result.get("series", ())):
            column = series["columns"].index("query")
            for row in series.get("values", ()):
                row[column] = without_literals(row[column])
    except (ValueError, LookupError, TypeError):
        return "The response to SHOW QUERIES cannot be parsed. It is omitted because it may contain statements.\n"
    return json.dumps(document)


def clean_file(name: str, text: str, clean: Callable[[str], str]) -> str:
    """Return a report file with ``clean`` applied to each JSON string, or to each line if the file is not JSON."""
    text = _without_statement_literals(name, text)
    if name.endswith(".json"):
        try:
            return json.dumps(_clean_document(json.loads(text), clean), indent=2, ensure_ascii=False) + "\n"
        except ValueError:
            pass  # not JSON, such as a proxy's error page
    return "".join(f"{_clean_line(line, clean)}\n" for line in text.removesuffix("\n").split("\n") if text)


def _clean_line(line: str, clean: Callable[[str], str]) -> str:
    if line.startswith("{"):
        try:
            return json.dumps(_clean_document(json.loads(line), clean), ensure_ascii=False)
        except ValueError:
            pass
    return clean(line)


def _clean_document(value: Any, clean: Callable[[str], str]) -> Any:
    if isinstance(value, str):
        return clean(value)
    if isinstance(value, list):
        return [_clean_document(one, clean) for one in value]
    if isinstance(value, dict):
        return {clean(key): "…" if key == _POINT_KEY else _clean_document(one, clean) for key, one in value.items()}
    return value
