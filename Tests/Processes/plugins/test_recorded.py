"""Recorded functions: each argument is asked once, and its answer is a record of the log."""

import http.server
import json
import random
import threading
import time
from collections import Counter
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from urllib.parse import unquote

import pytest
from test_backups import tool
from test_erasing import NAME, copies
from test_plugins import ask, refusal
from test_python import verified, written
from users import User

from testbed import venvs
from testbed.node import ROOT, Node, Refused, binary, free_port, log_of
from testbed.postgres_client import connect
from testbed.support import PATIENCE_SECONDS, Bare, Cluster, Single, run, until

pytestmark = pytest.mark.seconds(10)


class Service(http.server.ThreadingHTTPServer):
    """Answers at random. An argument that is a status of HTTP gets that."""

    request_queue_size = 256

    def __init__(self) -> None:
        super().__init__(("127.0.0.1", free_port()), Request)
        self.asked, self.answers, self.requests = Counter(), {}, []
        self.status, self.delay, self.open = 200, 0, threading.Event()
        self.lock = threading.Lock()
        self.open.set()
        threading.Thread(target=self.serve_forever, args=[0.02], daemon=True).start()

    def handle_error(self, *_: object) -> None:
        """Nodes are killed while they wait."""

    def pipeline(self, options: str = "", view: str = "SELECT id, f(x) FROM t") -> str:
        return f"""CREATE CONNECTION c WITH (connector = 'api', base_url = 'http://127.0.0.1:{self.server_port}');
                   CREATE FUNCTION f(x text) RETURNS bigint RECORDED WITH (connection = 'c', result = 'n'{options});
                   CREATE TABLE t (id int PRIMARY KEY, x text); CREATE MATERIALIZED VIEW v AS {view};"""


class Request(http.server.BaseHTTPRequestHandler):
    protocol_version, disable_nagle_algorithm = "HTTP/1.1", True

    def answer(self) -> None:
        service = self.server
        body = json.loads(self.rfile.read(int(self.headers["Content-Length"]))) if self.command == "POST" else {"x": unquote(self.path[1:])}
        texts = body.get("inputs", [body.get("x")])
        with service.lock:
            service.requests.append((time.monotonic(), self.headers["Authorization"], body))
            status = next((int(text) for text in texts if text in ("404", "500")), service.status)
            if service.status == 200:
                service.asked.update(texts)
            answers = [{"n": random.randrange(10**12), "echo": body} for _ in texts]
            service.answers.update((text, answer["n"]) for text, answer in zip(texts, answers))
        service.open.wait(PATIENCE_SECONDS)
        time.sleep(service.delay)
        data = json.dumps({"data": answers} if "inputs" in body else answers[0]).encode()
        self.send_response_only(status)
        self.send_header("Content-Length", str(len(data)))
        self.end_headers()
        self.wfile.write(data)

    do_GET = do_POST = answer


@pytest.fixture
def service(folder: Path) -> Iterator[Service]:
    with Service() as server:
        yield server
        server.open.set()
        server.shutdown()


def push(node: Node, *texts: str | None, first: int = 0) -> str:
    return node.append("t", [{"id": number, "x": text} for number, text in enumerate(texts, first)])["token"]


def settled(node: Node, token: str | None = None, view: str = "v") -> list[tuple]:
    until("all answers", lambda: not ask(node, f"TABLE {view}.waiting", token))
    return ask(node, f"TABLE {view} ORDER BY 1")


