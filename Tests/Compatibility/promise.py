#!/usr/bin/env python3
"""Writes the list of what a release's README, manual and OpenAPI document name, for `interface` to try.

  Tests/Compatibility/promise.py e9ccacb

What is committed here is never made again: a later release gets a list of its own.
"""

import json
import os
import re
import subprocess
import sys

HERE = os.path.dirname(os.path.abspath(__file__))


def read(release, path):
    return subprocess.run(["git", "show", f"{release}:{path}"], cwd=HERE, capture_output=True, text=True, check=True).stdout


def manual(release, *pages):
    """The text of these pages, as far as the release has them."""
    names = subprocess.run(["git", "ls-tree", "--name-only", release, "docs/"], cwd=os.path.dirname(os.path.dirname(HERE)),
                           capture_output=True, text=True, check=True).stdout.split()
    return "\n".join(read(release, page) for page in pages if page in names)


def routes(source):
    """The OpenAPI document of the source: per method and path its parameters and the statuses that it names."""
    text = source.split('"""')[1].replace('\\\\', '\\')
    document = json.loads(text)
    known = document["components"]["parameters"]
    found = {}
    for path, operations in document["paths"].items():
        for method, operation in operations.items():
            parameters = [known[p["$ref"].rsplit("/", 1)[1]] if "$ref" in p else p for p in operation.get("parameters", [])]
            found[f"{method.upper()} {path}"] = {"parameters": sorted(f"{p['in']} {p['name']}" for p in parameters),
                                                 "statuses": sorted(operation["responses"])}
    return found


def commands(*pages):
    """The commands of the pages' examples with their flags, and the flags that the text names besides."""
    used, named = {}, set()
    for page in pages:
        for line in re.findall(r"^dataprism .*|`dataprism [^`]*`", page, re.MULTILINE):
            words = re.sub(r"'[^']*'", "X", line.strip("`")).split()[1:]
            path = []
            for word in words:
                if not re.fullmatch(r"[a-z]+", word) or len(path) == 2:
                    break
                path.append(word)
            flags = {word.split("=")[0] for word in words if re.match(r"--?[a-z]", word)}
            used.setdefault(" ".join(path), set()).update(flags)
        named |= set(re.findall(r"`(--[a-z-]+)", page))
    return {path: sorted(flags) for path, flags in sorted(used.items())}, sorted(named)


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


def words(page):
    """The words that the page names as code before its list of differences from PostgreSQL."""
    spans = re.findall(r"`([^`]+)`", page[:page.index("## Differences")])
    return sorted({word.lower() for span in spans for word in re.findall(r"[A-Za-z_0-9]*[A-Za-z_][A-Za-z_0-9]*", span)})


def main():
    release = sys.argv[1]
    readme = read(release, "README.md") + "\n" + manual(release, "docs/start.md", "docs/deployment.md", "docs/operating.md", "docs/log.md")
    # Up to e9ccacb, the page about SQL also had the functions and the connectors.
    sql = manual(release, "docs/connectors.md", "docs/sql.md", "docs/functions.md")
    used, named = commands(readme, sql)
    promise = {"routes": routes(read(release, "Sources/Node/HTTP/OpenAPIDocument.swift")), "commands": used, "flags": named,
               "settings": sorted(set(re.findall(r"DATAPRISM_[A-Z]+", readme))),
               "statements": re.findall(r"```sql\n(.*?)```", readme, re.DOTALL), "words": [" ".join(words(sql))], "functions": functions(sql)}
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
