"""A statement's result, which can be converted to Arrow, Polars, pandas or dictionaries."""

from __future__ import annotations

from collections.abc import Iterator
from typing import TYPE_CHECKING, Any

from dsdb.display import html_of, text_of
from dsdb.errors import Error
from dsdb.tables import batches_of, joined, rows_of

if TYPE_CHECKING:
    from types import TracebackType

    import pandas
    import polars

    from dsdb.connection import Answer


class Result:
    """The result of a statement.

    The rows are fetched from the node on first use and then cached, except by ``batches``, which streams them. Methods
    that read rows raise ConnectionFailed if the response is interrupted.
    """

    def __init__(self, answer: Answer) -> None:
        self.warning = answer.warning
        """The warning that the server sent with the result, or an empty string."""
        self._answer = answer
        self._table: Any = None
        self._is_taken = False

    def arrow(self) -> Any:
        """Return all rows as a ``pyarrow.Table``."""
        if self._table is None:
            self._table = joined(list(self.batches()))
        return self._table

    def polars(self) -> polars.DataFrame:
        """Return all rows as a Polars data frame. Polars must be installed."""
        import polars

        frame = polars.from_arrow(self.arrow())
        assert isinstance(frame, polars.DataFrame)
        return frame

    def pandas(self) -> pandas.DataFrame:
        """Return all rows as a pandas data frame. pandas must be installed."""
        frame: pandas.DataFrame = self.arrow().to_pandas()
        return frame

    def rows(self) -> list[dict[str, Any]]:
        """Return all rows as dictionaries. Timestamps are truncated to microseconds, the precision of ``datetime``."""
        return rows_of(self.arrow())

    def batches(self) -> Iterator[Any]:
        """Return an iterator that streams the rows as ``pyarrow.RecordBatch`` objects."""
        if self._table is not None:
            return iter(self._table.to_batches())
        if self._is_taken:
            raise Error("the rows were already consumed by batches(): run the statement again")
        self._is_taken = True
        return batches_of(self._answer)

    def close(self) -> None:
        """Close the result. This cancels the statement if its rows have not been read."""
        self._answer.close()

    def __enter__(self) -> Result:
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        self.close()

    def __arrow_c_stream__(self, requested_schema: object = None) -> object:
        """Export the rows through the Arrow PyCapsule interface."""
        return self.arrow().__arrow_c_stream__(requested_schema)

    def __repr__(self) -> str:
        is_gone = self._is_taken and self._table is None
        return "<Result consumed by batches()>" if is_gone else text_of(self.arrow())

    def _repr_html_(self) -> str:
        return html_of(self.arrow())
