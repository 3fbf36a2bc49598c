"""Parsing a whole body yields the same points and errors, in the same order, as the reference parser."""

from __future__ import annotations

import random
import threading

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from dsdbd import limits
from dsdbd.errors import BodyTooLarge
from tests.helpers.examples import by_profile, examples
from tests.model.line_protocol.bodies import ALPHABET, KINDS, body_of, mutate
from tests.model.line_protocol.reference import check, parse, rows_of

pytestmark = pytest.mark.usefixtures("reader")

PRECISIONS = st.sampled_from(["ns", "u", "ms", "s", "h"])
CHANGES = st.lists(
    st.tuples(st.floats(0, 1), st.sampled_from(["drop", "double", "swap", "put"]), st.sampled_from(ALPHABET)),
    max_size=8,
)


@pytest.mark.slow
@settings(deadline=None, max_examples=examples(300))
@given(st.sampled_from(KINDS), st.integers(0, 1 << 32), CHANGES, st.integers(1, 60), PRECISIONS)
def test_mutated_bodies_match_reference(
    kind: str, seed: int, changes: list[tuple[float, str, str]], rows: int, precision: str
) -> None:
    check(mutate(body_of(kind, seed, rows), changes).encode(), precision)


@pytest.mark.slow
@settings(deadline=None, max_examples=examples(500))
@given(st.text('m,a=b1"\\ \n#\r', max_size=60))
def test_random_special_characters_match_reference(text: str) -> None:
    check(text.encode())


@pytest.mark.slow
@settings(deadline=None, max_examples=examples(300))
@given(st.lists(st.text('a=1"\\ ,', max_size=12), max_size=8), st.booleans())
def test_quotes_and_backslashes_anywhere(middles: list[str], ended: bool) -> None:
    lines = [f'm a="{middle}" 5' if row % 2 else f"m {middle}" for row, middle in enumerate(middles)]
    good = ['m,t=1 a="x",b=2 7', "m,t=2 b=3i 8"]
    check(("\n".join(good + lines + good) + "\n" * ended).encode())


@pytest.mark.slow
@settings(deadline=None, max_examples=examples(300))
@given(st.text(" ,=\\at\r\0\t", max_size=12), st.text(" ,=\\at", max_size=6))
def test_tags_of_any_characters(tags: str, name: str) -> None:
    check(f"m{name},{tags} v=1 1\nm,a={tags},t=1 v=1 1\n{name} v=1 1\nm,b=1,{name}=2 v=1 1".encode())


@pytest.mark.slow
@settings(deadline=None, max_examples=examples(300))
@given(st.lists(st.text("0123456789.-+eExXniaft\"'_\\", min_size=1, max_size=8), min_size=1, max_size=6))
def test_values_of_any_characters(values: list[str]) -> None:
    for value in values:
        check(f"m,t=1 v={value} 9\nn v={value}\nm,t=1 v=1 {value}\nn w=1,v={value},w=2 1".encode())


