#!/usr/bin/env python3
"""Snapshots in a bucket: two nodes write them, and others begin from them.

  chaos/bucket.py

The bucket is PyPI's moto on loopback. In front of it, botocore checks every signature, lists come in pages of three, and
some requests fail at their first try.
"""

import base64
import collections
import hashlib
import io
import logging
import os
import random
import sys
import tempfile
import threading
import time

from snapshots import PIPELINE, Load

from testbed import venvs
from testbed.admin import count, order, shared, snapshots
from testbed.cluster import Member, until
from testbed.node import ROOT, free_port, log_of, watched

VENV = os.path.join(ROOT, ".build", "bucket-venv")
KEY, SECRET, TOKEN, REGION = "test-key", "test/secret+", "test-token", "us-east-1"
LARGE = "CREATE TABLE texts (body text) WITH (partitions = 1); CREATE MATERIALIZED VIEW large AS SELECT body FROM texts"


class Bucket:
    def __init__(self):
        from moto.moto_server.werkzeug_app import create_backend_app
        from werkzeug.serving import make_server

        logging.getLogger("werkzeug").setLevel(logging.ERROR)
        self.app, self.seen, self.refuses = create_backend_app("s3"), collections.Counter(), False
        self.app.test_client().put("/state")
        self.server = make_server("127.0.0.1", free_port(), self.answer)
        threading.Thread(target=self.server.serve_forever, daemon=True).start()

    def answer(self, request, start):
        body = request["wsgi.input"].read(int(request.get("CONTENT_LENGTH") or 0))
        request["wsgi.input"] = io.BytesIO(body)
        name = (request["REQUEST_METHOD"], request["RAW_URI"], request.get("HTTP_RANGE", ""))
        self.seen[name] += 1
        if self.refuses or not self.is_signed(request, body):
            start("403 Forbidden", [])
            return [b"<Error><Code>AccessDenied</Code></Error>"]
        if self.seen[name] == 1 and len(self.seen) % 4 == 0:
            start("503 Slow Down", [])
            return []
        if "list-type" in request["QUERY_STRING"]:
            for field in ("QUERY_STRING", "RAW_URI"):
                request[field] += "&max-keys=3"
        return self.app(request, start)

    @staticmethod
    def is_signed(request, body):
        from botocore.auth import S3SigV4Auth
        from botocore.awsrequest import AWSRequest
        from botocore.credentials import Credentials

        stamp = request["HTTP_X_AMZ_DATE"]
        headers = {"X-Amz-Date": stamp, "X-Amz-Content-SHA256": hashlib.sha256(body).hexdigest(), "X-Amz-Security-Token": TOKEN}
        if request["REQUEST_METHOD"] == "PUT" or body:
            headers["Content-MD5"] = base64.b64encode(hashlib.md5(body, usedforsecurity=False).digest()).decode()
        same = AWSRequest(request["REQUEST_METHOD"], f"http://{request['HTTP_HOST']}{request['RAW_URI']}", headers)
        same.context["timestamp"] = stamp
        signer = S3SigV4Auth(Credentials(KEY, SECRET), "s3", REGION)
        return request["HTTP_AUTHORIZATION"].endswith(signer.signature(signer.string_to_sign(same, signer.canonical_request(same)), same))

    @staticmethod
    def objects():
        from moto.core import DEFAULT_ACCOUNT_ID
        from moto.s3.models import s3_backends

        return s3_backends[DEFAULT_ACCOUNT_ID]["aws"].get_bucket("state").keys


def check(what, is_true):
    if not is_true:
        sys.exit(f"bucket: not so: {what}")
    print(f"  {what}", flush=True)


def start(members):
    for member in members:
        member.start(join=None if member is members[0] else members[0].listen)
    until("nodes that share the work", 120, lambda: (cluster := members[0].cluster())["isReady"] and {
        m["name"] for m in cluster["members"] if m["vnodes"] > 0} == {m.name for m in members})


def create(node):
    return until("a snapshot", 120, lambda: order(node, "snapshots/create"))["epoch"]


