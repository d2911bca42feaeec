"""Places of snapshots and backups: lists, checksums, certificates, proxies and keys. All servers are stand-ins on loopback."""

import base64
import json
import os
import random
import ssl
import urllib.parse
from datetime import UTC, datetime, timedelta

import pytest

from testbed.node import binary
from testbed.stand_ins import Bucket, Server
from testbed.support import run, succeed

pytestmark = pytest.mark.seconds(3)


@pytest.fixture(autouse=True)
def no_settings_of_this_machine(monkeypatch, folder):
    for name in [name for name in os.environ if name.startswith("AWS_") or name == "SSL_CERT_FILE"]:
        monkeypatch.delenv(name)
    monkeypatch.setenv("HOME", str(folder))


def listing(variables):
    """Lists a place without backups, which takes one request if all is well."""
    return run(binary(), "backup", "list", "s3://b/x", environment={name: str(value) for name, value in variables.items()})


def start(node, variables, prefix="state"):
    node.environment |= variables | {"DATAPRISM_SNAPSHOTS": f"s3://b/{prefix}", "DATAPRISM_SNAPSHOT_INTERVAL": "3600"}
    return node.deploy("CREATE TABLE t (x text); CREATE MATERIALIZED VIEW v AS SELECT x FROM t;")


def test_lists_of_several_pages_with_any_name(node):
    bucket = Bucket()
    start(node, bucket.variables, "o'clock & <café>")
    epochs = [json.loads(node.command("snapshot", "create", "--json"))["epoch"] for _ in range(4)]
    node.command("verify", "--snapshot", epochs[-1])
    assert any("continuation-token=o%27clock%20%26%20%3Ccaf" in request.path for request in bucket.requests)


def test_each_part_of_a_large_file_has_a_checksum(node):
    bucket = Bucket()
    node.deploy("CREATE TABLE t (x text) WITH (partitions = 1);").environment.update(bucket.variables)
    node.append("t", [{"x": random.Random(n).randbytes(250_000).hex()} for n in range(40)])
    node.command("backup", "create", "s3://b/backups", "--data", node.data)
    node.command("verify", "--backup", "s3://b/backups")
    assert any("partNumber=2" in request.path for request in bucket.requests)


TOKEN = "<NextContinuationToken>same</NextContinuationToken>"


@pytest.mark.parametrize(("page", "requests", "problem"), [
    ("<ListBucketResult><IsTruncated>false</IsTruncated><NextContinuationToken/></ListBucketResult>", 1, None),
    (f"<ListBucketResult><IsTruncated>false</IsTruncated>{TOKEN}</ListBucketResult>", 1, None),
    (f"<ListBucketResult><IsTruncated>true</IsTruncated>{TOKEN}</ListBucketResult>", 2, "no new continuation token"),
    ("<ListBucketResult><IsTruncated>true</IsTruncated></ListBucketResult>", 1, "no new continuation token"),
    ("<ListBucketResult><IsTruncated>false</IsTruncated><Contents>", 1, "is no list"),
    ("<?xml version='1.0'?><s3:ListBucketResult xmlns:s3='a>b'><!-- <Key> --><s3:Contents><s3:Key><![CDATA[x/]]>&#48;0000&#x37;.backup"
     "</s3:Key></s3:Contents></s3:ListBucketResult>", 2, "x/000007.backup failed: 404 NoSuchKey"),
    ("<html>Log in first</html>", 1, "is no list"),
])
def test_a_list_ends_or_is_refused(page, requests, problem):
    bucket = Bucket()
    bucket.change_page = lambda _: page
    code, text = listing(bucket.variables)
    assert (code, len(bucket.requests)) == (1 if problem else 0, requests)
    assert (problem or "number") in text


@pytest.mark.seconds(10)
def test_a_store_with_an_authority_of_its_own(folder):
    key, certificate = folder / "key.pem", folder / "certificate.pem"
    succeed("openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes", "-keyout", key,
            "-out", certificate, "-subj", "/CN=store", "-addext", "subjectAltName=IP:127.0.0.1")
    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    tls.load_cert_chain(certificate, key)
    bucket = Bucket(tls)
    assert (listing(bucket.variables)[0], bucket.requests) == (1, [])
    for name in "AWS_CA_BUNDLE", "SSL_CERT_FILE":
        assert listing(bucket.variables | {name: certificate})[0] == 0
        assert f"{name}: {key} cannot be read, or has no certificates" in listing(bucket.variables | {name: key})[1]


