"""Removes passwords from texts: from log lines, and from statements and errors that are shown to others."""

from __future__ import annotations

import re
from urllib.parse import unquote

from dsdbd.text.typed_text import plain_text

REDACTED = "[REDACTED]"

# Statements appear as typed and percent-encoded in URLs; both spellings of blanks, quotes and backslashes count.
_BLANK = r"(?:\s|\+|%20|%0[9AD])"
# A text ends with the spelling of the quote it began with: in plain text %27 is part of a password. %5C after a plain
# quote is a backslash in a URL and three letters elsewhere; as both are possible, it hides the rest.
_PLAIN_TEXT = r"{quote}(?:\\.|(?!{quote}|%5C).)*+(?:{quote}|%5C.*)?"
_ENCODED_TEXT = r"{quote}(?:(?:\\|%5C)(?:%[0-9A-F]{2}|.)|(?!{quote}).)*+(?:{quote})?"
_TEXT = "|".join(
    form.replace("{quote}", quote)
    for form, quotes in ((_PLAIN_TEXT, ("'", '"')), (_ENCODED_TEXT, ("%27", "%22")))
    for quote in quotes
)
_PLAIN_NAME = r'"(?:\\.|(?!").)*+"'
_NAME = rf"(?:{_PLAIN_NAME}|{_ENCODED_TEXT.replace('{quote}', '%22')}|(?:(?!=|%3D|{_BLANK}).)++)"
_FLAGS = re.IGNORECASE | re.DOTALL
_WORD = re.compile("password", re.IGNORECASE)
_COMMENT = re.compile(r"(?:/|%2F)(?:\*|%2A)|--", re.IGNORECASE)
_SET_PASSWORD = re.compile(
    rf"(set{_BLANK}++password(?:{_BLANK}++for(?={_BLANK}))?+)(?:({_BLANK}*+{_NAME}{_BLANK}*+(?:=|%3D){_BLANK}*+)(?:{_TEXT}|[^\s&;]+)|.*)",
    _FLAGS,
)
# The sign belongs into SET PASSWORD only, and people write it here, too.
_WITH_PASSWORD = re.compile(rf"(password{_BLANK}*+(?:(?:=|:|%3D|%3A){_BLANK}*+)?)(?:{_TEXT})", _FLAGS)
# Without quotes it is no statement, and a password all the same.
_WITH_PLAIN_PASSWORD = re.compile(rf"(with{_BLANK}++password{_BLANK}++)(?:(?!{_BLANK}|[&;]).)++", _FLAGS)
# A mistyped CREATE USER has its password somewhere behind the name. HTTP/ begins the rest of an access line.
_MAKE_USER = re.compile(
    rf"((?:create|alter){_BLANK}++user{_BLANK}++{_NAME}{_BLANK}++)"
    rf"(?!(?:with{_BLANK}++)?(?:password|/|%2F|--)|\[REDACTED|HTTP/).+",
    _FLAGS,
)
_BEYOND_ASCII = re.compile(r"(?:[^\x00-\x7f]|%[C-F]).*", _FLAGS)
_PARAMETERS = frozenset(("p", "%70", "%50"))
_PARAMETER = re.compile(r"((?:^|[?&;])(?:p|%[57]0)=)[^&\s\"']+", re.IGNORECASE)
# Names of secrets in parameters of other programs and proxies.
_SECRETS = "pass|pwd|token|secret|auth|api[_-]?key"
_SECRET_WORD = re.compile(_SECRETS)
_SECRET = re.compile(rf"((?:^|[?&;])(?>[\w.-]*?(?:{_SECRETS}))[\w.-]*+=)[^&\s\"']+", re.IGNORECASE)
_AUTHORIZATION = re.compile(r"(authorization['\"]?\s*[:=,]).*", _FLAGS)
# Values that are bound to a statement: any of them may be a password.
_BOUND = re.compile(r"((?:^|[?&])params=)[^&\s]+", re.IGNORECASE)
# Up to the last @: a password may have one.
_USERINFO = re.compile(r"(://[^/\s:@]*:)[^/\s]+(?=@)")
# A URL in a statement that is itself in a URL: it may have passwords in its parameters, too.
_ENCODED_URL = re.compile(r"(%3A(?:%2F|/){2})[^&\s]+", re.IGNORECASE)


class RedactedText(str):
    """A text from which ``redact`` has removed the passwords, so that it need not be searched again."""

    __slots__ = ()


def redact(text: str) -> str:
    """Remove passwords from a text: those of CREATE USER, SET PASSWORD, URL parameters and ``user:password@``.

    The values that the URL parameter ``params`` binds to a statement are removed, too.
    It removes too much rather than too little: a quote that is never closed, a SET PASSWORD that cannot be parsed
    and a comment anywhere behind the word password hide the rest of the text. So does the first letter beyond ASCII in
    a statement with a password that was pasted from a web page.
    """
    if type(text) is RedactedText:
        return text
    if _BEYOND_ASCII.search(text) and _has_pasted_password(unquote(text)):
        text = _BEYOND_ASCII.sub(REDACTED, text)
    # Few texts have a password.
    folded = text.casefold()
    if "password" in folded and (word := _WORD.search(text)):
        if _COMMENT.search(text, word.end()):
            text = f"{text[: word.end()]} {REDACTED}"
        text = _SET_PASSWORD.sub(lambda match: f"{match[1]}{match[2] or ' '}{REDACTED}", text)
        text = _WITH_PASSWORD.sub(rf"\1{REDACTED}", text)
        text = _WITH_PLAIN_PASSWORD.sub(rf"\1{REDACTED}", text)
    if "authorization" in folded:
        text = _AUTHORIZATION.sub(rf"\1 {REDACTED}", text)
    if "user" in folded and ("create" in folded or "alter" in folded):
        text = _MAKE_USER.sub(rf"\1{REDACTED}", text)
    if "=" in folded:
        text = _without_parameters(text, folded)
    if "%3a" in folded:
        text = _ENCODED_URL.sub(rf"\1{REDACTED}", text)
    return _USERINFO.sub(rf"\1{REDACTED}", text) if "://" in text else text


def _has_pasted_password(text: str) -> bool:
    """Whether a statement about a user has blanks, quotes or invisible characters that only ``plain_text`` knows."""
    plain = plain_text(text)
    folded = plain.casefold()
    return plain != text and ("password" in folded or ("user" in folded and ("create" in folded or "alter" in folded)))


def _without_parameters(text: str, folded: str) -> str:
    """Remove the values of secret URL parameters. Only the names are searched, which are short."""
    parts = folded.replace("?", "&").replace(";", "&").split("&")
    names = [name for part in parts if "=" in part and " " not in (name := part.partition("=")[0])]
    if not names:
        return text
    if not _PARAMETERS.isdisjoint(names):
        text = _PARAMETER.sub(rf"\1{REDACTED}", text)
    if _SECRET_WORD.search("&".join(names)):
        text = _SECRET.sub(rf"\1{REDACTED}", text)
    return _BOUND.sub(rf"\1{REDACTED}", text) if "params" in names else text
