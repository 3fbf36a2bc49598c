"""The Cluster view while a node fails, recovers and is drained."""

from __future__ import annotations

from typing import TYPE_CHECKING

import pytest

if TYPE_CHECKING:
    from tests.helpers.browser import Page
    from tests.live.daemons import Cluster

pytestmark = pytest.mark.slow


def test_view_shows_node_failure_recovery_and_drain(cluster: Cluster, page: Page) -> None:
    first, _, third = cluster.grow(3, settings={"cluster": ['zone = "cellar"']})
    first.query("CREATE DATABASE home WITH REPLICATION 2 NAME all_time")
    assert first.write("\n".join(f"air,room={n} celsius=21 1" for n in range(60)), db="home").status == 204
    number = next(row["data_id"] for row in first.status()["nodes"] if row["tcp_addr"] == third.address)

    page.open(first.url("/") + "#cluster")
    page.wait_text("All 3 nodes are up and every shard is fully replicated.")
    page.wait_text("zone cellar")
    page.click_text("home · all_time", ".fold .name")
    page.wait_text("shards 1, 2, 3")

    third.kill()
    page.wait_text(f"{third.address} is unreachable")
    page.wait_text("unless it is restarting, start it or check the network")
    page.wait_text("2 of 3 shards are under-replicated.")
    assert "Replace …" not in page.text(), "the node may only be restarting"
    assert page.js("document.querySelectorAll('.shards .copy.down[data-key]').length") == 2, (
        "one for the retention policy and one for its shard group"
    )
    assert "shards 1, 2, 3" in page.text(), "expanded rows stay expanded"

    third.start()
    page.wait_text("All 3 nodes are up and every shard is fully replicated.")
    page.until("!document.querySelector('.shards .copy.down[data-key]')", "no replica is missing")

    for field, value in (("op", "drain"), ("node", str(number))):
        page.choose(f"#order-{field}", value)
    page.press_button("Preview")
    page.wait_text("2 replicas would move")
    page.press_button("Apply")
    page.wait_text(f"Drain a node: node {number} ({third.address})")
    page.until("document.querySelector('.run').innerText.includes('Done.')", "the drain is done")
    assert all(str(number) not in row[-1].split(",") for row in first.rows("SHOW SHARDS"))
    page.wait_text("receives no new shards")

    page.choose("#order-op", "pause")
    page.choose("#order-time", "4h")
    page.press_button("Preview")
    page.press_button("Apply")
    page.wait_text("paused for another 3 h 5")
    third.kill()
    page.wait_text("2 of 3 nodes are up, 1 paused.")
    page.until("document.querySelector('.nodes .state.paused') !== null", "the node is shown as paused")
    page.until("document.querySelector('.cluster .state.down') === null", "nothing is shown as a fault")
    third.start()

    first.stop()
    page.wait_text("This node is unreachable.")
    first.start()
    page.until("!document.body.innerText.includes('This node is unreachable.')", "the page reconnects")
    page.wait_text("All 3 nodes are up and every shard is fully replicated.")


def test_a_repair_error_disappears_with_the_next_refresh(cluster: Cluster, page: Page) -> None:
    page.open(cluster.add().start().url("/") + "#cluster")
    texts = page.js(
        """(async () => {
          const {Watch} = await import('./page/cluster/watch.js');
          const {upkeep} = await import('./page/cluster/upkeep.js');
          const watch = new Watch(new AbortController().signal);
          const text = () => upkeep(watch).find((part) => part.dataset.key === 'Repair').textContent;
          await watch.ask();
          watch.repairs = [{kind: 'repair', state: 'failed', rows: 1, error: 'db2 is down'}];
          const before = text();
          await watch.ask();
          return [before, text()];
        })()"""
    )
    assert "db2 is down" in texts[0] and "Nothing to repair" in texts[1]


def test_balancing_is_turned_off_and_a_drain_lowers_the_replication_factor(cluster: Cluster, page: Page) -> None:
    first, _ = cluster.grow(2)
    first.query("CREATE DATABASE home")
    assert first.write("air celsius=21 1", db="home").status == 204
    page.open(first.url("/") + "#cluster")
    page.wait_text("All 2 nodes are up")
    page.choose("#order-op", "balancing-off")
    page.press_button("Preview")
    page.press_button("Apply")
    page.wait_text("Off: to turn it on")

    page.choose("#order-op", "drain")
    page.choose("#order-node", str(first.status()["nodes"][1]["data_id"]))
    page.press_button("Preview")
    page.wait_text("The replication factor of home · autogen would fall from 2 to 1.")
    page.press_button("Apply")
    page.wait_text("Drain a node: node")
    page.until("document.querySelector('.run').innerText.includes('Done.')", "the drain is done")
    assert first.rows("SHOW RETENTION POLICIES ON home")[0][3] == 1


def test_only_administrators_see_the_cluster(cluster: Cluster, page: Page) -> None:
    node = cluster.add(settings={"http": ["auth-enabled = true"]}).start()
    node.query("CREATE USER root WITH PASSWORD 'r' WITH ALL PRIVILEGES")
    node.query("CREATE USER guest WITH PASSWORD 'g'", u="root", p="r")
    page.open(node.url("/") + "#cluster")
    page.click("input[name=user]")
    page.write("guest")
    page.click("input[name=password]")
    page.write("g")
    page.press("Enter")
    page.wait_text("Only administrators can view the cluster status. Log out guest and")


def test_processes_of_one_host_need_only_one_replica(cluster: Cluster, page: Page) -> None:
    service = cluster.add(processes=2).start()
    service.query("CREATE DATABASE home WITH REPLICATION 2")
    assert service.write("air celsius=21 1", db="home").status == 204
    page.open(service.url("/") + "#cluster")
    page.wait_text("process 2 of node 2")
    page.wait_text("home · autogen")
    assert "under-replicated" not in page.text()
