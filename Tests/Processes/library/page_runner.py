"""Does what a page of the manual says, as its reader would. Tests/Tidy/manual.py describes the marks of code blocks."""

import os
import re
import signal
import ssl
import subprocess
import sys
import urllib.request
from dataclasses import dataclass
from pathlib import Path

from manual import ROOT, Block, Page

from testbed import support
from testbed.node import binary, free_port
from testbed.pace import polls

STARTS_NODE = re.compile(r"\bdataprism (dev|node|cluster up)\b")


def has_lines(printed: str, expected: str) -> bool:
    """The widths of columns do not count."""
    def lines(text: str) -> list[str]:
        return [re.sub("--+", "--", " ".join(line.split())) for line in text.splitlines() if line.strip()]

    rest = iter(lines(printed))
    patterns = [r"(?<!\S)" + ".*".join(map(re.escape, line.split("…"))) + r"(?!\S)" for line in lines(expected)]
    return all(any(re.search(pattern, line) for line in rest) for pattern in patterns)


@dataclass
class Job:
    process: subprocess.Popen
    output: Path

    def printed(self) -> str:
        return self.output.read_text(errors="replace")


class Reader:
    def __init__(self, folder: Path) -> None:
        self.folder, self.count = folder, 0
        self.node: Job | None = None
        self.background: Job | None = None
        self.ports = {usual: free_port() for usual in (7070, 5433, 7701)}
        for name in ("bin", "home", "blocks"):
            (folder / name).mkdir()
        (folder / "bin/dataprism").symlink_to(binary())
        self.environment = {name: value for name, value in os.environ.items() if not name.startswith(("DATAPRISM_", "AWS_", "PG", "XDG_"))} | {
            "PATH": f"{folder}/bin:{Path(sys.executable).parent}:{os.environ['PATH']}", "HOME": f"{folder}/home", "PWD": f"{folder}/home",
            "PYTHONPATH": str(ROOT / "python/src"), "DATAPRISM_WORKERS": "1", "DATAPRISM_URL": self.local("http://127.0.0.1:7070"),
            "DATAPRISM_HTTP": self.local("127.0.0.1:7070"), "DATAPRISM_POSTGRES": self.local("127.0.0.1:5433")}

    def local(self, text: str) -> str:
        """With this test's ports."""
        return re.sub(r"\b\d{4}\b", lambda number: str(self.ports.get(int(number[0]), number[0])), text)

    def follow(self, page: Page) -> None:
        needs_node = not any("background" in block.marks and STARTS_NODE.search(block.text) for block in page.blocks)
        for block, following in zip(page.blocks, [*page.blocks[1:], None]):
            text = self.local(block.text)
            path = Path(self.environment["PWD"], block.marks.get("file") or block.marks.get("shows", ""))
            if block.is_command:
                if needs_node and (block.language != "sh" or re.search(r"\bdataprism\b|:7070", block.text)):
                    self.keep_running(Block(block.place, "sh", {}, "dataprism node"))
                    needs_node = False
                self.run(block, self.local(following.text) if following and following.is_output else "")
            elif "file" in block.marks:
                path.parent.mkdir(parents=True, exist_ok=True)
                (self.folder / "draft").write_text(text)
                (self.folder / "draft").replace(path)
            elif "shows" in block.marks:
                assert has_lines(path.read_text(), block.text), f"{block.place}: the file has\n{path.read_text()}"
            elif "background" in block.marks:
                self.watch(block, text)

    def start(self, block: Block) -> Job:
        self.count += 1
        script = self.folder / "blocks" / str(self.count)
        ending = f"\nenv -0 > '{script}.env'" if block.language == "sh" else ""
        # With a trap, the shell outlives the command that a signal ends. So its end means that the ports are free.
        script.write_text("trap exit TERM\n" * bool(ending) + self.local(block.text) + ending)
        command = {"sh": ["bash", "-eo", "pipefail"], "sql": ["dataprism", "sql", "-f"], "python": ["python3"]}[block.language]
        with open(script.with_suffix(".out"), "wb") as output:
            return Job(subprocess.Popen([*command, script], cwd=self.environment["PWD"], env=self.environment, stdin=subprocess.DEVNULL,
                                        stdout=output, stderr=output, start_new_session=True), Path(output.name))

    def run(self, block: Block, expected: str) -> None:
        if "stop" in block.marks:
            self.stop_node()
        if "background" in block.marks:
            self.keep_running(block)
            self.watch(block, expected)
            return
        for _ in polls(support.PATIENCE_SECONDS * ("retry" in block.marks), pause=0.3):
            job = self.start(block)
            is_right = job.process.wait() == int(block.marks.get("exit", 0)) and has_lines(job.printed(), expected)
            if is_right:
                break
        print(f"--- {block.place}\n{job.printed()}", end="")
        assert is_right, f"{block.place}: exit code {job.process.returncode}, and the output\n{job.printed()}"
        if (left := job.output.with_suffix(".env")).exists():
            self.environment = dict(entry.split("=", 1) for entry in left.read_text().split("\0") if entry)

    def keep_running(self, block: Block) -> None:
        if not STARTS_NODE.search(block.text):
            self.background = self.start(block)
            return
        self.stop_node()
        self.node = self.background = self.start(block)
        support.until(f"the node of {block.place}", lambda: self.node.process.poll() is not None or self.answers("/status" if "--safe" in block.text else "/readyz"))
        self.watch(block, "")

    def answers(self, route: str) -> bool:
        authority = self.environment.get("DATAPRISM_CA_FILE")
        trust = authority and ssl.create_default_context(cafile=Path(self.environment["PWD"], authority))
        with urllib.request.urlopen(self.environment["DATAPRISM_URL"] + route, context=trust, timeout=support.PATIENCE_SECONDS):
            return True

    def watch(self, block: Block, expected: str) -> None:
        job = self.background
        try:
            support.until(f"the output of {block.place}", lambda: job.process.poll() is not None or has_lines(job.printed(), expected))
        finally:
            print(f"--- {block.place}\n{job.printed()[-3000:]}", end="")
        assert job.process.poll() is None, f"{block.place}: it has ended\n{job.printed()}"

    def stop_node(self) -> None:
        if self.node and self.node.process.poll() is None:
            os.killpg(self.node.process.pid, signal.SIGTERM)
            self.node.process.wait()
