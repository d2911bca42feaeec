"""A change of rights holds for sinks also while a node of the last release runs them."""

import os

import pytest
from users import User

from testbed.node import ROOT, binary
from testbed.stand_ins import Server
from testbed.support import succeed, until


@pytest.mark.seconds(600)
def test_a_revoke_pauses_the_sinks_of_nodes_that_are_not_upgraded(cluster, monkeypatch):
    """It first builds the last release, unless `Tests/Compatibility/upgrade --build` has done that."""
    released = succeed(os.path.join(ROOT, "Tests/Compatibility/upgrade"), "--build").splitlines()[-1]
    current = binary()
    monkeypatch.setenv("DATAPRISM", released)
    [old] = cluster.start(1)
    until("the table", lambda: old.sql("CREATE TABLE IF NOT EXISTS t (id int PRIMARY KEY, note text)"))
    monkeypatch.setenv("DATAPRISM", current)
    [new] = cluster.start(1)
    old.sql("CREATE USER ada IN ROLE deployer")
    keeper = User.keeper(old)
    keeper.sql("CREATE USER boss IN ROLE admin; GRANT SELECT ON t TO ada; GRANT USAGE ON ADDRESSES TO ada")
    boss, ada = keeper.token("FOR boss", node=new), keeper.token("FOR ada")
    with Server(lambda _: (200, "")) as server:
        def posted(name):
            return b"".join(request.body for request in server.requests if request.path == f"/{name}").decode()

        for user, name in ((ada, "hers"), (keeper, "witness")):
            user.sql(f"CREATE SINK {name} FROM t WITH (connector = 'http', url = '{server.url}/{name}', interval = '10 milliseconds')")
        keeper.sql("INSERT INTO t VALUES (1, 'before')")
        until("the first row", lambda: "before" in posted("hers"))
        until("the revoke", lambda: boss.sql("REVOKE SELECT ON t FROM ada"))
        until("the pause", lambda: keeper.sql("SELECT state FROM dataprism.sinks WHERE name = 'hers'") == [{"state": "paused"}])
        keeper.sql("INSERT INTO t VALUES (2, 'after')")
        until("the second row", lambda: "after" in posted("witness"))
        assert "after" not in posted("hers")
