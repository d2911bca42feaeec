"""All of dbt-tests-adapter. left_out.toml says what does not apply, and why."""

import importlib
import inspect
import os
import tomllib
from collections.abc import Iterator
from pathlib import Path

import dbt.tests.adapter
import psycopg
import pytest

LEFT_OUT = {name: group["reason"] for group in tomllib.loads(Path(__file__).with_name("left_out.toml").read_text())["group"] for name in group["tests"]}


@pytest.fixture(scope="class")
def dbt_profile_target(dbt_profile_target: dict) -> dict:
    """They build models whose tests fail, and expect that only of `dbt test`."""
    return dbt_profile_target | {"gate": False}


@pytest.fixture(scope="module", autouse=True)
def grantees() -> None:
    with psycopg.connect(host="127.0.0.1", port=os.environ["DBT_TEST_PORT"], user="dataprism", autocommit=True) as db:
        for number in (1, 2, 3):
            role = os.environ[f"DBT_TEST_USER_{number}"] = f"reader_{os.getpid()}_{number}"
            db.execute(f"CREATE ROLE {role}")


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
    for test in (name for name in dir(suite) if name.startswith("test") and inspect.isfunction(getattr(suite, name))):
        if reason := LEFT_OUT.get(f"{suite.__name__}.{test}") or LEFT_OUT.get(suite.__name__) or LEFT_OUT.get(folder):
            members[test] = pytest.mark.skip(reason=f"{suite.__name__}.{test}: {reason}")(lambda self: None)
    # Their files lie beside them.
    members["test_data_dir"] = pytest.fixture(scope="class")(lambda self: str(Path(inspect.getfile(suite)).with_name("data")))
    name = f"Test_{folder}_{suite.__name__}"
    globals()[name] = type(name, (suite,), members)


for found in list(suites()):
    adopt(found)
