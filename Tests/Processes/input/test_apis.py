"""Polled HTTP APIs and server-sent events, against servers that misbehave."""

import base64
import datetime
import io
import itertools
import json
import time
import urllib.parse
from types import SimpleNamespace

import fastavro
import pyarrow as pa
import pyarrow.parquet as pq
import pytest

from testbed import conformance
from testbed.node import Refused
from testbed.stand_ins import Server
from testbed.support import until

pytestmark = pytest.mark.seconds(15)
OFTEN = "interval = '50 milliseconds'"


def query(request):
    return dict(urllib.parse.parse_qsl(urllib.parse.urlsplit(request.path).query))


def ids(node, table):
    return [row["id"] for row in node.sql(f"SELECT id FROM {table} ORDER BY id")]


def has(node, table, wanted):
    until(f"the rows of {table}", lambda: ids(node, table) == list(wanted))


def fails(node, table, words):
    until(f"{table} to say: {words}", lambda: words in json.dumps(node.sql(f"SELECT error FROM dataprism.tasks WHERE name = '{table}'")))


def asked(server, count):
    """Waits for so many more requests."""
    wanted = len(server.requests) + count
    until("more requests", lambda: len(server.requests) >= wanted)


class ApiSide(conformance.Side):
    connector = "api"

    def __init__(self):
        self.records, self.server = [], Server(self.answer)

    def answer(self, request):
        if not request.path.startswith("/shops/"):
            return 404, "no"
        shop, after = int(request.path[7]), int(query(request).get("after", -1))
        return 200, json.dumps([record for record in self.records if record["id"] % 3 == shop and record["id"] > after][:25])

    def connection(self):
        return {"base_url": self.server.url}

    def options(self):
        return {"url": "/shops/{parameter}", "parameters": "0, 1, 2", "cursor_field": "id", "cursor_parameter": "after", "interval": "100 milliseconds"}

    def missing(self):
        return {"url": "/none/{parameter}"}

    def write(self, ids):
        self.records += [{"id": number, "note": "x"} for number in ids]


def test_an_api_keeps_the_contract(bare):
    conformance.check_one_node(bare, ApiSide())


def test_an_api_on_three_nodes(cluster):
    conformance.check_cluster(cluster, ApiSide())


@pytest.mark.parametrize("steps", [6, 20])
def test_whole_seconds_late_records_429s_and_a_cursor_that_repeats(bare, steps):
    records, turns = [], itertools.count(1)

    def answer(request):
        turn, given = next(turns), query(request)
        if turn % 7 == 0:
            return 429, "slow down", {"Retry-After": "0"}
        found = sorted((record for record in records if record["at"] > given.get("since", "")), key=lambda record: (record["at"], record["id"]))
        start = int(given.get("cursor", 0))
        following = start if turn % 23 == 0 and start else start + 20
        return 200, json.dumps({"data": {"items": found[start:start + 20]}, "next": str(following) if following < len(found) else None})

    server = Server(answer)
    bare.start().sql(f"CREATE SOURCE events (id bigint, at timestamptz) WITH (connector = 'api', url = '{server.url}/', {OFTEN}, "
                     "records = 'data.items', paging = 'cursor', next_field = 'next', cursor_field = 'at', cursor_parameter = 'since', "
                     "overlap = '5 seconds', id_field = 'id')")
    for step in range(steps):
        for late in [0] * 30 + [1, 4]:
            moment = datetime.datetime(2020, 1, 1, tzinfo=datetime.UTC) + datetime.timedelta(seconds=2 * step - late)
            records.append({"id": len(records), "at": moment.strftime("%Y-%m-%dT%H:%M:%SZ")})
        asked(server, 4)
        if step % 3 == 1:
            bare.kill()
            bare.start()
    has(bare, "events", range(len(records)))
    asked(server, 30)
    assert ids(bare, "events") == list(range(len(records)))
    assert "since" in query(server.requests[-1])


def test_a_late_record_behind_the_page_that_is_being_read(bare):
    records = [10, 11, 12]

    def answer(request):
        given = query(request)
        start = int(given.get("offset", 0))
        page = [{"id": number} for number in sorted(records) if number > int(given.get("after", 0))][start:start + 2]
        if start == 2 and len(records) == 3:
            records.extend([9, 50, 51])
        return 200, json.dumps(page)

    bare.start().sql(f"CREATE SOURCE a (id bigint) WITH (connector = 'api', url = '{Server(answer).url}', {OFTEN}, paging = 'offset', "
                     "cursor_field = 'id', cursor_parameter = 'after', overlap = '5')")
    has(bare, "a", [9, 10, 11, 12, 50, 51])


