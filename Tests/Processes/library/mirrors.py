"""What the tests of migrations share: releases of a text, and the alerts about the other sides of sources."""

import json
import re
from contextlib import suppress
from urllib.parse import urlencode

from testbed.node import Refused, binary
from testbed.support import succeed, until


def step(node, name: str, text: str, **options: str) -> tuple[int, dict]:
    """The status and the answer of a step of a release."""
    status, _, body = node.request("POST", f"/admin/v1/releases/{name}?{urlencode({'file': 'shop'} | options)}", text.encode())
    return status, json.loads(body)


def blocked(answer: dict) -> dict[str, str]:
    """The text of each effect that must be accepted."""
    found: dict[str, str] = {}
    for effect in answer.get("effects") or answer.get("diff", {}).get("effects") or []:
        if effect["verdict"] == "blocked":
            found[effect["id"]] = found.get(effect["id"], "") + effect["text"] + "\n"
    return found


def alert(node, source: str) -> str:
    """Empty if no change of its other side waits."""
    rows = node.sql(f"SELECT annotations ->> 'summary' AS text FROM dataprism.alerts WHERE labels ->> 'source' = '{source}'")
    return rows[0]["text"] if rows else ""


def acceptance(text: str) -> str | None:
    """The statement that an alert names."""
    return found[0] if (found := re.search(r"ALTER SOURCE \S+ ACCEPT '[^']*'", text)) else None


def accept(node, source: str, words: str) -> None:
    """Waits for an alert with these words, and does what it says."""
    node.sql(until(f"an alert with: {words}", lambda: words in (text := alert(node, source)) and acceptance(text)))
    until("the end of the alert", lambda: words not in alert(node, source))


def accept_reused_names(node, source: str) -> None:
    """Accepts that names have gone to other columns, if such a change waits. The alert may be a moment behind the source."""
    if "another column" in (text := alert(node, source)) and (statement := acceptance(text)):
        with suppress(Refused):
            node.sql(statement)


def columns_of(node, table: str) -> list[str]:
    return [row["column_name"] for row in node.sql(f"SELECT column_name FROM information_schema.columns WHERE table_schema = 'public' AND table_name = '{table}'")]


def logged(node, table: str, topic: str | None = None) -> str:
    """The first records that the node's embedded log has of a table, in each partition that has rows."""
    return "".join(succeed(binary(), "log", "read", topic or table, "--partition", str(row["_partition"]), "--log", f"embedded:{node.data}/log")
                   for row in node.sql(f"SELECT DISTINCT _partition FROM {table}"))
