"""Infers a statement's parameter types with DuckDB's binder, without running the statement."""

from __future__ import annotations

from collections import defaultdict
from typing import TYPE_CHECKING, Any

import duckdb

from dsdbd.sql.statements.parameters import FRACTION, FRACTIONAL_IN_POSTGRESQL, Probe, Use, parameter_names, substitute
from dsdbd.sql.worker.duckdb_errors import (
    is_empty_unit,
    is_type_error,
)

if TYPE_CHECKING:
    from collections.abc import Callable, Mapping, Sequence

    from dsdbd.sql.worker.instance import Instance

TEXT, TIMESTAMPTZ = "VARCHAR", "TIMESTAMP WITH TIME ZONE"
TEMPORAL = {TIMESTAMPTZ: "timestamptz", **{name.upper(): name for name in ("date", "interval", "time", "timestamp")}}
"""PostgreSQL's names for the types that ``parse_temporal`` reads."""
_SMALL_INTEGERS = ("TINYINT", "UTINYINT", "SMALLINT", "USMALLINT", "INTEGER")
_INTEGERS = (*_SMALL_INTEGERS, "UINTEGER", "BIGINT")
NUMBERS = (*_INTEGERS, "UBIGINT", "HUGEINT", "UHUGEINT", "FLOAT", "DECIMAL", "DOUBLE")
"""The numeric types, ordered so that a later type accepts more of the values that a client may send."""
_CANDIDATES = (
    TEXT,
    "DOUBLE",
    "FLOAT",
    "BIGINT",
    "INTEGER",
    TIMESTAMPTZ,
    "INTERVAL",
    "VARCHAR[]",
    "DOUBLE[]",
    "BOOLEAN",
)
"""The types to try for an argument of an overloaded function. Like PostgreSQL, prefer text and then double."""
FATAL_ERRORS = (duckdb.FatalException, duckdb.InternalException, duckdb.OutOfMemoryException)
SAMPLE_UNIT = "epoch"
"""The unit that type inference passes to ``date_part``, which rejects an empty string.

``epoch`` is used because it has the widest result type.
"""
_MAX_BINDS = 64
_MAX_BOUND_CHARS = 400_000
"""The maximum total length of the SQL text that parameter type inference passes to DuckDB's binder.

Inference binds a statement repeatedly. Together with ``_MAX_BINDS``, this limit keeps the cost linear in the size of
the statement.
"""


def infer_types(instance: Instance, query: str, declared: Mapping[str, str]) -> dict[str, str]:
    """Return DuckDB's type for each parameter whose context determines one.

    An invalid statement is not reported here, but when it is described or run.

    Args:
        instance: The instance that has the tables of the statement.
        query: A query without EXPLAIN.
        declared: The types that some parameters are known to have.

    """
    statement = instance.parse(query)
    found = _attempt(instance.parameter_types, query) or {}
    # An inferred integer type may be too narrow if the parameter is combined with a fractional parameter, or with a
    # function such as extract.
    may_be_fraction = declared or not statement.functions.isdisjoint(FRACTIONAL_IN_POSTGRESQL)
    is_narrow = may_be_fraction and any(kind in _INTEGERS for name, kind in found.items() if name not in declared)
    if not is_narrow and all(name in found or name in declared for name in parameter_names(statement.tree)):
        return found
    return infer_tree_types(instance, statement.tree, declared) or found


def infer_tree_types(instance: Instance, tree: object, declared: Mapping[str, str]) -> dict[str, str] | None:
    """Infer parameter types from a syntax tree, as ``infer_types`` does. Return None if binding fails."""
    return _attempt(lambda tree: _Search(instance, Probe(tree), declared).run(), tree)


def _attempt(function: Callable[[Any], dict[str, str]], argument: object) -> dict[str, str] | None:
    try:
        return function(argument)
    except FATAL_ERRORS:
        raise
    except (duckdb.Error, RecursionError):
        return None


