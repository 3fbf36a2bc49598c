"""The session of the interactive shell. It adds the help that scripts must not get, because they parse the output."""

from __future__ import annotations

from dsdb_cli.errors import ShellError
from dsdb_cli.output.formats import column_lines
from dsdb_cli.output.results import Response, Result
from dsdb_cli.output.table import counted, size_text
from dsdb_cli.shell import suggestions
from dsdb_cli.shell.delete_preview import drops_of, previews_of
from dsdb_cli.shell.help_texts import NO_ROWS
from dsdb_cli.shell.retention_preview import RetentionChange, retention_changes_of
from dsdb_cli.shell.session import Session
from dsdb_cli.shell.statements import split_statements
from dsdb_cli.terminal import shown

_LOOKUP_TIMEOUT_S = 2.0
_WITHOUT_PREVIEW = "may remove data. Run it without a preview?"


class TerminalSession(Session):
    """A session that confirms deletes, reports empty results, formats SQL timestamps and suggests corrections."""

    @property
    def _is_for_reading(self) -> bool:
        return self.settings.output_format == "column" and self._out.isatty()

    def _query(self, text: str) -> None:
        if previews := previews_of(text):
            self._confirm_delete(previews)
        for drop in drops_of(text):
            self._confirm(f"{shown(drop)} removes data. Run it?")
        for change in retention_changes_of(text):
            self._confirm_retention(change)
        response = self._send(text)
        if not self._is_for_reading:
            self._show(response)
            return
        statements = split_statements(text)
        for index, result in enumerate(response.results):
            statement = statements[index] if index < len(statements) else ""
            super()._print_results(Response([result]))
            if _is_empty(result) and statement.lower().startswith(("select", "show")):
                self._print(NO_ROWS)
                self._suggest(suggestions.for_empty_result(statement, self._look_up))
        if response.first_error() is not None:
            failed = next((index for index, result in enumerate(response.results) if result.error), 0)
            advice = next(filter(None, map(suggestions.for_error, statements[failed:])), None)
            self._print_error(response, needs_database=advice is None)
            self._suggest(advice)

    def _sql(self, text: str, epoch: str | None) -> None:
        super()._sql(text, None if self._is_for_reading and not self.settings.has_precision else epoch)
        if self._is_for_reading and self.last_error is not None:
            self._suggest(suggestions.for_sql_error(text))

    def _print_results(self, response: Response) -> None:
        super()._print_results(response)
        if self._is_for_reading and response.error is None and all(map(_is_empty, response.results)):
            self._print(NO_ROWS)

    def _suggest(self, advice: str | None) -> None:
        if advice is not None:
            self._print(advice)

    def _look_up(self, statement: str) -> list[str]:
        """Return the names that a SHOW statement lists, or none if it fails."""
        database = self.settings.database
        try:
            return self.client.query(statement, database=database, timeout_s=_LOOKUP_TIMEOUT_S).first_column()
        except ShellError:
            return []

    def _confirm_delete(self, previews: list[str | None]) -> None:
        """Show what the deletes would remove. Raises ShellError unless the user confirms them."""
        try:
            is_complete = all([self._preview(statement) for statement in previews])  # noqa: C419 - shows every preview
        except KeyboardInterrupt:
            self._print("The preview was interrupted.")
            is_complete = False
        self._confirm("Delete permanently?" if is_complete else "Run the delete without a preview?")

    def _confirm_retention(self, change: RetentionChange) -> None:
        """Show what a shorter duration or a size limit would delete. Raises ShellError unless the user confirms it."""
        try:
            question = self._retention_question(change)
        except KeyboardInterrupt:
            self._print("The preview was interrupted.")
            question = _WITHOUT_PREVIEW
        if question is not None:
            self._confirm(f"{shown(change.statement)} {question}")

    def _retention_question(self, change: RetentionChange) -> str | None:
        """Print the preview of a change and return the question about it, or None if the change is harmless."""
        if change.preview is None:
            return _WITHOUT_PREVIEW
        policies = self._send(f"SHOW RETENTION POLICIES ON {change.database}").records()
        shortens = change.shortens(next((one["duration"] for one in policies if one["name"] == change.policy), None))
        if not shortens and not change.limits_size:
            return None
        response = self._send(change.preview)
        if error := response.first_error():
            self._print(f"No preview is available: {shown(error)}")
            return _WITHOUT_PREVIEW
        *groups, total = response.records()
        if groups:
            before, after = int(total["bytes"]), int(total["bytes_after"])
            self._print(
                f"The change would delete {counted(len(groups), 'shard group')} with {size_text(before - after)} of "
                f"{size_text(before)}: all points before {shown(groups[-1]['end_time'])}."
            )
            return "removes data. Run it?"
        if shortens:
            self._print(f"No points would be deleted now. Later, they are deleted after {shown(change.duration)}.")
            return "shortens the retention period. Run it?"
        return None

    def _confirm(self, question: str) -> None:
        assert self._ask is not None
        if self._ask(f"{question} [y/N] ", False).strip().lower() not in ("y", "yes"):
            raise ShellError("Cancelled; nothing was deleted.")

    def _preview(self, statement: str | None) -> bool:
        """Print the result of an EXPLAIN statement, and return False if there is none."""
        if statement is None:
            self._print("No preview is available, because a quoted semicolon is followed by a statement keyword.")
            return False
        response = self._send(statement)
        if error := response.first_error():
            self._print(f"No preview is available: {error}")
            self._suggest(suggestions.for_error(statement.removeprefix("EXPLAIN ")))
            return False
        self._print(f"The delete would remove these points from the database {shown(self.settings.database)}:")
        self._print("\n".join(column_lines(response)))
        return True


def _is_empty(result: Result) -> bool:
    return result.error is None and not any(series.values for series in result.series)
