"""A backup only names the archive's files. So its views can have a row that was erased from those files since."""

from pathlib import Path

import pytest
from test_archive import PEOPLE, add, move, others_see, people, start

from testbed.node import binary
from testbed.support import Bare, succeed, until

pytestmark = pytest.mark.seconds(20)


def test_erasing_again_after_a_restore_reaches_the_views(bare: Bare, folder: Path) -> None:
    erase, left = "ERASE FROM people WHERE name = 'person number 1' CONFIRM", people([0, 2])
    start(bare, folder).sql(f"{PEOPLE}; CREATE MATERIALIZED VIEW names AS SELECT min(id) AS id, name FROM people GROUP BY name")
    add(bare, range(3))
    move(bare)
    succeed(binary(), "backup", "create", folder / "backups", "--data", bare.data)
    bare.sql(erase)
    bare.stop()
    (folder / "copy").mkdir()
    copy = Bare(folder / "copy")
    succeed(binary(), "backup", "restore", folder / "backups", "--data", copy.data)
    start(copy, folder).sql(erase)
    until("a view without the person", lambda: copy.sql("TABLE names ORDER BY id") == left)
    others_see(copy, left)
    copy.kill()
    assert copy.start().sql("TABLE names ORDER BY id") == copy.sql("TABLE people ORDER BY id") == left