def base_type(name: str) -> str:
    """Return the name of a type without the precision and scale of a decimal."""
    return "DECIMAL" + name.partition(")")[2] if name.startswith("DECIMAL(") else name


class _Search:
    """Infers parameter types by repeatedly passing a rewritten copy of the statement to DuckDB's binder.

    When the binder stops at a parameter, candidate types are tried until the binder accepts one.
    """

    def __init__(self, instance: Instance, probe: Probe, declared: Mapping[str, str]) -> None:
        self._instance = instance
        self._probe = probe
        self._uses = probe.uses
        self._text = instance.unparse(probe.tree)
        self._binds_left = min(_MAX_BINDS, max(_MAX_BOUND_CHARS // len(self._text), 4))
        self._chosen = {marker: declared[use.parameter] for marker, use in self._uses.items() if _is_in(use, declared)}
        """The type chosen for each parameter placeholder that is not left to DuckDB's binder to infer.

        When the statement is bound, these placeholders are replaced with sample values of their types.
        """
        self._resolved: dict[str, str] = {}
        """The type that DuckDB's binder has inferred for each parameter placeholder so far."""

    def run(self) -> dict[str, str]:
        """Run the type inference, and return the DuckDB type of each statement parameter."""
        self._resolved = self._bind({})
        while self._binds_left > 0 and self._unknown():
            if markers := self._blocked():
                if not self._choose(markers):
                    break
            elif not self._continue():
                break
        if self._binds_left <= 0:
            self._choose_remaining()
        elif self._probe.has_fraction:
            self._allow_fractions()
        return self._by_parameter()

    def _bind(self, expressions: Mapping[str, str]) -> dict[str, str]:
        self._binds_left -= 1
        samples = {marker: _sample(kind) for marker, kind in (self._resolved | self._chosen).items()}
        text = substitute(self._text, {FRACTION: "NULL", **samples, **expressions})
        try:
            return self._instance.parameter_types(text)
        except duckdb.ConversionException as error:
            if not is_empty_unit(error):
                raise
            return self._instance.parameter_types(text.replace(_sample(TEXT), f"CAST('{SAMPLE_UNIT}' AS {TEXT})"))

    def _continue(self) -> bool:
        """Run DuckDB's binder on the statement again, and return True if it inferred the types of more parameters.

        Rebinding lets the binder get past functions that need a constant, such as ``range($1::int)``.
        """
        count = len(self._resolved)
        self._resolved |= self._bind({})
        return len(self._resolved) > count

    def _unknown(self) -> dict[str, Use]:
        return {one: use for one, use in self._uses.items() if one not in self._resolved and one not in self._chosen}

    def _blocked(self) -> list[str]:
        """Return the parameter placeholders at which DuckDB's binder stopped because it could not infer their type.

        All returned placeholders are used in the same way (they share a ``Use.role``), so they get the same type. The
        list is empty if the binder has not stopped.
        """
        unknown = self._unknown()
        reached = [use for use in unknown.values() if use.reached in self._resolved]
        waiting = reached or [use for use in unknown.values() if not use.reached and not use.is_list]
        if not waiting:
            return []
        role = min(waiting, key=lambda use: (-use.depth, use.offset)).role
        return [marker for marker, use in unknown.items() if use.role == role]

    def _choose(self, markers: Sequence[str]) -> bool:
        """Try candidate types for the given parameter placeholders, and keep the first that DuckDB's binder accepts.

        Return False if the statement fails with every candidate type.
        """
        use = self._uses[markers[0]]
        # The binder checks the arguments of a table function only if none of them is a parameter.
        muted = {
            one: "NULL" for one, other in self._unknown().items() if other.table_function == use.table_function != 0
        }
        plausible = []
        for kind in dict.fromkeys(self._candidates(use)):
            try:
                resolved = self._bind(muted | dict.fromkeys(markers, _sample(kind)))
            except FATAL_ERRORS:
                raise
            except duckdb.Error as error:
                plausible += [] if is_type_error(error) else [kind]
            else:
                self._resolved |= resolved
                self._chosen |= dict.fromkeys(markers, kind)
                return True
        # With this type the client gets the statement's real error, not an error about the parameter.
        self._chosen |= dict.fromkeys(markers, plausible[0]) if plausible else {}
        return False

    def _candidates(self, use: Use) -> list[str]:
        """Return the candidate types for one use of a parameter, in order of preference."""
        elsewhere = self._by_parameter().get(use.parameter)
        preferred = [] if elsewhere is None else [elsewhere]
        peer = self._resolved.get(use.peer)
        if peer is None:
            return [*preferred, *_CANDIDATES]
        if base_type(peer) in NUMBERS:
            is_division = use.operator == "/" and peer in _INTEGERS
            number = "DOUBLE" if is_division else "BIGINT" if peer in _SMALL_INTEGERS else peer
            return [number, *preferred, peer, *_CANDIDATES]
        # PostgreSQL would treat $1 in "now() - $1" as a timestamp, but DSDB clients send an interval.
        moved = ["INTERVAL"] if use.is_beside_time else []
        return [*preferred, *moved, peer, "INTERVAL", "DOUBLE", TIMESTAMPTZ, *_CANDIDATES]

    def _choose_remaining(self) -> None:
        """Assign a default type to the parameters in arithmetic expressions whose type is still unknown.

        The default is INTERVAL if the other operand is a timestamp, and DOUBLE otherwise.
        """
        for marker, use in self._unknown().items():
            if use.operator:
                self._chosen[marker] = "INTERVAL" if use.is_beside_time else "DOUBLE"

    def _allow_fractions(self) -> None:
        """Widen integer parameters that PostgreSQL treats as fractional, as in ``extract(hour FROM time) > $1``."""
        integers = {marker: f"${marker}" for marker, kind in self._resolved.items() if kind in _INTEGERS}
        if not integers:
            return
        # This fails if the statement passes the widened value to a function that accepts only integers.
        resolved = _attempt(self._bind, {FRACTION: "0.5", **integers}) or {}
        for marker, use in self._uses.items():
            kind = resolved.get(marker) or resolved.get(use.peer, "")
            if kind.startswith("DECIMAL") and self._resolved.get(marker, self._chosen.get(marker)) in _INTEGERS:
                self._resolved[marker] = kind

    def _by_parameter(self) -> dict[str, str]:
        """Combine the types found for all uses of each parameter into one type per parameter.

        Types that DuckDB's binder inferred take precedence over types that were chosen by trying candidates.
        """
        found: defaultdict[str, list[str]] = defaultdict(list)
        uses = sorted(self._uses.items(), key=lambda item: item[1].offset)
        for types in (self._resolved, self._chosen):
            for marker, use in uses:
                if marker in types:
                    found[use.parameter].append(types[marker] + ("[]" if use.is_list else ""))
        return {name: _common(types) for name, types in found.items()}


def _is_in(use: Use, declared: Mapping[str, str]) -> bool:
    return use.parameter in declared and not use.is_list


def _common(types: Sequence[str]) -> str:
    """Choose one type for a parameter from the types of its uses: the first, or the widest if the first is numeric."""
    if base_type(types[0]) not in NUMBERS:
        return types[0]
    return max((kind for kind in types if base_type(kind) in NUMBERS), key=lambda kind: NUMBERS.index(base_type(kind)))


def _sample(kind: str) -> str:
    """Return a sample constant of the given type.

    NULL is avoided where possible, because some functions reject it or return an untyped NULL.
    """
    values = dict.fromkeys(NUMBERS, "1") | {"DECIMAL": "0", TEXT: "''", "BOOLEAN": "TRUE", "INTERVAL": "'1 day'"}
    value = values.get(base_type(kind), "NULL")
    return f"CAST({value} AS {kind})"
