"""Sets the wall clock of nodes, with the library of the harness."""

from pathlib import Path

from testbed.failpoints import RULE_BYTES, build_failpoints


class Clock:
    """Nodes that are started with `environment` have this clock."""

    def __init__(self, folder: Path) -> None:
        self.rule: Path = folder / "clock.rule"
        self.rule.write_bytes(bytes(RULE_BYTES))
        library = folder / "clock.so"
        build_failpoints(library)
        self.environment: dict[str, str] = {"LD_PRELOAD": str(library), "DATAPRISM_FAILPOINTS": str(self.rule)}

    def shift(self, seconds: int) -> None:
        with open(self.rule, "r+b", buffering=0) as file:
            file.write(f"clock.read.after=shift@{seconds}".encode().ljust(RULE_BYTES, b"\0"))
