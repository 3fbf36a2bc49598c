"""Translates queries on PostgreSQL's catalogs into SQL that DuckDB can run."""

from __future__ import annotations

import contextlib
import re

import msgspec
import re2

from dsdbd.sql.catalog.arrays import rewrite_arrays
from dsdbd.sql.catalog.contents import SESSION_RELATIONS, TABLE_RELATIONS
from dsdbd.sql.catalog.definitions import column_types, definitions
from dsdbd.sql.catalog.fixed import FIXED
from dsdbd.sql.catalog.fragments import Fragments
from dsdbd.sql.catalog.functions import (
    FUNCTIONS,
    OID_ALIAS_TYPES,
    TYPES,
    call,
    formatted,
    lookup,
    lookup_each,
    lookup_oid,
)
from dsdbd.sql.catalog.names import INFORMATION_SCHEMA, KEYWORDS, PG_CATALOG, quoted, string_literal
from dsdbd.sql.catalog.session_functions import SESSION_FUNCTIONS, session_call
from dsdbd.sql.catalog.show import rewrite_show
from dsdbd.sql.catalog.tokens import Token, tokens_of
from dsdbd.sql.catalog.view import DEFAULT_VIEW, SessionView

_SCHEMAS = (PG_CATALOG, INFORMATION_SCHEMA)
_USER_WORDS = frozenset(("current_user", "session_user", "current_role"))
_CALLS = "|".join(name for name in (*FUNCTIONS, *SESSION_FUNCTIONS) if not name.startswith("pg_"))
_WORDS = "|".join((*OID_ALIAS_TYPES, *_USER_WORDS, INFORMATION_SCHEMA, "current_catalog", "current_schema", "show"))
_ARRAY_LITERAL = r"['$]\s*\{"
_IS_CATALOG = re2.compile(rf'(?i)\b(?:pg_|(?:{_WORDS})\b|(?:{_CALLS})"?\s*(?:\(|/\*|--))|{_ARRAY_LITERAL}')
"""Matches statements that may use PostgreSQL's catalogs or other features that need translation.

The pattern is compiled with RE2, because every statement is searched and ``re`` takes ten times as long.
"""
_AFTER_COLUMNS = frozenset(
    (
        *("except", "fetch", "from", "group", "having", "intersect", "into"),
        *("limit", "offset", "order", "qualify", "union", "where", "window"),
    )
)
"""The keywords that end a select list."""
_LOOKUP_NAMES = re.compile(r"\bdsdb_\w+_(?:names|oids)\b|\bdsdb_settings\b")


class Translation(msgspec.Struct, frozen=True):
    """A statement translated for DuckDB, and the names of the catalog relations that it references."""

    text: str
    relations: frozenset[str]

    @property
    def needs_tables(self) -> bool:
        """Whether building the statement's catalog relations requires the list of the database's tables."""
        # Unless the name is schema-qualified, a measurement can shadow an empty relation such as pg_stat_activity.
        return any(
            name.rpartition(".")[2] in TABLE_RELATIONS
            or ("." not in name and name not in FIXED and name not in SESSION_RELATIONS)
            for name in self.relations
        )


def is_catalog_statement(text: str) -> bool:
    """Return True if a statement may use PostgreSQL's catalogs and therefore needs to be translated."""
    return _IS_CATALOG.search(text) is not None


def translate(text: str, database: str, user: str, view: SessionView = DEFAULT_VIEW) -> Translation:
    """Translate a statement for DuckDB, given the client's database and user. Raises SqlError."""
    return _Translator(rewrite_arrays(rewrite_show(text, database, view.public_policy)), database, user, view).run()