def test_paging_and_its_limits(bare):
    def answer(request):
        given, kind = query(request), request.path[1:].split("?")[0]
        start = {"page": 2 * int(given.get("page", 1)) - 2, "stuck": 0}.get(kind, int(given.get("offset", 0)))
        link = {"Link": f'</link?offset=0>; rel="first", </link?offset={start + 2}>; rel="next"'} if start < 3 else {}
        return 200, json.dumps([{"id": number} for number in range(5)][start:start + 2]), link

    server = Server(answer)
    bare.start()
    for name, more in {"link": "paging = 'link'", "page": "paging = 'page'", "offset": "paging = 'offset'", "stuck": "paging = 'page'",
                       "large": "max_bytes = 5", "wrong": "records = 'items'", "timed": "schedule = '0 0 29 2 *'"}.items():
        bare.sql(f"CREATE SOURCE by_{name} (id bigint) WITH (connector = 'api', url = '{server.url}/{name}', {more})")
    for name in ("link", "page", "offset"):
        has(bare, f"by_{name}", range(5))
    has(bare, "by_timed", range(2))
    for name, words in {"stuck": "do not move on", "large": "max_bytes", "wrong": "no JSON records"}.items():
        fails(bare, f"by_{name}", words)
    assert ids(bare, "by_stuck") == [0, 1]
    for more, words in {"schedule = '0 0 30 2 *'": "cron", "mode = 'state'": "primary key", "overlap = '1'": "cursor_field"}.items():
        with pytest.raises(Refused, match=words):
            bare.sql(f"CREATE SOURCE bad (id bigint) WITH (connector = 'api', url = '{server.url}', {more})")


def test_a_404_behind_the_last_page_ends_the_round(bare):
    last = [3]

    def answer(request):
        page = int(query(request).get("page", 1))
        if page > last[0] or request.path == "/none":
            return 404, "no such page"
        return 200, json.dumps([{"id": page}]), {"Link": f'</?page={page + 1}>; rel="next"'}

    server = Server(answer)
    bare.start()
    for name, url, paging in (("counted", "", "page"), ("linked", "", "link"), ("absent", "none", "page")):
        bare.sql(f"CREATE SOURCE {name} (id bigint PRIMARY KEY) WITH (connector = 'api', url = '{server.url}/{url}', {OFTEN}, "
                 f"paging = '{paging}', mode = 'state')")
    has(bare, "counted", [1, 2, 3])
    last[0] = 2
    has(bare, "counted", [1, 2])
    # A page that the API has named must be there, and so must the first.
    fails(bare, "linked", "404")
    fails(bare, "absent", "404")