def test_a_row_waits_for_its_answer_and_no_replay_asks_again(bare: Bare, service: Service) -> None:
    bare.start().sql(service.pipeline(", url = '/{x}', concurrency = 2") + """
        CREATE MATERIALIZED VIEW other AS SELECT count(*) FROM t; CREATE MATERIALIZED VIEW behind AS SELECT count(*) FROM v""")
    service.open.clear()
    texts = ["a", 'b "/?,{x}\\ ü', "a", None, "NULL", "é", "e\u0301"]
    token = push(bare, *texts)
    assert (ask(bare, "TABLE other", token), ask(bare, "TABLE v"), ask(bare, "TABLE v.dead")) == ([(7,)], [(3, None)], [])
    until("why to name it", lambda: 'answers of "f"' in " ".join(bare.command("why", "behind").split()))
    assert ask(bare, "SELECT name FROM dataprism.freshness WHERE freshness >= '1 second' AND name <> 'other' ORDER BY 1") == [("behind",), ("v",)]
    assert ask(bare, "SELECT waiting, under_way FROM dataprism.calls") == [(5, 2)] and service.asked.total() == 2
    assert "waiting" in [row["step"] for row in bare.sql("TRACE v WHERE id = 0")]
    service.open.set()
    rows = settled(bare)
    assert rows == [(number, service.answers.get(text)) for number, text in enumerate(texts)]
    bare.kill()
    bare.start().sql("REPLAY v; CREATE MATERIALIZED VIEW again AS SELECT id, f(x) FROM t")
    assert ask(bare, "TABLE v ORDER BY 1") == ask(bare, "TABLE again ORDER BY 1") == rows and verified(bare)
    assert connect(bare).execute("SELECT f(%s), f('a')", ["new"]).fetchall() == [(service.answers["new"], service.answers["a"])]
    assert ask(bare, "SELECT id, f(x) FROM t ORDER BY 1") == rows and len(ask(bare, "SELECT f(x || '2') FROM t")) == 7
    assert set(service.asked.values()) == {1}
    assert "other objects depend" in refusal(bare, "DROP FUNCTION f") and "not a table" in refusal(bare, "DROP TABLE f")
    refusal(bare, "DROP CONNECTION c")
    bare.sql("DROP FUNCTION f(text) CASCADE; DROP CONNECTION c")


def test_calls_stand_wherever_a_value_can(bare: Bare, folder: Path) -> None:
    bare.extra = ["--plugins", written(folder, "@recorded\nasync def f(x: str) -> str:\n    return x[::-1] + '!'\n")]
    assert b"CREATE FUNCTION f(x text) RETURNS text RECORDED" in bare.start().request("POST", "/sql", b"SELECT f('a')")[2]
    bare.sql("""CREATE FUNCTION f(x text) RETURNS text RECORDED WITH (batch = 10); CREATE FUNCTION g(x text) RETURNS text RETURN reverse(x) || '!';
                CREATE TABLE t (id int PRIMARY KEY, x text); CREATE FUNCTION wrapped_f(x text) RETURNS text RETURN upper(f(x || 'w'));
                CREATE FUNCTION wrapped_g(x text) RETURNS text RETURN upper(g(x || 'w'))""")
    queries = [
        "SELECT id FROM t WHERE f(x || '0') LIKE '0a%'", "SELECT f(x || '1'), count(*) FROM t GROUP BY 1", "SELECT max(f(x || '2')) FROM t",
        "SELECT f(max(x) || '3') FROM t", "SELECT id, f(f(x || '4')) AS a, f('constant') AS b FROM t", "SELECT id, wrapped_f(x) FROM t",
        "SELECT id, CASE WHEN id = 1 THEN f('only ' || id) END FROM t", "SELECT DISTINCT a.id FROM t a JOIN t b ON f(a.x || '5') = '5' || b.x || '!'",
        "SELECT id, (SELECT max(f(b.x || a.id)) FROM t b WHERE b.x = a.x) FROM t a", "SELECT id, rank() OVER (ORDER BY f(x || '6')) FROM t",
        "SELECT id FROM t ORDER BY f(x || '7'), id LIMIT 2", "SELECT a.id, count(b.id) FROM t a LEFT JOIN t b ON f(a.x || '8') = '8' || b.x || '!' GROUP BY 1",
        "SELECT id, f(lag(x) OVER (ORDER BY id) || 'l') FROM t", "SELECT f(unnest(ARRAY[x || 'u', 'u'])) FROM t",
        "SELECT x FROM t GROUP BY x HAVING f(x || '9') > '9b'", "SELECT id, length(f(x || '-')) FROM t WHERE f(x || '-') IS NOT NULL AND id > 1",
    ]
    for number, query in enumerate(queries):
        bare.sql(f"CREATE VIEW p{number} AS {query}; CREATE MATERIALIZED VIEW v{number} AS TABLE p{number}")
    for texts in [["ab", "ba", None, "ab", "cc"], ["ca", "ac", "ac", None]]:
        token = push(bare, *texts)
        for number, query in enumerate(queries):
            assert settled(bare, token, f"v{number}") == ask(bare, f"SELECT * FROM ({query.replace('f(', 'g(')}) q ORDER BY 1"), query
    assert ask(bare, "SELECT x FROM f WHERE x LIKE 'only%'") == [("only 1",)] and verified(bare)


