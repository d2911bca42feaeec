"""A place that has the records of a log in Kafka keeps getting them."""

from test_kafka_log import SHOP, push, recount, site  # noqa: F401


def test_keep_leaves_a_backup_with_records(site, folder):  # noqa: F811
    node = site.start("a")
    node.sql(SHOP.format(""))
    for number, flags in enumerate([["--no-records"], [], ["--no-records", "--keep", 1]]):
        push(node, [number])
        node.command("snapshot", "create")
        node.command("backup", "create", folder / "backups", *flags, "--data", node.data, *site.flags("a"))
        assert any(folder.glob("backups/records/*")) == (number > 0)
    node.kill()
    node.command("backup", "restore", folder / "backups", "--data", folder / "none", *site.flags("b"))
    assert recount(site.start("b")) == 3
