"""Builds the Swift plug-ins that tests load: those of examples/plugins, Tests/Plugins and Tests/Compatibility/plugins.

They are built as a user builds them: outside the checkout, with the kit from a git URL. All tests share one build, which
stays in .build-plugins until a source changes.
"""

import fcntl
import hashlib
import os
import shutil
import subprocess
import tempfile
from pathlib import Path

ROOT = Path(__file__).resolve().parents[3]
EXAMPLES = ROOT / "examples/plugins"
BUILT = ROOT / ".build-plugins"
# The first tier has no time to optimise them.
CONFIGURATION = "debug" if os.environ.get("TEST_TIER") == "1" else "release"


def others() -> list[Path]:
    """Each folder with Swift files is one more plug-in, with the folder's name."""
    return sorted({file.parent for place in ["Tests/Plugins", "Tests/Compatibility/plugins"] for file in (ROOT / place).glob("*/*.swift")})


def call(*command: str | Path, cwd: Path, **environment: str) -> str:
    done = subprocess.run(command, cwd=cwd, env=os.environ | environment, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, check=False)
    assert done.returncode == 0, done.stdout[-6000:]
    return done.stdout


def repository(folder: Path) -> str:
    """The URL of a new repository with the work tree's manifest and sources."""
    place = folder / "dataprism"
    shutil.copytree(ROOT / "Sources", place / "Sources")
    shutil.copy(ROOT / "Package.swift", place)
    for words in [["init", "-q"], ["add", "."], ["commit", "-qm", "The work tree"]]:
        call("git", "-c", "user.name=Tests", "-c", "user.email=tests@example.com", "-c", "commit.gpgsign=false", *words, cwd=place)
    return place.as_uri()


def swift(*arguments: str, cwd: Path, **environment: str) -> str:
    """SwiftPM, without the cache of repositories in the user's home."""
    return call("swift", *arguments, "--disable-dependency-cache", "--manifest-cache", "local", cwd=cwd, **environment)


def build(target: Path) -> None:
    with tempfile.TemporaryDirectory(prefix="dataprism-plugins-") as temporary:
        package = Path(temporary) / "examples"
        shutil.copytree(EXAMPLES, package, ignore=shutil.ignore_patterns(".build*", "Package.resolved"))
        for source in others():
            shutil.copytree(source, package / "Sources" / source.name)
        manifest = package / "Package.swift"
        manifest.write_text(manifest.read_text().replace("let names = [", "let names = [" + "".join(f'"{source.name}", ' for source in others())))
        swift("build", "-c", CONFIGURATION, "--disable-index-store", "-debug-info-format", "none", cwd=package, DATAPRISM_KIT=repository(Path(temporary)))
        draft = BUILT / "draft"
        draft.mkdir()
        for library in (package / ".build" / CONFIGURATION).glob("*.so"):
            shutil.copy(library, draft)
        draft.rename(target)


def built() -> Path:
    """The folder with all libraries."""
    places = [ROOT / "Sources/DataprismKit", ROOT / "Sources/CPlugin", EXAMPLES / "Sources", *others()]
    files = [ROOT / "Package.swift", EXAMPLES / "Package.swift"] + sorted(file for place in places for file in place.rglob("*") if file.is_file())
    target = BUILT / hashlib.sha256(CONFIGURATION.encode().join(file.name.encode() + file.read_bytes() for file in files)).hexdigest()[:16]
    BUILT.mkdir(exist_ok=True)
    with open(BUILT / "lock", "w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if not target.exists():
            for old in BUILT.glob("*/"):
                shutil.rmtree(old)
            build(target)
    return target


def folder_with(folder: Path, *names: str) -> str:
    """A folder for --plugins below this one, with these plug-ins, such as "Fraud"."""
    source, target = built(), folder / "-".join(["plugins", *names])
    target.mkdir(exist_ok=True)
    for name in names:
        if not (target / f"lib{name}.so").exists():
            shutil.copy(source / f"lib{name}.so", target)
    return str(target)


if __name__ == "__main__":
    print(built())