@pytest.mark.slow
@pytest.mark.parametrize(
    "odd",
    [
        b"cpu,host=h1 user=1.2.3,idle=1 1",
        b"cpu,host=h1 user=1,idle=1 1 1",
        b"cpu,host=h1 user=1,idle=1 9223372036854775807",
        b"cpu,host=h1 user=1,idle=1 -9223372036854775807",
        b"cpu,host=h1 user=1,idle=1 -9223372036854775808",
        b"cpu,host=h1 user=1,idle=1 99999999999999999999",
        b"cpu,host=h1 user=1,idle=1 0000000000000000000000000001",
        b"cpu,host=h1 user=1,idle=1 0x10",
        b"cpu,host=h1 user=1,idle=1\\\n 1",
        b"cpu,host=h1 user=1i,idle=1 1",
        b"cpu,host=h1 idle=1,user=1 1",
        b"cpu,host=h1 user=1,user=2 1",
        b"cpu,host=h1 user=1,user=2i 1",
        b"cpu,host=h1 new=1,new=2i 1",
        b"cpu,host=h1 new=1,user=1i 1\ncpu new=1i",
        b"cpu,host=h1 time=1 1",
        b"cpu,host=h1 time=1,time=2i 1",
        b"cpu,host=h1 user=1,time=2 1",
        b"cpu,time=eu user=1,idle=1 1",
        b"cpu,host=h1,host=h2 user=1,idle=1 1",
        b"cpu,host=h1, user=1,idle=1 1",
        b"cpu,host=h1",
        b"cpu,host=h1 ",
        b"cpu,host=h1  user=1,idle=1  1  ",
        b"cpu,region=eu,host=h1 user=1",
        b"cpu,host=h1,region=eu user=1",
        b"cpu,a=1,a\\=b=2,a\\ b=3 user=1",
        b"cpu,a\\=b=2,a=1,a\\ b=3 user=1",
        b"cpu,a==b v=1\ncpu,a=\\=b v=1",
        b"cpu \tuser=1 \t1",
        b"cpu user=1\t1",
        b" \0 cpu user=1",
        b" user=1",
        b"# cpu user=1",
        b'# it"s\ncpu user=1',
        b"cpu user=+1",
        b"cpu user=0x10i",
        b"cpu user=i",
        b"cpu user=",
        b"cpu user= 7",
        b"cpu user=1,",
        b"cpu user=1,w",
        b"cpu user=1=2,w=3=4",
        b"cpu user=inf",
        b"cpu user=nan",
        b"cpu user=1e400",
        b"cpu user=-1e400",
        b"cpu user=1e-400,idle=-1e-400",
        b"cpu user=5e-324,idle=2e-324",
        b"cpu user=2.4703282292062327e-324,idle=2.4703282292062328e-324",
        b"cpu user=1.7976931348623158e308,idle=1.7976931348623159e308",
        b"cpu user=" + b"9" * 400,
        b"cpu user=0." + b"0" * 400 + b"1",
        b"cpu user=9007199254740993,idle=9007199254740992.99999999999999999999999",
        b"cpu n=99999999999999999999i",
        b"cpu n=-9223372036854775808i",
        b"cpu n=-9223372036854775809i",
        b"cpu n=9223372036854775808i",
        b"cpu n=-00000000000000000000000000000009i",
        b"cpu ok=trust",
        b"cpu ok=t,n=TRUE",
        b'cpu s="a"b"',
        b'cpu s="a""b"',
        b'cpu s="a\\"b"',
        b'cpu s="a\\\\"',
        b'cpu s="a\\',
        b'cpu s="',
        b'cpu s="a\ncpu user=1"',
        b'cpu s="a\r\nb"\r\ncpu user=1\r\n',
        b'cpu,t="a b" user=1',
        b'cpu,t="a" user=1',
        b"cpu\\ n,t=a\\,b user=1",
        b"cpu user\\ w=1,a\\,b=2,c\\\\\\\\=3",
        b'cpu "q"=1,\\"q\\"=2',
        b"cpu user=1\\\ncpu user=2",
        b"cpu user=1\r1",
        b"cpu u\rser=1",
        b"cpu u\\\rser=1",
        b"c\rpu user=1",
        b"cpu user=\xff",
        b"cpu \xff=1",
        b'cpu,t=\xc3\xbc user=1,s="\xe6\x97\xa5\xf0\x9f\x98\x80"',
        b'cpu s="\xed\xa0\x80"',
        b'cpu s="\xc0\x80"',
        b'cpu s="\xf4\x90\x80\x80"',
        b'cpu s="\xe6\x97"',
        b"m a,b=1\nm a\\,b=1\nm a\\,b=1i",
        b"m q=1,q=2i",
        b"",
        b"\r",
        b"\\",
        b"a\\ ",
        b",",
        b"=",
        b"\0",
    ],
)
def test_unusual_line_matches_reference_at_any_position(odd: bytes) -> None:
    good = [b"cpu,host=h%d user=%d.5,idle=%d 1" % (row % 3, row, row) for row in range(6)]
    check(odd)
    check(b"\n".join([*good[:3], odd, *good[3:]]))
    check(b"\n".join([odd, *good, b""]))
    check(b"\n".join([*good, odd]))


