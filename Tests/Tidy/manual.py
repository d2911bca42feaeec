"""Reads the manual, and checks what needs no node: its links, the files that it names, and that each code block is run.

Tests/Processes/installing/test_manual.py runs the blocks of each page in order, in an empty folder. The words behind a fence say how:

  sh, sql, python        runs it. `cd` and `export` last. Unless the page starts a node, it gets one when it first needs it
    exit=3               it must fail with this code
    retry                it is repeated until it succeeds and prints the output that follows
    background           it keeps running. A new node takes the place of the one before
    stop                 the node is stopped first
  text output            the block before must print these lines, in this order. … matches anything
  text output background the last block in the background must print them, sooner or later
  LANGUAGE file=PATH     is saved there
  LANGUAGE shows=PATH    must be a part of that file
  sh clone               is for a clone of the repository. .ci/run and test_scripts.py run these commands
  text diagram           is only a picture

Blocks inside <!-- and --> prepare or check what readers need not see. <!-- needs: postgres kafka --> names the servers and tools of
Tests/Processes/library/page_needs.py. The usual ports, such as 7070, are replaced by free ones.
"""

import re
import subprocess
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
# Tests compare these pages, and these parts of pages, with what the product says of itself.
GENERATED_PAGES = {f"docs/{name}.md" for name in ("commands", "http", "statements", "system")}
GENERATED_PART = re.compile(r"<!-- (connectors|functions): written by.*?<!-- end of \1 -->", re.DOTALL)
FENCE = re.compile(r"^( *)(```|~~~)([^\n]*)\n(.*?)^ *\2$", re.DOTALL | re.MULTILINE)


@dataclass
class Block:
    place: str
    language: str
    marks: dict[str, str]
    text: str

    @property
    def is_command(self) -> bool:
        return self.language in ("sh", "sql", "python") and self.marks.keys() <= {"exit", "retry", "background", "stop"}

    @property
    def is_output(self) -> bool:
        """Whether it is the output of the block before it."""
        return self.marks.keys() == {"output"}


class Page:
    def __init__(self, name: str, text: str) -> None:
        self.name, self.text = name, text
        self.is_hand_written = name not in GENERATED_PAGES and not name.startswith("docs/decisions/")
        self.needs = " ".join(re.findall(r"^<!-- needs: (.*) -->", text, re.MULTILINE)).split()
        self.prose = FENCE.sub("", text)
        self.blocks: list[Block] = []
        for found in FENCE.finditer(text):
            language, *marks = found[3].split() or [""]
            line = text.count("\n", 0, found.start()) + 1
            body = re.sub(f"^{found[1]}", "", found[4], flags=re.MULTILINE)
            self.blocks.append(Block(f"{name}:{line}", language, dict(mark.partition("=")[::2] for mark in marks), body))

    def spans(self) -> list[str]:
        """The code within its sentences."""
        return [" ".join(span.split()) for span in re.findall(r"`([^`]+)`", GENERATED_PART.sub("", self.prose))]

    def anchors(self) -> set[str]:
        headings = re.findall(r"^#+ (.*)", self.prose, re.MULTILINE)
        return {re.sub(r"[^\w -]", "", heading.lower()).replace(" ", "-") for heading in headings} | set(re.findall(r'<a id="(.*?)"', self.prose))


def git(*arguments: str) -> list[str]:
    return subprocess.run(["git", *arguments], cwd=ROOT, stdout=subprocess.PIPE, text=True, check=True).stdout.splitlines()


def pages() -> list[Page]:
    names = sorted(set(git("ls-files", "--cached", "--others", "--exclude-standard", "*.md")))
    return [Page(name, (ROOT / name).read_text(encoding="utf-8")) for name in names if (ROOT / name).exists()]


def idle_blocks(page: Page) -> Iterator[str]:
    for before, block in zip([None, *page.blocks], page.blocks):
        if block.is_output:
            is_used = before and before.is_command
        else:
            is_only_shown = (block.language, *block.marks) in (("text", "diagram"), ("sh", "clone"))
            is_used = block.is_command or is_only_shown or set(block.marks) in ({"file"}, {"shows"}, {"output", "background"})
        if not is_used:
            yield f"{block.place}: nothing runs this block; Tests/Tidy/manual.py lists the marks"


def missing_names(page: Page) -> Iterator[str]:
    targets = re.findall(r"^([a-z-]+):", (ROOT / "Makefile").read_text(), re.MULTILINE)
    for span in page.spans():
        path = re.match(r"(Sources|Tests|scripts|bench|chaos|packaging|deploy|examples)/[\w./+-]*", span)
        target = re.search(r"\bmake ([a-z-]+)", span)
        if (path and not (ROOT / path[0]).exists()) or (target and target[1] not in targets):
            yield f"{page.name}: there is no `{span}`"


def broken_links(every: list[Page]) -> Iterator[str]:
    """Those of pages, and the pages that code names. Tests/Compatibility names those of earlier releases."""
    anchors = {ROOT / page.name: page.anchors() for page in every}
    links = [(page.name, (ROOT / page.name).parent, Path(page.name).name * link.startswith("#") + link)
             for page in every for link in re.findall(r"\]\(([^\s():]+)\)", re.sub(r"`[^`\n]*`", "", page.prose))]
    for line in git("grep", "-IoE", r"(docs/|\]\()[a-z0-9/-]+\.md(#[a-z-]+)?", "--", ":!*.md", ":!Tests/Compatibility"):
        name, link = line.split(":")
        links.append((name, ROOT, link.replace("](", "docs/")))
    for name, folder, link in links:
        path, _, anchor = link.partition("#")
        target = (folder / path).resolve()
        if not target.exists() or (anchor and anchor not in anchors.get(target, ())):
            yield f"{name}: the link {link} leads nowhere"


def check() -> list[str]:
    every = pages()
    written = [page for page in every if page.is_hand_written]
    return [*broken_links(every), *(finding for page in written for finding in (*idle_blocks(page), *missing_names(page)))]
