"""Buckets as sources and sinks. The bucket is PyPI's moto, or MinIO where it is installed."""

import gzip
import io
import json
import logging
import os
import shutil
import subprocess
import uuid
from collections.abc import Iterable

import boto3
import pyarrow as pa
import pyarrow.parquet as pq
import pytest
from botocore.config import Config
from moto.server import ThreadedMotoServer

from testbed import conformance
from testbed.conformance import Side, counts, create, listed, tasks
from testbed.node import Refused, free_port
from testbed.support import run, until

pytestmark = pytest.mark.seconds(15)
KEY, SECRET = "test-key", "test/secret+"


class Bucket(Side):
    connector = "s3"

    def __init__(self, url: str) -> None:
        self.url, self.name = url, uuid.uuid4().hex
        self.client = boto3.client("s3", "us-east-1", endpoint_url=url, aws_access_key_id=KEY, aws_secret_access_key=SECRET, config=Config(proxies={}))
        self.client.create_bucket(Bucket=self.name)

    def connection(self) -> dict[str, str]:
        return {"endpoint": self.url, "access_key_id": KEY, "secret_access_key": "env:DATAPRISM_SECRET_S3"}

    def options(self) -> dict[str, str]:
        return {"path": f"s3://{self.name}/in", "interval": "100 milliseconds"}

    def missing(self) -> dict[str, str]:
        return {"path": "s3://absent/in"}

    def environment(self) -> dict[str, str]:
        return {"DATAPRISM_SECRET_S3": SECRET}

    def put(self, name: str, body: bytes | str) -> None:
        self.client.put_object(Bucket=self.name, Key=name, Body=body)

    def write(self, ids: Iterable[int]) -> None:
        ids = list(ids)
        for part in range(6):
            self.put(f"in/{part}/{ids[0]}.ndjson", "".join(json.dumps({"id": number, "note": "n"}) + "\n" for number in ids[part::6]))

    def save(self) -> None:
        self.saved = self.objects("")

    def restore(self) -> None:
        self.empty()
        for name, body in self.saved.items():
            self.put(name, body)

    def empty(self) -> None:
        for name in self.objects(""):
            self.client.delete_object(Bucket=self.name, Key=name)

    def renew(self) -> None:
        self.empty()
        self.client.delete_bucket(Bucket=self.name)
        self.client.create_bucket(Bucket=self.name)

    def objects(self, prefix: str) -> dict[str, bytes]:
        names = [entry["Key"] for entry in self.client.list_objects_v2(Bucket=self.name, Prefix=prefix).get("Contents", [])]
        return {name: self.client.get_object(Bucket=self.name, Key=name)["Body"].read() for name in names}


@pytest.fixture
def bucket(folder):
    port = free_port()
    if shutil.which("minio"):
        subprocess.Popen(["minio", "server", "--quiet", "--address", f"127.0.0.1:{port}", folder / "minio"],
                         env=os.environ | {"MINIO_ROOT_USER": KEY, "MINIO_ROOT_PASSWORD": SECRET, "MINIO_BROWSER": "off", "MINIO_UPDATE": "off"})
        until("MinIO", lambda: run("curl", "-sf", "--noproxy", "*", f"http://127.0.0.1:{port}/minio/health/cluster")[0] == 0)
        yield Bucket(f"http://127.0.0.1:{port}")
        return
    logging.getLogger("werkzeug").setLevel(logging.ERROR)
    server = ThreadedMotoServer("127.0.0.1", port, verbose=False)
    server.start()
    yield Bucket(f"http://127.0.0.1:{port}")
    server.stop()


def test_one_node(bucket, bare):
    conformance.check_one_node(bare, bucket)


def test_three_nodes(bucket, cluster):
    conformance.check_cluster(cluster, bucket)


def test_odd_names_bad_objects_and_a_short_overlap(bucket, bare):
    bare.environment |= bucket.environment()
    # MinIO refuses two slashes in a row.
    names = ["in/a b+é&%41.gz", "in/once.json" if shutil.which("minio") else "in//twice.json", "in/x=1/deep/er.json"]
    for number, name in enumerate(names):
        line = b'{"id": %d}\n' % number
        bucket.put(name, gzip.compress(line) if name.endswith("gz") else line)
    for name in ("in/_SUCCESS", "in/_temporary/0.json", "in/.draft", "inner/other.json"):
        bucket.put(name, '{"id": 99}')
    bucket.put("in/cut.gz", gzip.compress(b"x" * 9)[:12])
    create(bare.start(), bucket, overlap="2 seconds", tasks="2")
    until("three rows", lambda: counts(bare) == (3, 3))
    assert f"s3://{bucket.name}/in/cut.gz" in until("a dead letter", lambda: bare.sql('SELECT message FROM "events.dead"'))[0]["message"]
    # Objects come until the first ones are far behind the overlap.
    written = [3]

    def is_later() -> bool:
        bucket.put(f"in/{written[0]}.json", json.dumps({"id": written[0]}))
        written[0] += 1
        times = [entry["LastModified"] for entry in bucket.client.list_objects_v2(Bucket=bucket.name)["Contents"]]
        return (max(times) - min(times)).seconds > 4

    until("later objects", is_later)
    until("all rows", lambda: counts(bare)[1] == written[0])
    bare.kill()
    bucket.put("in/last.json", '{"id": -1}')
    bare.start()
    until("the last row", lambda: counts(bare)[1] == written[0] + 1 and all(task["lag"] == 0 for task in tasks(bare)))
    assert counts(bare) == (written[0] + 1, written[0] + 1)


