"""Translates PostgreSQL's regular expressions and SIMILAR TO patterns into RE2 syntax."""

from __future__ import annotations

import itertools
import re

import msgspec

from dsdbd.sql.postgresql.errors import bad_argument, unsupported

_SPACE = r"\t-\r \x{1680}\x{2000}-\x{2006}\x{2008}-\x{200a}\x{2028}\x{2029}\x{205f}\x{3000}"
_CLASSES = {
    "alpha": r"\pL",
    "alnum": r"\pL\p{Nd}",
    "digit": "0-9",
    "lower": r"\p{Ll}",
    "space": _SPACE,
    "upper": r"\p{Lu}",
    "word": r"\pL\p{Nd}_",
    "xdigit": "0-9A-Fa-f",
}
_ESCAPED_CLASSES = {"d": "digit", "s": "space", "w": "word"}
_PART = re.compile(
    r"""(?P<set>\[\^?+\]?+(?>\[:\w++:\]|\\.|[^\]\\])*+\])
    |(?P<repeat>(?:[*+?]|\{\d++(?:,\d*+)?\})\??)
    |\(\?[:=!<\#]?|\\.|.""",
    re.VERBOSE | re.DOTALL,
)
_SET_PART = re.compile(r"\[:\w++:\]|\[[.=]|\\.|.", re.DOTALL)
_WORDS = re.compile(r"[\w -]++(?>\|[\w -]++)++(?=\)|\Z)", re.ASCII)


class Pattern(msgspec.Struct, frozen=True):
    """A regular expression in RE2 syntax.

    PostgreSQL returns the longest match, whereas RE2 returns the first match that backtracking would find.
    ``is_unambiguous`` is true if both matches are known to be equal. This holds for a sequence of greedily repeated
    single characters, and for an alternation of words that precedes all repetitions, if no word is a prefix of another.
    """

    text: str
    groups: int
    is_unambiguous: bool
    may_be_empty: bool


def translate_regex(pattern: str, *, ignore_case: bool = False) -> Pattern:
    """Translate a regular expression. Raises SqlError for constructs that RE2 lacks or interprets differently."""
    if pattern.startswith("(?i)"):
        pattern, ignore_case = pattern[4:], True
    parts: list[str] = []
    groups = required = 0
    is_unambiguous, has_repeat = True, False
    choice_end = _choice_end(pattern, 0)
    for match in _PART.finditer(pattern):
        part = match[0]
        has_repeat |= bool(match["repeat"])
        if part in ("(", "(?:") and not has_repeat:
            choice_end = _choice_end(pattern, match.end())
        if match["repeat"]:
            if not parts or parts[-1] in ("(", "(?:", "|", "^", "$"):
                raise bad_argument("invalid regular expression: quantifier operand invalid")
            is_unambiguous &= parts[-1] != ")" and not part[1:].endswith("?")
            required -= part.startswith(("*", "?", "{0"))
            parts.append(part)
        elif part in ("(", "(?:", ")", "|", "^", "$"):
            groups += part == "("
            is_unambiguous &= part != "|" or match.start() < choice_end
            parts.append(part)
        elif part in (r"\A", r"\Z"):
            parts.append("^" if part == r"\A" else "$")
        else:
            required += 1
            parts.append(_set(part, ignore_case) if match["set"] else _atom(part))
    return Pattern(("(?si)" if ignore_case else "(?s)") + "".join(parts), groups, is_unambiguous, required <= 0)


def _choice_end(pattern: str, start: int) -> int:
    """Return the end offset of a regex alternation of plain words, such as ``foo|bar``, that begins at ``start``.

    Return 0 if there is no such alternation, or if one word is a prefix of another.
    """
    words = _WORDS.match(pattern, start)
    if words is None or any(b.startswith(a) for a, b in itertools.pairwise(sorted(words[0].lower().split("|")))):
        return 0
    return words.end()


def extracting_regex(pattern: str, flags: str) -> Pattern:
    """Translate a regular expression to RE2 syntax for a function that extracts or replaces the matched text.

    Raises SqlError if RE2 might match a different part of the string than PostgreSQL.
    """
    if flags.strip("gi"):
        raise unsupported(f"the regular expression flags '{flags}'")
    found = translate_regex(pattern, ignore_case="i" in flags)
    if not found.is_unambiguous:
        raise unsupported(
            "extracting or replacing text with a regular expression whose alternatives, repeated groups "
            "or non-greedy quantifiers could match differently than in PostgreSQL"
        )
    if "g" in flags and found.may_be_empty:
        raise unsupported("repeated matching of a regular expression that matches the empty string")
    return found


def _atom(part: str) -> str:
    if part in ("[", "\\"):
        raise bad_argument(f"invalid regular expression: unbalanced {part}")
    if part.startswith("("):
        raise unsupported("lookaround, comments and embedded options in regular expressions")
    if part[0] == "\\" and part[1].lower() in _ESCAPED_CLASSES:
        return f"[{'^' * part[1].isupper()}{_CLASSES[_ESCAPED_CLASSES[part[1].lower()]]}]"
    return part if part == "." else _character(part)


def _character(part: str) -> str:
    character = part[-1]
    if len(part) == 1 or not character.isalnum():
        return character if character.isalnum() or not character.isascii() else f"\\x{ord(character):02x}"
    if character in "fnrtv":
        return part
    raise unsupported(f"the escape {part} in regular expressions")


def _set(part: str, ignore_case: bool) -> str:
    negation = "^" * part.startswith("[^")
    parts = []
    for item in _SET_PART.findall(part[1 + len(negation) : -1]):
        name = item[2:-2] if item.startswith("[:") else _ESCAPED_CLASSES.get(item[1:])
        if name in _CLASSES:
            parts.append(_CLASSES["alpha" if ignore_case and name in ("lower", "upper") else name])
        elif item.startswith("[") and len(item) > 1:
            raise unsupported(f"{item} in regular expressions")
        else:
            parts.append(item if item == "-" else _character(item))
    return f"[{negation}{''.join(parts)}]"


def similar_to_regex(pattern: str, escape: str) -> str:
    """Return the PostgreSQL regular expression for a SIMILAR TO pattern."""
    if len(escape) > 1:
        raise bad_argument("invalid escape string: it must be empty or one character")
    parts, characters, in_set = [], iter(pattern), False
    for character in characters:
        if character == escape:
            escaped = next(characters, '"')
            if escaped == '"':
                raise unsupported("this use of the escape character in SIMILAR TO")
            parts.append("\\" + escaped)
        elif in_set:
            if character == "[" or (character == "]" and parts[-1] in ("[", "^")):
                raise unsupported("nested brackets in SIMILAR TO")
            in_set = character != "]"
            parts.append("\\\\" if character == "\\" else character)
        else:
            in_set = character == "["
            special = {"%": ".*", "_": ".", "(": "(?:"}
            parts.append("\\" + character if character in "\\.^$" else special.get(character, character))
    return f"^(?:{''.join(parts)})$"


def translate_replacement(replacement: str, groups: int) -> str:
    """Translate the replacement string of ``regexp_replace``."""

    def escape(match: re.Match[str]) -> str:
        character = match[1]
        if character == "&":
            return r"\0"
        if character and character in "123456789":
            return match[0] if int(character) <= groups else ""
        return r"\\" + ("" if character == "\\" else character)

    return re.sub(r"\\(.?)", escape, replacement, flags=re.DOTALL)
