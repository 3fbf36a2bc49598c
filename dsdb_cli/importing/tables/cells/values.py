"""Infers the type of a CSV column from all of its cells, and converts the cells. This module performs no I/O."""

from __future__ import annotations

import copy
import re
from collections import Counter
from collections.abc import Collection, Sequence
from typing import Any

import numpy as np
import pyarrow as pa
import pyarrow.compute as pc

from dsdb_cli.importing.tables.arrays import NO_STRING, first_of, matches, to_numpy
from dsdb_cli.importing.tables.cells.numbers import (
    NUMBER,
    Numbers,
    are_too_long,
    converted,
    may_be_rounded,
    split,
    to_integers,
    with_common_separator,
)
from dsdb_cli.importing.tables.cells.units import Conversion, Scale, declared_scale, default_scale, is_multiplier
from dsdb_cli.output.table import counted
from dsdbd.model.columns import Bools
from dsdbd.text.spreadsheet_cells import unescape

PLACEHOLDERS = (
    "-", "--", "---", "----", "–", "—", ".", "..", "...", "?", "na", "n/a", "n.a.", "nan", "-nan", "nat", "<na>",
    "null", "nil", "none", "undefined", "missing", "unavailable", "unknown", "inf", "+inf", "-inf", "infinity",
    "-infinity", "\\n", "#n/a", "#nv", "#div/0!", "#value!", "#wert!", "#ref!", "#bezug!", "#name?", "#num!", "#zahl!",
    "…", "not available", "not applicable", "no data reported", "#n/a n/a",
)  # fmt: skip
"""The strings that mean "no value" in a column of numbers or booleans, in lowercase."""
_TRUE, _FALSE = ("true", "wahr"), ("false", "falsch")
_MAX_TRACKED = 30
"""The maximum number of distinct non-numeric strings, and of distinct numbers, that are tracked per CSV column."""
_MAX_STATES = 10
"""The number of distinct integers beyond which a column has measurements rather than states."""
_SIMPLE = r"^(?:-?(?:0|[1-9][0-9]{0,17})(?:\.[0-9]+)?)?$"
_UNCLEAR = {separator: f"^-?[1-9][0-9]{{0,2}}[{separator}][0-9]{{3}}$" for separator in ".,"}
"""Matches ambiguous numbers such as 1.234 and 12,345, which are integers or fractions depending on the locale.

A number such as 0.234 is a fraction in every locale and does not match.
"""


_FAULT = re.compile(
    r"(?i)#?(?:err(?:or)?|fault|fehler|offline|timeout|invalid|no data|not available|calm|over(?:flow|range)|ol)!?"
    r"|trace|[<>] ?[0-9.,]+"
)
"""Matches what an instrument writes instead of a number."""
_FLAGGED = re.compile(r".*[0-9][A-Z]")
EXAMPLE_CHARS = 40
NUMERIC = ("float", "integer")