def test_arguments_of_each_type_find_their_answers(bare: Bare, service: Service) -> None:
    values = {"numeric": "1.50", "float8": "NaN", "real": "0.1", "timestamptz": "2026-01-01 10:00:00.000001+02", "bytea": r"\x00", "boolean": "t",
              "jsonb": '{"a": [1.0]}', "text[]": '{a,NULL,"b c"}', "interval": "1 mon -2 hours", "date": "infinity", "char(4)": "a"}
    columns = ", ".join(f"c{number} {kind}" for number, kind in enumerate(values))
    db = connect(bare.start())
    db.execute(service.pipeline() + f"""SET TimeZone = 'Asia/Tokyo'; CREATE TABLE wide ({columns});
        CREATE FUNCTION echo({columns}) RETURNS jsonb RECORDED WITH (connection = 'c', result = 'echo');
        CREATE MATERIALIZED VIEW w AS SELECT echo({", ".join(f"c{number}" for number in range(len(values)))})->>'c0' AS n FROM wide""")
    db.execute("INSERT INTO wide VALUES ('" + "', '".join(values.values()) + "')")
    until("the row", lambda: ask(bare, "TABLE w") == [("1.5",)])
    assert len(service.requests) == 1


def test_batches_retries_dead_letters_and_an_outage(bare: Bare, service: Service) -> None:
    bare.start().sql(service.pipeline(""", batch = 10, body = '{"inputs": {x}}', records = 'data', retries = 1, rate_limit = 20"""))
    began = time.monotonic()
    assert len(settled(bare, push(bare, *map("w{}".format, range(100))))) == 100
    assert [len(body["inputs"]) for _, _, body in service.requests] == [10] * 10 and service.requests[-1][0] - began >= 9 / 20
    assert len(settled(bare, push(bare, "404", "500", "fine", first=100))) == 101
    assert (service.asked["404"], service.asked["500"]) == (2, 3)
    assert ask(bare, "SELECT left(message, 26) FROM v.dead ORDER BY 1") == [("f: the service answers 404",), ("f: the service answers 500",)]
    bare.sql("DELETE FROM f WHERE x = '404'; UPDATE f SET result = 5, error = NULL WHERE x = '500'")
    until("another call", lambda: service.asked["404"] == 3 and (101, 5) in settled(bare))
    service.status, before = 503, len(service.requests)
    token = push(bare, "patient", first=200)
    until("more calls than it retries", lambda: len(service.requests) > before + 3)
    until("the reason", lambda: "answers 503" in " ".join(bare.command("why", "v").split()))
    bare.sql(f"ALTER CONNECTION c SET (base_url = 'http://127.0.0.1:{free_port()}')")
    until("the next reason", lambda: ask(bare, "SELECT down FROM dataprism.calls WHERE last_error LIKE '%refused%'") == [(True,)])
    metrics = bare.request("GET", "/metrics")[2].decode()
    assert all(f"\ndataprism_function_{name}_total{{" in metrics for name in ("calls", "failures"))
    service.status = 200
    bare.sql(f"ALTER CONNECTION c SET (base_url = 'http://127.0.0.1:{service.server_port}')")
    assert settled(bare, token)[-1] == (200, service.answers["patient"])


