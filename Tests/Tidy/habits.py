"""Refuses two habits in the lines of Swift that are newer than this file."""

import re
import subprocess
from pathlib import Path

HABITS = [
    (r"\b(?:let|var) \w+: ([A-Z][\w.]*) = (?:try |await )*\1\(", "names its type on both sides of `=`"),
    (r"^(?:\w+ )*\([\w.?, ]+,[\w.?, ]+\)(?:: \(.*\))? = \(", "assigns several things with one tuple: give each a line"),
]


def git(*arguments: str) -> str:
    return subprocess.run(["git", *arguments], cwd=Path(__file__).parents[2], capture_output=True, text=True, check=True).stdout


def check() -> list[str]:
    base = git("log", "-1", "--format=%H", "--diff-filter=A", "--", "Tests/Tidy/habits.py").strip() or "HEAD"
    lines = git("diff", "--unified=0", "--no-prefix", base, "--", "*.swift").splitlines()
    moved = {line[1:].strip() for line in lines if line.startswith("-")}
    findings, path = [], ""
    for line in lines:
        if line.startswith("+++ "):
            path = line[4:]
        elif line.startswith("+") and (code := line[1:].strip()) not in moved:
            findings += [f"{path}: `{code}` {fault}" for pattern, fault in HABITS if re.search(pattern, code)]
    return findings