@pytest.mark.seconds(30)
def test_answers_in_other_formats(bare):
    state = [{"id": 1, "note": "a, b"}, {"id": 2, "note": None}, {"id": 3, "note": "c"}]
    schema = {"type": "record", "name": "r", "fields": [{"name": "id", "type": "long"}, {"name": "note", "type": ["null", "string"]}]}

    def answer(request):
        form, given, file = request.path.split("/")[1], query(request), io.BytesIO()
        if not (now := list(state)):
            return 200, "<html>\nsorry\n</html>", {"Content-Type": "text/html"}
        found = [row for row in now if row["id"] > int(given.get("after", 0))][int(given.get("offset", 0)):][:2]
        if form == "avro":
            fastavro.writer(file, schema, found)
        elif form == "parquet":
            pq.write_table(pa.Table.from_pylist(found, pa.schema([("id", pa.int64()), ("note", pa.string())])), file)
        else:
            file.write("".join({"csv": ["note;id\n"] + [f"{row['note'] or ''};{row['id']}\n" for row in found],
                                "json": [json.dumps(row) + "\n" for row in found],
                                "debezium": [json.dumps({"op": "c", "after": row}) + "\n" for row in found]}[form]).encode())
        return 200, file.getvalue()

    answer(SimpleNamespace(path="/parquet"))  # The first call loads libraries.
    server, forms = Server(answer), ("csv", "json", "avro", "parquet", "debezium")
    bare.start()
    for form in forms:
        common = f"connector = 'api', url = '{server.url}/{form}/{{parameter}}', parameters = 'x', format = '{form}', interval = '300 milliseconds', paging = 'offset'"
        bare.sql(f"CREATE SOURCE all_{form} (id bigint, note text, shop text, PRIMARY KEY (id, shop)) WITH ({common}, mode = 'state', parameter_column = 'shop')")
        has(bare, f"all_{form}", [1, 2, 3])
        columns = "(id bigint, note text)" if form == "debezium" else ""
        bare.sql(f"CREATE SOURCE new_{form} {columns} WITH ({common}, cursor_field = 'id', cursor_parameter = 'after', id_field = 'id')")
    for _ in range(2):
        for form in forms:
            until(form, lambda form=form: bare.sql(f"SELECT * FROM all_{form} ORDER BY id") == [row | {"shop": "x"} for row in state])
            has(bare, f"new_{form}", range(1, state[-1]["id"] + 1))
        state[:] = [state[1] | {"note": "new"}, state[2], {"id": state[-1]["id"] + 1, "note": "more"}]
    assert len([line for line in bare.sql("CHECK CONNECTOR all_csv") if line["kind"] == "record"]) == 2
    state.clear()
    for form in forms:
        fails(bare, f"all_{form}", f"/{form}/x")
        assert ids(bare, f"all_{form}")
    with pytest.raises(Refused, match="path in JSON"):
        bare.sql(f"CREATE SOURCE bad (id bigint) WITH (connector = 'api', url = '{server.url}', format = 'csv', records = 'data')")


def test_protobuf_and_raw_answers(bare):
    state = [(1, "a"), (2, "b{"), (3, "c}")]

    def answer(request):
        now = list(state)
        messages = [bytes([8, number, 18, len(note)]) + note.encode() for number, note in now]
        return {"/one": (200, messages[-1]), "/lines": (200, "".join(f"{note}\r\n" for _, note in now)),
                "/all": (200, b"".join(bytes([len(one)]) + one for one in messages), {"Content-Type": "application/x-protobuf; delimited=true"})}[request.path]

    server = Server(answer)
    protobuf = """format = 'protobuf', schema = 'syntax = "proto3"; message R { int64 id = 1; string note = 2; }'"""
    bare.start()
    for name, columns, path, more in (("newest", "", "one", protobuf), ("whole", "(id bigint PRIMARY KEY, note text)", "all", f"{protobuf}, mode = 'state'"),
                                      ("notes", "(note text PRIMARY KEY)", "lines", "format = 'raw', mode = 'state'")):
        bare.sql(f"CREATE SOURCE {name} {columns} WITH (connector = 'api', url = '{server.url}/{path}', interval = '300 milliseconds', {more})")
    for last in (3, 4):
        has(bare, "newest", range(3, last + 1))
        until("the messages", lambda: bare.sql("SELECT * FROM whole ORDER BY id") == [{"id": number, "note": note} for number, note in state])
        until("the lines", lambda: bare.sql("SELECT * FROM notes ORDER BY note") == [{"note": note} for _, note in state])
        state[:] = [(2, "b"), (3, "c}"), (4, "d")]


def test_a_whole_state_with_etags(bare):
    state = {"rows": [{"id": 1, "v": "a"}, {"id": 2, "v": "b"}]}

    def answer(request):
        body = json.dumps(state)
        tag = f'"{hash(body)}"'
        return (304, "") if request.headers["If-None-Match"] == tag else (200, body, {"ETag": tag})

    server = Server(answer)
    bare.start().sql(f"CREATE SOURCE t (id bigint PRIMARY KEY, v text) WITH (connector = 'api', url = '{server.url}', {OFTEN}, "
                     "mode = 'state', records = 'rows')")
    has(bare, "t", [1, 2])
    asked(server, 3)
    assert server.requests[-1].headers["If-None-Match"] and ids(bare, "t") == [1, 2]
    bare.kill()
    state["rows"] = [{"id": 2, "v": "c"}, {"id": 3, "v": None}]
    bare.start()
    until("the new state", lambda: bare.sql("SELECT * FROM t ORDER BY id") == state["rows"])
    state.update(rows=None, errors=["over the quota"])
    fails(bare, "t", "over the quota")
    assert ids(bare, "t") == [2, 3]


