"""The tokens of resident and cold readers change with everything that a cached list depends on."""

from __future__ import annotations

import pytest

from dsdbd.model.predicate import TagEquals
from dsdbd.model.sized_cache import SizedCache
from dsdbd.query.show.cached_lists import reader_groups
from dsdbd.storage import Token
from dsdbd.storage.blocks.tombstone import Tombstone
from dsdbd.storage.scan.run_selection import MAX_NS, MIN_NS
from tests.storage.inventory.test_show import WIDTH, Caches, Cell, batch_of, insert, show
from tests.storage.storage_model import make_shard

KINDS = pytest.mark.parametrize("as_samples", [True, False])
READERS = pytest.mark.parametrize("is_cold", [True, False])


class Node:
    def __init__(self, directory, *, as_samples=True, is_cold=False):
        self.shard, self.caches = make_shard(directory, pytest.fail), Caches(is_cold=is_cold)
        self.as_samples = as_samples

    def write(self, host, version=1, field="f", time_ns=WIDTH + 10):
        insert(self.shard, batch_of(version, [Cell("m", host, time_ns, field)], as_samples=self.as_samples))

    def delete(self, host, version):
        self.shard.delete(Tombstone("m", TagEquals("host", host), MIN_NS, MAX_NS, version))

    def tokens(self, min_ns=MIN_NS, max_ns=MAX_NS):
        (reader,) = self.caches.readers([self.shard])
        return reader.rows_token(min_ns, max_ns), reader.series_token(min_ns, max_ns)

    def hosts(self, where=""):
        rows = show(f"SHOW TAG VALUES WITH KEY = host {where}", [self.shard], self.caches).get("m", ())
        return "".join(host for _, host in rows)


@KINDS
@READERS
def test_tokens_follow_writes_and_deletes(tmp_path, as_samples, is_cold):
    node = Node(tmp_path, as_samples=as_samples, is_cold=is_cold)
    node.write("a")

    def changes(operation, *arguments):
        before = node.tokens()
        operation(*arguments)
        return [old != new for old, new in zip(before, node.tokens(), strict=True)]

    assert changes(node.hosts) == [False, False]
    assert changes(node.write, "a") == [True, is_cold]
    assert changes(node.write, "b") == [True, True]
    assert changes(node.write, "a", 1, "g" if as_samples else "i") == [True, True]
    assert changes(node.write, "b") == [True, is_cold]
    assert changes(node.delete, "a", 2) == [True, True]
    assert changes(node.write, "a", 3) == [True, True]


@KINDS
@READERS
def test_series_appears_when_a_write_is_newer_than_an_earlier_delete(tmp_path, as_samples, is_cold):
    node = Node(tmp_path, as_samples=as_samples, is_cold=is_cold)
    node.delete("a", 5)
    node.write("a", 4)
    assert node.hosts() == ""
    node.write("a", 6)
    assert node.hosts() == "a"


@READERS
def test_only_a_range_that_covers_all_rows_has_tokens(tmp_path, is_cold):
    node = Node(tmp_path, is_cold=is_cold)
    node.write("a", time_ns=WIDTH)
    node.write("b", time_ns=2 * WIDTH - 1)
    for _ in ("in memory", "in a file"):
        assert None not in node.tokens(WIDTH, 2 * WIDTH - 1)
        assert node.tokens(WIDTH + 1, 2 * WIDTH) == node.tokens(0, 2 * WIDTH - 2) == (None, None)
        wheres = "", f"WHERE time > {WIDTH}", f"WHERE time < {2 * WIDTH - 1}", f"WHERE time >= {WIDTH}"
        assert list(map(node.hosts, wheres)) == ["ab", "b", "a", "ab"]
        node.shard.flush()


def test_late_write_outside_the_range_of_a_cached_list(tmp_path):
    node, where = Node(tmp_path, is_cold=True), f"WHERE time < {WIDTH + 50}"
    node.write("a")
    node.shard.flush()
    assert None not in node.tokens(WIDTH + 10, WIDTH + 10)
    assert node.hosts(where) == "a"
    node.write("b", time_ns=WIDTH + 60)
    assert (node.hosts(), node.hosts(where)) == ("ab", "a")


def test_writes_do_not_invalidate_the_list_of_the_history():
    cache, read = SizedCache(), []

    def list_all(*tokens):
        read.clear()
        for group in reader_groups("abcd", tokens):
            group.cached(cache, "question", lambda group=group: (read.extend(group.readers) or [1], 100))
        return "".join(read)

    old, older = Token("b", 1, False), Token("a", 1, False)
    assert list_all(older, old, Token("c", 1, True), None) == "abcd"
    assert list_all(older, old, Token("c", 1, True), None) == "d"
    assert list_all(older, old, Token("c", 2, True), None) == "cd"
    assert list_all(older, Token("b", 2, False), Token("c", 2, True), None) == "abd"
