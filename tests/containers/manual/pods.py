"""Clusters of the real image, with the environment, arguments, volumes and probes that the chart renders."""

from __future__ import annotations

import itertools
import json
import sys
import time

import pytest

from tests.containers.clients import Client, Writer
from tests.containers.release import Release
from tests.containers.runtime import GATEWAY, Engine
from tests.helpers import buckets
from tests.live.daemons import wait_until

pytestmark = pytest.mark.timeout(600, func_only=True)


def write(release: Release) -> set[int]:
    with Writer(release.endpoints) as writer:
        writer.wait_for_writes()
    return writer.acknowledged


def assert_stored(release: Release, values: set[int]) -> None:
    release.wait_until_healthy()
    for pod in release.pods.values():
        wait_until(lambda pod=pod: values <= release.client(pod).values(), f"{pod.spec.name} has every write", 60)


def members(release: Release) -> list[dict]:
    return json.loads(release.client(release.pods[0]).request("/cluster/status")[1])["nodes"]


@pytest.mark.parametrize("order", [*map("".join, itertools.permutations("012")), "together"])
def test_cluster_forms_in_any_start_order(engine: Engine, order: str) -> None:
    release = Release(engine)
    release.zones = dict(enumerate("abc"))
    for ordinal in [] if order == "together" else order[:2]:
        pod = release.start(int(ordinal))
        wait_until(lambda pod=pod: release.passes(pod, "startup"), "the startup probe passes", 60)
        assert release.passes(pod, "liveness")
        assert not release.endpoints()
    started_s = time.monotonic()
    for ordinal in {0, 1, 2} - set(release.pods):
        release.start(ordinal)
    release.wait_until_ready()
    print(f"order {order}: ready {time.monotonic() - started_s:.1f} s after the last start")
    assert_stored(release, write(release.start_all()))
    assert sorted(node["zone"] for node in members(release)) == ["a", "b", "c"]
    for pod in release.pods.values():
        assert Client(pod.ip).request("/query?q=SHOW+DATABASES")[0] == 401
        assert Client(pod.ip).request("/metrics")[0] == 200


@pytest.mark.parametrize("dns_delay_s", [0, 15])
def test_rolling_restart_under_writes(engine: Engine, dns_delay_s: int) -> None:
    """Each pod returns at a new address. With a delay, DNS returns the old address at first, as a cache would."""
    release = Release(engine).start_all()
    with Writer(release.endpoints) as writer:
        writer.wait_for_writes()
        for ordinal in (2, 1, 0):
            old = release.delete(ordinal)
            engine.publish(old.spec.name, old.ip)
            new = release.start(ordinal, publish=False)
            time.sleep(dns_delay_s)
            engine.publish(new.spec.name, new.ip)
            release.wait_until_ready()
        writer.wait_for_writes()
    print(f"at least {writer.fewest_targets} pods were ready")
    assert writer.fewest_targets >= 1
    assert_stored(release, writer.acknowledged)


@pytest.mark.parametrize("ordinals", [(0,), (1, 2), (0, 1, 2)], ids=["new", "swapped", "rotated"])
def test_crashed_pods_return_at_other_addresses(engine: Engine, ordinals: tuple[int, ...]) -> None:
    release = Release(engine).start_all()
    with Writer(release.endpoints) as writer:
        writer.wait_for_writes()
        numbers = [release.crash(ordinal).number for ordinal in ordinals]
        started_s = time.monotonic()
        for index, ordinal in enumerate(ordinals):
            release.start(ordinal, numbers[index - 1] if len(ordinals) > 1 else 0)
        release.wait_until_ready()
        for client in release.endpoints():
            request = ("/write?db=metrics&consistency=all", "probe value=1")
            wait_until(lambda c=client, r=request: c.request(*r)[0] == 204, "a write reaches all replicas", 90)
        print(f"pods {ordinals}: all replicas accept writes after {time.monotonic() - started_s:.1f} s")
        writer.wait_for_writes()
    assert_stored(release, writer.acknowledged)


def test_lost_volume_is_replaced_only_after_opting_in(engine: Engine) -> None:
    release = Release(engine).start_all()
    values = write(release)
    release.crash(0)
    del release.claims["data-dsdb-0"]
    rejected = release.start(0)
    assert rejected.process.wait(90) == 12, rejected.log
    print(rejected.log.splitlines()[-1])

    release.upgrade("replaceLostNode=true")
    started_s = time.monotonic()
    pod = release.start(0)
    release.wait_until_ready()
    assert_stored(release, values)
    print(f"replaced and healthy after {time.monotonic() - started_s:.1f} s")
    assert len(members(release)) == 3

    release.crash(1)
    release.crash(2)
    wait_until(lambda: not release.endpoints(), "a pod without a majority is not ready", 60)
    assert release.passes(pod, "liveness")
    assert release.client(pod).values() >= values


