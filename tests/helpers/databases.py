"""Creates and drops databases in a running cluster, and finds the owners of their shards."""

from tests.live.daemons import Daemon, wait_until


def create(nodes: list[Daemon], name: str, policy: str) -> None:
    assert nodes[0].query(f"CREATE DATABASE {name} WITH {policy}") == {"results": [{"statement_id": 0}]}
    wait_until(lambda: all([name] in node.rows("SHOW DATABASES") for node in nodes), "the database is known everywhere")


def data_id(node: Daemon) -> str:
    return next(str(row[0]) for row in node.servers()["data_nodes"] if row[2] == node.address)


def owned(node: Daemon, database: str) -> dict[str, set[str]]:
    """Map each shard ID to the IDs of its owners."""
    return {str(row[0]): set(row[7].split(",")) for row in node.rows("SHOW SHARDS") if row[1] == database}


def drop_databases(node: Daemon) -> None:
    """Drop all databases, so that a shared cluster does not keep flushing and comparing the shards of earlier tests."""
    for (name,) in node.rows("SHOW DATABASES"):
        node.rows(f'DROP DATABASE "{name}" NOW')
