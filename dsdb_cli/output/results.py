"""Merges the JSON documents of a chunked /query response into one ``Response``."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field
from typing import Any

# A value in a row: str, exact_json.Number, bool, None, or a list of these types.
Cell = Any


@dataclass(slots=True)
class Series:
    """One series of a result: ``values`` has a row per point, each as long as ``columns``."""

    name: str
    tags: dict[str, str]
    columns: list[str]
    values: list[list[Cell]]

    def has_same_header(self, other: Series) -> bool:
        """Return True if ``other`` has the same name, tags and columns, so that it can continue this series."""
        return (self.name, self.tags, self.columns) == (other.name, other.tags, other.columns)


@dataclass(slots=True)
class Result:
    """The result of one statement. ``messages`` holds (level, text) pairs."""

    series: list[Series] = field(default_factory=list)
    messages: list[tuple[str, str]] = field(default_factory=list)
    error: str | None = None


@dataclass(slots=True)
class Response:
    """The response to one request.

    ``error`` is set if the whole request failed, and ``hint`` is advice for the user. If ``document`` is set, the json
    format prints it instead of the results. ``status`` is the HTTP status of a SQL request.
    """

    results: list[Result] = field(default_factory=list)
    error: str | None = None
    hint: str | None = None
    document: Mapping[str, Any] | None = None
    status: int | None = None

    def rows(self) -> list[list[Cell]]:
        """Return the rows of all series."""
        return [row for result in self.results for series in result.series for row in series.values]

    def records(self) -> list[dict[str, Cell]]:
        """Return the rows of all series, each with its values by column name."""
        every = (series for result in self.results for series in result.series)
        return [dict(zip(series.columns, row, strict=True)) for series in every for row in series.values]

    def first_column(self) -> list[str]:
        """Return the first value of every row, such as the names that a SHOW statement lists."""
        return [str(row[0]) for row in self.rows() if row]

    def warnings(self) -> list[str]:
        """Return the distinct warnings of all results."""
        found = (text for result in self.results for level, text in result.messages if level == "warning")
        return list(dict.fromkeys(found))

    def first_error(self) -> str | None:
        """Return the request's error, otherwise the first statement error, otherwise None."""
        if self.error is not None:
            return self.error
        return next((result.error for result in self.results if result.error is not None), None)


def merge_documents(documents: Iterable[Any]) -> Response:
    """Merge the JSON documents of one response.

    A chunked response spreads a statement's result over documents with the same ``statement_id``, and splits a long
    series into chunks marked ``partial``. Raises ValueError if a document has an unexpected structure.
    """
    response = Response()
    last_id: Any = None
    last_partial = False
    open_series = False
    for document in documents:
        if not isinstance(document, Mapping):
            raise ValueError("a document in the response is not a JSON object")  # noqa: TRY004 - bad input
        if "error" in document:
            response.error = str(document["error"])
        for raw in document.get("results") or ():
            statement_id = raw.get("statement_id")
            continues = response.results and (last_partial or statement_id is not None) and statement_id == last_id
            if not continues:
                response.results.append(Result())
                open_series = False
            open_series = _add_result(response.results[-1], raw, open_series)
            last_id, last_partial = statement_id, bool(raw.get("partial"))
    return response


def _add_result(result: Result, raw: Mapping[str, Any], open_series: bool) -> bool:
    """Add one chunk to a statement's result. Return True if its last series continues in the next chunk."""
    for raw_series in raw.get("series") or ():
        series = Series(
            name=str(raw_series.get("name", "")),
            tags={str(key): str(value) for key, value in (raw_series.get("tags") or {}).items()},
            columns=[str(column) for column in raw_series.get("columns") or ()],
            values=list(raw_series.get("values") or ()),
        )
        if open_series and result.series and result.series[-1].has_same_header(series):
            result.series[-1].values.extend(series.values)
        else:
            result.series.append(series)
        open_series = bool(raw_series.get("partial"))
    for message in raw.get("messages") or ():
        result.messages.append((str(message.get("level", "")), str(message.get("text", ""))))
    if "error" in raw:
        result.error = str(raw["error"])
    return open_series