def test_an_old_answer_is_asked_anew_if_it_is_used(bare: Bare, service: Service) -> None:
    bare.start().sql(service.pipeline(", max_age = '1 second'"))
    settled(bare, push(bare, "gone"))
    first = settled(bare, push(bare, "kept"))
    assert len(until("a new answer", lambda: (rows := ask(bare, "TABLE v")) != first and [rows])[0]) == 1
    until("the unused one to go", lambda: ask(bare, "SELECT x FROM f") == [("kept",)])


def test_a_release_counts_its_calls_and_waits_for_them(bare: Bare, service: Service, folder: Path) -> None:
    def plan(*parts: str) -> str:
        file.write_text(service.pipeline(*parts))
        return " ".join(bare.command("release", "plan", file).split())

    def apply() -> list[tuple]:
        bare.command("release", "apply", file)
        return ask(bare, "TABLE v ORDER BY 1")

    file, service.delay = folder / "p.sql", 0.3
    bare.start().sql("CREATE TABLE t (id int PRIMARY KEY, x text)")
    ask(bare, "TABLE t", push(bare, "a", "b", "a", "c"))
    assert '"f" gets 2 calls' in plan("", "SELECT id, f(x) FROM t WHERE id < 3")
    apply()
    settled(bare)
    assert '"f" gets 1 call' in plan() and len(rows := apply()) == 4
    assert '"f" gets 0 calls' in plan(", concurrency = 3") and apply() == rows and service.asked.total() == 3
    assert '"f" gets 3 calls' in plan(", version = 2") and len(set(apply()) - set(rows)) == 4
    bare.command("release", "rollback")
    assert ask(bare, "TABLE v ORDER BY 1") == rows and service.asked.total() == 6
    bare.sql("CREATE OR REPLACE FUNCTION f(x text) RETURNS text RECORDED WITH (connection = 'c', result = 'echo.x')")
    assert ask(bare, "TABLE v ORDER BY 1") == list(enumerate("abac")) and verified(bare)
    with pytest.raises(Refused, match="version = 2"):
        bare.sql("CREATE OR REPLACE FUNCTION f(x text) RETURNS text RECORDED WITH (connection = 'c', result = 'n')")
    file.write_text(service.pipeline().replace("'n'", "'typo'"))
    assert "calls have failed for 4 rows" in " ".join(bare.command("release", "apply", file).split())


def test_a_case_gives_its_own_answers_and_a_job_waits_for_real_ones(service: Service, folder: Path) -> None:
    (folder / "p.sql").write_text(service.pipeline())
    case = "case one\n given t\n | id | x |\n | 1 | a |\n given f\n | x | result |\n | {} | 7 |\n expect v\n | f |\n | 7 |\n"
    (folder / "p.test").write_text(case.format("a"))
    assert run(binary(), "test", folder / "p.test")[0] == 0
    (folder / "p.test").write_text(case.format("b"))
    code, said = run(binary(), "test", folder / "p.test")
    assert code == 1 and "has no answer yet for {a}" in said and not service.asked
    (folder / "p.sql").write_text(service.pipeline("", "SELECT f(x) FROM (VALUES ('a'), ('b')) r (x)"))
    said = run(binary(), "run", folder / "p.sql", "--data", folder / "job")[1]
    assert str(service.answers["a"]) in said and str(service.answers["b"]) in said


@pytest.mark.parametrize("key", ["PRIMARY KEY", ""])
def test_an_erasure_reaches_the_answers(bare: Bare, service: Service, key: str) -> None:
    bare.start().sql(service.pipeline("", "SELECT id, f('dear ' || x) FROM t").replace("PRIMARY KEY", key))
    settled(bare, push(bare, NAME + " I", "Bob"))
    kept = settled(bare, push(bare, NAME))[-1:]
    bare.command("snapshot", "create")
    said = bare.command("erase", "t", "--where", "id = 0", "--yes")
    assert "has sent to its service" in said and "unfinished" not in said
    assert copies(Path(bare.data)) == [] and ask(bare, "SELECT x FROM f") == [("dear Bob",)] and ask(bare, "TABLE v") == kept
    assert len(settled(bare, push(bare, "Cy", first=2))) == 2 and service.asked["dear Bob"] == 1 and verified(bare)


