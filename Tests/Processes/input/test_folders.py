"""Random histories of a folder beside a model: logs that are rotated, and documents that are replaced.

A node follows many folders at once, each with a history of its own seed. It is killed between steps, and misses some.
"""

import gzip
import json
import random

import pytest

from testbed.support import SEED, until

STEPS = 12


class History:
    def __init__(self, parent, seed):
        self.name, self.luck, self.done = f"seed_{seed}", random.Random(seed), []
        self.folder = parent / self.name
        self.folder.mkdir()
        self.form = self.luck.choice(["json", "csv", "pretty"])
        self.header = b"id,v\n" if self.form == "csv" else b""
        self.options = f"connector = 'file', path = '{self.folder}/**/*', follow = true, format = '{'csv' if self.form == 'csv' else 'json'}'"

    def text(self, rows):
        def line(key, value):
            return f"{key},{value}" if self.form == "csv" else json.dumps({"id": key, "v": value}, indent=1 if self.form == "pretty" else None)
        return "".join(line(*row) + self.luck.choice(["\n", "\n", "\n\n"]) for row in rows).encode()

    def save(self, path, text):
        (self.folder / ".draft").write_bytes(text)
        (self.folder / ".draft").rename(path)

    def step(self, is_read):
        act = self.luck.choice(self.acts(is_read))
        self.done.append(act.__name__)
        act()


class Log(History):
    """The table has each record that was written, once."""

    def __init__(self, parent, seed):
        super().__init__(parent, seed)
        self.rows, self.path, self.pending = [], self.folder / "app.log", None
        self.statement = f"CREATE TABLE {self.name} (id int, v int) WITH ({self.options}, tasks = {self.luck.choice([1, 1, 2])})"
        self.truncate()

    def acts(self, is_read):
        if self.pending:
            acts, self.pending = [self.pending], None
            return acts
        # What destroys records waits until they are read.
        return [self.append, self.append, self.half_a_line, self.rotate, self.copy, self.compress, self.save_with_more, self.other_file,
                *([self.truncate, self.hole, self.delete_old] if is_read else [])]

    def records(self):
        new = [(len(self.rows) + number, 0) for number in range(self.luck.choice([1, 2, 50]))]
        self.rows += new
        return self.text(new)

    def append(self, text=None):
        with self.path.open("ab") as file:
            file.write(text or self.records())

    def half_a_line(self):
        text = self.text([row := (len(self.rows), 12345)])
        self.append(text[:4])

        def its_rest():
            self.append(text[4:])
            self.rows.append(row)
        self.pending = its_rest

    def truncate(self):
        self.path.write_bytes(self.header + self.records())

    def hole(self):
        self.path.write_bytes(bytes(self.path.stat().st_size) + self.records())

    def shift(self):
        for number in range(STEPS, 0, -1):
            for ending in ("", ".gz"):
                if (old := self.folder / f"app.log.{number}{ending}").exists():
                    old.rename(self.folder / f"app.log.{number + 1}{ending}")
        return self.folder / "app.log.1"

    def rotate(self):
        self.path.rename(self.shift())
        self.truncate()

    def copy(self):
        self.shift().write_bytes(self.path.read_bytes())
        self.pending = self.truncate

    def compress(self):
        for old in sorted(self.folder.glob("app.log.?")):
            old.with_name(old.name + ".gz").write_bytes(gzip.compress(old.read_bytes()))
            old.unlink()

    def delete_old(self):
        for old in self.folder.glob("app.log.*"):
            old.unlink()

    def save_with_more(self):
        self.save(self.path, self.path.read_bytes() + self.records())

    def other_file(self):
        (inner := self.folder / str(len(self.done))).mkdir()
        (inner / "other.log").write_bytes(self.header + self.records())


class Documents(History):
    """The table has what the files have now, and the last one wins."""

    def __init__(self, parent, seed):
        super().__init__(parent, seed)
        self.files = {}
        self.statement = f"CREATE TABLE {self.name} (id int PRIMARY KEY, v int) WITH ({self.options}, mode = 'document', settle_time = '0 s')"
        self.replace()

    @property
    def rows(self):
        return sorted(dict(row for name in sorted(self.files) for row in self.files[name]).items())

    def acts(self, _):
        return [self.replace, self.rewrite, self.rename, *([self.delete] if len(self.files) > 1 else [])]

    def draft(self):
        name = self.luck.choice("abcd")
        self.files[name] = [(key, self.luck.randrange(2)) for key in self.luck.sample(range(9), self.luck.randint(1, 6))]
        return self.folder / name, (self.header + self.text(self.files[name])).rstrip()

    def replace(self):
        self.save(*self.draft())

    def rewrite(self):
        path, text = self.draft()
        path.write_bytes(text)

    def rename(self):
        old, new = self.luck.choice(sorted(self.files)), self.luck.choice("abcd")
        (self.folder / old).rename(self.folder / new)
        self.files[new] = self.files.pop(old)

    def delete(self):
        del self.files[name := self.luck.choice(sorted(self.files))]
        (self.folder / name).unlink()


def agrees(node, history):
    found = [(row["id"], row["v"]) for row in node.sql(f"SELECT id, v FROM {history.name} ORDER BY id")]
    assert len(found) == len(set(found)), f"{history.name} has rows twice after {history.done}"
    return found == history.rows


@pytest.mark.seconds(10)
@pytest.mark.parametrize("first", [20 * SEED])
def test_a_table_equals_the_model_of_its_folder(bare, folder, first):
    luck = random.Random(first)
    histories = [(Log if seed % 4 else Documents)(folder, seed) for seed in range(first, first + 20)]
    bare.start().sql(";".join(history.statement for history in histories))
    is_up, is_read = True, False
    for step in range(STEPS + 1):
        for history in histories if step < STEPS else []:
            history.step(is_read)
        if is_up and (luck.random() < 0.25 or step == STEPS):
            bare.kill()
            is_up = False
        if is_read := luck.random() < 0.65 or step == STEPS:
            is_up = is_up or bool(bare.start())
            for history in histories:
                until(f"{history.name} after {history.done}", lambda history=history: agrees(bare, history))
    assert bare.sql("SELECT name, error FROM dataprism.tasks WHERE state = 'stopped'") == []


def test_a_copy_that_gets_the_former_inode_of_its_original_is_no_rename(bare, folder):
    log = Log(folder, 429)
    bare.start().sql(log.statement)
    until("the first rows", lambda: agrees(bare, log))
    bare.kill()
    (copy := log.shift()).hardlink_to(log.path)
    log.save_with_more()
    until("a later time", lambda: copy.write_bytes(log.path.read_bytes()) and copy.stat().st_ctime_ns > log.path.stat().st_ctime_ns)
    bare.start()
    until("a word about the copy", lambda: agrees(bare, log) and "it is a copy" in bare.tail())
