"""Writes Iceberg tables with deletes that PyIceberg cannot write, by the specification. The bitmaps are CRoaring's."""

import json
import struct
import time
import uuid
import zlib
from collections.abc import Iterable
from pathlib import Path

import fastavro
import pyarrow as pa
import pyarrow.parquet as pq
from pyroaring import BitMap

COLUMNS = {"id": (1, "long"), "shop": (2, "long"), "name": (3, "string")}
SCHEMA = {"type": "struct", "schema-id": 0, "fields": [{"id": number, "name": name, "type": kind, "required": False} for name, (number, kind) in COLUMNS.items()]}
SPECS = [[], [{"source-id": 2, "field-id": 1000, "name": "shop", "transform": "identity"}]]
COUNTS = {f"{status}_{what}_count": (first + place, kind) for what, first, kind in (("files", 504, "int"), ("rows", 512, "long"))
          for place, status in enumerate(("added", "existing", "deleted"))}


def record(title: str, **fields: tuple[int, object]) -> dict:
    return {"type": "record", "name": title, "fields": [{"name": name, "field-id": number, "type": kind} for name, (number, kind) in fields.items()]}


class LakeWriter:
    def __init__(self, folder: Path) -> None:
        self.folder, self.id = folder, str(uuid.uuid4())
        self.snapshots: list[dict] = []
        # Each has one file.
        self.manifests: list[dict] = []
        (folder / "metadata").mkdir(parents=True)

    def avro(self, schema: dict, records: list[dict], notes: dict[str, str]) -> Path:
        path = self.folder / f"metadata/{uuid.uuid4()}.avro"
        with open(path, "wb") as file:
            fastavro.writer(file, schema, records, metadata=notes | {"format-version": "3"})
        return path

    def enter(self, path: Path, content: int, rows: int, shop: int | None, **more: object) -> None:
        spec, sequence = int(shop is not None), len(self.snapshots) + 1
        schema = record("manifest_entry", status=(0, "int"), snapshot_id=(1, ["null", "long"]), sequence_number=(3, ["null", "long"]), data_file=(2, record(
            "r2", content=(134, "int"), file_path=(100, "string"), file_format=(101, "string"),
            partition=(102, record("r102", **{field["name"]: (1000, ["null", "long"]) for field in SPECS[spec]})), record_count=(103, "long"),
            file_size_in_bytes=(104, "long"), equality_ids=(135, ["null", {"type": "array", "items": "int", "element-id": 136}]),
            referenced_data_file=(143, ["null", "string"]), content_offset=(144, ["null", "long"]), content_size_in_bytes=(145, ["null", "long"]))))
        file = {"content": content, "file_path": str(path), "file_format": path.suffix[1:].upper(), "partition": {"shop": shop}, "record_count": rows,
                "file_size_in_bytes": path.stat().st_size, **more}
        manifest = self.avro(schema, [{"status": 1, "data_file": file}], {"schema": json.dumps(SCHEMA), "partition-spec": json.dumps(SPECS[spec])})
        self.manifests.append(dict.fromkeys(COUNTS, 0) | dict.fromkeys(("sequence_number", "min_sequence_number", "added_snapshot_id"), sequence) | {
            "manifest_path": str(manifest), "manifest_length": manifest.stat().st_size, "partition_spec_id": spec, "content": min(content, 1),
            "added_files_count": 1, "added_rows_count": rows, "file": file})

    def add(self, rows: list[dict], shop: int | None = None, deleting_by: tuple[str, ...] = ()) -> str:
        """A data file, or one of equality deletes."""
        path = self.folder / f"{uuid.uuid4()}.parquet"
        fields = [pa.field(name, COLUMNS[name][1].replace("long", "int64"), metadata={"PARQUET:field_id": str(COLUMNS[name][0])}) for name in rows[0]]
        pq.write_table(pa.Table.from_pylist(rows, pa.schema(fields)), path, row_group_size=len(rows) // 3 + 1)
        self.enter(path, 2 * bool(deleting_by), len(rows), shop, equality_ids=[COLUMNS[name][0] for name in deleting_by] or None)
        return str(path)

    def set_vectors(self, positions: dict[str, Iterable[int]]) -> Path:
        """One Puffin file. Its vectors replace those that the data files have."""
        path, content, blobs = self.folder / f"{uuid.uuid4()}.puffin", b"PFA1", []
        for name, own in positions.items():
            bitmap = BitMap(own)
            bitmap.run_optimize()
            body = b"\xd1\xd3\x39\x64" + struct.pack("<QI", 1, 0) + bitmap.serialize()
            blobs.append({"type": "deletion-vector-v1", "fields": [], "snapshot-id": -1, "sequence-number": -1, "offset": len(content), "length": len(body) + 8,
                          "properties": {"referenced-data-file": name, "cardinality": str(len(bitmap))}})
            content += struct.pack(">I", len(body)) + body + struct.pack(">I", zlib.crc32(body))
        footer = json.dumps({"blobs": blobs}).encode()
        path.write_bytes(content + b"PFA1" + footer + struct.pack("<II", len(footer), 0) + b"PFA1")
        self.manifests = [each for each in self.manifests if each["file"].get("referenced_data_file") not in positions]
        for name, blob in zip(positions, blobs):
            self.enter(path, 1, int(blob["properties"]["cardinality"]), None, referenced_data_file=name, content_offset=blob["offset"], content_size_in_bytes=blob["length"])
        return path

    def commit(self) -> None:
        number, now = len(self.snapshots) + 1, int(time.time() * 1000)
        schema = record("manifest_file", manifest_path=(500, "string"), manifest_length=(501, "long"), partition_spec_id=(502, "int"), content=(517, "int"),
                        sequence_number=(515, "long"), min_sequence_number=(516, "long"), added_snapshot_id=(503, "long"), **COUNTS)
        self.snapshots.append({"snapshot-id": number, "sequence-number": number, "timestamp-ms": now, "summary": {"operation": "overwrite"}, "schema-id": 0,
                               "manifest-list": str(self.avro(schema, self.manifests, {}))} | ({"parent-snapshot-id": number - 1} if self.snapshots else {}))
        (self.folder / "draft").write_text(json.dumps({
            "format-version": 3, "table-uuid": self.id, "location": str(self.folder), "last-sequence-number": number, "last-updated-ms": now, "next-row-id": 0,
            "last-column-id": 3, "schemas": [SCHEMA], "current-schema-id": 0, "default-spec-id": 0, "last-partition-id": 1000, "default-sort-order-id": 0,
            "partition-specs": [{"spec-id": spec, "fields": fields} for spec, fields in enumerate(SPECS)], "sort-orders": [{"order-id": 0, "fields": []}],
            "snapshots": self.snapshots, "current-snapshot-id": number}))
        (self.folder / "draft").rename(self.folder / f"metadata/v{number}.metadata.json")
        (self.folder / "metadata/version-hint.text").write_text(str(number))
