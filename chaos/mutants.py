#!/usr/bin/env python3
"""Plants faults in a copy of the product, and shows that chaos/run or JobCrashTests catches each.

One build has them all, and $DATAPRISM_MUTANT switches one on. The run `none` has no fault and must pass.
"""

import argparse
import os
import re
import shutil
import subprocess
import sys
import tempfile
import time
from collections import namedtuple
from pathlib import Path

from harness import checkers, history

from testbed.node import ROOT

SWITCH = """internal import Glibc
internal import Synchronization

package enum Planted {
    package static let name = getenv("DATAPRISM_MUTANT").map { String(cString: $0) }
    private static let calls = Atomic(0)

    /// True at the third call.
    package static func once() -> Bool { calls.add(1, ordering: .relaxed).newValue == 3 }
}
"""

# In `new`, OLD stands for the replaced text, and ON for whether the mutant is switched on.
Mutant = namedtuple("Mutant", "nodes nemesis file old new")
SHARD, APPLY = "Actors/View/ViewShard.swift", "shard.onOwnThread(with: delta) { $0.apply($1) }"
APPENDS = "Coordination/Writing/Appends.swift"
MUTANTS = {
    "drop-delta": Mutant(
        1, "slow-disk", SHARD, APPLY,
        'if ON, shard.id.label == "seen", Planted.once() { return }\nOLD'),
    "delta-twice": Mutant(
        1, "slow-disk", SHARD, APPLY,
        'if ON, shard.id.label == "seen", Planted.once() { consume(delta) }\nOLD'),
    "skip-retraction": Mutant(
        1, "slow-disk", SHARD, APPLY,
        """if ON, shard.id.label == "balances", let row = (0..<delta.count).first(where: { delta.weight(at: $0) < 0 }),
            Planted.once()
        {
            let others = (0..<Int32(delta.count)).filter { $0 != row }
            return consume(others.withUnsafeBufferPointer { delta.gather($0) })
        }
        OLD"""),
    "stale-shard": Mutant(
        2, "slow-disk", SHARD, "return (source.rows(asOf: epoch.rawValue, slots: slots",
        "let epoch = ON && worker == 0 ? max(forgotten, epoch - 1) : epoch\nOLD"),
    "mix-epochs": Mutant(
        2, "slow-disk", "Coordination/Serving/Reads.swift", "rows[relation] = []",
        'OLD\nlet epoch = ON && relation.label == "flows" && found.count > 1 ? epoch - 1 : epoch'),
    "ack-before-sync": Mutant(
        1, "power-cut", "Node/LogLocation+Opening.swift", "let deadline =",
        "if ON, let directory { return try EmbeddedLog(directory: directory, options: .init(synchronous: .off)) }\nOLD"),
    "restore-older-file": Mutant(
        1, "rolling-restart,slow-disk", "Control/Snapshots/SnapshotStart.swift", "files: manifest.stateFiles",
        "OLD.map { ON ? $0.reversed() : $0 }"),
    "sink-epoch-twice": Mutant(
        1, "kill", "Actors/Connector/Sinks/SinkProgress.swift", "position = sink.written(last)?.to",
        "position = ON ? last?.from : sink.written(last)?.to"),
    "reuse-offset": Mutant(
        1, "slow-disk", APPENDS, "let locations: [AppendReceipt.Location] = RecordOffsets(placed, result).locations",
        """var given = result
        if ON, given.firstOffsets[0] > 0, Planted.once() { given.firstOffsets[0] -= 1 }
        let locations = RecordOffsets(placed, given).locations"""),
    "forget-key": Mutant(
        1, "slow-disk", APPENDS, "let stored = idempotency.map",
        "let stored = (ON ? nil : idempotency).map"),
}
JobMutant = namedtuple("JobMutant", "file old new")
RELEASE, ERASURE = "Features/Releases/ReleaseWorkflow.swift", "Features/Corrections/Erasing/ErasureWorkflow.swift"
JOB_MUTANTS = {
    "endless-release": JobMutant(RELEASE, "guard release.isKept, !facts.awaitsNewVersions else { return nil }", "OLD\nif ON, release.keptUntil != nil { return nil }"),
    "outdated-version": JobMutant(RELEASE, "isDue(toRebuild: release, in: catalog) ? .rebuild", "!(ON) && OLD"),
    "erase-one-version": JobMutant(ERASURE, "guard way.isEmpty else", "guard ON || way.isEmpty else"),
    "erase-no-records": JobMutant(ERASURE, "try await eraser.take(step, &attempt)", "if !(ON && step == .overwrite) { OLD }"),
}
NAMES = ["none", *MUTANTS, *JOB_MUTANTS]


