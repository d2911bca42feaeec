"""A dbt run is one release."""

import os
import time
from pathlib import Path
from typing import Any

import psycopg
import pytest
from dbt.tests.util import rm_file, run_dbt, write_config_file, write_file
from dbt_common.exceptions import DbtConfigError

TOTALS = "{{ config(materialized='table') }} select region, sum(amount) as total from {{ ref('paid') }} group by 1 -- the end"
SHOP = {
    "orders.sql": "{{ config(materialized='source') }} (id int primary key, region text, amount int)",
    "paid.sql": "select * from {{ ref('orders') }} where amount > 0",
    "totals.sql": TOTALS,
    "top.sql": "{{ config(materialized='table') }} select max(total) as most from {{ ref('totals') }}",
    "counted.sql": "{{ config(materialized='materialized_view', indexes=[{'columns': ['n']}], options={'memory': '64MB'}) }} "
                   "select count(*) as n from {{ ref('orders') }}",
    "schema.yml": "models: [{name: totals, columns: [{name: region, data_tests: [not_null]}]}]",
}


def dbt(*words: str, passes: bool = True) -> dict[str, str]:
    return {result.node.name: result.message if result.status == "success" else str(result.status) for result in run_dbt(list(words), passes)}


def edit(**models: str) -> None:
    for name, text in models.items():
        write_file(text, "models", f"{name}.sql")


class Shop:
    @pytest.fixture(scope="class")
    def models(self) -> dict[str, str]:
        return SHOP

    @pytest.fixture(scope="class")
    def tests(self) -> dict[str, str]:
        return {"small.sql": "select top.most from {{ ref('top') }} where {{ ref('top') }}.most > 1000"}

    @pytest.fixture
    def rows(self, project: Any) -> Any:
        assert set(dbt("run").values()) == {"added"}
        project.run_sql("insert into {schema}.orders values (1, 'north', 5), (2, 'north', 7), (3, null, 0)")
        yield lambda sql: project.run_sql(sql, fetch="all")
        assert not project.run_sql("select * from dataprism.releases where state in ('staged', 'blocked')", fetch="all")


class TestSwitch(Shop):
    def test_only_changes_are_built_and_they_switch_together(self, rows: Any) -> None:
        assert rows("table {schema}.top") == [(12,)]
        assert set(dbt("run").values()) == {"unchanged"}
        edit(totals=TOTALS.replace("sum(", "2 * sum("))
        assert dbt("run") == {"orders": "unchanged", "paid": "unchanged", "counted": "unchanged", "totals": "changed", "top": "follows"}
        assert rows("select total, most from {schema}.totals, {schema}.top") == [(24, 24)]
        with psycopg.connect(host="127.0.0.1", port=os.environ["DBT_TEST_PORT"], user="dataprism", autocommit=True) as db:
            db.execute("ROLLBACK RELEASE")
        assert rows("select total, most from {schema}.totals, {schema}.top") == [(12, 12)]
        rm_file("models", "counted.sql")
        assert dbt("run", "-s", "totals") == {"totals": "changed"}
        assert rows("select most, n from {schema}.top, {schema}.counted") == [(24, 3)]
        dbt("run")
        assert rows("select to_regclass('{schema}.counted')") == [(None,)]


class TestGate(Shop):
    def test_nothing_switches_after_a_failure(self, rows: Any) -> None:
        edit(paid="select * from {{ ref('orders') }}", counted="select 0 as n")
        for command in ("run", "build"):
            results = dbt(command, passes=False)
            assert (results["not_null_totals_region"], results["counted"]) == ("fail", "skipped")
        edit(paid=SHOP["paid.sql"], totals=TOTALS.replace("sum(", "100 * sum("))
        assert dbt("run", "-s", "totals", passes=False) == {"totals": "skipped", "small": "fail"}
        edit(totals=TOTALS.replace("sum(", "2 * sum(").replace("'table'", "'table', gate='UNCHANGED'"))
        assert "error" in dbt("run", passes=False).values()
        edit(totals=TOTALS.replace("amount", "amont"))
        assert dbt("run", passes=False)["totals"] == "error"
        assert rows("select region, total, n from {schema}.totals, {schema}.counted") == [("north", 12, 3)]
        edit(totals=TOTALS)
        assert dbt("retry")["counted"] == "changed"


class TestBuild(Shop):
    def test_macros_and_tests_see_the_new_columns(self, rows: Any) -> None:
        edit(totals=TOTALS.replace("as total", "+ 1 as earned"), counted=SHOP["counted.sql"].replace("{'columns': ['n']}", ""),
             top="select max({{ adapter.get_columns_in_relation(ref('totals')) | map(attribute='name') | list | last }}) as most from {{ ref('totals') }}")
        assert len(rows("select * from pg_indexes where schemaname = '{schema}' and tablename = 'counted'")) == 1
        assert dbt("build")["small"] == "pass"
        assert rows("select earned, most from {schema}.totals, {schema}.top") == [(13, 13)]
        assert not rows("select * from pg_indexes where schemaname = '{schema}' and tablename = 'counted'")


class TestOtherKinds(Shop):
    def test_a_sink_writes_and_an_incremental_model_stays(self, rows: Any, tmp_path: Path, project: Any, dbt_profile_data: dict) -> None:
        dbt_profile_data["test"]["outputs"]["default"]["accept"] = f"sink:{project.test_schema}.out"
        write_config_file(dbt_profile_data, project.profiles_dir, "profiles.yml")
        edit(out="{{ config(materialized='sink', options={'connector': 'file', 'path': '" + str(tmp_path) + "'}) }} from {{ ref('totals') }}",
             counted="{{ config(materialized='incremental') }} select total from {{ ref('totals') }}")
        assert [dbt("run")["out"] for _ in range(2)] == ["added", "unchanged"]
        assert rows("table {schema}.counted") == [(12,), (12,)]
        deadline = time.monotonic() + 120
        while not any("north" in file.read_text() for file in tmp_path.rglob("[!._]*") if file.is_file()):
            assert time.monotonic() < deadline, "the sink has written nothing"
            time.sleep(0.1)


class TestProfile(Shop):
    def test_a_search_path_is_refused(self, project: Any, dbt_profile_data: dict) -> None:
        dbt_profile_data["test"]["outputs"]["default"]["search_path"] = "raw"
        write_config_file(dbt_profile_data, project.profiles_dir, "profiles.yml")
        with pytest.raises(DbtConfigError, match="search_path"):
            dbt("run")