def run(bucket, a, b):
    rng = random.Random(1)
    load = Load(rng)
    start([a, b])
    pipeline = (PIPELINE + LARGE).replace("TABLE", "TABLE IF NOT EXISTS").replace("VIEW", "VIEW IF NOT EXISTS")
    until("the pipeline", 120, lambda: a.sql(pipeline))
    token = a.append("texts", [{"body": rng.randbytes(50_000).hex()} for _ in range(360)], timeout=120)["token"]
    load.push(b, 20)
    a.sql("SELECT count(*) FROM large", after=token)
    order(b, f"snapshots/{create(a)}/verify?recompute=true")
    check("large files go in parts", any("partNumber=2" in uri for _, uri, _ in list(bucket.seen)))

    bucket.refuses = True
    status, _, body = a.request("POST", "/admin/v1/snapshots/create", timeout=120)
    check("a refusal is named", status != 200 and b"AccessDenied" in body)
    load.push(a, 5)
    load.check(b, "while the bucket refuses")
    starts = count(a.log_path, "begins from a snapshot")
    b.kill()
    until("a node that waits for the bucket", 120, lambda: count(a.log_path, "new rows wait for a snapshot"))
    bucket.refuses = False
    # Copies answer for the old records. A new one shows only after the recovery.
    load.push(a, 1)
    load.check(a, "after a node died while the bucket refused")
    check("the snapshot is taken when the bucket is back", count(a.log_path, "begins from a snapshot") > starts)

    for setting, value in ("DATAPRISM_SNAPSHOTS", "none"), ("DATAPRISM_SNAPSHOTS", "s3://state/other"):
        ends, right = count(b.log_path, "cannot read the cluster's snapshots"), dict(b.environment)
        b.environment[setting] = value
        b.start(join=a.listen)
        b.process.wait(120)
        b.process, b.environment = None, right
        check(f"a node with {setting}={value} says why it ends", count(b.log_path, "cannot read the cluster's snapshots") > ends)
        load.check(a, "after a node with wrong settings")
    b.start(join=a.listen)
    until("the node with the right settings", 120, lambda: shared([a, b]))

    old = set(bucket.objects())
    a.kill()
    b.kill()
    a.workers = 3
    start([a])
    load.check(a, "alone")
    check("one node begins from what two wrote", count(a.log_path, "begins from a snapshot") > 0 and not count(a.log_path, "a snapshot cannot be")
          and a.sql("SELECT count(DISTINCT body) AS n FROM large") == [{"n": 360}])
    first = create(a)
    # One of the day before would stay.
    for snapshot in snapshots(a):
        if snapshot["epoch"] < first:
            order(a, f"snapshots/{snapshot['epoch']}/delete")
    # Files go with a snapshot. What a killed node was reading stays for a minute.
    for _ in range(30):
        newest = create(a)
        if not old & set(bucket.objects()):
            break
        time.sleep(4)
    until("the end of old files", 60, lambda: not old & set(bucket.objects()))
    order(a, f"snapshots/{newest}/verify")
    check("no local copies stay", until("an empty folder", 60, lambda: not os.listdir(os.path.join(a.data, "transfers"))))

    a.kill()
    bucket.objects().pop(next(name for name in bucket.objects() if name.endswith(f"-{newest}-0.state")))
    start([a])
    load.check(a, "without a file")
    check("a missing file is named, and an older snapshot taken", count(a.log_path, "is missing") > 0)

    for number, place in enumerate([os.path.join(a.folder, "moved"), "s3://state/moved"]):
        file = os.path.join(a.folder, f"{number}.snapshot")
        a.command("snapshot", "export", create(a), file)
        a.kill()
        a.environment["DATAPRISM_SNAPSHOTS"], starts = place, count(a.log_path, "begins from a snapshot")
        a.command("snapshot", "import", file, "--offline", "--data", a.data, "--log", log_of(a.folder))
        start([a])
        load.check(a, "after an import")
        check(f"a snapshot moves to {place}", count(a.log_path, "begins from a snapshot") > starts)
    check("the secret is never printed", not count(a.log_path, SECRET))


def main():
    if sys.prefix != VENV:
        python = venvs.install(VENV, "moto[s3]==5.2.1", "flask==3.1.3", "flask-cors==6.0.2")
        os.execv(python, [python, *sys.argv])
    os.environ.update(AWS_ACCESS_KEY_ID=KEY, AWS_SECRET_ACCESS_KEY=SECRET, AWS_SESSION_TOKEN=TOKEN, AWS_REGION=REGION,
                      AWS_EC2_METADATA_DISABLED="true", DATAPRISM_SNAPSHOTS="s3://state/our shop/café", DATAPRISM_SNAPSHOT_INTERVAL="3600")
    bucket = Bucket()
    os.environ["AWS_ENDPOINT_URL_S3"] = f"http://127.0.0.1:{bucket.server.port}"
    with tempfile.TemporaryDirectory(prefix="dataprism-bucket-") as folder:
        members = [Member(folder, name, free_port(), f"127.0.0.1:{free_port()}") for name in "ab"]
        with watched(*members):
            run(bucket, *members)


if __name__ == "__main__":
    main()
