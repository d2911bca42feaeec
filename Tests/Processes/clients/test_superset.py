"""Superset in a real browser. The same clicks must show the same for Dataprism and for PostgreSQL."""

import re
import sqlite3
from contextlib import closing
from pathlib import Path
from urllib.parse import urlsplit

import psycopg
import pytest
import tools
from browser import PATIENCE_MILLISECONDS, chromium
from playwright.sync_api import Page, expect
from superset_site import superset

from testbed.postgres_client import address
from testbed.support import Bare


def choose(page: Page, label: str, choice: str) -> list[str]:
    """Returns what the list has offered."""
    page.get_by_role("combobox", name=re.compile(label, re.IGNORECASE)).last.click(force=True)
    options = page.locator(".ant-select-item-option:visible")
    expect(options.filter(has_text=choice)).to_be_visible()
    offered = options.all_inner_texts()
    options.filter(has_text=choice).click()
    expect(options).to_have_count(0)
    return offered


def add_database(page: Page, name: str, url: str) -> None:
    page.get_by_role("button", name="plus Database").click()
    page.get_by_role("dialog").get_by_text("PostgreSQL").click()
    for field, value in {"host": "127.0.0.1", "port": str(urlsplit(url).port), "database": "dataprism", "username": "dataprism", "database_name": name}.items():
        page.get_by_role("dialog").locator(f"input[name={field}]").fill(value)
        # It takes no click while it checks a field.
        with page.expect_response("**/validate_parameters/"):
            page.get_by_role("dialog").locator(f"input[name={field}]").blur()
    page.get_by_role("button", name="Connect", exact=True).click()
    page.get_by_role("button", name="Finish").click()
    expect(page.get_by_role("dialog")).to_be_hidden()


def browse(page: Page, name: str) -> list[str]:
    choose(page, "Select database", name)
    choose(page, "Select schema", "public")
    tables = choose(page, "Select table", "orders")
    expect(page.get_by_role("row", name="placed TIMESTAMP")).to_be_visible()
    return tables + page.get_by_role("cell").all_inner_texts()


def draw(page: Page) -> list[dict]:
    """The amounts by day and state."""
    for place, choices in [("Drop columns/metrics here or click", {"column": "amount", "aggregate": "SUM"}),
                           ("Drop a column here or click", {"column": "placed"}), ("Drop columns here or click", {"column": "state"})]:
        page.get_by_text(place).first.click()
        page.get_by_role("tab", name="Simple").click()
        for label, choice in choices.items():
            choose(page, label, choice)
        page.get_by_role("button", name="Save", exact=True).click()
        expect(page.get_by_role("tab", name="Simple")).to_have_count(0)
    with page.expect_response(re.compile("/api/v1/chart/data")) as answer:
        page.get_by_role("button", name="Create chart").click()
    expect(page.locator(".chart-container canvas")).to_be_visible()
    return answer.value.json()["result"][0]["data"]


@pytest.mark.seconds(180)
def test_superset(bare: Bare, postgres: str, folder: Path) -> None:
    seen = {}
    with superset(folder) as site, chromium() as browser:
        page = browser.new_context(base_url=site, viewport={"width": 1400, "height": 900}, reduced_motion="reduce").new_page()
        page.set_default_timeout(PATIENCE_MILLISECONDS)
        page.goto("/login/")
        page.locator("#username").fill("ada")
        page.locator("#password").fill("secret")
        page.get_by_role("button", name="Sign in").click()
        page.wait_for_url("**/welcome/")
        for name, url in [("ours", address(bare.start())), ("theirs", postgres)]:
            with psycopg.connect(url) as db:
                db.execute(tools.SHOP)
            page.goto("/databaseview/list/")
            add_database(page, name, url)
            page.goto("/dataset/add/")
            schema = browse(page, name)
            page.get_by_role("button", name="Create and explore dataset").click()
            page.get_by_text("Bar Chart", exact=True).first.click()
            page.get_by_role("button", name="Create new chart").click()
            seen[name] = schema, draw(page)
            # On SQLite, Superset takes a dataset's name only once, even for different databases.
            with closing(sqlite3.connect(folder / "superset.db", timeout=60, isolation_level=None)) as own:
                own.execute("UPDATE tables SET table_name = ? WHERE table_name = 'orders'", [name])
    assert seen["ours"] == seen["theirs"]
    assert {"customers", "paid", "revenue"} <= {text.strip() for text in seen["ours"][0]}
    assert [row["paid"] for row in seen["ours"][1]] == [12.5, None, None]
