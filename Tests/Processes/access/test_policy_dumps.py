"""A dump has no policies, so it must not open the rows that they hide."""

import subprocess

from testbed.postgres_client import address
from testbed.real_postgres import PROGRAMS
from testbed.support import PATIENCE_SECONDS


def test_a_dump_has_no_grant_without_its_row_security(bare):
    bare.start().sql("""CREATE TABLE orders (id int PRIMARY KEY, tenant text); CREATE VIEW plain AS TABLE orders; CREATE MATERIALIZED VIEW kept AS TABLE orders;
                        CREATE VIEW unguarded AS SELECT id FROM orders; CREATE ROLE tenants; GRANT SELECT ON orders, plain, kept, unguarded TO tenants""")
    for name in ("orders", "plain", "kept"):
        bare.sql(f"CREATE POLICY own ON {name} USING (tenant = current_user); ALTER TABLE {name} ENABLE ROW LEVEL SECURITY")
    dump = subprocess.run([PROGRAMS / "pg_dump", "--no-owner", address(bare)], capture_output=True, text=True, timeout=PATIENCE_SECONDS, check=True)
    assert [line for line in dump.stdout.splitlines() if line.startswith("GRANT") or "ENABLE ROW LEVEL SECURITY" in line] == [
        "ALTER TABLE public.orders ENABLE ROW LEVEL SECURITY;", "GRANT SELECT ON TABLE public.orders TO tenants;", "GRANT SELECT ON TABLE public.unguarded TO tenants;"]
    assert "the grants on plain, the grants on kept" in dump.stderr