class ColumnValues:
    """Infers the type of one CSV column and converts its cells.

    Call ``add`` with every block of the column, then ``decide``, and then ``convert``. In a numeric column, a string
    that is neither a number nor a placeholder is called a *word*. Words are returned separately, so that they can be
    stored in a second field.
    """

    def __init__(
        self, name: str, wanted: str, missing: tuple[str, ...], units: tuple[str, ...] = (), *, detects: bool = True
    ) -> None:
        self._name, self._detects = name, detects
        self.wanted = wanted
        self.declared_units = units
        self._missing = missing
        self._counts: Counter[str] = Counter()
        self.examples: dict[str, str] = {}
        """The first cell of each sort, such as ``word``, ``fraction`` or ``unit kW``."""
        self._placeholders: Counter[str] = Counter()
        self._units: Counter[str] = Counter()
        self._words: set[str] = set()
        self._numbers: set[str] = set()
        self._is_simple = True
        self.scale = Scale((), {"": Conversion()})
        self.remarks: list[str] = []
        self.is_precise = False
        """Whether a number may have more digits than a float."""
        self.own_kind = ""
        """The type that the cells alone suggest."""
        self.kind = ""
        """``float``, ``integer``, ``string`` or ``boolean``; empty for a column without values."""
        self.word_count = 0

    def add(self, cells: Any, typed: Bools | None = None) -> None:
        """Collect evidence about the column's type from a block of its cells. See ``Block`` for ``typed``."""
        if typed is None:
            self._add(cells, is_text=True)
        else:
            self._add(cells.filter(pa.array(typed)), is_text=False)
            self._add(cells.filter(pa.array(~typed)), is_text=True)

    def _add(self, cells: Any, *, is_text: bool) -> None:
        if not pc.max(pc.binary_length(cells)).as_py():
            return
        tally = pc.value_counts(cells)
        cells, counts = tally.field("values"), to_numpy(tally.field("counts"))
        if self._missing or self.wanted == "boolean" or not matches(cells, _SIMPLE).all():
            self._is_simple = False
            is_absent = self._is_absent(cells, PLACEHOLDERS)
            absent = cells.filter(pa.array(is_absent)).to_pylist()
            self._placeholders.update(dict(zip(absent, counts[is_absent].tolist(), strict=True)))
            cells, counts = cells.filter(pa.array(~is_absent)), counts[~is_absent]
            is_boolean = self._are_booleans(cells)
            self._counts["boolean"] += int(counts[is_boolean].sum())
            self._note("not boolean", cells, ~is_boolean)
            self._note("escaped", cells, to_numpy(pc.not_equal(unescape(cells), cells)))
            self._add_values(cells, counts, split(cells, has_declared_unit=bool(self.declared_units)), is_text=is_text)
        else:
            is_filled = to_numpy(pc.not_equal(cells, ""))
            cells, counts = cells.filter(pa.array(is_filled)), counts[is_filled]
            self._add_values(cells, counts, Numbers(cells, None, np.zeros(len(cells), np.bool_)), is_text=is_text)

    def _add_values(self, cells: Any, counts: Any, numbers: Numbers, *, is_text: bool) -> None:
        digits = numbers.digits
        is_point = np.ones(len(cells), np.bool_) if numbers.units is None else matches(digits, NUMBER["."])
        is_comma = matches(digits, NUMBER[","]) if is_text or numbers.units is not None else is_point
        is_number = is_point | is_comma
        self._counts["values"] += int(counts.sum())
        if is_text:
            self._counts["only ."] += int(counts[is_point & ~is_comma].sum())
            self._counts["only ,"] += int(counts[is_comma & ~is_point].sum())
            for separator, fits in ((".", is_point), (",", is_comma)) if numbers.units is not None else ():
                is_grouped = fits & (is_point != is_comma) & ~to_numpy(pc.match_substring(digits, separator))
                self._counts[f"grouped {separator}"] += int(counts[is_grouped].sum())
        if numbers.units is None:
            self._units[""] += int(counts.sum())
            if "bare" not in self.examples:
                self._note("bare", cells, matches(digits, "[1-9]"))
        else:
            for unit in pc.unique(numbers.units.filter(pa.array(is_number))).to_pylist():
                has_unit = is_number & to_numpy(pc.equal(numbers.units, unit))
                self._units[unit] += int(counts[has_unit].sum())
                self._note(f"unit {unit}", cells, has_unit)
            self._note("bare", cells, matches(digits, "[1-9]") & to_numpy(pc.equal(numbers.units, "")))
            self._note("bracketed", cells, is_number & numbers.is_bracketed)
            self._note("word", cells, ~is_number)
            self._note("padded", cells, matches(cells, r"^[+-]?0[0-9]+$"))
            self._note("long", cells, are_too_long(digits))
            _remember(self._words, cells, ~is_number)
        if "fraction" not in self.examples:
            self._note("fraction", cells, is_number & matches(digits, "[.,eE]"))
        self.is_precise = self.is_precise or may_be_rounded(digits)
        for separator in "." if numbers.units is None else ".,":
            if is_text and f"unclear {separator}" not in self.examples:
                self._note(f"unclear {separator}", digits, matches(digits, _UNCLEAR[separator]))
        _remember(self._numbers, cells, is_number)

    def _note(self, evidence: str, cells: Any, chosen: Bools) -> None:
        if evidence not in self.examples and chosen.any():
            self.examples[evidence] = first_of(cells, chosen)[:EXAMPLE_CHARS]

    def _are_booleans(self, cells: Any) -> Bools:
        digits = ("1", "0") if self.wanted == "boolean" else ()
        found: Bools = to_numpy(pc.is_in(pc.utf8_lower(cells), pa.array(_TRUE + _FALSE + digits)))
        return found

    def _is_absent(self, cells: Any, placeholders: tuple[str, ...]) -> Bools:
        """Return a mask of the cells that are empty, placeholders or listed by -missing. -999 also matches -999.0."""
        lowercase = pc.utf8_lower(cells)
        given = [text.lower() for text in self._missing]
        found: Bools = to_numpy(pc.is_in(lowercase, pa.array(["", *placeholders, *given])))
        if given:
            trimmed = [
                pc.replace_substring_regex(one, r"[.,]0*$|([.,]\d*[1-9])0+$", r"\1")
                for one in (lowercase, pa.array(given))
            ]
            found = found | to_numpy(pc.is_in(*(pc.replace_substring(one, ",", ".") for one in trimmed)))
        return found

    def decide(self, existing: str = "") -> str:
        """Choose the column's type: that of -types, or else that of the ``existing`` field if the cells allow it.

        Return a description of any values that contradict -types, or an empty string. Whether all numbers of an integer
        column are whole depends on the decimal separator, so the caller checks that.
        """
        values = self._counts["values"]
        asked = self.wanted or ("float" if self.declared_units and existing not in NUMERIC else existing)
        if not values:
            self.kind = "string" if asked == "string" and set(self._placeholders) - {"", *self._missing} else ""
            return ""
        numbers, stray_separators = self._count_words()
        reason = self._reason_for_strings(numbers, stray_separators) if self._detects else ""
        numeric = "float" if self.may_have_fractions else "integer"
        self.own_kind = "boolean" if self._counts["boolean"] == values else "string" if reason else numeric
        self.kind = asked or self.own_kind
        if self.kind == "boolean":
            return self._decide_booleans()
        if self.kind == "string":
            self.word_count, self.remarks = 0, [reason] if self._numbers and not asked else []
            return ""
        self.remarks = [self.scale.description()]
        has_only_words = self.word_count == values and existing not in NUMERIC and not are_faults(self._words)
        if has_only_words and self.wanted and self._detects:
            return f'no numbers, but values such as "{self.examples.get("word", "")}"'
        return ""

    def _decide_booleans(self) -> str:
        self.word_count = self._counts["values"] - self._counts["boolean"]
        if self.word_count and self.wanted and self._detects:
            return "values other than true and false"
        if self._numbers and not self.wanted:
            return self.decide()  # Numbers cannot continue a boolean field.
        self.examples["word"] = self.examples.get("not boolean", "")
        return ""

    @property
    def may_have_fractions(self) -> bool:
        """Whether any number has a separator or an exponent, or is converted to another unit."""
        return "fraction" in self.examples or self.scale.converts

    @property
    def has_few_words(self) -> bool:
        """Whether the words are states or errors, such as ``on`` and ``ERR``, rather than names or codes."""
        return len(self._words) < _MAX_TRACKED and not any(char.isdigit() for word in self._words for char in word)

    @property
    def could_be_numeric(self) -> bool:
        """Whether more numbers would make this string column numeric."""
        is_code = "padded" in self.examples or "long" in self.examples or len(self.scale.units) > 1
        return not is_code and (self.has_few_words or are_faults(self._words))

    @property
    def undeclared_unit(self) -> str:
        """A unit in the cells if at least half of the numbers have one although -units gives none, or else ""."""
        is_common = not self.declared_units and 2 * self._units[""] <= self._units.total()
        return max(self._units, default="") if is_common else ""

    @property
    def has_only_zeros(self) -> bool:
        """Whether the column is an integer column only because every number is 0."""
        return self.kind == "integer" and self._numbers == {"0"}

    @property
    def may_have_states(self) -> bool:
        """Whether a placeholder could be a value in a column of words."""
        return any(text.lower() in ("none", "unknown", "unavailable", "na") for text in self._placeholders)

    @property
    def has_codes(self) -> bool:
        """Whether the cells alone make a string column because of names or codes, such as ``1.2.3`` and ``ab3f``."""
        is_text = self.own_kind == "string" and "word" in self.examples and not self.declared_units
        return is_text and not self.has_few_words and not are_faults(self._words)

    def kind_with(self, cells: Sequence[str]) -> str:
        """Return the type that the column would suggest if it had these cells too."""
        whole = copy.deepcopy(self)
        whole.add(pa.array(cells, pa.string()))
        whole.decide()
        return whole.own_kind

    def outweighs(self, strings: Sequence[str]) -> bool:
        """Return whether this numeric column shows that the stored ``strings`` were only words among measurements."""
        are_measurements = self.may_have_fractions or self.scale.units or len(self._numbers) > _MAX_STATES
        are_words = strings and not any(char.isdigit() for word in set(strings) for char in word)
        return are_faults(strings) or bool(are_measurements and are_words and self.kind_with(strings) in NUMERIC)

    def _decide_scale(self) -> None:
        """Choose the unit of the field. Cells with a suffix that does not fit it become words."""
        cells = {unit: self.examples[f"unit {unit}"] for unit in self._units if unit}
        if self.declared_units:
            self.scale = declared_scale(cells, self.declared_units)
        elif cells and self._detects:
            self.scale = default_scale(cells, self._name, has_bare="bare" in self.examples, is_typed=bool(self.wanted))
            # A letter after a few numbers is more likely a quality flag than a unit.
            are_flags = all(map(_FLAGGED.fullmatch, cells.values())) and not all(map(is_multiplier, cells))
            are_few = 2 * self._units[""] > self._units.total()
            if are_few and not self.wanted and (are_flags or len(self.scale.units) > 1):
                self.scale = Scale((), {"": Conversion()})
        for unit, cell in cells.items():
            if unit not in self.scale.conversions:
                self.examples.setdefault("word", cell)
                self._words.add(cell)

    def _count_words(self) -> tuple[int, int]:
        """Choose the scale and count the words. Return the counts of the numbers and of the codes among them."""
        self._decide_scale()
        numbers = sum(self._units[unit] for unit in self.scale.conversions)
        # Among fractions such as 1.5, a cell such as 1.234.567 is more likely a code than a number.
        stray_separators = sum(self._counts[f"grouped {one}"] for one in ".," if one != self.decimal_separator)
        self.word_count = self._counts["values"] - numbers + stray_separators
        return numbers, stray_separators

    def _reason_for_strings(self, numbers: int, stray_separators: int) -> str:
        """Return a reason to import the column as strings instead of numbers, or ""."""
        values, examples = self._counts["values"], self.examples
        if "long" in examples and "fraction" not in examples:
            return f'because "{examples["long"]}" does not fit in 64 bits'
        if "padded" in examples and "fraction" not in examples:
            return f'because of leading zeros, as in "{examples["padded"]}"'
        if 10 * stray_separators > numbers:
            return "because it has both decimal points and decimal commas"
        if len(self.scale.units) > 1:
            return f"because of unrelated units ({', '.join(filter(None, self.scale.conversions))})"
        if self.scale.doubtful not in ("", "m", "B"):
            return f'because the unit of "{examples[f"unit {self.scale.doubtful}"]}" is ambiguous without -units'
        if numbers and are_faults(self._words):
            return ""
        is_mostly_numbers = 2 * numbers > values or len(self._numbers) > len(self._words)
        if self.word_count <= max(values // 5, numbers > 1) or (self.has_few_words and is_mostly_numbers):
            return ""
        return f'because of values such as "{examples.get("word", "")}"'

    @property
    def decimal_separator(self) -> str:
        """The decimal separator that most of the numbers use, or an empty string if it cannot be inferred."""
        point, comma = self._counts["only ."], self._counts["only ,"]
        return "" if not point + comma or self.is_contested else "." if point >= comma else ","

    @property
    def is_contested(self) -> bool:
        """Whether the column has fractions with both separators, and a number such as 1,234 may belong to either."""
        (few, rare), (many, _) = sorted((self._fractions(separator), separator) for separator in ".,")
        return bool(few) and (f"unclear {rare}" in self.examples or (10 * few > many and bool(self.unclear_number)))

    def _fractions(self, separator: str) -> int:
        return self._counts[f"only {separator}"] - self._counts[f"grouped {separator}"]

    @property
    def unclear_number(self) -> str:
        """An example of an ambiguous number such as 1.234, or an empty string if the column has none."""
        return self.examples.get("unclear ,") or self.examples.get("unclear .", "")

    def description(self, decimal_separator: str) -> str:
        """Describe the column's type and any values that are converted or omitted."""
        placeholders = {text: count for text, count in self._placeholders.most_common() if text}
        parts = [self.kind or "no values, not imported", *filter(None, self.remarks)]
        if self.kind == "string":
            placeholders = {text: count for text, count in placeholders.items() if text.lower() not in PLACEHOLDERS}
            if "escaped" in self.examples:
                parts.append("without the apostrophes that protect formulas")
        elif self._fractions(".") and self._fractions(","):
            parts.append("with decimal points and decimal commas")
        elif self.kind == "float" and decimal_separator == ",":
            parts.append("with a decimal comma")
        if self.kind in NUMERIC and "bracketed" in self.examples:
            parts.append(f'"{self.examples["bracketed"]}" is negative')
        if placeholders:
            listed = ", ".join(f'"{text}"' for text in list(placeholders)[:3])
            parts.append(f"{counted(sum(placeholders.values()), 'cell')} read as missing ({listed})")
        return ", ".join(parts)

    def word_description(self) -> str:
        """Describe the additional string field that stores the non-numeric cells of the column."""
        sort = "non-boolean cell" if self.kind == "boolean" else "non-numeric cell"
        example = f', such as "{self.examples["word"]}"' if "word" in self.examples else ""
        return f"string, for {counted(self.word_count, sort)} in {self._name}{example}"

    def convert(self, cells: Any, decimal_separator: str, typed: Bools | None = None) -> tuple[Any, Any]:
        """Convert a block of CSV cells, and return an array of values and an array of the non-numeric strings.

        Each array has nulls for the cells that belong to the other array. The second array is None if the column has no
        such strings.
        """
        if self._is_simple and self.kind != "string" and decimal_separator == "." and not self.scale.converts:
            return self._cast(pc.if_else(pc.equal(cells, ""), NO_STRING, cells)), None
        if self.kind != "string":
            cells = with_separator(cells, decimal_separator, typed)
        return self.convert_distinct(cells, decimal_separator)

    def convert_distinct(self, cells: Any, decimal_separator: str) -> tuple[Any, Any]:
        """Convert a block of CSV cells by parsing each distinct cell once, without the fast path for numbers."""
        encoded = cells.dictionary_encode()
        cells, words = encoded.dictionary, None
        is_absent = self._is_absent(cells, () if self.kind == "string" else PLACEHOLDERS)
        if self.kind == "string":
            values = _only(unescape(cells), ~is_absent)
        elif self.kind == "boolean":
            values = _only(
                pc.is_in(pc.utf8_lower(cells), pa.array((*_TRUE, "1"))), self._are_booleans(cells) & ~is_absent
            )
        else:
            values = self._cast(self.exact_numbers(cells, decimal_separator))
        if self.word_count:
            words = _only(unescape(cells), to_numpy(values.is_null()) & ~is_absent).take(encoded.indices)
        return values.take(encoded.indices), words

    def _cast(self, numbers: Any) -> Any:
        if self.kind == "float":
            return numbers.cast(pa.float64())
        return to_integers(numbers) if self.may_have_fractions else numbers.cast(pa.int64())

    def exact_numbers(self, cells: Any, decimal_separator: str) -> Any:
        """Return the number in each cell as text with a decimal point, in the field's unit. Other cells become null."""
        digits, units, _ = split(cells, has_declared_unit=bool(self.declared_units))
        if self._fractions("," if decimal_separator == "." else "."):
            digits = with_common_separator(digits, decimal_separator)
        conversions = self.scale.conversions
        is_number = matches(digits, NUMBER[decimal_separator]) & to_numpy(pc.is_in(units, pa.array(list(conversions))))
        digits = _only(digits, is_number & ~self._is_absent(cells, ()) if self._missing else is_number)
        digits = pc.replace_substring(digits, "," if decimal_separator == "." else ".", "")
        numbers = pc.replace_substring(digits, ",", ".")
        if not self.scale.converts:
            return numbers
        pairs = zip(numbers.to_pylist(), units.to_pylist(), strict=True)
        return pa.array([number and converted(number, conversions[unit]) for number, unit in pairs], pa.string())


def with_separator(cells: Any, decimal_separator: str, typed: Bools | None) -> Any:
    """Return the cells with the typed numbers written like the text cells of their column."""
    if typed is None or decimal_separator == ".":
        return cells
    return pc.if_else(pa.array(typed), pc.replace_substring(cells, ".", ","), cells)


def are_faults(cells: Collection[str]) -> bool:
    """Return whether there are cells, and all of them are error words such as ERR or placeholders."""
    return any(map(_FAULT.fullmatch, cells)) and all(
        _FAULT.fullmatch(one) or one.lower() in PLACEHOLDERS for one in cells
    )


def _remember(known: set[str], cells: Any, chosen: Bools) -> None:
    if len(known) < _MAX_TRACKED:
        known.update(cells.filter(pa.array(chosen)).slice(0, _MAX_TRACKED).to_pylist())


def _only(values: Any, chosen: Bools) -> Any:
    """Return the values with nulls wherever the mask ``chosen`` is false."""
    return pc.if_else(pa.array(chosen), values, pa.scalar(None, values.type))
