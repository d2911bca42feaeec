"""What an upgrade says and does about the wrong results of earlier releases.

The archive `0f35608c/faults` has the steps that check the corrected rows. These tests add what clients and operators see meanwhile.
"""

import contextlib
import io
import json
import shutil
import sys
from pathlib import Path

import fastavro
import psycopg

from testbed.node import watched
from testbed.support import until

COMPATIBILITY = Path(__file__).resolve().parents[2] / "Compatibility"
sys.path.append(str(COMPATIBILITY))
from steps import Player, Server


@contextlib.contextmanager
def upgraded(archive, folder):
    """A node of this build on the data that an earlier release has left."""
    shutil.unpack_archive(COMPATIBILITY / f"{archive}.tar.xz", folder)
    story = json.loads((folder / "steps.json").read_text())
    with Server(story["requests"]) as server:
        node = Player(folder, server, 2, story["tokens"])
        node.configure({"DATAPRISM_POSTGRES": "127.0.0.1:0"})
        with node.beside(story.get("sides", [])), watched(node):
            node.begin("node")
            yield node


def answer(node, query):
    """The rows, and the relations that make them stale."""
    status, headers, body = node.request("POST", "/sql", query.encode())
    assert status == 200, body
    return sorted(body.decode().split()), headers.get("dataprism-stale")


def test_no_wrong_row_is_shown_without_the_mark(folder):
    right = {"mailed": ['{"id":3}'], "settled": ['{"id":1}'], "settled_count": ['{"n":1}'], "birthdays": ['{"day":"1990-04-03"}']}

    def is_corrected():
        answers = {view: answer(node, f"TABLE {view}") for view in right}
        assert [view for view, (rows, stale) in answers.items() if rows != right[view] and not stale] == []
        return not any(stale for _, stale in answers.values())

    with upgraded("0f35608c/faults", folder) as node:
        until("all views that can be computed again", is_corrected)


def test_a_view_that_would_lose_history_waits_and_says_so_everywhere(folder):
    with upgraded("0f35608c/faults", folder) as node:
        until("two waiting views", lambda: "\ndataprism_corrections_waiting 2\n" in node.request("GET", "/metrics")[2].decode())
        assert answer(node, "TABLE refunded") == (['{"id":1}', '{"id":2}'], "refunded")
        assert answer(node, "TABLE refunded_count") == (['{"n":2}'], "refunded")
        assert answer(node, "TABLE refund_count") == (['{"n":2}'], None)
        [warning] = [text for text in node.status()["warnings"] if text.startswith('"refunded" is stale')]
        assert "NaN" in warning and "CORRECT refunded" in warning and "ACCEPT LOSS" in warning

        host, port = node.postgres
        with psycopg.connect(host=host, port=port, user="dataprism", dbname="dataprism", autocommit=True) as db:
            notices = []
            db.add_notice_handler(lambda notice: notices.append(notice.message_primary))
            db.execute("TABLE refunded")
            assert len(notices) == 1 and '"refunded"' in notices[0]

        # Without the words of consent, the statement only tries again.
        status, _, body = node.request("POST", "/sql", b"CORRECT refunded")
        assert status != 200 and b"refunded" in body
        assert answer(node, "TABLE refunded") == (['{"id":1}', '{"id":2}'], "refunded")

        # A new view of this release is never taken for outdated, although its plan has the same signs.
        node.sql("CREATE MATERIALIZED VIEW fresh AS SELECT i.id FROM invoices i JOIN payments p ON p.id = i.id AND abs(i.amount - p.amount) <= 0.01")
        assert answer(node, "TABLE fresh") == (['{"id":1}'], None)


def test_an_accepted_loss_can_be_rolled_back(folder):
    with upgraded("0f35608c/faults", folder) as node:
        until("two waiting views", lambda: "\ndataprism_corrections_waiting 2\n" in node.request("GET", "/metrics")[2].decode())
        node.sql("CORRECT refunded ACCEPT LOSS")
        assert answer(node, "TABLE refunded") == ([], None)
        [number] = [row["number"] for row in node.sql("SHOW RELEASES") if row["source"] == "CORRECT refunded"]
        node.sql(f"ROLLBACK RELEASE {number}")
        assert answer(node, "TABLE refunded") == (['{"id":1}', '{"id":2}'], "refunded")


def test_a_kept_plan_is_not_said_to_hold_results_back(folder):
    with upgraded("0f35608c/faults", folder) as node:
        node.change("INSERT INTO refunds (id, parts) VALUES (1, 'many')")
        until("the alert", lambda: node.sql("SELECT 1 FROM dataprism.alerts WHERE labels->>'relation' = 'refund_parts'"))
        node.sql("CORRECT refund_parts KEEP ROWS")
        assert answer(node, "TABLE refund_parts") == (['{"id":1,"parts":2}', '{"id":2,"parts":3}'], None)
        [view] = node.sql("SELECT error FROM dataprism.views WHERE name = 'refund_parts'")
        assert "may take 1 failed row for absent" in view["error"]


def test_an_iceberg_sink_rewrites_the_files_that_do_not_count_their_nulls(folder):
    def null_counts(objects):
        """Of each data file that the table `stock` has now."""
        def read(path):
            return list(fastavro.reader(io.BytesIO(objects[path.removeprefix("s3://b/")])))

        version = objects["stock/metadata/version-hint.text"].decode().strip()
        metadata = json.loads(objects[f"stock/metadata/v{version}.metadata.json"])
        [snapshot] = [own for own in metadata["snapshots"] if own["snapshot-id"] == metadata["current-snapshot-id"]]
        entries = [entry for manifest in read(snapshot["manifest-list"]) for entry in read(manifest["manifest_path"])]
        return [entry["data_file"].get("null_value_counts") for entry in entries if entry["status"] != 2 and entry["data_file"]["content"] == 0]

    with upgraded("d435ac0c/iceberg", folder) as node:
        stored = folder / "sides" / "Lake" / "objects"
        before = null_counts({str(path.relative_to(stored)): path.read_bytes() for path in stored.rglob("*") if path.is_file()})
        assert before and not any(before)
        until("counts of NULLs in all files", lambda: (counts := null_counts(node.sides["Lake"].bucket.objects)) and all(counts))
        until("the same rows in the table", lambda: node.rows("TABLE stock_in") == node.rows("TABLE stock"))
