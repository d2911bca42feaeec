"""The first line of a seed only names its columns."""

from pathlib import Path

from shell import Shell

from testbed.support import Bare


def test_a_header_that_looks_like_values_is_no_row(bare: Bare, folder: Path) -> None:
    seeds = {
        "years": ("land,2025,2026\nNL,1,2\n", {"land": "NL", "_2025": 1, "_2026": 2}),
        "single": ("2025\n1\n", {"_2025": 1}),
        "months": ("2025-01;2025-02\n1;2\n", {"_2025_01": 1, "_2025_02": 2}),
        "alike": ("1.5,15\n1,2\n", {"_1_5": 1, "_15": 2}),
        "twice": ("7,,7\n1,2,3\n", {"_7": 1, "column_2": 2, "column_3": 3}),
        "same": ("1,2\n1,2\n", {"_1": 1, "_2": 2}),
    }
    files = {f"seeds/{name}.csv": text for name, (text, _) in seeds.items()}
    Shell(folder / "shop", bare.start()).write({"project.yaml": "name: shop", "a.sql": "CREATE TABLE t (n int)", **files}).ask("release", "apply")
    assert {name: bare.sql(f"TABLE {name}") for name in seeds} == {name: [row] for name, (_, row) in seeds.items()}
