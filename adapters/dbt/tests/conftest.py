"""These tests need an empty node, whose port for PostgreSQL's clients is $DBT_TEST_PORT. Tests/Processes/clients/test_dbt.py starts one."""

import gc
import os

import pytest
from dbt_common.behavior_flags import BehaviorFlagRendered

pytest_plugins = ["dbt.tests.fixtures.project"]
os.environ |= {"DO_NOT_TRACK": "1", "DBT_SEND_ANONYMOUS_USAGE_STATS": "false"}
# dbt makes many objects that live long.
gc.set_threshold(100_000)
# Each run of dbt adds to a global list of flags, and walks the stack for every entry. That soon takes most of a test's time.
BehaviorFlagRendered._default_source = staticmethod(lambda: "dbt.adapters.base.impl")


@pytest.fixture(scope="class")
def dbt_profile_target(node_target: dict) -> dict:
    return node_target


@pytest.fixture(scope="class")
def node_target() -> dict:
    return {"type": "dataprism", "host": "127.0.0.1", "port": int(os.environ["DBT_TEST_PORT"]), "user": "dataprism", "pass": "",
            "dbname": "dataprism", "threads": 4}
