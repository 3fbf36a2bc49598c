"""Tag values and series keys count towards a query's memory before they are copied."""

import numpy as np
import pytest

from dsdbd.query.tables.sorting import take_strings
from dsdbd.query.tables.table import encode_series_keys
from dsdbd.system.memory.memory_budget import MemoryBudget, Share
from dsdbd.system.memory.query_memory import QueryMemory


@pytest.mark.slow
@pytest.mark.parametrize(("copy", "kind"), [(take_strings, str), (encode_series_keys, str.encode)])
@pytest.mark.parametrize(("length", "reserved_bytes"), [(10, 0), (2000, 60_000_000)])
def test_long_keys_are_reserved(copy, kind, length, reserved_bytes):
    budget, keys = MemoryBudget(), [kind(str(number).zfill(length)) for number in range(10_000)]
    used_bytes = -budget.measured_bytes()  # The memory of other tests must not count.
    budget.track(Share.SQL, lambda: used_bytes)

    def query():
        copy(keys, np.arange(len(keys)))
        return budget.used_bytes(Share.QUERIES)

    assert QueryMemory(budget).run(query) == reserved_bytes
