"""Passwords are redacted from all logged and displayed strings."""

from __future__ import annotations

import re
import urllib.parse
from random import Random

import pytest
from hypothesis import given
from hypothesis import strategies as st

from dsdbd.influxql import parse
from dsdbd.text.redaction import REDACTED, redact
from tests.helpers.passwords import encode, leaks, new_password, spell_parameters, spell_statement


@pytest.mark.slow
@pytest.mark.parametrize(
    ("text", "redacted"),
    [
        ("CREATE USER x WITH PASSWORD 'p'", "CREATE USER x WITH PASSWORD [REDACTED]"),
        (
            "create user x with password 'p' with all privileges",
            "create user x with password [REDACTED] with all privileges",
        ),
        (r"CREATE USER x WITH PASSWORD 'it\'s' ; SHOW USERS", "CREATE USER x WITH PASSWORD [REDACTED] ; SHOW USERS"),
        (r"WITH PASSWORD 'p\\' WITH ALL", "WITH PASSWORD [REDACTED] WITH ALL"),
        ("WITH PASSWORD'p'", "WITH PASSWORD[REDACTED]"),
        ("CREATE USER x WITH PASSWORD ‘p q’", "CREATE USER x WITH PASSWORD [REDACTED]"),
        ("CREATE USER x WITH PASS\u200bWORD 'p'", "CREATE USER x [REDACTED]"),
        ("/query?q=SET%C2%A0PASSWORD+FOR+a+%3D+%27p%27", "/query?q=SET[REDACTED]"),
        ("SELECT “p” FROM é", "SELECT “p” FROM é"),
        ("WITH PASSWORD \n 'p q'", "WITH PASSWORD \n [REDACTED]"),
        ("WITH PASSWORD /* c */ 'p'", "WITH PASSWORD [REDACTED]"),
        ("WITH PASSWORD -- c\n 'p'", "WITH PASSWORD [REDACTED]"),
        ("SET PASSWORD FOR /* c */ x = 'p'; SHOW USERS", "SET PASSWORD [REDACTED]"),
        ("/query?q=WITH+PASSWORD+%2F%2A+c+%2A%2F+%27p%27", "/query?q=WITH+PASSWORD+[REDACTED]"),
        ('WITH PASSWORD "p"', "WITH PASSWORD [REDACTED]"),
        ("WITH PASSWORD 'a%27b' WITH ALL", "WITH PASSWORD [REDACTED] WITH ALL"),
        ("WITH PASSWORD ''", "WITH PASSWORD [REDACTED]"),
        ("WITH PASSWORD 'never closed; SHOW USERS", "WITH PASSWORD [REDACTED]"),
        ("SET PASSWORD FOR x = 'p'", "SET PASSWORD FOR x = [REDACTED]"),
        ("SET PASSWORD FOR x='p'", "SET PASSWORD FOR x=[REDACTED]"),
        ("set password for \"a b\" = 'p'", 'set password for "a b" = [REDACTED]'),
        ('SET PASSWORD FOR "a\\"=b" = \'p\'', 'SET PASSWORD FOR "a\\"=b" = [REDACTED]'),
        ("SET PASSWORD FOR x = p", "SET PASSWORD FOR x = [REDACTED]"),
        (
            "CREATE USER a WITH PASSWORD 'p'; SET PASSWORD FOR a = 'q'",
            "CREATE USER a WITH PASSWORD [REDACTED]; SET PASSWORD FOR a = [REDACTED]",
        ),
        ("GET /query?u=joe&p=secret&q=SHOW+USERS HTTP/1.1", "GET /query?u=joe&p=[REDACTED]&q=SHOW+USERS HTTP/1.1"),
        ("GET /query?p=secret HTTP/1.1", "GET /query?p=[REDACTED] HTTP/1.1"),
        ("p=secret&u=joe", "p=[REDACTED]&u=joe"),
        ("/query?params=%7B%22pw%22%3A%22x%22%7D&q=a HTTP/1.1", "/query?params=[REDACTED]&q=a HTTP/1.1"),
        ('/query?q=a&params={"pw":"x\'y"} HTTP/1.1 200', "/query?q=a&params=[REDACTED] HTTP/1.1 200"),
        ("/query?q=CREATE+USER+a+WITH+PASSWORD+%27p%27&db=d", "/query?q=CREATE+USER+a+WITH+PASSWORD+[REDACTED]&db=d"),
        ("/query?q=WITH%20PASSWORD%20'p'&db=d", "/query?q=WITH%20PASSWORD%20[REDACTED]&db=d"),
        ("/query?q=WITH+PASSWORD+%27a%5C%27b%27&db=d", "/query?q=WITH+PASSWORD+[REDACTED]&db=d"),
        ("/query?q=SET+PASSWORD+FOR+%22a%22+%3D+%27p%27&db=d", "/query?q=SET+PASSWORD+FOR+%22a%22+%3D+[REDACTED]&db=d"),
        ("http://joe:secret@dsdb1:8088/query", "http://joe:[REDACTED]@dsdb1:8088/query"),
        ("http://joe:p@ss@dsdb1:9 http://a:9", "http://joe:[REDACTED]@dsdb1:9 http://a:9"),
        ("/query?q=WITH%20PASSWORD%20'a%5C'b'&db=d", "/query?q=WITH%20PASSWORD%20[REDACTED]&db=d"),
        ("SET PASSWORD FOR 'x' 'p'; SHOW USERS", "SET PASSWORD FOR [REDACTED]"),
        (
            "create user u with  password  'it\\'s' WITH ALL PRIVILEGES",
            "create user u with  password  [REDACTED] WITH ALL PRIVILEGES",
        ),
        ("CREATE USER u WITH /* x */ PASSWORD 'p'", "CREATE USER u WITH /* x */ PASSWORD [REDACTED]"),
        ("CREATE USER u WITH PASSWORD secret; SHOW USERS", "CREATE USER u WITH PASSWORD [REDACTED]; SHOW USERS"),
        ("/query?q=CREATE+USER+u+WITH+PASSWORD+secret&db=d", "/query?q=CREATE+USER+u+WITH+PASSWORD+[REDACTED]&db=d"),
        # Mistyped statements that still contain a password.
        ("CREATE USER u WITH PASSWORD = 'p' WITH ALL", "CREATE USER u WITH PASSWORD [REDACTED] [REDACTED] WITH ALL"),
        ("/query?q=CREATE+USER+u+PASSWORD+%3D+%27p%27&db=d", "/query?q=CREATE+USER+u+PASSWORD+%3D+[REDACTED]&db=d"),
        ("SET PASSWORD u = 'p'; SHOW USERS", "SET PASSWORD u = [REDACTED]; SHOW USERS"),
        ("CREATE USER u IDENTIFIED BY 'p'; SHOW USERS", "CREATE USER u [REDACTED]"),
        ("/query?q=CREATE+USER+u+WITH+PASSWORT+%27p%27 HTTP/1.1", "/query?q=CREATE+USER+u+[REDACTED]"),
        ("/query?q=CREATE+USER+u HTTP/1.1 400", "/query?q=CREATE+USER+u HTTP/1.1 400"),
        (
            "/write?db=d;p=x&pwd=x&X-Auth-Token=x&rp=a",
            "/write?db=d;p=[REDACTED]&pwd=[REDACTED]&X-Auth-Token=[REDACTED]&rp=a",
        ),
        (
            "/query?q=ALL+%27http%3A%2F%2Fu%3Ax%40h%2F%3Fp%3Dx%27&db=d",
            "/query?q=ALL+%27http%3A%2F%2Fu%3A[REDACTED]%40h%2F%3Fp%3D[REDACTED]%27&db=d",
        ),
        ("SET PASSWORD format = 'p'", "SET PASSWORD format = [REDACTED]"),
        # Other spellings that the daemon accepts.
        ("/query?%70=a%26b&u=joe", "/query?%70=[REDACTED]&u=joe"),
        ("/query?p='a\"b;c&u=joe", "/query?p=[REDACTED]&u=joe"),
        ("/query?p%61rams=%7B%7D&u=joe", "/query?p%61rams=[REDACTED]&u=joe"),
        ("/query?q=%C3%A4+WITH+PASS%57ORD+%27%C3%A4'&db=d", "/query?q=%C3%A4+WITH+PASS%57ORD+[REDACTED]&db=d"),
        ("/go?to=%2Fquery%3F%2570%3Dx%26db%3Dd", "/go?to=%2Fquery%3F%2570%3D[REDACTED]%26db%3Dd"),
        ("SET/**/PASSWORD FOR a = 'p'; SHOW USERS", "SET/**/PASSWORD FOR a = [REDACTED]; SHOW USERS"),
        ("CREATE USER \"password '\" WITH PASSWORD 'p'", 'CREATE USER "password [REDACTED]'),
        # SQL, and URLs with credentials.
        ("ALTER ROLE a PASSWORD 'it''s' LOGIN", "ALTER ROLE a PASSWORD [REDACTED] LOGIN"),
        ("ALTER ROLE a PASSWORD E'p' LOGIN", "ALTER ROLE a PASSWORD [REDACTED] LOGIN"),
        ("ALTER ROLE a PASSWORD $$p q$$", "ALTER ROLE a PASSWORD [REDACTED]"),
        ("CREATE SECRET (TYPE s3, SECRET 'p')", "CREATE SECRET (TYPE s3, SECRET [REDACTED])"),
        ("ATTACH 'host=h password=p user=u'", "ATTACH 'host=h password=[REDACTED] user=u'"),
        ("s3://key:a/b+c@bucket/path", "s3://key:[REDACTED]@bucket/path"),
        ("http://a@example.org:p@host", "http://a@example.org:[REDACTED]@host"),
        ("http://joe:trunca…", "http://joe:[REDACTED]…"),
        ("https://s3/a?X-Amz-Signature=x&b=c", "https://s3/a?X-Amz-Signature=[REDACTED]&b=c"),
        # Nothing to hide.
        ("http://dsdb1:8088/query?q=a@b", "http://dsdb1:8088/query?q=a@b"),
        ("/write?db=d&rp=a&precision=s", "/write?db=d&rp=a&precision=s"),
        ("SELECT password FROM m WHERE a = 'p'", "SELECT password FROM m WHERE a = 'p'"),
        ("CREATE USER u WITH PASSWORD ; SHOW USERS", "CREATE USER u WITH PASSWORD ; SHOW USERS"),
        ("the password for joe is wrong", "the password for joe is wrong"),
        ("http://dsdb1:8088/query?q=x", "http://dsdb1:8088/query?q=x"),
        ("SELECT p FROM password WHERE p='x'", "SELECT p FROM password WHERE p='x'"),
        ("cpu,p=1 value=2", "cpu,p=1 value=2"),
        ("", ""),
    ],
)
def test_redaction(text: str, redacted: str) -> None:
    assert redact(text) == redacted


