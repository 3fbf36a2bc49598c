"""The ``processes`` setting, and the configurations that are derived from it."""

from pathlib import Path

import pytest

from dsdbd.config import Config, Flags, HostProcess, load_config, render_config
from dsdbd.config.processes import automatic_count, process_config, process_count
from dsdbd.errors import ConfigError
from dsdbd.sql.execution.worker_setup import hidden_paths
from dsdbd.startup.command_line import parse, run_config

HOME = {"HOME": "/nonexistent"}


def configured(**variables: str) -> Config:
    return load_config(None, HOME | {f"DSDB_{name.upper()}": value for name, value in variables.items()})


@pytest.mark.parametrize("value", ["0", "-1", "65", "1.5", "all"])
def test_invalid_numbers(value: str) -> None:
    with pytest.raises(ConfigError, match="DSDB_PROCESSES"):
        configured(processes=value)


def test_the_check_names_the_number_that_fits() -> None:
    environ = HOME | {"DSDB_DATA_MAX_MEMORY": "600m"}
    with pytest.raises(ConfigError, match=r"processes = 4: the memory budget of 600 MiB .* at most 3"):
        run_config(parse(["config"]), environ | {"DSDB_PROCESSES": "4"})
    assert "processes = 3" in run_config(parse(["config"]), environ | {"DSDB_PROCESSES": "3"})[0]


@pytest.mark.parametrize(
    ("cpus", "mib", "present", "expected"),
    [(8, 65536, 1, 8), (2.5, 65536, 8, 2), (0.5, 200, 1, 1), (8, 4090, 1, 3), (8, 4090, 4, 4), (8, 1024, 8, 2)],
)
def test_automatic_count(cpus: float, mib: int, present: int, expected: int) -> None:
    assert automatic_count(cpus, mib << 20, present) == expected


def test_a_port_collision_is_an_error_except_for_auto() -> None:
    with pytest.raises(ConfigError, match=r"process 2 needs port 8102 .* pgsql-bind-address .* process-base-port"):
        process_count(configured(processes="2", sql_pgsql_bind_address=":8102"))
    automatic = configured(processes="Auto", sql_pgsql_bind_address=":8102")
    assert process_count(automatic) == 1
    assert 'processes = "auto"' in render_config(automatic)


def test_a_process_gets_its_share() -> None:
    service = configured(data_max_memory="800m", data_read_cache_size="100m", advertise_address="outside:18088")
    third = process_config(service, HostProcess(3, 4))
    assert (third.data.max_memory_bytes, third.data.read_cache_size_bytes) == (200 << 20, 25 << 20)
    assert (third.bind_address, third.advertise_address) == (":8103", "outside:18103")
    assert third.data.wal_dir == service.data.wal_dir / ".processes/3/wal"
    assert third.http == service.http
    assert {service.meta.dir, service.data.dir} <= set(hidden_paths(third))


def test_limits_do_not_multiply() -> None:
    service = configured(cluster_max_concurrent_queries="10", sql_max_concurrent_queries="8")
    own = process_config(service, HostProcess(1, 4))
    assert (own.cluster.max_concurrent_queries, own.sql.max_concurrent_queries) == (3, 2)
    assert own.hinted_handoff.max_size_bytes * 4 == service.hinted_handoff.max_size_bytes
    assert own.sql.max_temp_size_bytes * 4 == service.sql.max_temp_size_bytes
    assert process_config(configured(), HostProcess(1, 4)).cluster.max_concurrent_queries == 0


def test_the_cluster_file_sets_the_number_for_all_hosts_or_one(tmp_path: Path) -> None:
    path = tmp_path / "cluster.toml"
    path.write_text('processes = 2\n[machines.a]\n[machines.b]\nprocesses = 3\n[machines.c]\nroles = ["meta"]\n')
    configs = [load_config(None, HOME, Flags(hostname=name, cluster=str(path))) for name in "abc"]
    assert [process_count(one) for one in configs] == [2, 3, 1]
