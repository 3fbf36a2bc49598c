"""Parses Graphite names with InfluxDB 1.x templates of the form ``[filter] template [tag=value,…]``."""

from __future__ import annotations

from typing import TYPE_CHECKING, NamedTuple

from dsdbd.errors import ConfigError

if TYPE_CHECKING:
    from collections.abc import Sequence


class ParsedName(NamedTuple):
    """The measurement, tags and field parsed from a Graphite name. Parts that the template omits are empty."""

    measurement: str
    tags: dict[str, str]
    field: str


class _Template(NamedTuple):
    """A parsed Graphite template.

    ``parts`` gives the role of each component of a name: ``measurement``, ``field``, either of those followed by ``*``,
    a tag key, or an empty string to skip the component. ``tags`` holds additional fixed tags.
    """

    parts: tuple[str, ...]
    tags: tuple[tuple[str, str], ...]

    def apply(self, name: str, separator: str) -> ParsedName:
        parts = name.split(".")
        found: dict[str, list[str]] = {key: [value] for key, value in self.tags}
        measurement: list[str] = []
        field = ""
        for place, (word, part) in enumerate(zip(self.parts, parts, strict=False)):
            if word == "measurement*":
                measurement += parts[place:]
                break
            if word == "field*":
                field = separator.join(parts[place:])
                break
            if word == "measurement":
                measurement.append(part)
            elif word == "field":
                field = part
            elif word:
                found.setdefault(word, []).append(part)
        return ParsedName(
            separator.join(measurement), {key: separator.join(values) for key, values in found.items()}, field
        )


class _Filters:
    """A trie that finds the template for a Graphite metric name, keyed by the components of the templates' filters.

    A lookup follows the name's dot-separated components, falling back to ``*`` if there is no exact match, and returns
    the template at the trie node where it stops. A filter therefore matches by prefix. The ``a.*`` node inherits the
    template of ``a`` if ``a`` was added first.
    """

    def __init__(self, template: _Template | None = None) -> None:
        self._template = template
        self._next: dict[str, _Filters] = {}

    def add(self, parts: Sequence[str], template: _Template) -> None:
        if not parts:
            self._template = template
            return
        if parts[0] not in self._next:
            self._next[parts[0]] = _Filters(self._template if parts[0] == "*" else None)
        self._next[parts[0]].add(parts[1:], template)

    def find(self, name: str) -> _Template | None:
        at = self
        for part in name.split("."):
            step = at._next.get(part) or at._next.get("*")
            if step is None:
                break
            at = step
        return at._template


class Templates:
    """The rules that map Graphite metric names to series, from ``templates``, ``separator`` and ``tags``.

    Raises ConfigError if one of these listener settings is invalid.
    """

    def __init__(self, templates: Sequence[str] = (), separator: str = ".", tags: Sequence[str] = ()) -> None:
        self._separator = separator
        self._tags = _tags(tags, "tags")
        self._filters = _Filters()
        self._otherwise: _Template | None = None
        seen: set[str] = set()
        for text in templates:
            filter_, template = _read(text)
            if filter_ in seen:
                which = f'the filter "{filter_}"' if filter_ else "no filter"
                raise ConfigError(
                    f'[[graphite]] templates: "{text}" is the second template with {which}; remove one of them'
                )
            seen.add(filter_)
            if filter_:
                self._filters.add(filter_.split("."), template)
            else:
                self._otherwise = template

    def apply(self, name: str) -> ParsedName:
        """Split a Graphite metric name into measurement, tags and field with the matching template.

        If the template yields no measurement, the whole name is used.
        """
        template = self._filters.find(name) or self._otherwise
        if template is None:
            return ParsedName(name, dict(self._tags), "value")
        measurement, tags, field = template.apply(name, self._separator)
        return ParsedName(measurement or name, {**dict(self._tags), **tags}, field or "value")


def _read(text: str) -> tuple[str, _Template]:
    """Parse a template string, and return its filter (empty if there is none) and the template."""
    words = text.split()
    tags = _tags(words.pop().split(","), f'templates: "{text}"') if len(words) > 1 and "=" in words[-1] else ()
    if not 1 <= len(words) <= 2:
        raise _bad(text, "is not of the form [filter] template [tag=value,…]")
    filter_ = words[0] if len(words) == 2 else ""
    if any(part != "*" and (not part or "*" in part) for part in filter_.split(".") if filter_):
        raise _bad(text, f'has an invalid filter "{filter_}": each part must be a word or *')
    parts = tuple(words[-1].split("."))
    if not {"measurement", "measurement*"} & set(parts):
        raise _bad(text, "has no measurement or measurement* part")
    if {"measurement*", "field*"} <= set(parts):
        raise _bad(text, "has both measurement* and field*, but only one of them can match the rest of a name")
    if parts.count("field") > 1:
        raise _bad(text, "has more than one field part, but a point can have only one field")
    return filter_, _Template(parts, tags)


def _tags(pairs: Sequence[str], where: str) -> tuple[tuple[str, str], ...]:
    tags = []
    for pair in pairs:
        key, equals, value = pair.partition("=")
        if not (key and equals and value) or "=" in value:
            raise ConfigError(f'[[graphite]] {where}: "{pair}" is not a tag; use key=value')
        tags.append((key, value))
    return tuple(tags)


def _bad(text: str, problem: str) -> ConfigError:
    return ConfigError(f'[[graphite]] templates: "{text}" {problem}')