def test_conflicting_value_types_get_separate_columns() -> None:
    lines = [b"cpu,host=h%d user=%d%b %d" % (row % 9, row, b"i" if row % 3 else b".5", row) for row in range(60)]
    assert {key for part in check(b"\n".join(lines)).points for key in part.fields} == {"user", "user\rinteger"}
    assert {key for part in check(b"\n".join(lines[1:])).points for key in part.fields} == {"user", "user\rfloat"}
    check(b"disk free=1.5,new=1i 1\ndisk new=2.5 2\ndisk free=3i 3\ndisk new=3i 4\ndisk new=t,free=t 5")


def test_last_duplicate_field_wins_regardless_of_type() -> None:
    check(b"disk free=1,free=2i 1\nm q=1 1\nm time=1 1\nm q=2i,a=1,q=3 2\nm q=4,a=1,q=t,q=5i 3")


@pytest.mark.slow
def test_rows_with_dissimilar_fields_use_separate_tables() -> None:
    sparse = check(b"\n".join(b"m,t=%d f%d=%d 1" % (row % 3, row, row) for row in range(100)))
    assert len(sparse.points) == 100
    assert check(b"\n".join(b"m,t=%d f%d=%d 1" % (row % 3, row % 3, row) for row in range(99))).points[0].series == [
        b"m,t=0",
        b"m,t=1",
        b"m,t=2",
    ]
    shared = [b"m,t=%d state=%d,f%d=%d %d" % (row % 3, row, row % 30, row, row % 7) for row in range(300)]
    assert 30 <= len(check(b"\n".join(shared)).points) <= 300


def test_size_limits_are_enforced_in_long_bodies() -> None:
    text = "x" * (limits.MAX_STRING_BYTES + 1)
    body = [f'log,host=h{row} message="m",level="x" {row}' for row in range(30)]
    body[9] = f'log,host=h9 message="{text}",level="x" 9'
    body[10] = f'log,host=h9 message="{text[1:]}",level="x" 9'
    body[11] = "log,host=" + "y" * limits.MAX_KEY_BYTES + ' message="m",level="x" 9'
    body[13] = f"log v={'1' * (limits.MAX_LINE_BYTES + 1)} 9"
    result = parse("\n".join(body).encode())
    assert [error.line_number for error in result.errors] == [10, 12, 14]
    assert result.rows == 27


