"""Sources go on from the positions that earlier releases have stored, with real servers. See Tests/Compatibility/README.md."""

import sys
from pathlib import Path

import pytest
from support import succeed

FOLDER = Path(__file__).resolve().parents[2] / "Compatibility"
# RabbitMQ is slow to start, and MQTT's position has the same form.
ARCHIVES = [pytest.param(path, id=f"{path.parts[-3]}-{path.name.split('.')[0]}", marks=[pytest.mark.long] * (path.name == "amqp.tar.xz"))
            for path in sorted(FOLDER.glob("*/servers/*.tar.xz"))]


@pytest.mark.seconds(10)
@pytest.mark.parametrize("archive", ARCHIVES)
def test_a_source_goes_on(archive: Path, folder: Path) -> None:
    succeed(sys.executable, FOLDER / "steps.py", archive)
