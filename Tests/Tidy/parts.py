"""Checks that the parts of `Sources/Coordination` form no cycle.

A part is a type on `NodeActor`. The table in docs/internals.md gives their order, and a part may reach only earlier
ones: directly, through other types, or through a protocol that a later part conforms to.
"""

import re

HEADING = "## The parts of a node"
# Calls to this actor go to another node, so whoever names it does not reach this node's parts.
REMOTE = "MemberPort"
DECLARATION = re.compile(
    r"^((?:@\w+ )*)(?:(?:package|private|fileprivate|final|distributed|indirect) )*"
    r"(class|struct|enum|actor|protocol|extension|typealias) (\w+)([^{\n]*)", re.MULTILINE)
# What would let a part reach a later one without naming it.
HIDDEN = [
    (r"^    (?:\w+(?:\(set\))? )*(?:unowned|weak|lazy) (?:let|var) \w+", "is set late or points back"),
    (r"^    (?:\w+(?:\(set\))? )*(?:let|var) \w+: [^={\n]*->[^{\n]*$", "is a closure"),
]


def declarations(sources: dict[str, str]) -> tuple[dict[str, str], dict[str, str], dict[str, set[str]]]:
    """Each top-level type's code with its extensions, the files of parts, and the types that conform to each protocol."""
    code: dict[str, str] = {}
    parts: dict[str, str] = {}
    conforming: dict[str, set[str]] = {}
    for path, text in sources.items():
        text = re.sub(r"//.*", "", re.sub(r'"(?:[^"\\\n]|\\.)*"', '""', text))
        found = list(DECLARATION.finditer(text))
        for match, following in zip(found, [*found[1:], None]):
            attributes, kind, name, rest = match.groups()
            code[name] = code.get(name, "") + text[match.start():following.start() if following else None]
            if "@NodeActor" in attributes and kind not in ("extension", "protocol"):
                parts[name] = path
            for protocol in re.findall(r"\w+", rest) if rest.startswith(":") else []:
                conforming.setdefault(protocol, set()).add(name)
    return code, parts, conforming


def check(sources: dict[str, str], manual: str) -> list[str]:
    """`sources` has the text of each of the module's files."""
    code, parts, conforming = declarations(sources)
    order = re.findall(r"^\| `(\w+)` \|", manual.partition(HEADING)[2].partition("\n## ")[0], re.MULTILINE)
    findings = [f"docs/internals.md: `{name}` is not a part" for name in order if name not in parts]
    for part, path in sorted(parts.items()):
        if part not in order:
            findings.append(f"{path}: add {part} to the parts in docs/internals.md")
            continue
        ways = [[part]]
        seen = {part, REMOTE}
        for way in ways:
            named = set(re.findall(r"(?<![\w.])[A-Z]\w*", code[way[-1]])) | conforming.get(way[-1], set())
            for name in sorted((named & code.keys()) - seen):
                seen.add(name)
                if name not in parts:
                    ways.append([*way, name])
                elif name in order[order.index(part):]:
                    findings.append(f"{path}: {' -> '.join([*way, name])}: a part may know only earlier parts")
        for pattern, fault in HIDDEN:
            for match in re.finditer(pattern, code[part], re.MULTILINE):
                findings.append(f"{path}: `{match.group(0).strip()}` {fault}: give {part} an earlier part, or let it send events")
    return findings
