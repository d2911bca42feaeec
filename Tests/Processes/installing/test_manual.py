"""Every code block of the hand-written pages works, and the commands within their sentences exist."""

import contextlib
import json
import re
import subprocess
from pathlib import Path

import manual
import pytest
from page_needs import NEEDS
from page_runner import Reader

from testbed.node import binary

PAGES = [page for page in manual.pages() if page.is_hand_written]


def marks(page: manual.Page) -> list[pytest.MarkDecorator]:
    starts_cluster = any("cluster up" in block.text for block in page.blocks)
    return [pytest.mark.holds("cluster-up")] * starts_cluster


@pytest.mark.seconds(15)
@pytest.mark.parametrize("page", [
    pytest.param(page, id=page.name, marks=marks(page))
    for page in PAGES if any("diagram" not in block.marks for block in page.blocks)])
def test_page(page: manual.Page, folder: Path) -> None:
    reader = Reader(folder)
    with contextlib.ExitStack() as stack:
        for need in page.needs:
            NEEDS[need](reader, stack)
        reader.follow(page)


def flags(command: dict) -> set[str]:
    own = {"--" + name["name"] for argument in command.get("arguments", []) for name in argument.get("names", [])}
    return own.union(*map(flags, command.get("subcommands", [])))


def exists(words: list[str], command: dict) -> bool:
    inner = {name: each for each in command.get("subcommands", []) for name in [each["commandName"], *each.get("aliases", [])]}
    if words and words[0] in inner:
        return exists(words[1:], inner[words[0]])
    if inner and words and re.fullmatch("[a-z][a-z-]*", words[0]) and "defaultSubcommand" not in command:
        return False
    return {word for word in words if word.startswith("--")} <= flags(command)


def test_commands_within_sentences() -> None:
    root = json.loads(subprocess.check_output([binary(), "--experimental-dump-help"]))["command"]
    named = [(page.name, span) for page in PAGES for span in page.spans() if span.startswith(("dataprism ", "--"))]
    assert named and not exists(["release", "undo"], root) and not exists(["status", "--watch-all"], root)
    assert [(name, span) for name, span in named if not exists(span.removeprefix("dataprism ").split(), root)] == []


@pytest.mark.parametrize("text", [
    "```sh\nfalse\ntrue\n```", "```sh exit=3\ntrue\n```", "```sh\necho 120\n```\n```text output\n12\n```",
    "```sh\nseq 2\n```\n```text output\n2\n1\n```", "```text file=a\nb\n```\n```text shows=a\nc\n```"])
def test_a_false_page_fails(text: str, folder: Path) -> None:
    with pytest.raises(AssertionError, match=r"page:\d"):
        Reader(folder).follow(manual.Page("page", text))


@pytest.mark.parametrize("fence", ["", "text", "bash", "sh skip", "sql diagram", "text output"])
def test_a_block_that_nothing_runs_is_found(fence: str) -> None:
    assert list(manual.idle_blocks(manual.Page("page", f"```{fence}\nls\n```")))
