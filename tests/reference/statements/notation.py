r"""Parser for the statement tables in ``rules/*.txt`` and ``mutations/*.txt``.

- ``# title`` starts a rule.
- ``: name=value ...`` sets request parameters for the rule.
- ``@name = text`` defines a macro for the rest of the file, and ``@name`` expands it.
- ``{a|b|c}`` produces one statement per alternative. Alternatives may be empty or nested, and several groups in a line
  produce every combination. Braces without ``|``, and ``|`` outside braces, are literal; inside braces, write ``\|``.

The tables in ``mutations/*.txt`` are sequences: a line may repeat, and a line that starts with ``>`` is line protocol
to write.
"""

from __future__ import annotations

import re
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

RULES = Path(__file__).parents[1] / "rules"
MUTATIONS = Path(__file__).parents[1] / "mutations"
_NAME = re.compile(r"@([a-z_]+)")


@dataclass(frozen=True)
class Rule:
    """A block of a table: title, request parameters and expanded statements."""

    file: str
    title: str
    parameters: dict[str, str]
    statements: tuple[str, ...]

    def sample(self, most: int) -> tuple[str, ...]:
        """At most ``most`` of the statements, evenly distributed."""
        step = max(1, -(-len(self.statements) // most))
        return self.statements[::step]

    @property
    def id(self) -> str:
        return f"{self.file}: {self.title}"


def _alternatives(text: str, start: int) -> tuple[list[str], int]:
    """Return the alternatives in the braces at ``start`` and the end position, or no alternatives if unclosed."""
    depth, parts, begin, position = 0, [], start + 1, start
    while position < len(text):
        character = text[position]
        if character == "\\" and text[position + 1 : position + 2] == "|":
            position += 1
        elif character == "{":
            depth += 1
        elif character == "}":
            depth -= 1
            if depth == 0:
                return [*parts, text[begin:position]], position
        elif character == "|" and depth == 1:
            parts.append(text[begin:position])
            begin = position + 1
        position += 1
    return [], start


def expand(text: str) -> Iterator[str]:
    """Expand the braces of a line to all statements, in the order of the alternatives."""
    position = text.find("{")
    while position >= 0:
        parts, end = _alternatives(text, position)
        if len(parts) > 1:
            for part in parts:
                yield from expand(text[:position] + part + text[end + 1 :])
            return
        position = text.find("{", position + 1)
    yield text.replace("\\|", "|")


def _tidy(statement: str) -> str:
    """Collapse the repeated spaces left by empty alternatives, unless the statement contains quotes."""
    return statement if any(quote in statement for quote in "'\"/") else re.sub(" +", " ", statement).strip()


def read(path: Path, *, sequence: bool = False) -> list[Rule]:
    """Read the rules of a file. Repeated statements of a rule are removed, except in a sequence."""
    rules: list[Rule] = []
    names: dict[str, str] = {}
    title, parameters, statements = "", dict[str, str](), list[str]()

    def finish() -> None:
        if statements:
            assert title, f"{path.name}: statements before the first rule"
            once = statements if sequence else dict.fromkeys(statements)
            rules.append(Rule(path.stem, title, parameters, tuple(once)))

    def value(match: re.Match[str]) -> str:
        return names.get(match[1], match[0])

    for raw in path.read_text(encoding="utf-8").splitlines():
        text = raw.rstrip()
        if text.startswith("#"):
            finish()
            title, parameters, statements = text[1:].strip(), {}, []
        elif text.startswith(": "):
            parameters.update(pair.split("=", 1) for pair in text[2:].split())
        elif definition := re.fullmatch(r"@([a-z_]+) = (.*)", text):
            names[definition[1]] = _NAME.sub(value, definition[2])
        elif text:
            statements += [_tidy(statement) for statement in expand(_NAME.sub(value, text))]
    finish()
    return rules


def tables(*, exclude: frozenset[str] = frozenset()) -> list[Rule]:
    """The rules of all files in ``rules/`` except those in ``exclude``."""
    return [rule for path in sorted(RULES.glob("*.txt")) if path.stem not in exclude for rule in read(path)]
