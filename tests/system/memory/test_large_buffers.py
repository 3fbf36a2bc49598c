"""Copying and encoding in pieces give the same results as doing so at once."""

import random

import msgspec
import numpy as np
import pytest

from dsdbd.coordinator.reads.queried_shards import SchemaAndResult
from dsdbd.system.memory.large_buffers import copied, packed


@pytest.mark.parametrize("size", [0, 8, 1 << 20, (1 << 20) + 8])
def test_pieces_match_the_plain_encoding(size):
    data = random.Random(size).randbytes(size)
    assert copied(memoryview(data)[1:]) == data[1:]
    numbers, raw = np.frombuffer(data, np.float64).data, msgspec.Raw(msgspec.msgpack.encode([("a", "b")]))
    message = (None, [SchemaAndResult(b"", memoryview(data)), (raw, numbers)], [], ["é"], -5, data)
    assert msgspec.msgpack.decode(packed(message, 1 << 30)) == msgspec.msgpack.decode(msgspec.msgpack.encode(message))
