"""The source and the sink of examples/plugins keep the contract of connectors."""

import json
from collections.abc import Iterable
from pathlib import Path

import plugins
import pytest

from testbed import conformance
from testbed.node import Refused, binary, log_of
from testbed.support import Bare, Cluster, succeed, until

pytestmark = pytest.mark.seconds(60)


class Journal(conformance.Side):
    connector = "journal"

    def __init__(self, folder: Path) -> None:
        self.plugins, self.folder = plugins.folder_with(folder, "Journal"), folder / "journal"
        self.folder.mkdir()

    def options(self) -> dict[str, str]:
        return {"folder": str(self.folder)}

    def missing(self) -> dict[str, str]:
        return {"folder": str(self.folder / "none")}

    def environment(self) -> dict[str, str]:
        return {"DATAPRISM_PLUGINS": self.plugins}

    def write(self, ids: Iterable[int]) -> None:
        for number in ids:
            with open(self.folder / f"{number % 12:02}.log", "a") as file:
                file.write(json.dumps({"id": number, "note": "n"}) + "\n")


def test_the_source_on_one_node(bare: Bare, folder: Path) -> None:
    conformance.check_one_node(bare, Journal(folder))


def test_the_source_on_three_nodes(cluster: Cluster, folder: Path) -> None:
    conformance.check_cluster(cluster, Journal(folder))


def test_the_sink_writes_each_row_once_and_finds_refused_ones(bare: Bare, folder: Path) -> None:
    side = Journal(folder)
    bare.environment |= side.environment()
    bare.start().sql("CREATE TABLE notes (id bigint, note text)")
    for options, reason in [("", "folder"), (", folder = 'x', colour = 'red'", "colour")]:
        with pytest.raises(Refused, match=reason):
            bare.sql(f"CREATE SINK out FROM notes WITH (connector = 'journal'{options})")
    bare.sql(f"CREATE SINK out FROM notes WITH (connector = 'journal', folder = '{side.folder}', line_max = 100, batch_rows = 40, on_error = 'skip')")

    def written() -> list[int]:
        return sorted(json.loads(line)["id"] for file in side.folder.glob("*.log") for line in file.read_text().splitlines())

    for first in range(0, 600, 200):
        bare.append("notes", [{"id": number, "note": "n" * (200 if number == 250 else 1)} for number in range(first, first + 200)])
        until("a part of the rows", lambda first=first: any(number >= first for number in written()))
        bare.kill()
        bare.start()
    bare.append("notes", [{"id": 600, "note": "last"}])
    until("the last row", lambda: 600 in written() and len(set(written())) == 600)
    assert written() == [number for number in range(601) if number != 250]
    assert "more than 100 bytes" in json.dumps(until("the dead letter", lambda: bare.sql('TABLE "out.dead"')))

    bare.kill()
    del bare.environment["DATAPRISM_PLUGINS"]
    assert "backup" in succeed(binary(), "backup", "create", folder / "backup", "--data", bare.data, "--log", log_of(bare.data), "--plugins", side.plugins)
    with pytest.raises(RuntimeError, match="--plugins"):
        bare.start()
