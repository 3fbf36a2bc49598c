"""A statement's result, which can be converted to Arrow, Polars, pandas or dictionaries."""

from __future__ import annotations

from collections.abc import Iterator
from typing import TYPE_CHECKING, Any

from dsdb.display import html_of, text_of
from dsdb.errors import Error, StatementError
from dsdb.tables import batches_of, joined, rows_of

if TYPE_CHECKING:
    from types import TracebackType

    import pandas
    import polars

    from dsdb.connection import Answer

_ESTIMATED_RESULT = "the result is an estimate"
_ESTIMATED_POINTS = "the rows include estimated points"


def is_estimate(result: Answer | Result) -> bool:
    """Return True if the node has estimated any part of a result from downsampled data."""
    return _ESTIMATED_RESULT in result.warning


class Result:
    """The result of a statement.

    The rows are fetched from the node on first use and then cached, except by ``batches``, which streams them. Methods
    that read rows raise ConnectionFailed if the response is interrupted.

    Other libraries would take the estimated points of downsampled data for real ones. The conversions to Arrow and to
    data frames therefore raise StatementError for such points, unless ``allows_estimates`` is true.
    """

    def __init__(self, answer: Answer, *, allows_estimates: bool = False) -> None:
        self.warning = answer.warning
        """The warning that the server sent with the result, or an empty string."""
        self._answer = answer
        self._table: Any = None
        self._is_taken = False
        self._allows_estimates = allows_estimates

    def arrow(self) -> Any:
        """Return all rows as a ``pyarrow.Table``."""
        self._check_real()
        return self._all_rows()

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
        return rows_of(self._all_rows())

    def batches(self) -> Iterator[Any]:
        """Return an iterator that streams the rows as ``pyarrow.RecordBatch`` objects."""
        self._check_real()
        return self._take() if self._table is None else iter(self._table.to_batches())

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
        return "<Result consumed by batches()>" if is_gone else text_of(self._all_rows())

    def _repr_html_(self) -> str:
        return html_of(self._all_rows())

    def _all_rows(self) -> Any:
        if self._table is None:
            self._table = joined(list(self._take()))
        return self._table

    def _take(self) -> Iterator[Any]:
        if self._is_taken:
            raise Error("the rows were already consumed by batches(): run the statement again")
        self._is_taken = True
        return batches_of(self._answer)

    def _check_real(self) -> None:
        if _ESTIMATED_POINTS in self.warning and not self._allows_estimates:
            raise StatementError(
                "part of the time range is downsampled, so the table would have estimated points, whose percentiles "
                'and thresholds are misleading; aggregate in the statement, or pass downsampled="stored" for only the '
                'real points or downsampled="estimates" to accept the estimates'
            )
