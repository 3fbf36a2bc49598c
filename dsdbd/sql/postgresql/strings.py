"""String functions, pattern matching, and functions on one-dimensional arrays."""

from __future__ import annotations

import re
from collections.abc import Sequence
from functools import partial

from dsdbd.sql.catalog.names import string_literal
from dsdbd.sql.postgresql import casts
from dsdbd.sql.postgresql.errors import bad_argument, fail, unsupported
from dsdbd.sql.postgresql.patterns import (
    Pattern,
    extracting_regex,
    similar_to_regex,
    translate_regex,
    translate_replacement,
)
from dsdbd.sql.postgresql.signatures import Signatures, literal, rejected
from dsdbd.sql.postgresql.types import BOOL, INT4, STRINGS, TEXT, UNKNOWN, Expr, render, repeatable

_BACKSLASH, _NO_FLAGS = casts.string("\\"), casts.string("")
_QUOTED = "CASE WHEN contains({0}, '\\') THEN 'E' ELSE '' END "
_QUOTED += "|| '''' || replace(replace({0}, '\\', '\\\\'), '''', '''''') || ''''"
_FORMAT_PART = re.compile(r"%%|%(?:[1-9]\d?\$)?[sIL]|%.?|[^%]++", re.DOTALL)


def define_strings(table: Signatures) -> None:
    """Register the string and pattern matching functions in a signature table."""
    _define_patterns(table)
    define = table.define
    define("length char_length character_length(text) int4", "CAST(length({0}) AS INTEGER)")
    define("octet_length(text) int4", "CAST(strlen({0}) AS INTEGER)")
    define("bit_length(text) int4", "CAST(bit_length({0}) AS INTEGER)")
    define("lower(text) text", "lower({0})")
    # DuckDB converts ß to its capital form but PostgreSQL does not, so ß is temporarily replaced with a Unicode
    # noncharacter.
    define("upper(text) text", "replace(upper(replace({0}, 'ß', chr(1114111))), chr(1114111), 'ß')")
    define("initcap(text) text", "postgres_initcap({0})")
    define("reverse(text) text", "array_to_string(list_reverse(string_split({0}, '')), '')")
    define("quote_literal(text) text", f"({_QUOTED})")
    define("quote_nullable(text) text", f"coalesce({_QUOTED}, 'NULL')")
    define("md5(text) text", "md5({0})")
    define("ascii(text) int4", "ascii({0})")
    define("chr(int4) text", f"CASE WHEN {{0}} = 0 THEN {_failure('null character not permitted')} ELSE chr({{0}}) END")
    define("to_hex(int4) text", "lower(to_hex({0} & 4294967295))")
    define("to_hex(int8) text", "lower(to_hex({0}))")
    for name, function in (("btrim", "trim"), ("ltrim", "ltrim"), ("rtrim", "rtrim")):
        define(f"{name}(text) text", f"{function}({{0}}, ' ')")
        define(f"{name}(text, text) text", f"{function}({{0}}, {{1}})")
    for name in ("lpad", "rpad"):
        define(f"{name}(text, int4) text", f"{name}({{0}}, {{1}}, ' ')")
        define(
            f"{name}(text, int4, text) text",
            f"CASE WHEN {{2}} = '' THEN left({{0}}, CASE WHEN {{1}} < 0 THEN 0 ELSE {{1}} END) "
            f"ELSE {name}({{0}}, {{1}}, {{2}}) END",
        )
    for name in ("left", "right", "repeat"):
        define(f"{name}(text, int4) text", f"{name}({{0}}, {{1}})")
    for name in ("replace", "translate"):
        define(f"{name}(text, text, text) text", f"{name}({{0}}, {{1}}, {{2}})")
    define("strpos position(text, text) int4", "CAST(strpos({0}, {1}) AS INTEGER)")
    define("starts_with ^@(text, text) bool", "starts_with({0}, {1})")
    define("substr substring(text, int4) text", "substr({0}, CASE WHEN {1} < 1 THEN 1 ELSE {1} END)")
    define("substr substring(text, int4, int4)", _substring)
    define("overlay(text, text, int4, int4)", _overlay)
    define("overlay(text, text, int4)", _overlay)
    define(
        "split_part(text, text, int4) text",
        f"CASE WHEN {{0}} || {{1}} || {{2}} IS NULL THEN NULL "
        f"WHEN {{2}} = 0 THEN {_failure('field position must not be zero')} "
        "WHEN {1} <> '' THEN split_part({0}, {1}, {2}) WHEN {2} IN (1, -1) THEN {0} ELSE '' END",
    )
    parts = (
        "CASE WHEN {0} IS NULL THEN NULL WHEN {0} = '' THEN [] WHEN {1} = '' THEN [{0}] "
        "ELSE string_split({0}, coalesce({1}, '')) END"
    )
    define("string_to_array(text, text) text[]", parts)
    define("string_to_array(text, text, text) text[]", f"list_transform({parts}, lambda part: nullif(part, {{2}}))")