class _Translator:
    """Translates a PostgreSQL catalog query for DuckDB in one pass, rewriting each expression after its last token."""

    def __init__(self, text: str, database: str, user: str, view: SessionView) -> None:
        self._tokens = list(tokens_of(text))
        self._names_catalog = any(token.kind == "name" and token.name in _SCHEMAS for token in self._tokens)
        self._at = 0
        self._output = Fragments()
        self._pattern: tuple[int, int] | None = None
        self._columns: list[int | None] = [None]
        """For each open bracket, the index where the current select-list item starts, or None outside a select list."""
        self._relations: set[str] = set()
        self._text = text
        self._has_postgres = False
        """Whether the statement uses PostgreSQL features that DuckDB does not support without translation."""
        self._database = database
        self._view = view
        self._words = dict.fromkeys(_USER_WORDS, string_literal(user)) | {
            "current_catalog": string_literal(database),
            "current_schema": session_call("current_schema", [], database, view),
        }

    def run(self) -> Translation:
        while self._at < len(self._tokens):
            self._end_pattern()
            token = self._tokens[self._at]
            if token.kind == "name":
                self._name(token)
            else:
                self._at += 1
                self._other(token)
        text = str(self._output) if self._has_postgres else self._text
        return Translation(text, frozenset(self._relations | set(_LOOKUP_NAMES.findall(text))))

    def _peek(self, ahead: int = 0) -> Token:
        return self._tokens[min(self._at + ahead, len(self._tokens) - 1)]

    def _path(self) -> list[str]:
        """Consume a possibly qualified name and return its parts."""
        path = [self._peek().name]
        self._at += 1
        while self._peek().text == "." and self._peek(1).kind == "name":
            path.append(self._peek(1).name)
            self._at += 2
        return path

    # --- names

    def _name(self, first: Token) -> None:
        saved_position = self._at
        path = self._path()
        if len(path) == 1 and not first.text.startswith('"') and self._keyword(path[0], first):
            return
        schema = next((part for part in path if part in _SCHEMAS), "")
        if schema:
            path = path[path.index(schema) + 1 :]
            if not path:  # pg_catalog.*
                self._at += 1
                return
        is_call = self._peek().text == "("
        if path[0] in definitions() and (schema or path[0].startswith("pg_")) and not is_call:
            self._relations.add(f"{schema}.{path[0]}".lstrip("."))
            self._has_postgres = True
        if schema:
            self._has_postgres = True
            self._output.write(first, ".".join(map(quoted, path)))
        elif len(path) > 1 and path[-1] == "tableoid":  # clients join tableoid with pg_description, which is empty
            self._output.write(first, "0")
        else:
            start = len(self._output)
            for token in self._tokens[saved_position : self._at]:
                self._output.write(token, start=start)
        if path[-1] == "typtype" and (self._peek().name, self._peek(1).name) == ("as", "kind"):
            # asyncpg compares the value with bytes, because the column has the one-byte type "char" in PostgreSQL.
            self._output.replace(self._output.operand, f"{self._output.text_from(self._output.operand)}::BLOB")

    def _keyword(self, word: str, token: Token) -> bool:
        """Translate ``word`` if it is a keyword that needs special handling. Return True if it was handled."""
        following = self._peek()
        if word == "operator" and following.text == "(":  # OPERATOR(pg_catalog.~)
            while self._peek(1).text not in (")", ""):
                self._at += 1
            self._output.write(token, self._peek().text)
            self._at += 2
            self._has_postgres = True
        elif word == "select" or (word == "distinct" and self._columns[-1] == len(self._output)):
            self._output.write(token)
            self._columns[-1] = len(self._output)
        elif word in _AFTER_COLUMNS:
            self._end_column()
            self._columns[-1] = None
            return False
        elif word == "collate":  # drop COLLATE pg_catalog.default; keep other collations
            saved_position = self._at
            if following.kind != "name" or self._path()[-1] != "default":
                self._at = saved_position
                return False
        elif word == "as" and self._output.brackets and self._output.brackets[-1].word in ("cast", "try_cast"):
            return self._cast_function()
        elif word in ("like", "ilike") and following.name not in ("any", "all"):
            self._output.write(token)
            self._pattern = len(self._output), len(self._output.brackets)
        elif word in self._words and following.text != "(" and self._output.last(1)[0].lower() != "as":
            self._output.write(token)
            self._output.replace(self._output.operand, self._words[word], word)
            self._has_postgres = True
        else:
            return False
        return True

    def _end_pattern(self) -> None:
        """Append ESCAPE after a LIKE pattern, because DuckDB does not treat backslash as an escape by default."""
        if self._pattern is None or self._pattern >= (len(self._output), 0):
            return
        following = self._peek()
        continues = following.text in ("||", "::", "(", "[", ".") or self._output.last(1) == ["||"]
        if len(self._output.brackets) == self._pattern[1] and not continues:
            self._pattern = None
            if following.name != "escape":
                self._output.write(Token(" ", "ESCAPE '\\'", "other"))

    def _end_column(self) -> None:
        """Finish a select-list item by adding PostgreSQL's column name as an alias, because clients rely on it."""
        if self._columns[-1] != self._output.operand or self._output.operand == len(self._output):
            return
        operand = self._output.text_from(self._output.operand)
        if self._is_function(operand):
            self._cast(self._output.operand, "regproc")
        if self._output.name:
            self._output.write(Token(" ", f"AS {quoted(self._output.name)}", "other"))

    # --- expressions

    def _other(self, token: Token) -> None:
        if token.text == "::":
            self._cast(self._output.operand, self._type())
        elif token.text in ("(", "["):
            self._output.open(token)
            self._columns.append(None)
        elif token.text in (")", "]") and self._output.brackets:
            self._end_column()
            self._columns.pop()
            self._close(token)
        elif token.text == ",":
            self._end_column()
            self._output.comma(token)
            if self._columns[-1] is not None:
                self._columns[-1] = len(self._output)
        elif token.text in ("", ";"):
            self._end_column()
            self._output.write(token)
        else:
            self._output.write(token)

    def _close(self, token: Token) -> None:
        output = self._output
        bracket = output.close(token)
        self._has_postgres |= bracket.function in FUNCTIONS or bracket.function in SESSION_FUNCTIONS
        if bracket.function in SESSION_FUNCTIONS:
            text = session_call(bracket.function, output.arguments(bracket), self._database, self._view)
            output.replace(output.operand, text)
        elif bracket.function == "format":
            output.replace(output.operand, formatted(output.arguments(bracket)))
        elif bracket.function in FUNCTIONS:
            with contextlib.suppress(IndexError):  # DuckDB will report the missing argument
                output.replace(output.operand, call(bracket.function, output.arguments(bracket)))
        elif bracket.function == "generate_series" and self._columns[-1] is not None:
            # In a select list, PostgreSQL returns one row per number, whereas DuckDB returns a single list.
            output.replace(output.operand, f"unnest({output.text_from(output.operand)})")
        elif bracket.function == "string_to_array":
            self._make_table()
        elif bracket.word == "over" and self._names_catalog:
            output.end_window(bracket)
        elif bracket.word in ("any", "all", "some"):
            column, *_, parameter, _ = output.last(6)
            if len(output) - bracket.place == 3 and parameter.startswith("$"):
                # PostgreSQL infers this parameter's type from the column on the left of the operator.
                kind = TYPES.get(column_types().get(column.strip('"'), ""), "VARCHAR")
                output.replace(bracket.place, f"({parameter}::{kind}[])")

    def _make_table(self) -> None:
        """Rewrite ``FROM string_to_array(…) AS parts`` as a subquery.

        PostgreSQL treats a scalar function in FROM as a table with one column; DuckDB does not.
        """
        alias = self._peek(1).name if self._peek().name == "as" else self._peek().name
        if alias and alias not in KEYWORDS:
            text = self._output.text_from(self._output.operand)
            self._output.replace(self._output.operand, f"(SELECT {text} AS {quoted(alias)})")

    def _type(self) -> str:
        """Consume a type name and return it without its schema, but with any array brackets."""
        name = self._path()[-1] if self._peek().kind == "name" else ""
        while name and self._peek().text == "[" and self._peek(1).text == "]":
            name += "[]"
            self._at += 2
        return name

    def _next_type(self) -> str:
        """Return the target type of a following ``::`` cast without consuming it, or an empty string."""
        saved_position, name = self._at, ""
        if self._peek().text == "::":
            self._at += 1
            name = self._type()
        self._at = saved_position
        return name

    def _cast_function(self) -> bool:
        """Translate the rest of ``CAST(expression AS type)`` after AS. Return False if DuckDB supports the type."""
        saved_position, kind = self._at, self._type()
        if self._peek().text != ")" or kind.rstrip("[]") not in (*OID_ALIAS_TYPES, *TYPES):
            self._at = saved_position
            return False
        self._at += 1
        bracket = self._output.brackets.pop()
        self._columns.pop()
        operand = self._output.text_from(bracket.place + 1)
        self._output.replace(bracket.place - 1, operand if operand.startswith(("'", "$")) else f"({operand})")
        self._cast(bracket.place - 1, kind)
        return True

    def _cast(self, start: int, kind: str) -> None:
        """Rewrite the expression that starts at index ``start`` as a cast to the type ``kind``."""
        operand = self._output.text_from(start)
        column = re.fullmatch(r"(?:[^\W\d][\w$]*\.)*([^\W\d][\w$]*)", operand.strip("()"))
        name = column[1] if column else self._output.name or kind
        element = kind.rstrip("[]")
        if kind in OID_ALIAS_TYPES:
            self._has_postgres = True
            text = self._oid_alias_cast(kind, operand)
        elif element in OID_ALIAS_TYPES:
            self._has_postgres = True
            text = lookup_each(OID_ALIAS_TYPES[element][0], operand)
        elif kind == "oid":
            text = f"TRY_CAST({operand} AS UINTEGER)"
        elif kind in ("text", "varchar", "name") and self._is_function(operand):
            text = self._oid_alias_cast("regproc", operand)
        else:
            text = f"{operand}::{TYPES.get(element, element)}{kind[len(element) :]}"
        self._output.replace(start, text, name)

    @staticmethod
    def _is_function(operand: str) -> bool:
        """Return True if an expression is a ``regproc`` column, whose OIDs are displayed as function names."""
        return column_types().get(operand.rpartition(".")[2]) == "regproc"

    def _oid_alias_cast(self, kind: str, operand: str) -> str:
        """Translate a cast to an OID alias type such as ``regclass``.

        A string is converted to an OID, and an OID is converted to a name.
        """
        names, oids = OID_ALIAS_TYPES[kind]
        following = self._next_type()
        if operand.startswith(("'", "$")):
            left, operator, _ = self._output.last(3)
            if operator in ("=", "<>", "!=") and left.startswith(lookup(names, "").partition("WHERE")[0]):
                # In "column::regtype = 'int4'::regtype" the left side is already a name.
                return f"coalesce({lookup(names, lookup(oids, operand))}, {operand})"
            return operand if following in ("text", "varchar") else lookup_oid(oids, operand)
        if following == "oid":
            return f"coalesce({lookup_oid(oids, operand)}, TRY_CAST({operand} AS UINTEGER))"
        return lookup(names, operand)
