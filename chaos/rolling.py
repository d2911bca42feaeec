#!/usr/bin/env python3
"""All nodes are upgraded one after the other with the pipeline running: SIGTERM drains a node, it leaves and ends with 0, and comes back.

  chaos/rolling.py [--nodes 3] [--seed N] (--mixed | --old BINARY)

Clients push and read all the time; after each restart every node's views must equal SQLite's, in the end every acknowledged event is
there once, and every life that ended has left by itself. With --mixed the nodes change to the next wire version and back,
one by one, the coordinator first and then last: a field and a record kind that the others do not know must change nothing.

With --old the cluster begins with nodes of an earlier release, and each restart brings a node of this one. As long as an earlier node
is there, a statement works on all nodes, or its refusal names such a node. One that needs the newest wire version must be refused.
"""

import argparse
import os
import time

from testbed.cluster import until
from testbed.live import Live
from testbed.node import Refused, binary, free_port
from testbed.restarts import restart

NEXT = ("--next-wire-version",)
# No earlier release can read it.
NEWEST = "CREATE SINK newest FROM {table} WITH (connector = 'kafka', brokers = '127.0.0.1:{port}', topic = 'none', key_columns = 'id')"


def check_placement(live):
    """A source with a connector moves no work, and EXPLAIN ANALYZE hears from all nodes."""
    first, count = live.alive[0], len(live.alive)
    before = first.cluster()["generation"]
    first.sql("CREATE SOURCE made WITH (connector = 'generator', kind = 'bid', storage = 'stored', rate = '2000', "
              "count = '1000');\nCREATE MATERIALIZED VIEW counted AS SELECT count(*) AS n FROM made;")
    until("the connector to have appended all", 60, lambda: live.alive[-1].sql("SELECT n FROM counted")[0]["n"] == 920)
    if first.cluster()["generation"] != before:
        live.fail(f"a new source moved generation {before} to {first.cluster()['generation']}")
    for member in live.alive:
        plan = [row["QUERY PLAN"] for row in member.sql("EXPLAIN ANALYZE SELECT grp FROM totals")]
        if not any(line.startswith(f"Maintaining totals on {count} of {count} nodes") for line in plan):
            live.fail(f"EXPLAIN ANALYZE on {member.name} says {plan}")


def mixed(arguments):
    os.environ["DATAPRISM_TEST_UPGRADE"] = "1"
    with Live("mixed", arguments.nodes, arguments.seed) as live:
        live.push()
        time.sleep(1)
        for leader_first in (True, False):
            for version, flags in (("next", NEXT), ("this", ())):
                lead = live.coordinator()
                order = [m for m in live.members if m is not lead]
                order = [lead] + order if leader_first else order + [lead]
                for member in order:
                    restart(live, member, flags, f"{version} version, the coordinator {'first' if leader_first else 'last'}: ")
        live.finish("all")
        check_placement(live)
        kinds = {entry["kind"] for entry in live.history()}
        if "hint" not in kinds:
            live.fail(f"no record of the next version's kind was written: {sorted(kinds)}")
        hashes = {}
        for member in live.alive:
            status = member.cluster()
            hashes.setdefault(status["controlVersion"], set()).add(status["controlHash"])
        if any(len(found) > 1 for found in hashes.values()):
            live.fail(f"the nodes' folds differ: {hashes}")
        print("mixed: nodes of both wire versions ran together in both orders, every acknowledged event once")


def create(live, member, name, is_newest):
    """Creates a table and a view of it on a node. The reason if that is refused."""
    try:
        member.sql(f"CREATE TABLE {name} (id bigint NOT NULL) WITH (connector = 'http', partitions = 1);\n"
                   f"CREATE MATERIALIZED VIEW {name}_seen AS SELECT count(*) AS n FROM {name};")
        if is_newest:
            member.sql(NEWEST.format(table=name, port=free_port()))
            member.sql("DROP SINK newest")
    except Refused as refusal:
        return refusal.body.decode(errors="replace")
    token = member.append(name, [{"id": 1}, {"id": 2}])["token"]
    for other in live.alive:
        rows = until(f"{name} on {other.name}", 60, lambda: other.sql(f"SELECT n FROM {name}_seen", after=token))
        if rows != [{"n": 2}]:
            live.fail(f"{name}, created on {member.name}, is {rows} on {other.name}")
    return None