def _define_patterns(table: Signatures) -> None:
    define = table.define
    for operator in ("~~", "~~*", "!~~", "!~~*"):
        define(f"{operator}(text, text)", partial(like, operator))
    for operator in ("~", "~*", "!~", "!~*"):
        define(f"{operator}(text, text)", partial(_matches, operator))
    define("similar_to_escape(text)", _similar)
    define("similar_to_escape(text, text)", _similar)
    define("substring(text, text)", _regex_substring)
    define("substring(text, text, text)", rejected("SUBSTRING with SIMILAR", "Use a regular expression."))
    for flags in ("", ", text"):
        define(f"regexp_like(text, text{flags})", _regexp_like)
        define(f"regexp_replace(text, text, text{flags})", _regexp_replace)
        define(f"regexp_match(text, text{flags})", _regexp_match)
        define(f"regexp_split_to_array(text, text{flags})", _regexp_split)


def _failure(message: str) -> str:
    return fail(bad_argument(message), "VARCHAR")


def _substring(text: Expr, start: Expr, length: Expr) -> Expr:
    if (start.literal or "").isdecimal() and start.literal != "0" and (length.literal or "").isdecimal():
        return Expr(f"substr({text}, {start}, {length})", TEXT)
    template = (
        f"CASE WHEN {{1}} IS NULL OR {{2}} IS NULL THEN NULL "
        f"WHEN {{2}} < 0 THEN {_failure('negative substring length not allowed')} "
        "ELSE substr({0}, greatest({1}, 1), greatest(CAST({2} AS BIGINT) + least({1}, 1) - 1, 0)) END"
    )
    return Expr(render(template, text, start, length), TEXT)


def _overlay(text: Expr, inserted: Expr, start: Expr, length: Expr | None = None) -> Expr:
    length = length or Expr(f"length({repeatable(inserted)})", INT4)
    template = (
        f"CASE WHEN {{3}} IS NULL THEN NULL WHEN {{2}} < 1 THEN {_failure('negative substring length not allowed')} "
        "ELSE left({0}, {2} - 1) || {1} || substr({0}, greatest({2} + {3}, 1)) END"
    )
    return Expr(render(template, text, inserted, start, length), TEXT)


def like(operator: str, text: Expr, pattern: Expr, escape: Expr = _BACKSLASH) -> Expr:
    """Translate LIKE and ILIKE, whose default escape character is the backslash."""
    keyword = "NOT " * operator.startswith("!") + ("ILIKE" if operator.endswith("*") else "LIKE")
    is_plain = pattern.literal is not None and escape.literal is not None and escape.literal not in pattern.literal
    return Expr(f"({text} {keyword} {pattern}{'' if is_plain else f' ESCAPE {escape}'})", BOOL)


def _matches(operator: str, text: Expr, pattern: Expr) -> Expr:
    ignore_case = operator.endswith("*")
    if pattern.literal is None:
        regex = f"postgres_regex({pattern}, {ignore_case})"
    else:
        regex = string_literal(translate_regex(pattern.literal, ignore_case=ignore_case).text)
    return Expr(f"({'NOT ' * operator.startswith('!')}regexp_matches({text}, {regex}))", BOOL)


