"""Fuzz the remote write readers: compare the compiled one with Python's, and run its C++ code with sanitizers.

python -m tests.inputs.prometheus.fuzz [--bodies 50000] [--seed 1]
"""

from __future__ import annotations

import argparse
import base64
import math
import random
import struct
import subprocess
import tempfile
from collections.abc import Iterator
from itertools import pairwise
from pathlib import Path
from typing import Any

from dsdbd.errors import RequestError
from dsdbd.inputs import prometheus
from dsdbd.inputs.prometheus.write_request import RemoteWriteReader
from dsdbd.model.columns import Batch
from dsdbd.model.encoding.batch_codec import decode_batch, encode_batch
from dsdbd.model.field_type import FieldType
from dsdbd.model.histograms import messages
from dsdbd.model.histograms.packing import unpack
from tests.inputs.prometheus.requests import STALE_NAN, request_2, series

NUMBERS = [0.0, -0.0, 1.5, -1.0, math.nan, math.inf, -math.inf, STALE_NAN]
DEFECTS: dict[str, list[Any]] = {
    "schema": [-54, -53, -5, 9, 12, 52, 53],
    "count_int": [0, 2**64 - 1],
    "zero_count_int": [0, 2**64 - 1],
    "reset_hint": [-1, 4],
    "timestamp": [2**62, -(2**63)],
    "custom_values": [[1, 1], [math.nan], [-math.inf, *range(20), math.inf], []],
    "positive_spans": [[{"offset": offset, "length": 1}] * 2 for offset in (-1, 2**30, 2**31 - 1)],
    "negative_spans": [[{"length": 2**32 - 1}], [{"offset": -(2**31)}]],
    "positive_deltas": [[2**63 - 1, 1], [1, -2]],
    "positive_counts": [[math.nan, math.inf], [1, -1]],
    **dict.fromkeys(("sum", "count_float", "zero_count_float", "zero_threshold"), NUMBERS),
}
LABELS = [("a", "1"), ("a", "2"), ("b", "x y"), ("le-", "é\\"), ("le0", "1"), ("long", "x" * 200), ("z", "")]


def valid_histogram(choose: random.Random) -> dict[str, Any]:
    is_float, is_custom = choose.random() < 0.3, choose.random() < 0.2
    found: dict[str, Any] = {
        "sum": choose.random(),
        "timestamp": choose.randrange(4),
        "reset_hint": choose.randrange(4),
    }
    total = 0 if is_custom else choose.randrange(3)
    found["zero_count_float" if is_float else "zero_count_int"] = total
    if is_custom:
        found |= {"schema": -53, "custom_values": range(15)}
    else:
        found |= {"schema": choose.randint(-4, 8), "zero_threshold": choose.choice([0, 1e-9])}
    for side in ("negative", "positive")[is_custom:]:
        spans = [{"offset": choose.randrange(3), "length": choose.randrange(4)} for _ in range(choose.randrange(4))]
        if spans and not is_custom:
            spans[0]["offset"] = choose.randint(-300, 300)
        counts = [choose.getrandbits(choose.choice([1, 8, 58])) for span in spans for _ in range(span["length"])]
        deltas = [after - before for before, after in pairwise([0, *counts])]
        found |= {f"{side}_spans": spans} | ({f"{side}_counts": counts} if is_float else {f"{side}_deltas": deltas})
        total += sum(counts)
    return found | {"count_float" if is_float else "count_int": total}


def _random_series(choose: random.Random) -> bytes:
    labels = [("__name__", choose.choice(["m", "m", "m_count", "#n", ""])), *sorted(choose.sample(LABELS, 2))]
    if choose.random() < 0.1:
        labels.append(choose.choice([("le", "1"), ("", "x"), ("time", "1"), ("A", "1"), ("zz", "x" * 16_350)]))
    histograms = [valid_histogram(choose) for _ in range(choose.choice([0, 1, 1, 2]))]
    for histogram in histograms:
        for field in choose.sample(list(DEFECTS), choose.choice([0, 0, 1, 2])):
            histogram[field] = choose.choice(DEFECTS[field])
    samples = [(choose.randrange(4), choose.choice(NUMBERS)) for _ in range(choose.randrange(3))]
    return b"".join(series({name: value}) for name, value in labels) + series({}, *samples, histograms=histograms)


