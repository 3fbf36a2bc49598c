"""Fuzz the compiled and Python line protocol parsers with random bodies and check that they agree.

python -m tests.model.line_protocol.fuzz [--minutes 5] [--seed 1]
"""

from __future__ import annotations

import argparse
import random
import time

from dsdbd.errors import RequestError
from dsdbd.model.line_protocol import line_reader, parser
from dsdbd.model.timestamps import PRECISION_NS
from tests.model.line_protocol.bodies import ALPHABET, KINDS, body_of, mutate
from tests.model.line_protocol.reference import parse, rows_of


def random_body(source: random.Random) -> bytes:
    """Return a mutated valid body, random characters, or a valid body with random bytes substituted."""
    kind = source.randrange(4)
    if kind == 0:
        return "".join(source.choices(ALPHABET, k=source.randrange(80))).encode()
    body = body_of(source.choice(KINDS), source.getrandbits(32), source.randrange(1, 80))
    changes = ("drop", "double", "swap", "put")
    many = source.choice([0, 1, 3, 30])
    body = mutate(body, [(source.random(), source.choice(changes), source.choice(ALPHABET)) for _ in range(many)])
    if kind == 1:
        return body.replace("\n", "\r\n").encode()
    data = bytearray(body.encode())
    if kind == 2:
        for _ in range(source.randrange(1, 10)):
            data[source.randrange(len(data))] = source.randrange(256)
        start = source.randrange(len(data))
        data = data[start : start + source.randrange(len(data))]
    return bytes(data)


def answer(body: bytes, precision: str) -> tuple[object, ...]:
    """Return the parser's complete result for a body in a comparable form."""
    try:
        result = parse(body, precision)
    except RequestError as error:
        return (error.message,)
    return rows_of(result), result.rows, result.errors, result.conflicts, result.error_count, result.conflict_count


def main() -> None:
    """Print the first body on which the parsers disagree, or the number of bodies parsed."""
    options = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    options.add_argument("--minutes", type=float, default=5)
    options.add_argument("--seed", type=int, default=1)
    arguments = options.parse_args()
    assert parser.IS_COMPILED, "the compiled reader is not built"
    source = random.Random(arguments.seed)
    end = time.monotonic() + 60 * arguments.minutes
    compiled, count = parser.read_bodies, 0
    while time.monotonic() < end:
        body, precision = random_body(source), source.choice(list(PRECISION_NS))
        answers = []
        for reader in (compiled, line_reader.read_bodies):
            parser.read_bodies = reader
            answers.append(answer(body, precision))
        if repr(answers[0]) != repr(answers[1]):
            raise SystemExit(f"precision {precision}, body {body!r}:\ncompiled {answers[0]}\npython   {answers[1]}")
        count += 1
    print(f"{count} bodies read, both readers agree")


if __name__ == "__main__":
    main()