def _similar(pattern: Expr, escape: Expr = _BACKSLASH) -> Expr:
    return casts.string(similar_to_regex(literal(pattern, "a SIMILAR TO pattern"), literal(escape, "an escape string")))


def _flags(flags: Expr, allowed: str) -> str:
    letters = literal(flags, "a regular expression flag")
    if letters.strip(allowed):
        raise unsupported(f"the regular expression flags '{letters}'")
    return letters


def _regexp_like(text: Expr, pattern: Expr, flags: Expr = _NO_FLAGS) -> Expr:
    return _matches("~*" if _flags(flags, "i") else "~", text, pattern)


def _extracting(pattern: Expr, flags: str) -> Pattern:
    return extracting_regex(literal(pattern, "a regular expression for extraction"), flags)


def _regex_substring(text: Expr, pattern: Expr) -> Expr:
    found = _extracting(pattern, "")
    template = f"CASE WHEN regexp_matches({{0}}, {{1}}) THEN regexp_extract({{0}}, {{1}}, {min(found.groups, 1)}) END"
    return Expr(render(template, text, casts.string(found.text)), TEXT)


def _regexp_match(text: Expr, pattern: Expr, flags: Expr = _NO_FLAGS) -> Expr:
    found = _extracting(pattern, _flags(flags, "i"))
    groups = ", ".join(f"regexp_extract({{0}}, {{1}}, {group})" for group in range(1, min(found.groups, 10) + 1) or [0])
    template = f"CASE WHEN regexp_matches({{0}}, {{1}}) THEN [{groups}] END"
    return Expr(render(template, text, casts.string(found.text)), TEXT.array)


def all_matches(text: Expr, pattern: Expr, flags: Expr = _NO_FLAGS) -> Expr:
    """Translate ``regexp_matches`` in a select list, which returns a row with an array for each match."""
    letters = _flags(flags, "gi")
    found = _extracting(pattern, letters)
    if "g" not in letters:
        rows = f"list_filter([{_regexp_match(text, pattern, flags)}], lambda found: found IS NOT NULL)"
        return Expr(f"unnest({rows})", TEXT.array)
    if "^" in found.text.replace("[^", ""):
        raise unsupported("repeated matching of an anchored regular expression")
    groups = range(1, min(found.groups, 10) + 1) or [0]
    lists = ", ".join(
        f"regexp_extract_all({repeatable(text)}, {string_literal(found.text)}, {group})" for group in groups
    )
    parts = ", ".join(f"struct_extract(found, {place})" for place in range(1, len(groups) + 1))
    return Expr(f"unnest(list_transform(list_zip({lists}), lambda found: [{parts}]))", TEXT.array)


def _regexp_replace(text: Expr, pattern: Expr, replacement: Expr, flags: Expr = _NO_FLAGS) -> Expr:
    if None in (pattern.literal, replacement.literal, flags.literal):
        call = "regexp_replace({0}, postgres_extracting_regex({1}, {3}), postgres_replacement({2}, {1})"
        template = f"CASE WHEN contains({{3}}, 'g') THEN {call}, 'g') ELSE {call}) END"
        return Expr(render(template, text, pattern, replacement, flags), TEXT)
    letters = _flags(flags, "gi")
    found = _extracting(pattern, letters)
    rewrite = string_literal(translate_replacement(literal(replacement, "a replacement string"), found.groups))
    return Expr(f"regexp_replace({text}, {string_literal(found.text)}, {rewrite}, '{'g' * ('g' in letters)}')", TEXT)


def _regexp_split(text: Expr, pattern: Expr, flags: Expr = _NO_FLAGS) -> Expr:
    found = _extracting(pattern, _flags(flags, "i") + "g")
    if "^" in found.text.replace("[^", ""):
        raise unsupported("splitting at an anchored regular expression")
    return Expr(f"regexp_split_to_array({text}, {string_literal(found.text)})", TEXT.array)