def test_a_proxy_is_used_only_if_the_setting_asks_for_it():
    bucket, proxy = Bucket(), Server(lambda _: (405, ""))
    proxy.tunnel = bucket.server_port
    assert listing(bucket.variables | dict.fromkeys(("HTTP_PROXY", "HTTPS_PROXY", "http_proxy"), proxy.url))[0] == 0
    assert not proxy.requests
    assert listing(bucket.variables | {"DATAPRISM_S3_PROXY": proxy.url.replace("//", "//me:p%40ss@")})[0] == 0
    assert [(request.path, request.headers["Proxy-Authorization"]) for request in proxy.requests] == [
        (f"127.0.0.1:{bucket.server_port}", "Basic " + base64.b64encode(b"me:p@ss").decode())]
    code, text = listing(bucket.variables | {"DATAPRISM_S3_PROXY": "ftp://me:hidden@127.0.0.1"})
    assert (code, "DATAPRISM_S3_PROXY must be" in text, "hidden" in text) == (78, True, False)


def test_a_key_that_changes_in_a_profile_is_used_at_once(node, folder):
    bucket = Bucket()
    (folder / ".aws").mkdir()
    (folder / ".aws" / "config").write_text(
        f"[default]\nregion = wrong\n[profile shop]\ns3 =\n  region = wrong\nregion = eu-west-1\nendpoint_url = {bucket.url}\n")

    def renew(name):
        bucket.keys = {name: ("a=b", "token")}
        (folder / ".aws" / "credentials").write_text(
            f"[default]\naws_access_key_id = wrong\n\n[shop]\n# aws_access_key_id = old\naws_access_key_id={name}\r\n"
            "aws_secret_access_key = a=b\naws_session_token = token\n")

    renew("first")
    start(node, {"AWS_PROFILE": "shop", "AWS_ENDPOINT_URL_S3": bucket.url}).command("snapshot", "create")
    renew("second")
    node.command("snapshot", "create")
    assert (bucket.signers[0], bucket.signers[-1]) == ("first", "second")
    assert "/eu-west-1/" in bucket.requests[-1].headers["Authorization"]
    assert 'there is no profile "other"' in listing({"AWS_PROFILE": "other", "AWS_ENDPOINT_URL_S3": bucket.url})[1]


class Roles(Server):
    """Stands in for the token service, a container's agent and an instance's service. Each key is a new one."""

    def __init__(self, bucket, folder):
        super().__init__(self.give)
        self.bucket, self.file, self.seconds, self.given = bucket, folder / "token", 3600, 0
        self.file.write_text("proof+1\n")

    def variables(self, kind):
        return {"AWS_ENDPOINT_URL_S3": self.bucket.url, "AWS_ENDPOINT_URL_STS": self.url} | {
            "web identity": {"AWS_WEB_IDENTITY_TOKEN_FILE": str(self.file), "AWS_ROLE_ARN": "arn:aws:iam::1:role/shop"},
            "container": {"AWS_CONTAINER_CREDENTIALS_FULL_URI": f"{self.url}/agent", "AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE": str(self.file)},
            "instance": {"AWS_EC2_METADATA_SERVICE_ENDPOINT": self.url}}[kind]

    def give(self, request):
        proof, form = self.file.read_text().strip(), dict(urllib.parse.parse_qsl(request.body.decode()))
        if (request.method, request.path) == ("PUT", "/latest/api/token"):
            return 200, proof
        if proof not in (form.get("WebIdentityToken"), request.headers["Authorization"], request.headers["X-aws-ec2-metadata-token"]):
            # An instance: https://github.com/awsdocs/amazon-ec2-user-guide/blob/096556437fd7/doc_source/instancedata-data-retrieval.md
            # The token service: `AssumeRoleWithWebIdentity` in the STS model of botocore 1.45.11.
            # A container's agent passes on AWS's status: https://github.com/aws/eks-pod-identity-agent/blob/984147edfc34/pkg/errors/errors.go
            return (400, "<ErrorResponse><Error><Code>InvalidIdentityToken</Code></Error></ErrorResponse>") if form else (401, "")
        if request.path.endswith("/security-credentials/"):
            return 200, "shop\n"
        self.given += 1
        self.bucket.keys[f"key{self.given}"] = ("hidden", "session")
        end = (datetime.now(UTC) + timedelta(seconds=self.seconds)).strftime("%Y-%m-%dT%H:%M:%S.%fZ")
        key = {"AccessKeyId": f"key{self.given}", "SecretAccessKey": "hidden", "Expiration": end}
        if form.get("RoleArn") != "arn:aws:iam::1:role/shop":
            return 200, json.dumps(key | {"Token": "session"})
        fields = "".join(f"<{name}>{value}</{name}>" for name, value in (key | {"SessionToken": "session"}).items())
        return 200, f"<Response><AssumeRoleWithWebIdentityResult><Credentials>{fields}</Credentials></AssumeRoleWithWebIdentityResult></Response>"


