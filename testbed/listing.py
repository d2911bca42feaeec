"""Lists the scripts of a folder, for `chaos/all` and `bench/run`."""

import ast
import os
import re
import shutil
import textwrap
from pathlib import Path


def scripts(folder: Path) -> dict[str, str]:
    """The first sentence of each script, by its path within the folder."""
    found: dict[str, str] = {}
    for path in sorted([*folder.iterdir(), *folder.glob("*/run")]):
        if path.is_file() and os.access(path, os.X_OK):
            text: str = ast.get_docstring(ast.parse(path.read_text(encoding="utf-8"))) or ""
            found[str(path.relative_to(folder))] = re.split(rf"\.\s|\.$|: {folder.name}/", text)[0]
    return found


def show(title: str, lines: dict[str, str]) -> None:
    width: int = max(map(len, lines)) + 4
    print(title)
    for name, text in lines.items():
        print(textwrap.fill(text, max(shutil.get_terminal_size().columns, 80), initial_indent=f"  {name}".ljust(width),
                            subsequent_indent=" " * width, break_on_hyphens=False))
