"""The keys of groups count towards the memory of a query."""

import numpy as np
import pyarrow as pa
import pytest

from dsdbd.errors import RequestError
from dsdbd.model.columns import Column
from dsdbd.model.field_type import FieldType
from dsdbd.query.execution.aggregate_state import AggregateStates
from dsdbd.query.execution.partial_result import PartialCollector
from dsdbd.query.logical_plan import SelectPlan
from dsdbd.query.tables.groups import GroupSet
from dsdbd.system.memory.memory_budget import MemoryBudget
from dsdbd.system.memory.query_memory import QueryMemory

PODS = 500


def collect(generations):
    memory, numbers, zeros = QueryMemory(MemoryBudget()), np.arange(PODS, dtype=np.int32), np.zeros(PODS, np.int64)
    memory._limit_bytes, memory.slice_bytes = 8 << 20, 1 << 20
    collected = PartialCollector(SelectPlan(min_ns=0, max_ns=1, sources=[], columns=[], refs=[], calls=[]))

    def add_all():
        for generation in generations:
            pods = pa.array([f"{generation}-{pod:01000}" for pod in range(PODS)])
            groups = GroupSet(pa.array(["m"]), zeros.astype(np.int32), (pods,), (numbers,))
            collected.add(AggregateStates(groups, numbers, zeros, {"n": Column(FieldType.INTEGER, zeros + 1)}), [])
        return collected.result().states.columns["n"].values.tolist()

    return memory.run(add_all)


def test_groups_that_change_with_each_shard_reach_the_limit():
    with pytest.raises(RequestError, match="the query needs more than 8 MiB"):
        collect(range(30))


def test_groups_that_repeat_in_each_shard_are_merged():
    assert collect([0] * 30) == [30] * PODS
