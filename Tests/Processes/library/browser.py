"""Debian's Chromium without a window, on a node's web console."""

import contextlib
import re
from collections.abc import Iterator
from urllib.parse import urlsplit

from playwright.sync_api import Browser, Locator, Page, expect, sync_playwright

PATIENCE_MILLISECONDS = 120_000
# It asks no server of its own, and finds no host but this machine. A node may get the port 10080, which browsers avoid.
FLAGS = ["--disable-background-networking", "--disable-component-update", "--disable-sync", "--no-pings", "--no-proxy-server",
         "--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.0.0.1", "--disable-gpu", "--explicitly-allowed-ports=10080"]


@contextlib.contextmanager
def chromium() -> Iterator[Browser]:
    expect.set_options(timeout=PATIENCE_MILLISECONDS)
    with sync_playwright() as driver:
        browser = driver.chromium.launch(executable_path="/usr/bin/chromium", args=FLAGS)
        try:
            yield browser
        finally:
            browser.close()


class Tab:
    """A tab with the console. It notes the errors of the browser's log, and all requests."""

    def __init__(self, browser: Browser, url: str, width: int = 1440, height: int = 900, **options: object) -> None:
        self.url = url
        self.page: Page = browser.new_context(viewport={"width": width, "height": height}, reduced_motion="reduce", **options).new_page()
        self.page.set_default_timeout(PATIENCE_MILLISECONDS)
        self.keys = self.page.keyboard
        self.errors: list[str] = []
        self.requests: list[str] = []
        self.page.on("console", lambda line: line.type == "error" and self.errors.append(line.text))
        self.page.on("pageerror", lambda error: self.errors.append(str(error)))
        self.page.on("request", lambda request: self.requests.append(request.url))
        self.page.on("response", lambda answer: answer.status >= 400 and print(answer.status, answer.url, answer.request.post_data_buffer))
        # From now on, so that no dialog of the system opens before a test listens.
        self.page.on("filechooser", lambda chooser: None)

    def open(self, path: str = "") -> "Tab":
        self.page.goto(f"{self.url}/#/{path}")
        return self

    def card(self, title: str) -> Locator:
        return self.page.get_by_role("region", name=title, exact=True)

    def button(self, label: str) -> Locator:
        """In the dialog, if one is open."""
        return self.page.locator("dialog[open], body:not(:has(dialog[open])) main").get_by_role("button", name=label, exact=True)

    def settle(self) -> None:
        """Waits until the page has all its first answers."""
        expect(self.page.locator("main .page")).to_have_attribute("data-address", self.page.evaluate("location.hash"))
        expect(self.page.locator(".loading")).to_have_count(0)

    def reach(self, target: Locator) -> None:
        """Presses Tab or Shift+Tab until this has the focus."""
        expect(target).to_be_visible()
        for _ in range(200):
            key = target.evaluate("""element => element.contains(document.activeElement) ? null
                : document.activeElement.compareDocumentPosition(element) & Node.DOCUMENT_POSITION_FOLLOWING ? 'Tab' : 'Shift+Tab'""")
            if not key:
                return
            self.keys.press(key)
        raise AssertionError(f"Tab does not lead to {target}")

    def press(self, label: str) -> None:
        """Presses a button with the keyboard."""
        self.reach(self.button(label))
        self.keys.press("Enter")

    def command(self, label: str) -> None:
        """Chooses this in the palette."""
        self.keys.press("Control+k")
        self.keys.insert_text(label)
        expect(self.page.locator("dialog [role=option][aria-selected=true] > span")).to_have_text(label)
        self.keys.press("Enter")

    def write(self, text: str) -> None:
        """Replaces the text of the page's editor."""
        self.reach(self.page.locator(".editor"))
        self.keys.press("Control+a")
        self.keys.insert_text(text)
        expect(self.page.locator(".CodeMirror-code")).to_contain_text(text.strip().splitlines()[-1].strip())

    def check(self, *statuses: int) -> None:
        """The browser logs each answer with an error's status. There must be just these, no other error, and no foreign request."""
        found = [int(match[1]) if (match := re.search(r"responded with a status of (\d+)", text)) else text for text in self.errors]
        # A node may rightly say that it is not ready, such as while work moves.
        assert [entry for entry in found if entry != 503] == list(statuses), self.errors
        hosts = {urlsplit(url).netloc for url in self.requests}
        assert hosts == {urlsplit(self.url).netloc}, hosts
