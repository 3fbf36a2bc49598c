"""Random spellings of requests that contain a password. Every part of a password is recognizable by ``leaks``."""

from __future__ import annotations

from typing import TYPE_CHECKING
from urllib.parse import unquote

if TYPE_CHECKING:
    from collections.abc import Mapping
    from random import Random

_MARK = "zq7x"
_SPECIAL = [*"'\"\\&;=+%?#@/: ä", "%27", "--", "/*", "password", "&p=", "://"]
_SPACES = [" ", " ", " ", "  ", "\t", "\n", "\r\n", "/**/", " /* ' */ ", '-- "\n', "/* password ' */", "\u00a0"]
_NAMES = ['"viewer"', '"a b"', '"password \'"', '"set password for x = \\""', '"a=b"']


def new_password(random: Random) -> str:
    return "".join(random.choice(_SPECIAL) + _MARK for _ in range(random.randint(1, 3)))


def leaks(text: str) -> bool:
    """Return whether a string contains a part of a password, in any encoding."""
    return _MARK in unquote(unquote(unquote(text)))


def spell_statement(random: Random, password: str) -> str:
    """Return a valid InfluxQL query whose last statement sets the password."""
    name, string = random.choice(_NAMES), "'" + password.replace("\\", "\\\\").replace("'", "\\'") + "'"
    words = random.choice(
        [["CREATE", "USER", name, "WITH", "PASSWORD", string], ["SET", "PASSWORD", "FOR", name, "=", string]]
    )
    text = random.choice(["", "", "SHOW USERS;", "SELECT v FROM m WHERE a = 'password ';"])
    for word in words:
        if word.isalpha():
            text += random.choice(_SPACES) + "".join(random.choice([one, one.lower()]) for one in word)
        else:
            # A quoted name that directly follows a keyword is read as one identifier.
            text += random.choice(_SPACES if word == name else [*_SPACES, ""]) + word
    return text


def encode(random: Random, text: str) -> str:
    """Percent-encode the characters that need it, and a random share of the others."""
    share, form = random.choice([0, 0.1, 0.5, 1]), random.choice(["%{:02X}", "%{:02x}"])

    def spell(byte: int) -> str:
        if random.random() >= share and 32 <= byte < 127 and chr(byte) not in "%&+#":
            return chr(byte).replace(" ", "+")
        return form.format(byte)

    return "".join(map(spell, text.encode()))


def spell_parameters(random: Random, parameters: Mapping[str, str]) -> str:
    pairs = [f"{encode(random, name)}={encode(random, value)}" for name, value in parameters.items()]
    return "&".join(random.sample(pairs, len(pairs)))
