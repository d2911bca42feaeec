"""`make test-all` goes on where it was cut off, and reports on all its runs together."""

import subprocess
import sys
from pathlib import Path

import journal

TESTS = """
import os, signal, pathlib, pytest

@pytest.fixture(autouse=True)
def note(request):
    with open("../ran", "a") as file:
        file.write(request.node.name + " ")

def test_a(): pass
def test_b(): pytest.skip("no server")
def test_c(): assert os.path.exists("../mended")
def test_d():
    if not os.path.exists("../killed"):
        pathlib.Path("../killed").touch()
        os.kill(os.getpid(), signal.SIGKILL)
"""


def test_a_run_goes_on_after_a_kill_and_begins_anew_after_an_edit(folder: Path) -> None:
    (clone := folder / "clone").mkdir()
    (clone / "test_it.py").write_text(TESTS)
    (clone / ".gitignore").write_text(".build\n__pycache__\n")
    for words in ["init", "-q"], ["add", "."], ["commit", "-qm", "Tests"]:
        journal.git(clone, "-c", "user.name=Tests", "-c", "user.email=tests@example.com", "-c", "commit.gpgsign=false", *words)

    def run(*more: str) -> tuple[int, str, str]:
        (folder / "ran").write_text("")
        done = subprocess.run([sys.executable, "-m", "pytest", "-p", "journal", "-p", "no:cacheprovider", "--resume", *more], cwd=clone, text=True,
                              env={"PYTHONPATH": str(Path(journal.__file__).parent), "PATH": "/usr/bin:/bin"}, stdout=subprocess.PIPE)
        return done.returncode, (folder / "ran").read_text().replace("test_", "").strip(), done.stdout

    assert run()[:2] == (-9, "a b c d")
    code, ran, said = run("-n", "1")
    assert (code, ran) == (1, "c d") and said.endswith("2 passed, 1 failed, 1 skipped\n")
    (folder / "mended").touch()
    for expected in "c", "":
        code, ran, said = run("-n", "1")
        assert (code, ran) == (0, expected) and said.endswith("3 passed, 0 failed, 1 skipped\n")
        assert "had failed before: test_it.py::test_c" in said and "no server" in said
    (clone / "new.txt").touch()
    assert run()[:2] == (0, "a b c d")