def test_an_upload_that_takes_longer_than_the_overlap_is_read(bucket, bare, monkeypatch):
    """As in S3, the object has the time at which its upload began."""
    bare.environment |= bucket.environment()
    bucket.put("in/0.json", '{"id": 0}')
    create(bare.start(), bucket, overlap="1 second")
    upload = {"Bucket": bucket.name, "Key": "in/slow.json"}
    upload["UploadId"] = bucket.client.create_multipart_upload(**upload)["UploadId"]
    part = bucket.client.upload_part(**upload, PartNumber=1, Body=b'{"id": -1}')
    began = bucket.client.head_object(Bucket=bucket.name, Key="in/0.json")["LastModified"]
    written = [1]

    def is_later() -> bool:
        bucket.put(name := f"in/{written[0]}.json", json.dumps({"id": written[0]}))
        written[0] += 1
        until("the row", lambda: counts(bare)[1] == written[0])
        return (bucket.client.head_object(Bucket=bucket.name, Key=name)["LastModified"] - began).seconds > 4

    until("later objects", is_later)
    # The mock would stamp the object with the end of its upload.
    monkeypatch.setattr("moto.s3.models.utcnow", lambda: began.replace(tzinfo=None))
    bucket.client.complete_multipart_upload(**upload, MultipartUpload={"Parts": [{"PartNumber": 1, "ETag": part["ETag"]}]})
    until("the slow object", lambda: counts(bare) == (written[0] + 1, written[0] + 1))


def test_a_sink_writes_each_row_once_in_folders_by_time(bucket, bare):
    bare.environment |= bucket.environment()
    bare.start().sql(f"""CREATE CONNECTION lake WITH (connector = 's3', {listed(bucket.connection())});
        CREATE TABLE t (id int, at timestamptz);
        CREATE SINK out FROM t WITH (connection = 'lake', path = 's3://{bucket.name}/out', format = 'parquet', interval = '0 seconds',
                                     partition_by = 'hour', partition_column = 'at')""")
    times = {"1969-12-31 23:59:59": "date=1969-12-31/hour=23", "2026-03-01 01:30+02": "date=2026-02-28/hour=23",
             None: "date=__HIVE_DEFAULT_PARTITION__/hour=__HIVE_DEFAULT_PARTITION__"}
    for turn in range(3):
        bare.append("t", [{"id": 3 * turn + place, "at": at} for place, at in enumerate(times)])
        until("a first object", lambda: bucket.objects("out/"))
        bare.kill()
        bare.start()

    def written() -> list[tuple[int, str]]:
        return sorted((row["id"], name[4:].rpartition("/")[0]) for name, body in bucket.objects("out/").items() for row in pq.read_table(io.BytesIO(body)).to_pylist())

    until("all rows", lambda: len(written()) >= 9)
    assert written() == list(enumerate(list(times.values()) * 3))
    file = io.BytesIO()
    pq.write_table(pa.table({"id": [77]}), file)
    bare.sql(f"CREATE SOURCE back WITH (connection = 'lake', path = 's3://{bucket.name}/out/*.parquet', interval = '100 milliseconds')")
    bucket.put("out/more.parquet", file.getvalue())
    until("the rows again", lambda: bare.sql("SELECT count(*) AS n, count(at) AS times FROM back") == [{"n": 10, "times": 6}])


def test_statements_use_the_nodes_key_only_where_it_allows_that(bucket, bare):
    bucket.write(range(6))
    bare.environment |= {"AWS_ACCESS_KEY_ID": KEY, "AWS_SECRET_ACCESS_KEY": SECRET, "AWS_ENDPOINT_URL": bucket.url, "DATAPRISM_AWS_PLACES": f"s3://{bucket.name}/in/0"}
    bare.start().sql(f"CREATE SOURCE events (id bigint) WITH (connector = 's3', path = 's3://{bucket.name}/in/0')")
    until("a row", lambda: counts(bare) == (1, 1))
    # With the endpoint, because a statement without a key would ask Amazon.
    found = bare.sql(f"CHECK CONNECTOR WITH (connector = 's3', path = 's3://{bucket.name}/in/1', endpoint = '{bucket.url}')")
    assert found[-1]["text"] == "failed" and "DATAPRISM_AWS_PLACES" in found[0]["text"], found
    with pytest.raises(Refused, match="must be like"):
        bare.sql(f"CREATE SOURCE up (id bigint) WITH (connector = 's3', path = 's3://{bucket.name}/in/0/../1')")