def alter(live, member, name):
    """Adds a column to a table with a key. Versions share their state only once no node of an earlier release is left."""
    member.sql(f"CREATE TABLE {name} (id int PRIMARY KEY, n int); INSERT INTO {name} SELECT i, 1 FROM generate_series(1, 100) i;"
               f"CREATE MATERIALIZED VIEW {name}_sum AS SELECT sum(n * 2) AS n FROM {name}")
    member.sql(f"ALTER TABLE {name} ADD size int DEFAULT 3")
    token = member.append(name, [{"id": 1, "n": 2, "size": 4}])["token"]
    query = f"SELECT (SELECT sum(size)::int FROM {name}) AS size, (SELECT n::int FROM {name}_sum) AS n"
    for other in live.alive:
        rows = until(f"the new column on {other.name}", 60, lambda: other.sql(query, after=token))
        if rows != [{"size": 301, "n": 202}]:
            live.fail(f"after ADD COLUMN on {member.name}, {name} gives {rows} on {other.name}")


def upgrade(arguments):
    new, old = binary(), os.path.abspath(arguments.old)
    for is_first in (False, True):
        os.environ["DATAPRISM"] = old
        with Live("upgrade", arguments.nodes, arguments.seed) as live:
            os.environ["DATAPRISM"] = new
            live.push()
            time.sleep(1)
            lead = live.coordinator()
            others = [m for m in live.members if m is not lead]
            earlier = [lead] + others if is_first else others + [lead]
            for number, member in enumerate(list(earlier)):
                restart(live, member, ("--archive", os.path.join(live.folder, "archive")), f"the coordinator {'first' if is_first else 'last'}: ")
                earlier.remove(member)
                alter(live, member, f"altered{number}")
                for asked, is_newest in [(member, True), *((each, False) for each in [member, *earlier[-1:]])]:
                    refusal = create(live, asked, f"t{number}_{asked.name}_{int(is_newest)}", is_newest)
                    if refusal and not any(other.name in refusal for other in earlier):
                        live.fail(f"CREATE on {asked.name} was refused without naming an earlier node: {refusal}")
                    if not refusal and is_newest and earlier:
                        live.fail(f"CREATE on {asked.name} was accepted, although {earlier[0].name} cannot read it")
            comeback(live, live.members[0], old, new)
            live.finish("all")
    print("upgrade: every acknowledged event once while nodes of both releases ran together; each refusal said why")


def comeback(live, member, old, new):
    """The earlier release cannot read what was created since. Its node stops and says why, or is refused, and the others go on."""
    live.alive.remove(member)
    member.stop(60)
    os.environ["DATAPRISM"], flags, member.extra = old, member.extra, []
    live.start(member)
    os.environ["DATAPRISM"], member.extra = new, flags
    until("a refusal of the earlier node", 60, lambda: member.process.poll() and "run the release that wrote them" in member.tail() or any(
        e["kind"] == "join" and e.get("refusal") and e["who"].startswith(member.name + "#") for e in live.history()))
    live.check(f"{member.name} came back with the earlier release and was refused")
    member.stop(60)
    live.start(member)
    live.ready([member])
    live.alive.append(member)


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--nodes", type=int, default=3)
    parser.add_argument("--seed", type=int, default=1)
    way = parser.add_mutually_exclusive_group(required=True)
    way.add_argument("--mixed", action="store_true")
    way.add_argument("--old", metavar="BINARY", help="the dataprism command of an earlier release")
    arguments = parser.parse_args()
    run = mixed if arguments.mixed else upgrade
    print(f"{run.__name__}: seed {arguments.seed}, {arguments.nodes} nodes", flush=True)
    run(arguments)


if __name__ == "__main__":
    main()
