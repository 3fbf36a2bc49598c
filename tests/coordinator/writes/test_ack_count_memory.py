"""An owner's failure does not keep the write batch in memory."""

from __future__ import annotations

import gc
import weakref

import pytest

from dsdbd.coordinator.writes.consistency import AckCount
from dsdbd.errors import Unavailable


class Write:
    def __init__(self):
        self.count = AckCount(3, 2)


@pytest.mark.parametrize("record", [AckCount.refuse, AckCount.note_unknown])
def test_a_failed_write_is_freed_without_a_garbage_collection(record):
    def fail():
        write = Write()
        try:
            raise Unavailable("the owner is down")
        except Unavailable as error:
            record(write.count, error)
        return weakref.ref(write)

    gc.disable()
    try:
        assert fail()() is None
    finally:
        gc.enable()