@given(
    st.lists(st.sampled_from(["%27", "%22", "%5C", "%", "'", '"', "\\", "\n", " ", "=", "&", ";", "+", "ü", "a"])).map(
        "".join
    )
)
def test_no_password_survives_redaction(password: str) -> None:
    marked = f"«{password}»"
    quoted = marked.replace("\\", "\\\\").replace("'", "\\'").replace("\n", "\\n")
    statements = [f"CREATE USER a WITH PASSWORD '{quoted}' WITH ALL", f"SET PASSWORD FOR \"b c\" = '{quoted}'"]
    urls = [f"/query?q={urllib.parse.quote_plus(statement)}&db=d" for statement in statements]
    unescaped_in_scripts = "'()!*~"
    script_urls = [f"/query?q={urllib.parse.quote(text, safe=unescaped_in_scripts)}&db=d" for text in statements]
    several = [f"{statements[0]}; {statements[1]}", f"{statements[1]}; {statements[0]}"]
    for statement in statements + urls + script_urls + several:
        hidden = redact(statement)
        assert not re.search("«|»|%C2%AB|%C2%BB", hidden)
        assert REDACTED in hidden


@pytest.mark.slow
def test_long_repetitive_text_is_redacted() -> None:
    """The text is so long that a pattern with quadratic cost would hang."""
    for piece in (
        "password ",
        "password/*",
        "password'",
        "password for a=",
        "passwordfor",
        "password for ",
        'password for "',
        "password for a",
        "with password a",
        "p=",
        "?token",
        "create user a ",
        "%3A//",
        "://a:",
        "://a:/",
        "%25",
        "secret '",
    ):
        assert "hunter2" not in redact("http://u:hunter2@h " + piece * (2_000_000 // len(piece))), piece


@pytest.mark.slow
def test_no_accepted_spelling_survives_redaction() -> None:
    random = Random(31)
    for _ in range(1000):
        password = new_password(random)
        statement = spell_statement(random, password)
        assert [getattr(one, "password", None) for one in parse(statement)][-1] == password
        target = f"/query?{spell_parameters(random, {'u': 'a', 'p': password, 'q': statement})}"
        for text in (statement, target, f"http://proxy/?to={encode(random, target)}"):
            assert not leaks(redact(text)), text