def test_an_amendment_takes_a_waiting_row_away(bare: Bare, service: Service) -> None:
    service.status = 503
    bare.start().sql(service.pipeline("", "SELECT id, max(f(x)) FROM t GROUP BY id").replace("PRIMARY KEY", ""))
    assert len(ask(bare, "TABLE v.waiting", push(bare, "a", "b"))) == 2
    bare.sql("DELETE FROM t WHERE id = 0")
    assert ask(bare, "SELECT message FROM v.waiting") == [("f version 1 has no answer yet for {b}",)]


def test_queries_at_once_make_one_call(bare: Bare, service: Service) -> None:
    bare.start().sql(service.pipeline())
    service.delay = 0.3
    for text, token in [("a", push(bare, "a")), ("b", None)]:
        with ThreadPoolExecutor(4) as pool:
            rows = list(pool.map(lambda _: ask(bare, f"SELECT f('{text}')", token), range(4)))
        assert rows == [[(service.answers[text],)]] * 4 and service.asked[text] == 1


def test_rights_and_secrets_are_those_of_the_connection(bare: Bare, service: Service) -> None:
    bare.environment["DATAPRISM_SECRET_KEY"] = "open-sesame"
    bare.start().sql(service.pipeline().replace("base_url", "token = 'env:DATAPRISM_SECRET_KEY', base_url"))
    bare.sql("CREATE USER ada PASSWORD 'a long password'; GRANT CREATE ON SCHEMA public TO ada; GRANT SELECT ON t TO ada")
    admin, ada = User.keeper(bare), User.named(bare, "ada", "a long password")
    create = "CREATE FUNCTION g(x text) RETURNS bigint RECORDED WITH (connection = 'c', result = 'n', url = '{}')"
    for text in ["SELECT f('a')", "CREATE MATERIALIZED VIEW w AS SELECT f(x) FROM t", "TABLE v.waiting", create.format("/")]:
        ada.refusal(text)
    assert not service.requests and ada.sql("TABLE dataprism.calls") == []
    admin.sql("GRANT SELECT ON f TO ada; GRANT USAGE ON CONNECTION c TO ada")
    assert ada.sql("SELECT f('a')") == [{"f": service.answers["a"]}] and service.requests[0][1] == "Bearer open-sesame"
    ada.sql(create.format(f"@127.0.0.1:{service.server_port}/"))
    assert "does not lead" in refusal(ada, "SELECT g('b')") and len(service.requests) == 1


@pytest.mark.parametrize("kills", [2, 6])
def test_kills_a_release_and_a_restore_repeat_only_calls_that_were_under_way(cluster: Cluster, service: Service, folder: Path, kills: int) -> None:
    nodes, dice, service.delay = cluster.start(2), random.Random(kills), 0.02
    nodes[0].sql(service.pipeline(", concurrency = 4"))
    shown: dict[int, int] = {}
    for round_ in range(kills):
        token = until("a push", lambda: push(nodes[0], *(f"w{round_}-{number // 2}" for number in range(200)), first=200 * round_))
        goal = 100 * round_ + dice.randrange(1, 60)
        until("some calls", lambda: len(service.asked) >= goal)
        shown = dict(until("rows", lambda: [ask(nodes[0], "SELECT id, f FROM v")])[0]) | shown
        victims = nodes if round_ % 2 else [dice.choice(nodes)]
        for victim in victims:
            victim.kill()
        for victim in victims:
            victim.start()
        cluster.settle()
        if round_ == kills // 2:
            until("a release", lambda: [nodes[1].sql("CREATE OR REPLACE MATERIALIZED VIEW v AS SELECT id, f(x), x FROM t")])
    rows = settled(nodes[0], token)
    calls = service.asked.total()
    print(f"{calls} calls for {len(service.asked)} arguments")
    assert len(rows) == 200 * kills and all(answer == service.answers[text] == shown.get(id_, answer) for id_, answer, text in rows)
    assert calls - len(service.asked) <= 4 * kills and verified(nodes[1])
    tool(nodes[0], "backup", "create", folder / "backups", "--data", nodes[0].data, "--log", log_of(str(folder)))
    (folder / "copy").mkdir()
    copy = Bare(folder / "copy")
    tool(copy, "backup", "restore", folder / "backups", "--data", copy.data)
    copy.start()
    assert settled(copy) == rows and verified(copy) and service.asked.total() == calls