def random_bodies(seed: int, count: int) -> Iterator[tuple[int, bytes]]:
    """Yield protocol versions and bodies, some of which have invalid series or damaged bytes."""
    choose = random.Random(seed)
    for _ in range(count):
        version, sent = choose.randint(1, 2), [_random_series(choose) for _ in range(choose.randint(1, 4))]
        if version == 1:
            metadata = messages.MetricMetadata(type=choose.randrange(9), metric_family_name=b"m_count", help=b"Text.")
            request = messages.WriteRequest(timeseries=sent, metadata=[metadata.SerializeToString()])
        else:
            request = messages.Request2.FromString(request_2(*sent))
            for one in request.timeseries:
                kind, text, unit = choose.choices(range(9), k=3)
                one.metadata = messages.Metadata2(type=kind, help_ref=text, unit_ref=unit).SerializeToString()
                one.labels_refs.extend(choose.choice([*[[]] * 20, [1], [3, len(request.symbols)]]))
        body = bytearray(request.SerializeToString())
        for _ in range(choose.choice([0, 0, 1, 3])):
            body[choose.randrange(len(body))] = choose.getrandbits(choose.choice([4, 8]))
        yield version, bytes(body)


def _canonical(text: str) -> bytes:
    """Encode a stored histogram with the shortest integers, and check that it needs no correction."""
    encoded = messages.Histogram.FromString(base64.b64decode(text)).SerializeToString()
    assert unpack(text).SerializeToString() == encoded
    return encoded


def outcome(reader: RemoteWriteReader, version: int, body: bytes) -> object:
    """Return everything that an owner receives or that the response depends on, in request order."""
    try:
        write = reader.read(body, version)
    except RequestError as error:
        return error.message
    points: Any = decode_batch(encode_batch(Batch(1, write.points))).points
    texts = [_canonical(text) for text in points.texts.to_pylist()]
    columns = (column.tolist() for column in (points.key_of, points.field_of, points.time_ns, points.words))
    values = [
        (points.keys[key], field := points.fields[place], time, texts[word] if field.type is FieldType.STRING else word)
        for key, place, time, word in zip(*columns, strict=True)
    ]
    counts = write.rows, write.samples, write.histograms, write.invalid, write.error_count
    return values, counts, write.errors, set(write.descriptions), None if write.roles is None else write.roles.tolist()


def compare(seed: int, count: int) -> None:
    """Check that both readers agree, with new and with cached labels."""
    compiled, reference = RemoteWriteReader(200_000), RemoteWriteReader(is_compiled=False)
    for version, body in random_bodies(seed, count):
        wanted = outcome(reference, version, body)
        for _ in range(2):
            found = outcome(compiled, version, body)
            assert found == wanted, f"version {version}: {body!r}\n{found}\n{wanted}"


def run_sanitized(directory: Path, seed: int, count: int) -> int:
    """Read many mutations of each body with ASan and UBSan, and return the number of accepted histograms."""
    program, source = directory / "fuzz", Path(__file__).with_suffix(".cpp")
    flags = ["-std=c++17", "-fsanitize=address,undefined", "-fno-sanitize-recover=all", "-D_GLIBCXX_ASSERTIONS"]
    # With a position-independent program, older sanitizers crash on kernels that randomize many address bits.
    subprocess.run(["g++", *flags, "-no-pie", f"-I{prometheus.__path__[0]}", source, "-o", program], check=True)
    corpus = b"".join(struct.pack("II", version, len(body)) + body for version, body in random_bodies(seed, count))
    # The leak detector needs ptrace, which containers often forbid.
    return int(subprocess.check_output([program], input=corpus, env={"ASAN_OPTIONS": "detect_leaks=0"}))


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--bodies", type=int, default=50_000)
    parser.add_argument("--seed", type=int, default=1)
    chosen = parser.parse_args()
    compare(chosen.seed, chosen.bodies)
    with tempfile.TemporaryDirectory() as directory:
        print(f"no errors; {run_sanitized(Path(directory), chosen.seed, chosen.bodies)} histograms were accepted")


if __name__ == "__main__":
    main()
