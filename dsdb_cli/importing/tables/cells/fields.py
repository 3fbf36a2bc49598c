"""Chooses the field types, scales and decimal separators of a table, so that they continue the existing fields.

If a numeric column also contains words, the words are stored in an additional string field.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable, Iterator, Mapping
from typing import Any, NamedTuple

import numpy as np
import pyarrow.compute as pc

from dsdb_cli.importing.source import SourceError
from dsdb_cli.importing.table_options import TableOptions
from dsdb_cli.importing.tables.arrays import first_of
from dsdb_cli.importing.tables.cells.review import NumberReview
from dsdb_cli.importing.tables.cells.units import PLAIN, Scale, declared_scale, is_currency, is_multiplier
from dsdb_cli.importing.tables.cells.values import EXAMPLE_CHARS, NUMERIC, ColumnValues
from dsdb_cli.importing.tables.existing_fields import WORDS, ExistingFields
from dsdb_cli.importing.tables.flags import Setting
from dsdb_cli.importing.tables.names import flag_value, unlisted_column, unused_name, wanted_type, wanted_units
from dsdbd.model.columns import Bools, Int64s

_Field = tuple[str, str]
"""A measurement and a field key."""


class FieldCells(NamedTuple):
    """A block of cells from one column. See ``Block`` for ``typed``, and ``Rows`` for ``prefix`` and ``numbers``."""

    field: _Field
    cells: Any
    typed: Bools | None
    prefix: str
    numbers: Int64s


class FieldFormat(NamedTuple):
    """How the cells of a column become values. ``words_key`` is the field for the text among numbers."""

    column: ColumnValues
    separator: str
    words_key: str

    def convert(self, key: str, cells: Any, typed: Bools | None) -> dict[str, Any]:
        """Convert a block of cells, and return the values by field key."""
        values, words = self.column.convert(cells, self.separator, typed)
        return {key: values} if words is None else {key: values, self.words_key: words}

    def settings(self, key: str) -> Iterator[Setting]:
        """Yield the flags that select this format. They have no decimal separator unless a cell shows or needs one."""
        column = self.column
        yield Setting("types", column.kind, key)
        if column.kind in NUMERIC and (column.scale.units or column.word_count):
            yield Setting("units", ",".join(column.scale.units), key)
        if column.kind in NUMERIC and (column.decimal_separator or column.unclear_number):
            yield Setting("decimal", "point" if self.separator == "." else "comma")


class Fields:
    """Infers and converts the fields of a CSV file, separately for each measurement.

    Call ``add`` with all cells, and then ``decide``. ``reread`` yields the cells again; it is used only
    to review unusual numbers and to find the row for an error.
    """

    def __init__(
        self, name: str, options: TableOptions, existing: ExistingFields, reread: Callable[[], Iterable[FieldCells]]
    ) -> None:
        self._existing = existing
        self._reread = reread
        self._name = name
        self._options = options
        self.columns: dict[_Field, ColumnValues] = {}
        """The column of each field."""
        self._word_fields: dict[_Field, str] = {}
        self._row_indexes: set[str] = set()
        self._decimal_separator = "."

    def add(self, block: FieldCells) -> None:
        """Examine a block of cells from one column to infer the column's type."""
        if block.field not in self.columns:
            key, options = block.field[1], self._options
            self.columns[block.field] = ColumnValues(
                key,
                wanted_type(options.types, key),
                options.missing,
                wanted_units(options.units, key),
                detects=options.detects,
            )
        self.columns[block.field].add(block.cells, block.typed)

    def decide(
        self, delimiter: str, unnamed_first_columns: Collection[str], *, is_american: bool, has_integers: bool = True
    ) -> dict[_Field, FieldFormat]:
        """Return the formats of the fields. Raise SourceError if a value is ambiguous or does not fit its field.

        ``has_integers`` is False for a format that cannot distinguish 3 from 3.0.
        """
        continued = {field: self._existing.kind(*field) for field in self.columns}
        for field, column in self.columns.items():
            key = field[1]
            if problem := column.decide(continued[field] if self._options.detects else ""):
                raise self._contradiction(field, problem, column.examples.get("not boolean", ""))
            if column.word_count:
                self._word_fields[field] = unused_name(f"{key}_text", (name for _, name in self.columns))
            if column.kind == "integer" and not (column.wanted or continued[field]):
                if key in unnamed_first_columns:
                    self._row_indexes.add(key)
                elif not (has_integers or column.is_precise):
                    column.kind = "float"
            if not self._options.detects and key not in self._row_indexes:
                self._check_flags(field)
        self._decimal_separator = self._options.decimal or self._common_separator(delimiter, is_american=is_american)
        reviews = self._review()
        self._check_scales(reviews)
        for field, review in reviews.items():
            self._apply(field, review)
            self._record_reading(field)
        self._check_codes(continued)
        conflicts = [self._conflict(field, continued[field], reviews.get(field)) for field in self.columns]
        if any(conflicts):
            raise SourceError("\n".join(filter(None, conflicts)))
        return {
            field: FieldFormat(column, self._separator(column), self._word_fields.get(field, ""))
            for field, column in self.columns.items()
            if column.kind and field[1] not in self._row_indexes
        }

    def _check_flags(self, field: _Field) -> None:
        """Raise SourceError if the flags do not specify how to read a column, or if its cells contradict -decimal."""
        column, given = self.columns[field], self._options.decimal
        if column.kind and not column.wanted:
            raise unlisted_column(self._name, field[1])
        if column.kind in NUMERIC and (unit := column.undeclared_unit):
            cell = column.examples[f"unit {unit}"]
            raise SourceError(
                f'{self._place(field, cell)}: column {field[1]} has values such as "{cell}". Give the unit of its '
                f"field, as in {self.units_flag([f'{field[1]}={unit}'])}"
            )
        is_clear = given and column.decimal_separator in ("", given)
        if column.kind in NUMERIC and column.unclear_number and not is_clear:
            raise self._unclear(field, ", and other cells contradict -decimal" if given else "")

    def _review(self) -> dict[_Field, NumberReview]:
        reviews = {}
        for field, column in self.columns.items():
            if column.kind in NUMERIC:
                has_guessed_scale = column.scale.rivals() and not (column.declared_units or self._earlier_unit(field))
                is_unclear = self._has_guessed_separator(column) and not self._existing.reading(*field).shown
                stored = self._existing.sizes(*field) if has_guessed_scale or is_unclear else []
                reviews[field] = NumberReview(column, self._separator(column), stored)
        pending = {field for field, review in reviews.items() if review.needs_cells}
        blocks = iter(self._reread())
        while pending and (block := next(blocks, None)):
            if block.field in pending:
                reviews[block.field].add(block.cells, block.typed)
                if not reviews[block.field].needs_cells:
                    pending.remove(block.field)
        for field, review in reviews.items():
            if review.misfit and (review.overflows or self.columns[field].wanted):
                raise self._contradiction(field, f'values such as "{review.misfit}"', review.misfit)
        return reviews

    def _has_guessed_separator(self, column: ColumnValues) -> bool:
        return bool(column.unclear_number) and not (column.decimal_separator or self._options.decimal)

    def _check_scales(self, reviews: Mapping[_Field, NumberReview]) -> None:
        """Raise one SourceError for all columns whose scale is ambiguous."""
        lines, flag, place = [], [], ""
        for field, review in reviews.items():
            column, scale = self.columns[field], self.columns[field].scale
            is_unrelated = len(scale.units) > 1 and not column.wanted
            earlier = self._earlier_unit(field)
            if earlier:
                differs = declared_scale(scale.conversions, [earlier]).conversions != scale.conversions
                differs |= (earlier, *scale.units) == ("B", PLAIN)  # 3B may have meant billions.
            else:
                differs = any(map(review.suggests, scale.rivals().values()))
            if column.declared_units or not (scale.doubtful or is_unrelated or differs):
                continue
            cell = column.examples[f"unit {scale.doubtful or max(scale.conversions)}"]
            place = place or self._place(field, cell)
            flag += [
                f"{field[1]}={unit}"
                for unit in (earlier or review.likely_unit(), *(scale.units[1:] if column.wanted else ()))
            ]
            evidence = f" (an earlier table was stored in {earlier})" if earlier else _stored_range(review)
            lines.append(f"  {field[1]}: {_scale_choices(scale, cell)}{evidence}")
        if lines:
            raise SourceError(
                f"{place}: the scale of these columns is ambiguous, because other files may use other units:\n"
                + "\n".join(lines)
                + "\nGive the unit that each field has or should have, here and in later imports, as in "
                f"{self.units_flag(flag)}"
            )

    def _earlier_unit(self, field: _Field) -> str:
        """Return the unit in which earlier tables stored the quantity of a column, if it is known."""
        scale, earlier = self.columns[field].scale, self._existing.reading(*field).unit
        if not earlier or len(scale.units) != 1:
            return ""
        # Series with different tags, such as accounts, can have different currencies.
        are_amounts = is_currency(earlier) and is_currency(scale.units[0]) and not self._existing.has_tags
        is_related = declared_scale(scale.conversions, [earlier]).conversions.keys() == scale.conversions.keys()
        return earlier if are_amounts or is_related else ""

    def units_flag(self, entries: Iterable[str]) -> str:
        """Return the import's -units flag with more entries."""
        given = [f"{key}={unit}" for key, units in self._options.units.items() for unit in units]
        return f"-units {flag_value(dict.fromkeys([*given, *entries]))}"

    def _apply(self, field: _Field, review: NumberReview) -> None:
        """Widen a column that has fractions, and note any rounding. Raise SourceError for a suspicious separator."""
        column = self.columns[field]
        factor = 1_000 if self._separator(column) in column.unclear_number else 0.001
        if self._has_guessed_separator(column) and review.suggests(factor):
            raise self._unclear(field, _stored_range(review))
        if review.misfit:
            column.kind = "float"
        if column.kind == "float":
            column.remarks.append(review.rounding)

    def _record_reading(self, field: _Field) -> None:
        """Record the unit and the decimal separator. Raise SourceError if a table contradicts a guessed separator."""
        column, reading = self.columns[field], self._existing.reading(*field)
        if len(column.scale.units) == 1:
            if not (reading.unit or column.declared_units or PLAIN in column.scale.units) and self._existing.kind(
                *field
            ):
                column.remarks.append(f"assuming that the field is in {column.scale.units[0]} (otherwise, use -units)")
            reading.unit = column.scale.units[0]
        is_guessed = self._has_guessed_separator(column)
        is_given = bool(self._options.decimal)
        if not (is_given or is_guessed or column.decimal_separator):
            return
        if not reading.add_notation(self._separator(column), is_given=is_given, is_guessed=is_guessed):
            if is_guessed:
                raise self._unclear(field, ", and an earlier table had another decimal separator")
            raise SourceError(
                f"{self._place(field, column.examples.get('fraction', ''))}: column {field[1]} has another decimal "
                f"separator than was assumed for numbers such as 1{reading.guessed}234 in an earlier table. "
                "Import both tables with -decimal point or -decimal comma."
            )

    def _check_codes(self, continued: Mapping[_Field, str]) -> None:
        """Raise SourceError if cells that look like codes would lose digits because their field holds integers."""
        for field, column in self.columns.items():
            code = column.examples.get("long") or column.examples.get("padded")
            if code and continued[field] == "integer" and not column.wanted and "fraction" not in column.examples:
                kind = "float" if "long" in column.examples else "integer"
                raise SourceError(
                    f'{self._place(field, code)}: the integer field {field[1]} cannot keep all digits of "{code}". '
                    f"If it is a quantity, use {self._existing.types_flag(field[1], kind)}. "
                    "A code needs a string field. " + self._existing.remedy(*field, "integer", "string")
                )

    def _conflict(self, field: _Field, continued: str, review: NumberReview | None) -> str:
        """Return an error message if a column cannot be written to its field, and otherwise note how they differ."""
        column, existing, key = self.columns[field], self._existing, field[1]
        if not column.kind:
            if column.may_have_states and not continued:
                column.remarks.append(f"unless you use {existing.types_flag(key, 'string')}")
            if self._options.typed_flags is not None and not column.wanted:
                column.remarks.append("and not in the flags (if later files can have values, add it to -types)")
            # Cells such as NA are values if the other tables make this a string field.
            return existing.claim(*field, "")
        if continued == "boolean" and column.kind != "boolean" and not column.wanted:
            return (
                f"{self._place(field, column.examples.get('bare', ''))}: column {key} has numbers, but the field has "
                f"booleans. If 1 and 0 mean true and false, use {existing.types_flag(key, 'boolean')}. "
                + existing.remedy(*field, continued, column.kind)
            )
        is_words = column.kind == "string" and column.could_be_numeric
        if stored := existing.claim(*field, WORDS if is_words else column.kind):
            cell = review.misfit if review else ""
            return f"{self._place(field, cell)}: {existing.conflict(*field, stored, column.kind, cell)}"
        if column.has_only_zeros and not (column.wanted or continued):
            column.remarks.append(
                f"only zeros (if later files can have fractions, use {existing.types_flag(key, 'float')})"
            )
        if column.wanted or not continued or continued == column.kind == column.own_kind:
            return ""
        if (
            column.kind == "string"
            and column.own_kind in NUMERIC
            and column.outweighs(words := existing.strings(*field))
        ):
            return (
                f"{self._place(field, column.examples.get('bare', ''))}: column {key} has numbers, but an earlier "
                f'import made it a string field, for values such as "{words[0]}". To store strings, use '
                f"{existing.types_flag(key, 'string')}. To store numbers, have an administrator run this, and "
                f"repeat the import:\n  {existing.rename(*field, f'{key}_text')[0]}"
            )
        if (
            column.kind in NUMERIC
            and column.has_codes
            and not existing.kind(field[0], f"{key}_text")
            and column.kind_with([f"{size:.0f}" for size in existing.sizes(*field)]) == "string"
        ):
            word = column.examples["word"]
            return (
                f'{self._place(field, word)}: column {key} has values such as "{word}", but earlier values were read '
                f"as numbers. To store such values in {key}_text, use {existing.types_flag(key, column.kind)}. "
                f"Codes need a string field. {existing.remedy(*field, continued, 'string')}"
            )
        column.remarks.insert(
            0,
            "like the field's other values"
            if column.kind == continued
            else f"although other shard groups have {continued}s",
        )
        return ""

    def _contradiction(self, field: _Field, problem: str, cell: str) -> SourceError:
        column = self.columns[field]
        kind = "float" if (column.kind, column.own_kind) == ("integer", "float") else "string"
        remedy = f"Use {self._existing.types_flag(field[1], kind)}, or -missing for cells that mean no value."
        if column.word_count and cell[:1].isdigit() and is_multiplier(cell.lstrip("0123456789., ")):
            remedy = f"If the suffix is a multiplier, use -units {flag_value([f'{field[1]}={PLAIN}'])}."
        return SourceError(
            f"{self._place(field, cell)}: column {field[1]} has {problem}, so it cannot be {column.kind}. {remedy}"
        )

    def _unclear(self, field: _Field, evidence: str = "") -> SourceError:
        number = self.columns[field].unclear_number
        return SourceError(
            f'{self._place(field, number)}: "{number}" in column {field[1]} may be an integer or a fraction{evidence}. '
            "Use -decimal point or -decimal comma."
        )

    def _place(self, field: _Field, example: str) -> str:
        """Return the location of the first cell that equals an example, or else the name of the table."""

        def are_equal(block: FieldCells) -> Bools:
            return np.asarray(pc.equal(pc.utf8_slice_codeunits(block.cells, 0, EXAMPLE_CHARS), example))

        return found[0] if example and (found := self.find_cell(field, are_equal)) else self._name

    def find_cell(self, field: _Field, select: Callable[[FieldCells], Bools]) -> tuple[str, str] | None:
        """Return the location and the text of the first cell of a field that ``select`` marks, or None."""
        for block in self._reread():
            if block.field == field and (chosen := select(block)).any():
                return f"{block.prefix}{block.numbers[chosen.argmax()]}", first_of(block.cells, chosen)
        return None

    def _common_separator(self, delimiter: str, *, is_american: bool) -> str:
        """Return the decimal separator to use for columns in which it cannot be inferred from the values."""
        if not self._options.detects:
            return "."  # No cell depends on it.
        numeric = {field: column for field, column in self.columns.items() if column.kind in NUMERIC}
        for field, column in numeric.items():
            if column.is_contested:
                raise self._unclear(field, ", because the column has both decimal points and decimal commas")
        shown = {column.decimal_separator for column in numeric.values()} - {""}
        if len(shown) == 1:
            return shown.pop()
        if is_american and delimiter == ",":
            return "."
        # A semicolon delimiter usually means that the decimal separator is a comma.
        usual = {",": ".", ";": ",", " ": "."}.get(delimiter, "")
        for field, column in numeric.items():
            if self._has_guessed_separator(column) and (not usual or usual not in column.unclear_number):
                raise self._unclear(field)
        return usual or "."

    def measurements(self) -> list[str]:
        """Return the measurements that have fields."""
        return list(dict.fromkeys(measurement for measurement, _ in self.columns))

    def describe(self, renamed: Mapping[str, str]) -> Iterator[str]:
        """Yield a one-line description of each field, including the original name if its column was renamed."""
        has_several = len(self.measurements()) > 1
        for (measurement, key), column in self.columns.items():
            prefix = f"  {measurement}." if has_several else "  "
            if key in self._row_indexes:
                yield f"{prefix}{key}: row index, not imported (keep it with -types {key}=integer)"
                continue
            origin = f', renamed from "{renamed[key]}"' if key in renamed else ""
            yield f"{prefix}{key}: {column.description(self._separator(column))}{origin}"
            if column.word_count:
                yield f"{prefix}{self._word_fields[measurement, key]}: {column.word_description()}"

    def _separator(self, column: ColumnValues) -> str:
        return column.decimal_separator or self._decimal_separator


def _scale_choices(scale: Scale, cell: str) -> str:
    """Describe the unit in which a cell would be stored, and the other units that its field may have."""
    if len(scale.units) > 1:
        units = ", ".join(filter(None, scale.conversions))
        return f"unrelated units ({units}); cells that fit none of the given units are stored in a text field"
    own, *others = ("1 (a plain number)" if unit == PLAIN else unit for unit in (*scale.units, *scale.rivals()))
    return f'"{cell}" would be stored in {own}' + (f", but the field may be in {' or '.join(others)}" if others else "")


def _stored_range(review: NumberReview) -> str:
    stored = review.stored
    return f" (the stored values have sizes from {stored[0]:g} to {stored[-1]:g})" if stored else ""
