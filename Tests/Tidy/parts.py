"""Checks that the parts of `Sources/Coordination` form no cycle.

A part is a type on `NodeActor`. `ORDER` gives their order, and a part may reach only earlier
ones: directly, through other types, or through a protocol that a later part conforms to.
"""

import re

ORDER = [
    "ControlLog",  # reads, folds and appends to the control log
    "ControlLogCompaction",  # keeps it short
    "NodeMembership",  # this node's incarnation and its place among the others
    "AccessControl",  # gives all threads the newest roles and rights, and changes them
    "AuditLog",  # writes who did what
    "CurrentGeneration",  # holds this node's part and the `EpochDriver`
    "Served",  # the epoch that queries see, and whether the node is ready
    "Ticks",  # time as a topic
    "Appends",  # appends to tables
    "LockServer",  # on the driver: gives transactions their locks, and appends their commits
    "Numbering",  # on the driver: hands out the numbers of serial columns
    "LockClient",  # asks the driver for these, and waits until all nodes see a commit
    "SnapshotHolds",  # keeps files and records while any process reads them
    "Snapshots",  # writes, finds, exports and deletes snapshots
    "SnapshotImport",  # takes an exported snapshot
    "Replays",  # holds what replays and scans read, and runs replays beside the pipeline
    "Indexes",  # tells the shards which indexes they keep
    "ExternalTopics",  # watches the virtual topics that other systems keep
    "Sources",  # opens topics of all kinds and finds their ends
    "AuxiliaryTasks",  # helps tasks of other nodes with first copies, and watches the log that a source holds back
    "SourceTasks",  # runs this node's tasks of sources, and cleans up after dropped ones
    "PhaseWriter",  # tells the control log how complete the tables of these tasks are
    "SourcePositions",  # translates between the positions of other systems and frontiers of the log
    "Floors",  # lets watermarks go on without idle origins and quiet partitions
    "BoundedSources",  # waits for sources that end
    "RelationPages",  # reads a relation that exceeds memory, a range of vnodes at a time
    "Reads",  # the rows of one committed epoch
    "PastReads",  # the rows of earlier epochs, and pinned epochs
    "Verifications",  # computes views anew, and compares their rows
    "TokenKey",  # the secret that signs the tokens of subscriptions
    "Subscriptions",  # pins the epochs of live queries, and fetches the changes between them
    "Sinks",  # runs the sinks, on the driver
    "ExternalRetention",  # has snapshots cover what Kafka deletes of external tables
    "CatalogChanges",  # `CREATE`, `DROP` and `ALTER`
    "UnreadTopics",  # finds the topics that no table reads
    "TopicDeletion",  # `DROP TOPIC`
    "SnapshotChecks",  # verifies snapshots
    "TopicArchiver",  # keeps the archive of one topic, and trims the log behind it
    "Archiver",  # runs these in turn, on the driver
    "Retention",  # deletes old records
    "LoadMeter",  # measures what the placement of vnodes depends on
    "MovePreparation",  # makes a snapshot before a change of nodes that cannot be a move
    "MembershipLoop",  # appends the membership's decisions and reads them back
    "OrphanedTopics",  # deletes the topics of dropped sinks and virtual topics, and writers that are gone
    "Generations",  # begins and ends generations, and carries out the driver's effects
    "SelfCheck",  # tries this node's duties when its work stalls
    "SnapshotPrefetch",  # fetches the parts of snapshots that a recovery would need
    "TopicCheck",  # finds settings of topics that endanger records
    "ClockWatch",  # finds clocks that are wrong
    "RecordAges",  # finds the oldest record of each topic
    "Reports",  # everything that operators see
    "NodeRuntime",  # makes the parts, and is the interface of the module
]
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


def check(sources: dict[str, str]) -> list[str]:
    """`sources` has the text of each of the module's files."""
    code, parts, conforming = declarations(sources)
    findings = [f"Tests/Tidy/parts.py: `{name}` is not a part" for name in ORDER if name not in parts]
    for part, path in sorted(parts.items()):
        if part not in ORDER:
            findings.append(f"{path}: add {part} to ORDER in Tests/Tidy/parts.py")
            continue
        ways = [[part]]
        seen = {part, REMOTE}
        for way in ways:
            named = set(re.findall(r"(?<![\w.])[A-Z]\w*", code[way[-1]])) | conforming.get(way[-1], set())
            for name in sorted((named & code.keys()) - seen):
                seen.add(name)
                if name not in parts:
                    ways.append([*way, name])
                elif name in ORDER[ORDER.index(part):]:
                    findings.append(f"{path}: {' -> '.join([*way, name])}: a part may know only earlier parts")
        for pattern, fault in HIDDEN:
            for match in re.finditer(pattern, code[part], re.MULTILINE):
                findings.append(f"{path}: `{match.group(0).strip()}` {fault}: give {part} an earlier part, or let it send events")
    return findings
