"""The command as `make install` and the package have it. Tests/Package/run tries the package itself."""

import pytest
from support import succeed


@pytest.mark.built
@pytest.mark.seconds(30)
def test_installed_command_needs_no_swift(folder):
    succeed("packaging/link", folder / "linked")
    succeed("packaging/stage", folder / "linked", folder / "prefix")
    command = folder / "prefix/bin/dataprism"
    assert "swift" not in succeed("ldd", command)

    (folder / "orders.csv").write_text("customer,amount\nZoë,12.50\nZoë,1.00\n")
    (folder / "job.sql").write_text(f"""
        CREATE TABLE orders (customer text, amount numeric)
          WITH (connector = 'file', path = '{folder}/orders.csv', format = 'csv');
        CREATE MATERIALIZED VIEW revenue AS SELECT customer, sum(amount) AS total FROM orders GROUP BY customer""")
    assert "13.50" in succeed(command, "run", folder / "job.sql", "--data", folder / "data")
