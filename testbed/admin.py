"""Asks running nodes what an operator would ask."""

import contextlib
import json
import re

from testbed.cluster import Member
from testbed.node import Refused, free_port, watched
from testbed.pace import polls


@contextlib.contextmanager
def members(folder, names):
    """Nodes that are not started yet. None of them runs afterwards."""
    nodes = [Member(folder, name, free_port(), f"127.0.0.1:{free_port()}") for name in names]
    with watched(*nodes):
        yield nodes


def shared(nodes):
    """Whether exactly these nodes share the work, and have caught up."""
    seen = [node.cluster() for node in nodes]
    owners = {member["name"]: member["vnodes"] for member in seen[0]["members"] if member["vnodes"] > 0}
    return (set(owners) == {node.name for node in nodes} and sum(owners.values()) == 256
            and all(cluster["isReady"] and cluster["generation"] == seen[0]["generation"] for cluster in seen))


def metric(node, name):
    return float(re.search(rf"^dataprism_{name} (\S+)$", node.request("GET", "/metrics")[2].decode(), re.MULTILINE)[1])


def warnings(node):
    return "\n".join(json.loads(node.request("GET", "/status")[2]).get("warnings", []))


def snapshots(node):
    status, _, body = node.request("GET", "/admin/v1/snapshots")
    if status != 200:
        raise Refused(status, body)
    return json.loads(body)["snapshots"]


def order(node, path):
    """A generation may end at any time, as when a node has just joined. Then the node says to ask again."""
    for _ in polls():
        status, _, body = node.request("POST", f"/admin/v1/{path}", timeout=120)
        if status == 200:
            return json.loads(body)
        if not (status == 503 and b'"not_ready"' in body and path == "snapshots/create"):
            break
    raise Refused(status, body)


def count(path, text):
    with open(path, encoding="utf-8", errors="replace") as log:
        return log.read().count(text)