@pytest.mark.parametrize("kind", ["web identity", "container", "instance"])
def test_the_key_of_a_named_role_is_kept_and_renewed(kind, node, folder):
    roles = Roles(bucket := Bucket(), folder)
    # A key at its end is renewed without any refusal by the bucket.
    roles.seconds = 0
    start(node, roles.variables(kind)).command("snapshot", "create")
    assert len(set(bucket.signers)) == len(bucket.signers) > 1
    roles.seconds = 3600
    roles.file.write_text("proof+2")
    node.command("snapshot", "create")
    given = roles.given
    node.command("snapshot", "create")
    assert roles.given == given
    bucket.keys.clear()
    node.command("snapshot", "create")
    assert roles.given > given
    assert "hidden" not in node.tail()


def test_no_role_is_asked_for_unless_it_is_named(folder):
    roles = Roles(bucket := Bucket(), folder)
    disabled = roles.variables("instance") | {"AWS_EC2_METADATA_DISABLED": "true"}
    for variables in {"AWS_ENDPOINT_URL": roles.url}, disabled:
        code, text = listing(variables)
        assert (code, "needs AWS_ACCESS_KEY_ID" in text) == (78, True)
    assert listing(roles.variables("container") | bucket.variables)[0] == 0
    assert not roles.requests


FAILING_DISK = """
#define _GNU_SOURCE
#include <errno.h>
#include <stdio.h>
#include <string.h>
#include <sys/syscall.h>
#include <unistd.h>
ssize_t pread(int file, void *bytes, size_t count, off_t offset) {
    char link[40], path[4096] = "";
    sprintf(link, "/proc/self/fd/%d", file);
    if (readlink(link, path, sizeof path - 8) > 0 && !access(strcat(path, ".fails"), F_OK)) { errno = NUMBER; return -1; }
    return syscall(SYS_pread64, file, bytes, count, offset);
}
"""


@pytest.mark.parametrize("error", ["ESTALE", "EIO"])
def test_an_error_of_the_disk_is_no_damage(error, node, folder):
    (folder / "disk.c").write_text(FAILING_DISK)
    succeed("cc", "-shared", "-fPIC", f"-DNUMBER={error}", folder / "disk.c", "-o", folder / "disk.so")
    node.environment |= {"LD_PRELOAD": str(folder / "disk.so"), "DATAPRISM_SNAPSHOT_INTERVAL": "3600"}
    node.deploy("CREATE TABLE t (x int); CREATE MATERIALIZED VIEW v AS SELECT x FROM t;")
    node.sql("SELECT x FROM v", after=node.append("t", [{"x": 1}])["token"])
    epoch = json.loads(node.command("snapshot", "create", "--json"))["epoch"]
    (fault := next(folder.rglob(f"*-{epoch}-0.state")).with_suffix(".state.fails")).touch()
    assert node.request("POST", f"/admin/v1/snapshots/{epoch}/verify")[0] == 500
    assert "damage" not in node.command("snapshot", "list")
    node.kill()
    assert node.start().sql("SELECT x FROM v") == [{"x": 1}]
    assert "damage" not in node.command("snapshot", "list")
    fault.unlink()
    node.command("verify", "--snapshot", epoch)