@pytest.mark.slow_except(reader=["compiled"])
def test_strings_with_newlines_in_a_long_body() -> None:
    lines = []
    for row in range(2_000):
        lines.append(f'log,host=h{row % 50} message="{"a" * 500}\n{"b" * 500}\n",level="x" {row}')
        lines.append(f"cpu,host=h{row % 50} v={row} {row}")
        if row % 500 == 499:
            lines.append(f"bad {row}")
    result = parse("\n".join(lines).encode())
    assert (result.rows, result.error_count) == (4_000, 4)
    logs, cpu = result.points
    assert logs.time_ns.tolist() == cpu.time_ns.tolist() == list(range(2_000))
    assert set(logs.fields["message"].values.to_pylist()) == {"a" * 500 + "\n" + "b" * 500 + "\n"}
    numbers = [error.line_number for error in result.errors]
    assert numbers == [4 * (row + 1) + row // 500 + 1 for row in range(499, 2_000, 500)]


def test_all_bad_lines_are_counted_but_few_are_reported() -> None:
    result = check(b"bad\n" * 500 + b"m v=1 1\n" + b"m time=1i 1\n" * 500)
    assert (result.rows, result.error_count, result.conflict_count) == (1, 500, 500)
    assert len(result.errors) == len(result.conflicts) == limits.MAX_REPORTED_LINES


@pytest.fixture
def key_limits(reader: str, monkeypatch: pytest.MonkeyPatch) -> None:
    """Lower the limits on distinct keys for the Python parser, which needs many seconds to reach the real ones."""
    if reader == "python":
        for name in ("MAX_FIELD_SETS_PER_WRITE", "MAX_COLUMNS_PER_WRITE"):
            monkeypatch.setattr(limits, name, getattr(limits, name) // by_profile(quick=100, full=1))


@pytest.mark.slow
@pytest.mark.usefixtures("key_limits")
def test_body_with_too_many_distinct_fields_is_rejected() -> None:
    most = limits.MAX_FIELD_SETS_PER_WRITE
    body = b"\n".join(b"m%d f%d=1" % (row % 2, row // 2) for row in range(most))
    assert parse(body + b"\nm0 f0=2\nm1 f0=2").rows == most + 2
    with pytest.raises(BodyTooLarge, match="more than 100000 distinct sets of field or tag keys"):
        parse(body + b"\nm0 f0=2,f1=2")
    line = b"m a=1," + b",".join(b"f%d=1" % number for number in range(limits.MAX_COLUMNS_PER_WRITE // 4))
    assert parse(b"\n".join(line.replace(b"m ", b"m%d " % row) for row in range(3))).rows == 3
    with pytest.raises(BodyTooLarge, match="more than 200000 keys in these sets"):
        parse(b"\n".join(line.replace(b"m ", b"m%d " % row) for row in range(4)))


@pytest.mark.slow
@pytest.mark.usefixtures("key_limits")
def test_body_with_too_many_distinct_tag_keys_is_rejected() -> None:
    most = limits.MAX_FIELD_SETS_PER_WRITE
    body = b"\n".join(b"m,k%d=x v=1" % row for row in range(most))
    assert parse(body + b"\nm v=1\nm,k7=y v=1\nn,k7=y v=1\nm,k=x v=bad").rows == most + 3
    with pytest.raises(BodyTooLarge, match="more than 100000 distinct sets of field or tag keys"):
        parse(body + b"\nm,k=x v=1")
    per_line = limits.MAX_COLUMNS_PER_WRITE // 40
    tags = [b",".join(b"t%d_%d=x" % (row, number) for number in range(per_line)) for row in range(41)]
    assert parse(b"\n".join(b"m,%s v=1" % tag for tag in tags[:40])).rows == 40
    with pytest.raises(BodyTooLarge, match="more than 200000 keys in these sets"):
        parse(b"\n".join(b"m,%s v=1" % tag for tag in tags))


@pytest.mark.slow
def test_concurrent_parsing_is_thread_safe() -> None:
    bodies = [body_of("hard", seed, 240).encode() for seed in range(6)]
    expected = [rows_of(parse(body)) for body in bodies]
    failures: list[int] = []

    def work(start: int) -> None:
        for turn in range(12):
            at = (start + turn) % len(bodies)
            if rows_of(parse(bodies[at])) != expected[at]:
                failures.append(at)

    threads = [threading.Thread(target=work, args=(start,)) for start in range(4)]
    for thread in threads:
        thread.start()
    for thread in threads:
        thread.join()
    assert not failures


@pytest.mark.parametrize("seed", range(by_profile(quick=20, full=2000)))
def test_large_unsigned_values_in_any_position(seed: int) -> None:
    choose = random.Random(seed)
    values = [f"{2**63 - 1}u", f"{2**63}u", f"00{2**64 - 1}u", "7u", "7u", "1.5", '"x"', f"{2**63}i"]

    def line(row: int) -> str:
        names = choose.choice(["a b c", "a b c", "a b", "b a a", "c", "time a"]).split()
        return f"m{row % 2},t={row % 3} {','.join(f'{name}={choose.choice(values)}' for name in names)} {row}"

    check("\n".join(map(line, range(choose.choice((3, 200))))).encode())
