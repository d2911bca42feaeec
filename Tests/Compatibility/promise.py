#!/usr/bin/env python3
"""Writes the list of what a release's manual, help and OpenAPI document name, for `interface` to try.

  DATAPRISM=/path/to/that/dataprism Tests/Compatibility/promise.py d059294

What is committed here is never made again: a later release gets a list of its own.
"""

import json
import os
import re
import subprocess
import sys
import tempfile

HERE = os.path.dirname(os.path.abspath(__file__))
from testbed.node import Node, binary, watched


def read(release, path):
    return subprocess.run(["git", "show", f"{release}:{path}"], cwd=HERE, capture_output=True, text=True, check=True).stdout


def manual(release, *pages):
    """The text of these pages, as far as the release has them."""
    names = subprocess.run(["git", "ls-tree", "--name-only", release, "docs/"], cwd=os.path.dirname(os.path.dirname(HERE)),
                           capture_output=True, text=True, check=True).stdout.split()
    return "\n".join(read(release, page) for page in pages if page in names)


def routes():
    """The OpenAPI document of a node: per method and path its parameters and the statuses that it names."""
    with tempfile.TemporaryDirectory(prefix="dataprism-promise-") as folder:
        node = Node(os.path.join(folder, "data"), os.path.join(HERE, "pipeline.sql"))
        with watched(node):
            document = json.loads(node.start().request("GET", "/openapi.json")[2])
    known = document["components"]["parameters"]
    found = {}
    for path, operations in document["paths"].items():
        for method, operation in operations.items():
            parameters = [known[p["$ref"].rsplit("/", 1)[1]] if "$ref" in p else p for p in operation.get("parameters", [])]
            found[f"{method.upper()} {path}"] = {"parameters": sorted(f"{p['in']} {p['name']}" for p in parameters),
                                                 "statuses": sorted(operation["responses"])}
    return found


def commands(command, path=()):
    """Every command of the help with its flags."""
    shown = [argument for argument in command.get("arguments", []) if argument["shouldDisplay"]]
    names = [name for argument in shown for name in argument.get("names", [])]
    found = {" ".join(path): sorted(("--" if name["kind"] == "long" else "-") + name["name"] for name in names)}
    for inner in command.get("subcommands", []):
        if inner["shouldDisplay"]:
            found |= commands(inner, (*path, inner["commandName"]))
    return found


def options(page):
    """The options of each connector, with the values that the reference lists. Those that all tables have are under `http`."""
    found = {}
    tables, sinks = page[page.index("<!-- connectors"):page.index("<!-- end of connectors")].split("### Connectors of sinks")
    sinks, _, formats = sinks.partition("### Formats")
    for kind, text in (("table", tables), ("sink", sinks), ("format", formats)):
        connector = "http"
        for line in text.splitlines():
            if heading := re.match(r"\*\*`(\w+)`", line):
                connector = heading[1]
                found.setdefault(f"{kind} {connector}", {})
            elif row := re.match(r"\| `(\w+)`", line):
                values = re.findall(r"`([^`]+)`", line.partition("One of ")[2])
                found.setdefault(f"{kind} {connector}", {})[row[1]] = values
    return found


def functions(page):
    """Per row of the table of functions its signatures, and the example with its answer."""
    rows = []
    for line in page[page.index("<!-- functions"):page.index("<!-- end of functions")].splitlines():
        if not line.startswith("| `"):
            continue
        cells = [cell.replace("\\|", "|") for cell in re.split(r"(?<!\\) \| ", line[2:].removesuffix(" |"))]
        row = {"signatures": [signature.strip("`") for signature in cells[0].split("<br>")]}
        example = re.fullmatch(r"`(.*) → (.*)`", cells[2].strip(" ")) if len(cells) > 2 else None
        if example:
            row["example"], row["answer"] = example.groups()
        rows.append(row)
    return rows


def pipeline(guide: str) -> list[str]:
    """The examples that are whole, and can stand in one pipeline file."""
    return [text for text in re.findall(r"```sql\n(CREATE .*?)```", guide, re.DOTALL) if not re.search(r"…|^SELECT \*|CREATE USER", text, re.MULTILINE)]


def words(page):
    """The words that the page names as code before its list of differences from PostgreSQL, except in examples."""
    spans = re.findall(r"`([^`]+)`", re.sub(r"```.*?```", "", page[:page.index("## Differences")], flags=re.DOTALL))
    return sorted({word.lower() for span in spans for word in re.findall(r"[A-Za-z_0-9]*[A-Za-z_][A-Za-z_0-9]*", span)})


def keywords(page: str) -> list[str]:
    """The keywords in the forms of statements."""
    return sorted({word.lower() for form in re.findall(r"```(.*?)```", page, re.DOTALL) for word in re.findall(r"\b[A-Z]{2,}\b", form)})


def main():
    release = sys.argv[1]
    pages = [f"docs/{name}.md" for name in ("deployment", "operating", "backups", "security", "system")]
    guide = read(release, "README.md") + "\n" + manual(release, *pages)
    told = json.loads(subprocess.run([binary(), "--experimental-dump-help"], capture_output=True, text=True, check=True).stdout)
    promise = {"routes": routes(), "commands": commands(told["command"]), "flags": sorted(set(re.findall(r"`(--[a-z-]+)", guide))),
               "settings": sorted(set(re.findall(r"DATAPRISM_[A-Z_]+", guide))), "options": options(read(release, "docs/connectors.md")),
               "statements": pipeline(read(release, "docs/sql.md")),
               "words": [" ".join(sorted({*words(read(release, "docs/sql.md")), *keywords(manual(release, "docs/statements.md"))}))],
               "functions": functions(read(release, "docs/functions.md"))}
    with open(os.path.join(HERE, f"{release}-interface.json"), "w", encoding="utf-8") as file:
        parts = []
        for name, value in promise.items():
            if isinstance(value, dict):
                lines = [f"{json.dumps(key)}: {json.dumps(item, ensure_ascii=False)}" for key, item in value.items()]
                parts.append(f"{json.dumps(name)}: {{\n" + ",\n".join(lines) + "\n}")
            else:
                parts.append(f"{json.dumps(name)}: [\n" + ",\n".join(json.dumps(item, ensure_ascii=False) for item in value) + "\n]")
        file.write("{\n" + ",\n".join(parts) + "\n}\n")


if __name__ == "__main__":
    main()