def test_two_lost_volumes_do_not_create_a_second_cluster(engine: Engine) -> None:
    release = Release(engine, "replaceLostNode=true").start_all()
    values, claims = write(release), dict(release.claims)
    for ordinal in range(3):
        release.crash(ordinal)
    del release.claims["data-dsdb-0"], release.claims["data-dsdb-1"]
    for pod in [release.start(0), release.start(1)]:
        wait_until(lambda pod=pod: "dsdb-2" in Client(pod.ip).request("/ready")[1], "the pod waits for dsdb-2", 60)
    time.sleep(10)  # several times as long as a bootstrap takes
    assert not release.endpoints()
    survivor = release.start(2)
    wait_until(lambda: release.passes(survivor, "startup"), "a pod starts without a majority", 60)
    time.sleep(10)
    assert not any(release.passes(release.pods[ordinal], "readiness") for ordinal in (0, 1))
    assert all(release.passes(pod, "liveness") for pod in release.pods.values())

    release.crash(0)
    release.crash(1)
    release.claims = claims
    assert_stored(release.start_all(), values)


def test_lost_majority_is_recovered_in_maintenance_mode(engine: Engine) -> None:
    release = Release(engine, "replaceLostNode=true").start_all()
    values = write(release)
    for ordinal in (0, 2):
        release.crash(ordinal)
        del release.claims[f"data-dsdb-{ordinal}"]
    for ordinal in (0, 2):
        release.start(ordinal)
    release.upgrade("maintenance=true")
    release.delete(1)
    pod = release.start(1)
    wait_until(lambda: pod.execute("dsdbd", "version").returncode == 0, "the pod is running", 60)
    done = pod.execute("dsdbd", "recover", "-yes")
    assert done.returncode == 0, done.stdout + done.stderr
    release.upgrade()
    release.crash(1)
    assert_stored(release.start_all(), values)
    assert len(members(release)) == 3


def test_scaling_up_and_down(engine: Engine) -> None:
    release = Release(engine, "replicas=1", "replaceLostNode=true")
    release.zones = dict.fromkeys(range(4), "only-zone")
    values = write(release.start_all())
    release.upgrade("replicas=4")
    release.start_all()
    for arguments in (["rebalance"], ["remove", "dsdb-3"]):
        done = release.pods[0].execute("dsdb", "node", *arguments)
        assert done.returncode == 0, done.stdout + done.stderr
    assert release.pods[3].process.wait(60) == 13
    assert release.start(3).process.wait(60) == 13, "the volume of a removed node must not rejoin"
    print(release.pods.pop(3).log.splitlines()[-1])
    assert_stored(release, values)
    assert len(members(release)) == 3

    del release.claims["data-dsdb-3"]
    assert_stored(release.start_all(), values)
    assert len(members(release)) == 4


@pytest.mark.parametrize(
    ("destination", "setting"), [("/backup", "existingClaim=backups"), ("s3://backups/dsdb", "credentialsSecret=s3")]
)
def test_scheduled_backup_can_be_restored(engine: Engine, destination: str, setting: str) -> None:
    release = Release(engine, "replicas=1")
    values = write(release.start_all())
    if destination.startswith("s3:"):
        engine.spawn(sys.executable, "-m", "moto.server", "-H", GATEWAY, "-p", "9000")
        bucket_client = Client(GATEWAY, port=9000)
        wait_until(lambda: bucket_client.request("/backups", method="PUT")[0] == 200, "the bucket exists", 60)
        release.secrets["s3"] = buckets.ENVIRONMENT | {"AWS_ENDPOINT_URL": f"http://{GATEWAY}:9000"}
    release.upgrade(f"backup.destination={destination}", f"backup.{setting}")
    release.delete(0)
    pod = release.start_all().pods[0]
    wait_until(lambda: "backup complete" in pod.log, "the scheduled backup is complete", 120)
    done = pod.execute("dsdb", "restore", "-database", "metrics", "-newdb", "restored", destination)
    assert done.returncode == 0, done.stderr
    assert release.client(pod).values("restored") >= values


@pytest.mark.parametrize("key", ["cluster-secret", "admin-password"])
def test_secret_without_a_key_is_reported(engine: Engine, key: str) -> None:
    release = Release(engine)
    del release.secrets["dsdb"][key]
    pod = release.start(0)
    assert pod.process.wait(60) in (2, 15)
    print(pod.log)
    assert f"/etc/dsdb-secret/{key}" in pod.log.splitlines()[-1]