def test_the_example_with_a_real_model(node: Single, folder: Path) -> None:
    example = Path(ROOT, "examples/tickets")
    python = venvs.install(f"{ROOT}/.build-tickets", *(example / "requirements.txt").read_text().split())
    node.environment |= {"DATAPRISM_PLUGINS": str(example / "plugins"), "DATAPRISM_PYTHON": str(python)}
    node.command("test", example)
    node.deploy((example / "tickets.sql").read_text())
    token = node.append("tickets", [json.loads(line) for line in (example / "tickets.jsonl").open()])["token"]
    settled(node, token, "moods")
    assert ask(node, "SELECT product, angry FROM angry_by_product ORDER BY 1") == [("kettle", 2), ("lamp", 0), ("router", 3)]
    settled(node, token, "meanings")
    for words, ticket in ("water is dripping out", 5), ("a good lamp for books", 8):
        assert ask(node, f"SELECT id FROM meanings ORDER BY meaning <=> embed('{words}') LIMIT 1") == [(ticket,)]
    assert ask(node, "SELECT body FROM embed EXCEPT SELECT body FROM tickets") == []
    answers = ask(node, "TABLE anger ORDER BY 1")
    Path(node.pipeline).write_text((example / "tickets.sql").read_text().replace("> 0.5", "> 0.9"))
    assert '"anger" gets 0 calls' in " ".join(node.command("release", "plan", node.pipeline).split())
    node.command("release", "apply", node.pipeline)
    assert ask(node, "TABLE anger ORDER BY 1") == answers and verified(node)


def test_errors_show_no_arguments_to_the_reader_of_a_view(bare: Bare, service: Service) -> None:
    bare.start().sql(service.pipeline(view="SELECT id FROM t") + "CREATE VIEW scores AS SELECT id, f(x) FROM t")
    bare.sql("INSERT INTO t SELECT n, 'private ' || n FROM generate_series(1, 25) n")
    bare.sql("CREATE USER ada PASSWORD 'a long password'; GRANT SELECT ON scores TO ada")
    admin, ada = User.keeper(bare), User.named(bare, "ada", "a long password")
    said = refusal(ada, "TABLE scores")
    assert "has no answer yet" in said and "private" not in said
    admin.sql("DELETE FROM t; INSERT INTO t VALUES (1, '404')")
    for _ in "the call", "its stored failure":
        said = refusal(ada, "TABLE scores")
        assert "a call has failed" in said and "404" not in said
        assert "404" in refusal(admin, "TABLE scores")


def test_the_code_of_a_function_needs_the_right_to_call_it(bare: Bare, folder: Path) -> None:
    bare.environment["DATAPRISM_PLUGINS"] = written(folder, "@recorded\ndef paid(body: str) -> int:\n    return len(body)\n")
    bare.start().sql("""CREATE FUNCTION paid(body text) RETURNS bigint RECORDED; CREATE SCHEMA own;
                        CREATE USER ada PASSWORD 'a long password'; GRANT deployer TO ada; GRANT CREATE ON SCHEMA own TO ada""")
    admin, ada = User.keeper(bare), User.named(bare, "ada", "a long password")
    create = "CREATE FUNCTION mine(body text) RETURNS bigint RECORDED WITH (code = 'paid')"
    for text in create, "CREATE FUNCTION own.paid(body text) RETURNS bigint RECORDED", f"APPLY RELEASE $${create}$$":
        assert "the same code" in ada.refusal(text)
    admin.sql("GRANT SELECT ON paid TO ada")
    ada.sql(create)
    assert ada.sql("SELECT mine('abc')") == [{"mine": 3}]