def test_log_ins_stay_with_their_server(bare):
    tokens = []
    other = Server(lambda _: (200, '[{"id": 2}]'))

    def answer(request):
        shown = request.headers["Authorization"]
        if request.path == "/token":
            assert shown == "Basic " + base64.b64encode(b"me:word").decode() and b"client_credentials" in request.body
            tokens.append(f"t{len(tokens)}")
            return 200, json.dumps({"access_token": tokens[-1], "expires_in": 3600})
        if request.path == "/echo":
            return 403, f"{shown} is wrong"
        if request.path == "/moved":
            return (302, "", {"Location": other.url}) if shown == "Bearer word" else (401, "")
        # The first token is revoked early.
        is_right = len(tokens) > 1 and shown == f"Bearer {tokens[-1]}" and request.headers["X-Key"] == "k"
        return (200, '[{"id": 1}]', {"Link": f'<{other.url}/next>; rel="next"'}) if is_right else (401, "")

    server = Server(answer)
    bare.environment |= {"DATAPRISM_SECRET_A": "word", "DATAPRISM_SECRET_H": "X-Key: k"}
    bare.start().sql(f"CREATE SOURCE a (id bigint) WITH (connector = 'api', url = '{server.url}/a', paging = 'link', oauth_url = '{server.url}/token', "
                     "oauth_client_id = 'me', oauth_client_secret = 'env:DATAPRISM_SECRET_A', headers = 'env:DATAPRISM_SECRET_H')")
    bare.sql(f"CREATE SOURCE b (id bigint) WITH (connector = 'api', url = '{server.url}/moved', token = 'env:DATAPRISM_SECRET_A')")
    has(bare, "a", [1, 2])
    has(bare, "b", [2])
    bare.sql(f"CREATE SOURCE c (id bigint) WITH (connector = 'api', url = '{server.url}/echo', token = 'env:DATAPRISM_SECRET_A')")
    fails(bare, "c", "Bearer *** is wrong")
    assert not any(request.headers["Authorization"] or request.headers["X-Key"] for request in other.requests)


def test_the_nodes_targets_hold_for_redirects(bare):
    other = Server(lambda _: (200, "[]"))
    server = Server(lambda _: (302, "", {"Location": other.url}))
    bare.extra = ["--post-to", f"127.0.0.1:{server.server_port}"]
    bare.start().sql(f"CREATE SOURCE a (id bigint) WITH (connector = 'api', url = '{server.url}')")
    fails(bare, "a", "--post-to")
    assert not other.requests


def test_all_tasks_share_the_rate_limit(bare):
    times = []
    server = Server(lambda _: times.append(time.monotonic()) or (200, "[]"))
    bare.start()
    began = time.monotonic()
    bare.sql(f"CREATE SOURCE a (id bigint) WITH (connector = 'api', url = '{server.url}/{{parameter}}', parameters = 'a,b,c', tasks = 3, "
             "rate_limit = 20, interval = '0 seconds')")
    asked(server, 40)
    assert times[39] - began >= 37 / 20


def test_server_sent_events(bare):
    def answer(request):
        # It sends the last event again, and breaks off in the middle of one.
        last = int(request.headers["Last-Event-ID"] or 0)
        events = "".join(f': hello\r\nid: {number}\r\ndata: {{"id":\ndata: {number}}}\r\n\r\n' for number in range(last, min(last + 4, 10)))
        return 200, f'retry: 20\n\n{events}id: 99\ndata: {{"id": 99}}\n', {"Content-Type": "text/event-stream"}

    server = Server(answer)
    bare.start().sql(f"CREATE SOURCE a (id bigint) WITH (connector = 'api', url = '{server.url}', mode = 'events')")
    has(bare, "a", range(10))
    bare.kill()
    bare.start()
    asked(server, 3)
    assert ids(bare, "a") == list(range(10)) and server.requests[-1].headers["Last-Event-ID"] == "9"