def planted(root):
    """The texts of the changed files, by path."""
    texts = {root / "Sources/Actors/Planted.swift": SWITCH}
    for name, mutant in (MUTANTS | JOB_MUTANTS).items():
        path = root / "Sources" / mutant.file
        text = texts.get(path) or path.read_text()
        if (count := text.count(mutant.old)) != 1:
            sys.exit(f"mutants: {path} has {mutant.old!r} {count} times, not once; adapt {name} in chaos/mutants.py")
        if not mutant.file.startswith("Actors/") and "import Actors" not in text:
            text = "internal import Actors\n" + text
        new = mutant.new.replace("ON", f'Planted.name == "{name}"').replace("OLD", mutant.old)
        texts[path] = text.replace(mutant.old, new)
    return texts


def plant(root):
    if root.samefile(ROOT):
        sys.exit(f"mutants: {root} has the product's own sources; name a copy")
    for path, text in planted(root).items():
        path.write_text(text)


def build():
    root = Path(ROOT, ".build", "mutants")
    for name in ("Sources", "Tests", "python"):
        shutil.rmtree(root / name, ignore_errors=True)
        shutil.copytree(Path(ROOT, name), root / name, symlinks=True)
    for path in Path(ROOT).glob("Package.*"):
        shutil.copy2(path, root)
    shutil.copytree(Path(ROOT, "scripts"), root / "scripts", dirs_exist_ok=True)
    plant(root)
    for product in ("dataprism", "dataprismPackageTests"):
        subprocess.run(["scripts/swift", "build", "-c", "release", "--scratch-path", ".build-working", "--product", product],
                       cwd=root, env=os.environ | {"DATAPRISM_TESTS": "SessionTests"}, check=True)
    return root / ".build-working/release/dataprism"


def faults(nodes: int, nemesis: str, seed: int = 1) -> list[str]:
    """The options of chaos/run that catch a mutant. `make test` has these runs, too."""
    return [f"--seed={seed}", f"--nodes={nodes}", f"--nemesis={nemesis}", "--faults=4", "--hold=2", "--parts=none"]


def run_jobs(name: str, binary: Path) -> bool:
    """The same as `run`, for the Swift tests beside the binary."""
    began = time.monotonic()
    command = [binary.with_name("dataprismPackageTests.xctest"), "--testing-library", "swift-testing", "--filter", "workIsFinishedWithoutACrash"]
    ended = subprocess.run(command, env=os.environ | {"DATAPRISM_MUTANT": name}, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, check=False)
    lack = re.search(r"after a crash at point \d+: (.*)", ended.stdout)
    verdict = f"unfinished: {lack[1]}" if lack else "the jobs passed" if ended.returncode == 0 else "no verdict"
    print(f"  {name:20} {time.monotonic() - began:3.0f} s  {verdict[:88]}", flush=True)
    return bool(lack) if name in JOB_MUTANTS else ended.returncode == 0


def run(name, options):
    """Prints how a run ended, and returns whether it should end so."""
    if name in JOB_MUTANTS:
        return run_jobs(name, options.binary)
    if name == "none" and not run_jobs(name, options.binary):
        return False
    nodes, nemesis = MUTANTS[name][:2] if name in MUTANTS else (1, "slow-disk,power-cut,rolling-restart,kill")
    began = time.monotonic()
    with tempfile.TemporaryDirectory(prefix="dataprism-mutants-") as folder:
        ended = subprocess.run(
            [Path(ROOT, "chaos/run"), *faults(nodes, nemesis, options.seed), "--patience=20", f"--keep={folder}/run"],
            env=os.environ | {"DATAPRISM": str(options.binary.resolve()), "DATAPRISM_MUTANT": name},
            stdout=subprocess.PIPE, text=True, check=False)
        found = checkers.violations(history.load(Path(folder, "run/history.ndjson")))
    seconds = time.monotonic() - began
    # A slow machine can make a wait too long, so that is no catch.
    reasons = [str(violation).splitlines()[0] for violation in found if not str(violation).startswith("waited")]
    is_right = bool(reasons) and seconds <= 60 if name in MUTANTS else ended.returncode == 0
    verdict = reasons[0] if reasons else "passed" if ended.returncode == 0 else "no verdict"
    print(f"  {name:20} {seconds:3.0f} s  {verdict[:88]}", flush=True)
    if not is_right:
        print(ended.stdout)
    return is_right


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    add = parser.add_argument
    add("names", nargs="*", default=NAMES, help=f"only these of: {', '.join(NAMES)}")
    add("--seed", type=int, default=1)
    add("--check", action="store_true", help="only see that all faults can still be planted")
    add("--plant", type=Path, metavar="FOLDER", help="only plant them in this copy of the repository")
    add("--binary", type=Path, help="a build of such a copy; by default, one is made in .build/mutants")
    options = parser.parse_args()
    if unknown := set(options.names) - set(NAMES):
        parser.error(f"there is no mutant {min(unknown)}; choose from {', '.join(NAMES)}")
    if options.check:
        planted(Path(ROOT))
    elif options.plant:
        plant(options.plant)
    else:
        options.binary = options.binary or build()
        if wrong := [name for name in options.names if not run(name, options)]:
            sys.exit(f"mutants: no right verdict within 60 s for {', '.join(wrong)}")


if __name__ == "__main__":
    main()
