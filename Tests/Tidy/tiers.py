"""Checks that the first tier keeps its size, names tests that exist, and shows every capability."""

import re
from pathlib import Path

FOLDER = Path(__file__).parents[1] / "Processes"
NAMES_MAX = 350


def check() -> list[str]:
    names = re.findall(r"^([^#\s]+)::(\w+)", (FOLDER / "first_tier.txt").read_text(), re.MULTILINE)
    findings = [f"{file} has no {test}" for file, test in names if not (FOLDER / file).exists() or f"def {test}(" not in (FOLDER / file).read_text()]
    missing = {path.parent for path in FOLDER.glob("*/test_*.py")} - {(FOLDER / file).parent for file, _ in names}
    findings += [f"it has no test of {folder.name}" for folder in sorted(missing)]
    if len(names) > NAMES_MAX:
        findings.append(f"it names {len(names)} tests, and may name {NAMES_MAX}: take out those that catch least for their cost")
    return [f"Tests/Processes/first_tier.txt: {finding}" for finding in findings]
