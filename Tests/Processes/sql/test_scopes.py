"""Random nesting gives PostgreSQL's rows, once and as a view. `SEEDS=FIRST-END` chooses the queries of the long test."""

import random
from collections import Counter

import pytest
from mirror import Mirror, answer
from nested_queries import TABLES, changes, nested_query

from testbed.support import seeds

# Not supported, and too complex.
REFUSALS = ("0A000", "54001")


@pytest.mark.parametrize("seeds", [pytest.param(seeds(100), marks=pytest.mark.seconds(20), id="few")])
def test_nested_queries(bare, postgres, seeds):
    both = Mirror(bare.start(), postgres)
    both.run(TABLES)
    faults, tally = [], Counter()

    def compare(seed, text, expected):
        found = answer(both.ours, text)
        message = both.ours.pgconn.get_error_message()
        assert bare.process.poll() is None and "closed the connection" not in message, (seed, text, faults)
        if found in REFUSALS:
            tally[message.splitlines()[0]] += 1
        elif found != expected:
            faults.append(f"seed {seed}: {text[:12]}: {nested_query(seed)}\n  {found} {message}\n  {expected}")
            print(faults[-1])
        return found == expected

    for first in seeds[::10]:
        dice, views = random.Random(first), {}
        both.run("TRUNCATE p, q, r;" + ";".join(changes(dice) for _ in range(4)))
        for seed in range(first, first + 10):
            query = nested_query(seed)
            # A few queries join so often that PostgreSQL would take hours.
            expected = answer(both.theirs, f"SET LOCAL statement_timeout = '1s'; {query}")
            if not isinstance(expected, Counter):
                tally["PostgreSQL refuses"] += 1
            elif compare(seed, query, expected) and compare(seed, f"CREATE MATERIALIZED VIEW v{seed} AS {query}", "CREATE MATERIALIZED VIEW"):
                views[seed] = query
        both.run(changes(dice))
        for seed, query in views.items():
            tally["equal"] += compare(seed, f"TABLE v{seed}", answer(both.theirs, query))
            both.ours.execute(f"DROP MATERIALIZED VIEW v{seed}")
    print(tally)
    assert not faults
    assert tally["equal"] > 0.8 * tally.total(), tally
