"""A repeated statement takes its database and retention policy from each request, not from an earlier one."""


def test_the_retention_policy_of_a_request_applies_only_to_its_database(cluster):
    node = cluster.add().start()
    for database in ("d", "e"):
        node.rows(f"CREATE DATABASE {database}; CREATE RETENTION POLICY p ON {database} DURATION INF REPLICATION 1")
        for policy in ("autogen", "p"):
            assert node.write(f'm v="{database}.{policy}" 1', db=database, rp=policy).status == 204
    for source, database, policy, expected in 2 * [
        ("m", "d", "", "d.autogen"),
        ("m", "d", "p", "d.p"),
        ("m", "e", "p", "e.p"),
        ("e..m", "d", "p", "e.autogen"),
        ("autogen.m", "d", "p", "d.autogen"),
    ]:
        assert node.rows(f"SELECT v FROM {source}", db=database, rp=policy, epoch="ns") == [[1, expected]]
    assert node.call(lambda services: len(services.reader.panels._panels)) == 5
