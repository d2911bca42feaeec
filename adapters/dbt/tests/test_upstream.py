"""All of dbt-tests-adapter. left_out.toml says what does not apply, and why."""

import importlib
import inspect
import os
import re
import tomllib
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import dbt.tests.adapter
import psycopg
import pytest
from dbt.tests.adapter.incremental import test_incremental_microbatch as microbatch
from dbt.tests.adapter.simple_snapshot import test_snapshot as snapshot
from dbt.tests.adapter.utils import fixture_date_spine as spine

LEFT_OUT = {name: group["reason"] for group in tomllib.loads(Path(__file__).with_name("left_out.toml").read_text())["group"] for name in group["tests"]}


@pytest.fixture(scope="class")
def dbt_profile_target(dbt_profile_target: dict) -> dict:
    """They build models whose tests fail, and expect that only of `dbt test`."""
    return dbt_profile_target | {"gate": False}


@pytest.fixture(scope="class")
def unique_schema(prefix: str) -> str:
    """PostgreSQL cuts long names, but Dataprism refuses them."""
    return prefix


@pytest.fixture(scope="module", autouse=True)
def grantees() -> None:
    with psycopg.connect(host="127.0.0.1", port=os.environ["DBT_TEST_PORT"], user="dataprism", autocommit=True) as db:
        for number in (1, 2, 3):
            role = os.environ[f"DBT_TEST_USER_{number}"] = f"reader_{os.getpid()}_{number}"
            db.execute(f"CREATE ROLE {role}")


def query_relation_type(project: Any, relation: Any) -> str:
    kind, = project.run_sql(f"select relkind from pg_class where oid = '{relation}'::regclass", fetch="one")
    return {"r": "table", "v": "view", "m": "materialized_view"}[kind]


def check_hooks(self: Any, state: str, project: Any, host: str, count: int = 1) -> None:
    """Theirs expects the names of their own database and user."""
    rows = self.get_ctx_vars(state, count, project) if "Run" not in type(self).__name__ else [self.get_ctx_vars(state, project)]
    assert [(row["test_state"], row["target_host"], row["target_schema"]) for row in rows] == [(state, host, project.test_schema)] * count


def use_their_folder(self: Any, project: Any) -> None:
    project.test_dir = Path(dbt.tests.adapter.__path__[0], "simple_seed")


def fixed(value: object) -> object:
    return pytest.fixture(scope="class")(lambda self: value)


def writable(model: str) -> str:
    """For a model whose rows a suite changes."""
    return re.sub("materialized=.table.", "materialized='incremental', full_refresh=true", model)


# What the suites ask an adapter to supply.
SUPPLIED = {
    "MaterializedViewBasic": {"query_relation_type": staticmethod(query_relation_type)},
    # Its own target is another server.
    "TestSimpleCopyUppercase": {"dbt_profile_target": pytest.fixture(scope="class")(lambda self, node_target: node_target)},
    "TestSimpleSeedWithBOM": {"beside_its_seed": pytest.fixture(scope="class", autouse=True)(use_their_folder)},
    "TestDateSpine": {"models": pytest.fixture(scope="class")(lambda self: {
        "test_date_spine.yml": spine.models__test_date_spine_yml,
        "test_date_spine.sql": spine.models__test_date_spine_sql.replace("'postgres'", "'dataprism'")})},
    "hooks": {"check_hooks": check_hooks},
    "BaseMicrobatch": {"input_model_sql": fixed(writable(microbatch._input_model_sql))},
    "test_snapshot": {"models": fixed({"fact.sql": writable(snapshot.MODEL_FACT_SQL)})},
    "TestInvalidGrants": {"privilege_does_not_exist_error": lambda self: "fake_privilege"},
}


def suites() -> Iterator[type]:
    """Its own tests, and the base classes for which it has none."""
    root = Path(dbt.tests.adapter.__path__[0])
    names = [".".join(path.relative_to(root).with_suffix("").parts) for path in sorted(root.rglob("[a-z]*.py"))]
    for module in [importlib.import_module(f"dbt.tests.adapter.{name}") for name in names]:
        for name, suite in inspect.getmembers(module, inspect.isclass):
            if suite.__module__ == module.__name__ and (name.startswith("Test") or not suite.__subclasses__()):
                yield suite


def adopt(suite: type) -> None:
    folder = suite.__module__.split(".")[3]
    members = {"__module__": __name__}
    for key in [suite.__name__, *suite.__module__.split(".")]:
        members |= SUPPLIED.get(key, {})
    for test in (name for name in dir(suite) if name.startswith("test") and inspect.isfunction(getattr(suite, name))):
        keys = [f"{suite.__name__}.{test}", suite.__name__, *suite.__module__.split(".")]
        if reason := next((LEFT_OUT[key] for key in keys if key in LEFT_OUT), None):
            members[test] = pytest.mark.skip(reason=f"{suite.__name__}.{test}: {reason}")(lambda self: None)
    # Their files lie beside them.
    members["test_data_dir"] = pytest.fixture(scope="class")(lambda self: str(Path(inspect.getfile(suite)).with_name("data")))
    name = f"Test_{folder}_{suite.__name__}"
    globals()[name] = type(name, (suite,), members)


for found in list(suites()):
    adopt(found)