def concatenate(left: Expr, right: Expr) -> Expr:
    """Translate the operator ``||``."""
    if left.type.is_array or right.type.is_array:
        lists = [one if one.type.is_array or one.type == UNKNOWN else casts.array([one]) for one in (left, right)]
        first, second = casts.unify(lists)
        template = "CASE WHEN {0} IS NOT NULL OR {1} IS NOT NULL THEN list_concat({0}, {1}) END"
        return Expr(render(template, first, second), first.type)
    if not {left.type.name, right.type.name} & {*STRINGS, "unknown"}:
        raise unsupported(f"the operator ||({left.type.name}, {right.type.name})")
    return Expr(f"CAST({casts.cast(left, TEXT)} || {casts.cast(right, TEXT)} AS VARCHAR)", TEXT)


def polymorphic(name: str, arguments: Sequence[Expr]) -> Expr | None:
    """Translate a function that accepts arguments of any type; return None for any other function."""
    match name, arguments:
        case "concat", [_, *_]:
            return Expr(f"concat({', '.join(map(casts.output_text, arguments))})", TEXT)
        case "concat_ws", [separator, *values] if values:
            return Expr(f"concat_ws({casts.cast(separator, TEXT)}, {', '.join(map(casts.output_text, values))})", TEXT)
        case "format", [template, *values]:
            return _format(literal(template, "a format string"), values)
        case (("num_nulls" | "num_nonnulls"), [_, *_]):
            test = "IS NULL" if name == "num_nulls" else "IS NOT NULL"
            return Expr(f"({' + '.join(f'CAST({casts.resolved(one)} {test} AS INTEGER)' for one in arguments)})", INT4)
        case "array_prepend", [element, values] if values.type.is_array:
            return concatenate(casts.array([element], values.type.element if element.type == UNKNOWN else None), values)
        case _, [values, *rest] if values.type.is_array:
            return _array_function(name, values, rest)
    return None


def _format(template: str, values: Sequence[Expr]) -> Expr:
    parts, index = ["''"], 0
    for part in _FORMAT_PART.findall(template):
        if not part.startswith("%") or part == "%%":
            parts.append(string_literal(part.replace("%%", "%")))
            continue
        if part[-1] not in "sIL":
            raise unsupported(f"the format() specifier {part}")
        index = int(part[1:-2]) if "$" in part else index + 1
        if index > len(values):
            raise bad_argument("too few arguments for format()")
        value = casts.output_text(values[index - 1])
        form = {"s": "{0}", "I": "quote_ident({0})", "L": f"coalesce({_QUOTED}, 'NULL')"}[part[-1]]
        parts.append(render(form, Expr(value, TEXT)))
    return Expr(f"concat({', '.join(parts)})", TEXT)


def _array_function(name: str, values: Expr, rest: Sequence[Expr]) -> Expr | None:
    match name, rest:
        case "cardinality", []:
            return Expr(f"CAST(len({values}) AS INTEGER)", INT4)
        case (("array_length" | "array_upper" | "array_lower"), [dimension]):
            bound = "1" if name == "array_lower" else "CAST(len({0}) AS INTEGER)"
            template = f"CASE WHEN {{1}} = 1 AND len({{0}}) > 0 THEN {bound} END"
            return Expr(render(template, values, casts.cast(dimension, INT4)), INT4)
        case "array_to_string", [separator]:
            element = casts.output_text(Expr("element", values.type.element))
            joined = f"list_aggregate(list_transform({{0}}, lambda element: {element}), 'string_agg', {{1}})"
            template = f"CASE WHEN {{0}} IS NOT NULL THEN coalesce({joined}, '') END"
            return Expr(render(template, values, casts.string(literal(separator, "a separator"))), TEXT)
        case "array_cat", [other]:
            return concatenate(values, other)
        case "array_append", [one]:
            return concatenate(values, casts.array([one], values.type.element if one.type == UNKNOWN else None))
        case (("array_position" | "array_remove"), [one]):
            values, wanted = casts.unify(
                [values, casts.array([one], values.type.element if one.type == UNKNOWN else None)]
            )
            if name == "array_position":
                return Expr(f"list_position({casts.sort_key(values)}, {wanted}[1])", INT4)
            body = f"list_filter({casts.sort_key(values)}, lambda element: element IS DISTINCT FROM {wanted}[1])"
            return Expr(body, values.type)
    return None