def test_a_source_that_is_behind_goes_on_after_a_restart(bare):
    server = Server(lambda request: (200, json.dumps([{"id": int(query(request).get("after", 0)) + 2}])))
    bare.start().sql(f"CREATE SOURCE a (id bigint) WITH (connector = 'api', url = '{server.url}', cursor_field = 'id', "
                     "cursor_parameter = 'after', interval = '1 day')")
    asked(server, 3)
    bare.kill()
    bare.start()
    asked(server, 5)
    found = ids(bare, "a")
    assert found == list(range(2, 2 + len(found)))


def test_a_state_loses_only_rows_that_are_surely_gone(bare):
    api = SimpleNamespace(ids=list(range(6)), spelling=int, broken=None, slips=False, seen=[])

    def answer(request):
        start = int(query(request).get("offset", 0))
        if api.slips and start == 0:
            api.seen.append(ids(bare, "t"))
        if api.slips and start == 2 and api.ids[0] == 0:
            del api.ids[0]
        return 200, json.dumps(api.broken or {"rows": [{"id": api.spelling(number)} for number in api.ids[start:start + 2]], "errors": []})

    server = Server(answer)
    bare.start().sql(f"CREATE SOURCE t (id bigint PRIMARY KEY) WITH (connector = 'api', url = '{server.url}', {OFTEN}, mode = 'state', "
                     "records = 'rows', paging = 'offset', more_field = 'more')")
    has(bare, "t", range(6))
    api.spelling, api.slips = str, True
    has(bare, "t", range(1, 6))
    asked(server, 12)
    assert all(set(found) >= set(range(1, 6)) for found in api.seen)
    for api.broken, words in (({"rows": [], "errors": ["asleep"]}, "asleep"), ({"rows": [], "more": True}, "no next page"),
                              ({"rows": {"sorry": 1}, "more": False}, "no record with")):
        fails(bare, "t", words)
        assert ids(bare, "t") == api.ids


def test_cursors_empty_pages_and_quotas(bare):
    now, refused = int(time.time()), []
    records = [{"id": 0, "at": f"{now - 900}.000100"}, {"id": 1, "at": now + 10**8}]
    feed = [{"id": 1}]

    def answer(request):
        given = query(request)
        if request.path.startswith("/times"):
            return 200, json.dumps([record for record in records if float(record["at"]) > float(given.get("from", 0))])
        if request.path.startswith("/feed"):
            return 200, json.dumps([record for record in feed[::-1] if record["id"] > int(given.get("from", 0))][:3])
        if (page := int(given.get("page", 1))) == 3 and not refused:
            refused.append(page)
            return 403, "later", {"X-RateLimit-Remaining": "0", "X-RateLimit-Reset": str(int(time.time()) + 1)}
        return 200, json.dumps({"rows": [{"id": page}] * (page % 2), "more": page < 3})

    server = Server(answer)
    bare.start()
    for name, more in {"times": f"{OFTEN}, cursor_field = 'at', cursor_parameter = 'from', overlap = '1 second'",
                       "feed": f"{OFTEN}, cursor_field = 'id', cursor_parameter = 'from', page_size = 3",
                       "pages": "records = 'rows', paging = 'page', more_field = 'more', interval = '1 day'"}.items():
        bare.sql(f"CREATE SOURCE {name} (id bigint) WITH (connector = 'api', url = '{server.url}/{name}', {more})")
    has(bare, "times", [0, 1])
    has(bare, "feed", [1])
    records.append({"id": 2, "at": f"{now - 900}.000200"})
    feed.extend([{"id": number} for number in range(2, 9)])
    has(bare, "times", [0, 1, 2])
    assert "only its newest 3" in until("the gap", lambda: bare.sql('SELECT message FROM "feed.dead"'))[0]["message"]
    has(bare, "pages", [1, 3])
    assert [request.path for request in server.requests].count("/pages") == 1


def test_a_sinks_delays_start_over_while_it_makes_progress(bare):
    """If they grew, these refusals would take four minutes."""
    turns, taken = itertools.count(), set()

    def answer(request):
        if next(turns) % 2:
            return 503, ""
        taken.update(request.body.splitlines())
        return 200, ""

    bare.start().sql("CREATE TABLE t (id int); INSERT INTO t SELECT generate_series(1, 250)")
    bare.sql(f"CREATE SINK s FROM t WITH (connector = 'http', url = '{Server(answer).url}', batch_rows = 10)")
    until("all rows", lambda: len(taken) == 250)
