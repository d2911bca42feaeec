"""`dataprism test`: cases that stand beside the SQL."""

import shutil
from pathlib import Path
from xml.etree import ElementTree

from testbed.node import ROOT, binary
from testbed.support import Single, run

EXAMPLES = Path(ROOT, "examples")


def write(folder: Path, text: str) -> Path:
    shutil.copy(EXAMPLES / "shop.sql", folder / "shop.sql")
    (folder / "shop.test").write_text(text)
    return folder / "shop.test"


def test_the_examples_pass() -> None:
    code, text = run(binary(), "test", "examples")
    assert code == 0 and "5 passed, 0 failed" in text
    assert "1 passed" in run(binary(), "test", "examples/shop.sql", "--name", "late")[1]
    assert run(binary(), "test", "examples", "--name", "no such case")[0] == 78


def test_a_difference_is_a_table_and_a_failure_of_junit(folder: Path) -> None:
    text = (EXAMPLES / "shop.test").read_text().replace("15.50", "16   ").replace("expect orders.dead\n    | reason |\n    | late   |", "")
    code, said = run(binary(), "test", write(folder, text), "--junit", folder / "out.xml")
    lines = [" ".join(line.split()) for line in said.splitlines()]
    assert code == 1 and "missing | north | 2 | 16" in lines and "extra | north | 2 | 15.5" in lines
    assert 'no "expect orders.dead"' in said
    cases = ElementTree.parse(folder / "out.xml").findall("testsuite/testcase")
    assert [case.find("failure") is not None for case in cases] == [True, False, True, False]


def test_a_wrong_file_names_its_line(folder: Path) -> None:
    for text, message in [
        ("case a\ngiven orders\n| id |\n| x |\nexpect revenue is empty", ":4: invalid input"),
        ("case a\nexpect revenue\n| sum |\n| 1 |", ':2: revenue has no column "sum"'),
        ("case a\nexpect revenue\n| total |\n| 1 | 2 |", ":4: the row has 2 values"),
        ("case a\nclock 2026-01-02\nclock 2026-01-01\nexpect revenue is empty", ":3: the clock cannot go back"),
        ("case a\nclock 2026-01-02", ':1: case "a" expects nothing'),
    ]:
        code, said = run(binary(), "test", write(folder, text))
        assert code == 78 and message in said


def test_a_recorded_case_passes_and_has_no_masked_value(node: Single, folder: Path) -> None:
    node.deploy((EXAMPLES / "shop.sql").read_text())
    node.sql("""INSERT INTO customers VALUES (70001, 'Ada Secret', 'a|''b'), (70002, 'Bob Secret', NULL);
                INSERT INTO orders VALUES (1, 70001, 10, now()), (2, 70001, 5, now()), (3, 70002, 1, now())""")
    node.sql("UPDATE orders SET placed = placed - INTERVAL '10 minutes' WHERE id = 1")
    text = node.command("test", "record", node.pipeline, "--mask", "name", "--mask", "customers.id", "--mask", "customer")
    assert "Secret" not in text and "| 7000" not in text
    assert "| 'a|''b' | 2      | 15    |" in text
    assert run(binary(), "test", write(folder, text))[0] == 0
    assert run(binary(), "test", "record", node.pipeline, "--mask", "nmae", "--url", node.url)[0] == 78
