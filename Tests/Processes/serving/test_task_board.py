"""The example examples/task-board, as its command starts it, in windows of Chromium."""

import re
import signal
import subprocess
import sys
from pathlib import Path

import psycopg
import pytest
from browser import Tab, chromium
from playwright.sync_api import Locator, expect

from testbed import processes
from testbed.support import PATIENCE_SECONDS, ROOT, until

MOVED = "Pay with a saved card"


def titles(window: Tab, column: str) -> Locator:
    return window.card(column).get_by_role("heading", level=3)


@pytest.mark.seconds(30)
def test_two_windows_follow_a_change_a_revocation_and_a_restart(folder: Path) -> None:
    output, others = folder / "output", set(processes.descendants())
    with output.open("w") as file:
        demo = subprocess.Popen(["env", "--default-signal", sys.executable, f"{ROOT}/scripts/demo-board", "--port", "0"],
                                stdin=subprocess.PIPE, stdout=file, stderr=file, text=True)
    until("the demo", lambda: "Ctrl-C" in output.read_text() or demo.poll() is not None)
    assert demo.poll() is None, output.read_text()
    started = set(processes.descendants()) - others
    site, database = (re.search(pattern, output.read_text())[1] for pattern in (r"(http://\S+)/\?as=ada", r"psql (\S+)"))

    with chromium() as browser, psycopg.connect(database, autocommit=True) as postgres:
        ada, grace = windows = [Tab(browser, site), Tab(browser, site)]
        sockets: list[str] = []
        for window, login in zip(windows, ("ada", "grace")):
            window.page.on("websocket", lambda socket: sockets.append(socket.url))
            window.page.goto(f"{site}/?as={login}")
            expect(window.page.get_by_role("status")).to_have_text("Live")
            expect(window.page.locator(".card")).to_have_count(12)
        # Each page has seven live queries on one connection to another origin, with no token in its address.
        assert len(sockets) == 2 and all(re.fullmatch(r"ws://127\.0\.0\.1:\d+/live", url) and site[4:] not in url for url in sockets)

        grace.page.evaluate("""() => {
            window.counts = new Set();
            new MutationObserver(() => counts.add(document.querySelectorAll('.card').length)).observe(document.body, {childList: true, subtree: true});
        }""")
        ada.page.locator(".card", has_text=MOVED).get_by_role("button", name="Move to In review").click()
        for window in windows:
            expect(titles(window, "In review").first).to_have_text(MOVED)
            expect(window.page.get_by_role("status")).to_have_text("Live")
        assert grace.page.evaluate("[...counts]") == [12]
        postgres.execute("UPDATE tasks SET title = '<b>' || title")
        expect(titles(grace, "In review").first).to_have_text(f"<b>{MOVED}")

        ada.page.get_by_role("button", name="Revoke Grace Lindqvist").click()
        expect(grace.page.get_by_role("alert")).to_have_text("You are no longer a member of Acme.")
        expect(grace.page.locator(".card, #team li")).to_have_count(0)

        print(file=demo.stdin, flush=True)
        expect(ada.page.get_by_role("status")).to_have_text("Reconnecting")
        expect(ada.page.locator(".card")).to_have_count(12)
        ada.page.get_by_label("New task").fill("Written meanwhile")
        ada.keys.press("Enter")
        print(file=demo.stdin, flush=True)
        expect(titles(ada, "Backlog").first).to_have_text("Written meanwhile")
        for window in windows:
            expect(window.page.get_by_role("status")).to_have_text("Live")
        expect(ada.page.get_by_role("alert")).to_have_count(0)
        expect(grace.page.locator(".card")).to_have_count(0)

        ada.page.get_by_role("button", name="Restore Grace Lindqvist").click()
        expect(titles(grace, "Backlog").first).to_have_text("Written meanwhile")
        grace.page.get_by_label("Signed in as").select_option("bob")
        expect(grace.page.locator(".card h3")).to_have_text([
            title for (title,) in postgres.execute("SELECT title FROM tasks WHERE tenant = 'bolt' ORDER BY id")])
        assert [text for window in windows for text in window.errors if "WebSocket connection" not in text] == []

    demo.send_signal(signal.SIGINT)
    assert demo.wait(PATIENCE_SECONDS) == 0 and "Traceback" not in output.read_text(), output.read_text()
    assert len(started) > 2 and started.isdisjoint(processes.descendants())
