"""The other sides of sources. Each keeps in a folder of the archive what makes it the same again. `servers.py` has those that are real servers."""

import contextlib
import importlib
import json
import pathlib
import urllib.parse
from collections.abc import Iterator

from testbed import stand_ins
from testbed.stand_ins import Answer, Request, Server

# Where the stored sources lead. `DETOUR` in steps.py takes them to the ports of the sides.
STORED_HOST = "127.59.29.4"
COLUMNS = "(id bigint, note text)"


def lines(ids: list[int]) -> list[str]:
    return [json.dumps({"id": number, "note": f"note {number}"}) for number in ids]


class Side:
    # The port in the stored statements, and the one that it has while it runs.
    stored_port: int = 0
    port: int = 0
    # What creates its sources.
    statements: str
    # Whether the source leaves out ids that come again.
    knows_ids: bool = False

    def __init__(self, folder: pathlib.Path) -> None:
        folder.mkdir(parents=True, exist_ok=True)
        self.folder: pathlib.Path = folder
        self.history: pathlib.Path = folder / "batches.json"
        self.batches: list[list[int]] = json.loads(self.history.read_text()) if self.history.exists() else []
        self.environment: dict[str, str] = {}

    @contextlib.contextmanager
    def running(self) -> Iterator[None]:
        yield

    def write(self, ids: list[int]) -> None:
        self.batches.append(ids)
        self.history.write_text(json.dumps(self.batches))
        self.send(ids)

    def send(self, ids: list[int]) -> None:
        """Nothing, for a side that answers from `batches`."""

    def settle(self) -> None:
        """Its sources have all rows, and their node is about to be killed."""

    def keep(self) -> None:
        """Its folder is about to be copied into an archive."""


class Files(Side):
    statements = f"""CREATE SOURCE grown {COLUMNS} WITH (connector = 'file', path = 'sides/Files/grown.ndjson', follow = 'true');
        CREATE SOURCE parts {COLUMNS} WITH (connector = 'file', path = 'sides/Files/part-*.csv', follow = 'true', tasks = 2);"""

    def send(self, ids: list[int]) -> None:
        with open(self.folder / "grown.ndjson", "a") as file:
            file.write("".join(f"{line}\n" for line in lines(ids)))
        draft = self.folder / "draft"
        draft.write_text("id,note\n" + "".join(f"{number},note {number}\n" for number in ids))
        draft.rename(self.folder / f"part-{ids[0]}.csv")


class Document(Side):
    statements = """CREATE SOURCE listed (id bigint PRIMARY KEY, note text)
        WITH (connector = 'file', path = 'sides/Document/list.ndjson', mode = 'document', follow = 'true', settle_time = '50 milliseconds');"""

    def send(self, _ids: list[int]) -> None:
        draft = self.folder / "draft"
        draft.write_text("".join(f"{line}\n" for ids in self.batches for line in lines(ids)))
        draft.rename(self.folder / "list.ndjson")


class Served(Side):
    def answer(self, path: str, query: dict[str, str]) -> Answer:
        raise NotImplementedError

    @contextlib.contextmanager
    def running(self) -> Iterator[None]:
        def answer(request: Request) -> Answer:
            url = urllib.parse.urlsplit(request.path)
            return self.answer(url.path, dict(urllib.parse.parse_qsl(url.query, True)))

        with Server(answer) as server:
            self.port = server.server_port
            try:
                yield
            finally:
                server.shutdown()


class API(Served):
    stored_port = 8001
    statements = f"""CREATE SOURCE polled {COLUMNS} WITH (connector = 'api', url = 'http://{STORED_HOST}:{stored_port}/{{parameter}}',
        parameters = '0, 1', tasks = 2, interval = '100 milliseconds', id_field = 'id', cursor_field = 'id', cursor_parameter = 'since', overlap = '5');"""

    def answer(self, path: str, query: dict[str, str]) -> Answer:
        return 200, "[" + ",".join(lines([n for ids in self.batches for n in ids if n % 2 == int(path[1:]) and n >= int(query.get("since", 0))])) + "]"


class Bucket(Served):
    """An object for each batch, an hour after the one before. So the source has a floor, and the positions of some objects."""

    stored_port = 8002
    statements = f"""CREATE SOURCE objects {COLUMNS} WITH (connector = 's3', endpoint = 'http://{STORED_HOST}:{stored_port}', path = 's3://lake/in',
        interval = '100 milliseconds', overlap = '90 minutes');"""

    def answer(self, path: str, query: dict[str, str]) -> Answer:
        objects = {f"in/{number:02}.ndjson": "\n".join(lines(ids)) + "\n" for number, ids in enumerate(list(self.batches))}
        if "list-type" not in query:
            body = objects[path.removeprefix("/lake/")]
            return 206, body, {"Content-Range": f"bytes 0-{len(body) - 1}/{len(body)}"}
        entries = [f"<Contents><Key>{name}</Key><LastModified>2024-01-01T{hour:02}:00:00.000Z</LastModified><ETag>&quot;{hour}&quot;</ETag>"
                   f"<Size>{len(body)}</Size></Contents>" for hour, (name, body) in enumerate(objects.items())]
        return 200, f"<ListBucketResult><IsTruncated>false</IsTruncated>{''.join(entries)}</ListBucketResult>"


class Service(Served):
    """What a recorded function calls. It refuses 13, and is out of order for numbers that were not written to it."""

    stored_port = 8003

    def __init__(self, folder: pathlib.Path) -> None:
        super().__init__(folder)
        self.answered: list[str] = []

    def answer(self, path: str, query: dict[str, str]) -> Answer:
        number = int(path[1:])
        if not any(number in ids for ids in self.batches):
            return 503, ""
        self.answered.append(f"{number} {query['unit']}")
        return (404, "") if number == 13 else (200, json.dumps({"size": {"value": number * number, "unit": query["unit"]}}))

    def keep(self) -> None:
        self.answered.clear()

    def asked(self) -> list[str]:
        """The calls since the archive was made."""
        return sorted(self.answered)


class Lake(Side):
    """A bucket that nodes write to. Unlike a folder, it has the same address wherever the archive is unpacked."""

    stored_port = 8004

    @contextlib.contextmanager
    def running(self) -> Iterator[None]:
        objects = self.folder / "objects"
        with stand_ins.Bucket() as self.bucket:
            self.bucket.answer, self.refused = self.answer, 0
            self.bucket.objects = {str(path.relative_to(objects)): path.read_bytes() for path in objects.rglob("*") if path.is_file()}
            self.port, self.environment = self.bucket.server_port, self.bucket.variables | {"DATAPRISM_SECRET_LAKE": "secret"}
            try:
                yield
            finally:
                self.bucket.shutdown()

    def answer(self, request: Request) -> Answer:
        if request.method != "GET" and any(part in request.path for part in self.locked()):
            self.refused += 1
            return stand_ins.refusal(403, "AccessDenied")
        return self.bucket.serve(request)

    def locked(self) -> list[str]:
        path = self.folder / "locked"
        return path.read_text().split() if path.exists() else []

    def lock(self, *parts: str) -> None:
        """From now on, just the objects with one of these parts in their names cannot be changed."""
        (self.folder / "locked").write_text(" ".join(parts))

    def keep(self) -> None:
        for name, data in self.bucket.objects.copy().items():
            (self.folder / "objects" / name).parent.mkdir(parents=True, exist_ok=True)
            (self.folder / "objects" / name).write_bytes(data)


def side(name: str, folder: pathlib.Path) -> Side:
    kind = globals().get(name) or getattr(importlib.import_module("servers"), name)
    return kind(folder / "sides" / name)
