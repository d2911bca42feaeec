"""The client and the pytest fixture of the Python package, against real nodes."""

import dataclasses
import enum
import json
import os
import re
import signal
import subprocess
import sys
import threading
import uuid
from collections import Counter, namedtuple
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from datetime import UTC, date, datetime, time, timedelta
from decimal import Decimal
from pathlib import Path
from typing import Any

import pytest
from psycopg.types.range import Range
from secure import Certificate, Person, Site, write_private

from testbed.node import ROOT, binary, free_port
from testbed.support import PATIENCE_SECONDS, Bare, Cluster, succeed, until

PACKAGE = Path(ROOT, "python")
sys.path.insert(0, str(PACKAGE / "src"))
import dataprism
from dataprism import Client, DataWarning, Error, RefusedError, Subscription, UnavailableError
from dataprism._client import login, pushes

pytestmark = [pytest.mark.seconds(5), pytest.mark.filterwarnings("error::dataprism.DataWarning")]

COUNTED = "CREATE TABLE t (id int); CREATE MATERIALIZED VIEW v AS SELECT id, count(*) AS n FROM t GROUP BY id"
# For each type of SQL, a value and its type in Arrow.
TYPES: dict[str, tuple[object, str]] = {
    "boolean": (False, "bool"),
    "smallint": (-32768, "int16"),
    "bigint": (2**63 - 1, "int64"),
    "real": (0.25, "float"),
    "float8": (float("-inf"), "double"),
    "numeric(30,10)": (Decimal("12345678901234567890.0123456789"), "decimal128(30, 10)"),
    "numeric": (Decimal("1E+30"), "decimal128(38, 0)"),
    "text": ('é "%s"\n\\\u2028😀', "string"),
    "bytea": (b"\0\xff\\", "binary"),
    "date": (date(987, 6, 5), "date32[day]"),
    "time": (time(23, 59, 59, 1), "time64[us]"),
    "timestamp": (datetime.fromisoformat("2926-01-02 03:04:05.000006"), "timestamp[us]"),
    "timestamptz": (datetime.fromisoformat("2026-01-02 03:04:05.000006+05:30"), "timestamp[us, tz=UTC]"),
    "interval": (timedelta(days=-400, microseconds=7), "duration[us]"),
    "uuid": (uuid.UUID(int=7), "string"),
    "jsonb": ({"a": [1.5, None, 10**30], "b": "x"}, "string"),
    "jsonb[]": ([{"a": 1}, "x"], "list<item: string>"),
    "daterange": (Range(date(2026, 1, 1), None), "string"),
    "text[]": (["a,b", None, "NULL"], "list<item: string>"),
    "numeric(4,1)[]": ([Decimal("0.1"), None], "list<item: decimal128(4, 1)>"),
    "bigint[]": ([2**63 - 1, None], "list<item: int64>"),
    "date[]": ([], "list<item: date32[day]>"),
    "level": ("low", "string"),
    "level[]": (["high", "low"], "list<item: string>"),
}


@pytest.fixture
def client(bare: Bare) -> Iterator[Client]:
    with dataprism.connect(bare.start().url, retry_for=PATIENCE_SECONDS) as client:
        yield client


def ids(*limits: int) -> list[dict[str, int]]:
    return [{"id": number} for number in range(*limits)]


def follow(subscription: Subscription, rows: Counter[tuple[int, int]], count: int) -> None:
    """Applies changes of the view v until it has so many ids. Each must be there once."""
    while len(+rows) < count:
        for diff, row in subscription.poll(PATIENCE_SECONDS).changes:
            rows[row["id"], row["n"]] += diff
    assert dict(rows) == {(number, 1): 1 for number in range(count)}


def examples() -> list[str]:
    return re.findall(r"```python\n(.*?)```", (PACKAGE / "README.md").read_text(), re.DOTALL)


def test_import_loads_no_library() -> None:
    loaded = succeed(sys.executable, "-c", "import dataprism, sys; print(*sys.modules)", environment={"PYTHONPATH": str(PACKAGE / "src")})
    assert not {"psycopg", "urllib3", "pyarrow", "pytest", "ssl"} & set(loaded.split())
    assert all(getattr(dataprism, name) for name in dataprism.__all__)


def test_values_of_all_types_survive_each_way_in_and_out(client: Client) -> None:
    columns = ", ".join(f'"{name}" {name}' for name in TYPES)
    client.execute(f"CREATE TYPE level AS ENUM ('low', 'high'); CREATE TABLE t (id int PRIMARY KEY, {columns})")
    rows = [{"id": 1} | {name: value for name, (value, _) in TYPES.items()}, {"id": 2} | dict.fromkeys(TYPES)]
    client.push("t", rows)
    assert client.query("SELECT * FROM t ORDER BY id") == rows
    assert sorted((row for _, row in next(client.subscribe("t")).changes), key=lambda row: row["id"]) == rows
    for row in rows:
        for name in TYPES.keys() - {"jsonb[]"}:
            assert client.query(f"SELECT %(v)s::{name} AS v", {"v": row[name]}) == [{"v": row[name]}], name
    for condition in ("true", "id = 2", "false"):
        query = f"SELECT * FROM t WHERE {condition}"
        types = client.query_arrow(query).schema.types
        assert list(map(str, types)) == ["int32", *(kind for _, kind in TYPES.values())]
        assert [kind.pyarrow_dtype for kind in client.query_pandas(query).dtypes] == types
        assert client.query_polars(query).schema == client.query_polars("TABLE t").schema
    for read in (client.query_arrow, client.query_pandas, client.query_polars):
        client.execute(f"CREATE TABLE {read.__name__} (id int, {columns})")
        client.push(read.__name__, read("TABLE t"))
        assert client.query(f"SELECT * FROM {read.__name__} ORDER BY id") == rows
    assert client.query_arrow("SELECT ARRAY[[1.5], [1e50]] AS v")["v"].to_pylist() == [[[Decimal("1.5")], [10**50]]]
    for text, kind in (("infinity", "date"), ("1 mon", "interval"), ("24:00:00", "time"), ("NaN", "numeric"), ("1" * 39, "numeric")):
        assert str(client.query(f"SELECT ARRAY['{text}'::{kind}] AS v")[0]["v"][0]) == text
        with pytest.raises(Error, match='column "v" does not fit'):
            client.query_polars(f"SELECT '{text}'::{kind} AS v")


def test_push_takes_what_programs_have(client: Client) -> None:
    import numpy
    import pandas

    client.execute('CREATE SCHEMA s; CREATE TABLE s."My/T" (id int PRIMARY KEY, n int, ts timestamp)')
    day = datetime.fromisoformat("2026-01-02")
    for records in (
        dataclasses.make_dataclass("Record", ["id", "n"], slots=True)(0, enum.Enum("Size", "ONE").ONE),
        iter([namedtuple("Record", "id ts")(numpy.int64(1), numpy.datetime64(day, "ns"))]),
        pandas.DataFrame({"id": [2, 3], "n": [5, None], "ts": [None, day]}).set_index("id"),
        [], {"id": numpy.longdouble(4)}, {"id": 4, "_deleted": True},
    ):
        client.push("s.My/T", records)
    rows = [tuple(row.values()) for _, row in next(client.subscribe("s.My/T")).changes]
    assert sorted(rows) == [(0, 1, None), (1, None, day), (2, 5, None), (3, None, day)]
    client.execute("CREATE TABLE t (id int)")
    client.push("t", ids(1))
    client.execute("ALTER TABLE t RENAME TO old; CREATE TABLE t (id int)")
    client.push("t", ids(1, 2))
    assert (client.query("TABLE old"), client.query("TABLE t")) == (ids(1), ids(1, 2))


def test_frames_with_matching_types_go_as_streams_and_give_the_rows_of_dicts(client: Client, monkeypatch: pytest.MonkeyPatch) -> None:
    import pyarrow

    names = ["boolean", "smallint", "bigint", "real", "float8", "numeric(30,10)", "text", "bytea", "date", "timestamp", "timestamptz", "level"]
    columns = ", ".join(f'"{name}" {name}' for name in names)
    client.execute(f"CREATE TYPE level AS ENUM ('low', 'high'); CREATE TABLE t (id int PRIMARY KEY, {columns})")
    rows = [{"id": number} | {name: None if number % 3 == 0 else TYPES[name][0] for name in names} for number in range(250)]
    client.push("t", rows)
    table = client.query_arrow("TABLE t")
    frames = [table, pyarrow.RecordBatchReader.from_batches(table.schema, table.to_batches(7)), client.query_pandas("TABLE t").set_index("id"),
              client.query_polars("TABLE t").drop("bytea")]
    monkeypatch.setattr(pushes, "line", None)
    monkeypatch.setattr(pushes, "BATCH_BYTES", 20_000)
    for number, frame in enumerate(frames):
        client.execute(f"CREATE TABLE t{number} (id int, {columns})")
        assert client.push(f"t{number}", frame, batch_rows=100, idempotency_key="once").accepted == 250
        assert client.query(f"TABLE t{number} ORDER BY id") == [row | {"bytea": None} if frame is frames[-1] else row for row in rows]
    assert client.push("t0", table, batch_rows=100, idempotency_key="once").repeated == 250
    with pytest.raises(RefusedError) as refused:
        client.push("t", pyarrow.table({"id": range(300), "smallint": [2**15 * (number == 222) for number in range(300)]}), batch_rows=100)
    assert [refusal.record for refusal in refused.value.receipt.refusals] == [222]
    client.push("t", pyarrow.table({"id": range(1, 300), "_deleted": [True] * 299}))
    assert client.query_arrow("SELECT id FROM t WHERE id < %s;", [500]).to_pylist() == client.query("SELECT id FROM t") == ids(1)


def test_frames_keep_what_arrow_would_change(client: Client) -> None:
    import pandas
    import polars

    client.execute("CREATE TABLE t (n numeric)")
    client.push("t", pandas.DataFrame({"n": [Decimal("1.5"), Decimal("2.25")]}))
    client.push("t", polars.DataFrame({"n": polars.Series([2**100], dtype=polars.Int128)}))
    assert [row["n"] for row in client.query("SELECT n::text FROM t ORDER BY t.n")] == ["1.5", "2.25", str(2**100)]
    for text in ("{}", "BEGIN; DECLARE c CURSOR FOR {}; FETCH ALL FROM c"):
        table = client.query_arrow(text.format("SELECT '[1,2]'::vector AS v, 7::oid AS o, '[1]'::jsonb AS j"))
        assert (table.to_pylist(), list(map(str, table.schema.types))) == ([{"v": "[1,2]", "o": 7, "j": "[1]"}], ["string", "uint32", "string"])


def test_refused_records_are_never_silent(client: Client) -> None:
    client.execute("CREATE TABLE t (id int, ts timestamptz) WITH (event_time = 'ts', lateness = '1 minute', partitions = 1)")
    good, late = ({"id": 1, "ts": datetime(2020, 1, day, tzinfo=UTC)} for day in (9, 1))
    with pytest.raises(RefusedError, match="(?s)accepted 4 and refused 2.*record 3.*four.*hint") as refused:
        client.push("t", [good, good, good, good | {"id": "four"}, late, good], batch_rows=2)
    assert [refusal[:2] for refusal in refused.value.receipt.refusals] == [(3, "malformed"), (4, "late")]
    assert len(client.query("TABLE t")) == 4
    with pytest.warns(DataWarning, match="refused 1001"):
        assert len(client.push("t", [late] * 1001, on_refused="warn").refusals) == 1000
    with pytest.warns(DataWarning, match="idd") as warned:
        client.push("t", {"idd": 1, "ts": good["ts"]})
    assert warned[0].filename == __file__


def test_push_that_broke_off_is_repeated_under_its_key(client: Client) -> None:
    client.execute(COUNTED)
    with pytest.raises(Error, match="(?s)record 5 cannot be sent.*at least 4") as failed:
        client.push("t", [*ids(5), {"id": object()}], batch_rows=2)
    key = failed.value.receipt.idempotency_key
    receipt = client.push("t", ids(7), batch_rows=2, idempotency_key=key)
    assert (receipt.accepted, receipt.repeated) == (7, 4)
    with pytest.raises(Error, match="key"):
        client.push("t", ids(7), batch_rows=3, idempotency_key=key)
    assert client.query("SELECT id FROM t ORDER BY id") == ids(7)


def test_threads_read_their_own_writes(client: Client) -> None:
    client.execute(COUNTED)

    def write_and_read(record: dict[str, int]) -> list[dict[str, Any]]:
        client.push("t", record, wait=False)
        return client.query("SELECT n FROM v WHERE id = %(id)s", record)

    with ThreadPoolExecutor(4) as pool:
        assert list(pool.map(write_and_read, ids(60))) == [[{"n": 1}]] * 60
    assert len(client.push("t", ids(20), batch_rows=1, wait=False).tokens) <= 4


def test_errors_say_what_to_do(client: Client, bare: Bare) -> None:
    client.execute("CREATE TABLE t (amount int PRIMARY KEY)")
    assert client.execute("INSERT INTO t VALUES (%s) RETURNING amount", [1]) == (1, [{"amount": 1}])
    for call, sqlstate, text in (
        (lambda: client.query("SELECT amuont FROM t"), "42703", "at character 8\n  hint: .*amount"),
        (lambda: client.query("DELETE FROM t RETURNING amount"), "25006", "execute"),
        (lambda: client.query("DROP TABLE t"), "25006", "execute"),
        (lambda: client.query("SELECT $1", [1]), "42601", "%s"),
        (lambda: client.query("SELECT 1 AS a, 2 AS a"), "42702", "AS"),
        (lambda: client.execute("INSERT INTO t VALUES (1)"), "23505", "detail"),
        (lambda: client.execute("BEGIN; DELETE FROM t"), "25000", "rolled back"),
        (lambda: client.push("nothing", ids(1)), "42P01", "nothing"),
        (lambda: client.subscribe("nothing"), "42P01", "nothing"),
        (lambda: client.subscribe("t", after="nonsense"), "22023", "token"),
    ):
        with pytest.raises(Error, match=text) as failed:
            call()
        assert failed.value.sqlstate == sqlstate
    client.query("SET search_path = nowhere; SELECT 1")
    with client.connection() as connection, connection.transaction():
        connection.execute("UPDATE t SET amount = 2")
    assert client.query("TABLE t") == [{"amount": 2}]
    with ThreadPoolExecutor() as pool, dataprism.connect(bare.url, retry_for=0) as impatient:
        running = pool.submit(client.execute, f"SELECT pg_sleep({PATIENCE_SECONDS})")
        until("the statement", lambda: client.query("SELECT 1 FROM pg_stat_activity WHERE query LIKE 'SELECT pg_sleep%'"))
        bare.kill()
        assert running.exception().sqlstate == "08007"
        with pytest.raises(UnavailableError, match="idempotency_key="):
            impatient.push("t", ids(1))
    with pytest.raises(Error, match="closed"):
        impatient.query("SELECT 1")
    with pytest.raises(UnavailableError, match="Start a node"):
        dataprism.connect(bare.url)


def test_batch_is_stored_once_if_its_node_dies_before_the_answer(client: Client, bare: Bare) -> None:
    class Relay(Site):
        class Handler(Site.Handler):
            def do_POST(self) -> None:
                body = self.rfile.read(int(self.headers["Content-Length"]))
                answer = bare.request("POST", self.path, body, {"Idempotency-Key": self.headers.get("Idempotency-Key", "none")})[2]
                if b'{"id":4}' in body:
                    bare.kill()
                    bare.start()
                else:
                    self.server.documents[self.path] = json.loads(answer)
                    self.do_GET()

    client.execute(COUNTED)
    subscription = client.subscribe("v")
    assert client.query("TABLE t") == []
    with Relay() as relay:
        relay.documents["/healthz"] = {}
        with dataprism.connect([relay.url, bare.url]) as other:
            receipt = other.push("t", ids(10), batch_rows=3)
    assert (receipt.accepted, receipt.repeated) == (10, 3)
    assert client.query("SELECT id FROM t ORDER BY id", after=receipt.tokens) == ids(10)
    follow(subscription, Counter(), 10)


def test_subscription_resumes_from_a_kept_token_and_ends(client: Client, bare: Bare) -> None:
    client.execute(COUNTED)
    client.push("t", ids(12_000), wait=False)
    with client.subscribe("v") as first:
        assert len(next(first).changes) == 12_000
        assert first.poll(0) is None
    news = client.subscribe("v", rows=False)
    assert next(news).changes == []
    assert bare.stop() == 0
    bare.start()
    resumed = client.subscribe("v", after=first.token)
    assert next(resumed).changes == []
    until("both subscribers", lambda: client.query("SELECT subscribers FROM dataprism.subscriptions") == [{"subscribers": 2}])
    client.push("t", ids(1))
    assert next(resumed).changes == next(news).changes == [(-1, {"id": 0, "n": 1}), (1, {"id": 0, "n": 2})]
    threading.Timer(0.05, news.close).start()
    assert list(news) == []
    client.subscribe("v", rows=False)
    until("the end of closed and forgotten ones", lambda: client.query("SELECT subscribers FROM dataprism.subscriptions") == [{"subscribers": 1}])
    client.execute("DROP MATERIALIZED VIEW v")
    with pytest.raises(Error, match="42P01"):
        next(resumed)


def test_subscription_works_out_the_changes_that_no_node_knows(client: Client, bare: Bare) -> None:
    client.execute(COUNTED)
    client.push("t", ids(2))
    subscription = client.subscribe("v")
    assert len(next(subscription).changes) == 2
    # The subscriber cannot reach the node while its rows change.
    bare.kill()
    postgres, bare.environment["DATAPRISM_POSTGRES"] = bare.environment.get("DATAPRISM_POSTGRES", "127.0.0.1:0"), "off"
    port, bare.port = bare.port, free_port()
    bare.start().sql("TABLE v", after=bare.append("t", ids(1))["token"])
    assert bare.stop() == 0
    bare.port, bare.environment["DATAPRISM_POSTGRES"] = port, postgres
    bare.start()
    assert next(subscription).changes == [(-1, {"id": 0, "n": 1}), (1, {"id": 0, "n": 2})]


@pytest.mark.seconds(60)
def test_client_goes_on_while_nodes_are_killed_and_frozen(cluster: Cluster) -> None:
    members = cluster.start(3)
    enough, rows = threading.Event(), Counter()

    def records() -> Iterator[dict[str, int]]:
        number = 0
        while not enough.wait(0.002):
            yield {"id": number}
            number += 1

    with ThreadPoolExecutor() as pool, dataprism.connect([member.url for member in members], timeout=4, retry_for=PATIENCE_SECONDS) as client:
        client.execute(COUNTED)
        subscription = client.subscribe("v")
        pushing = pool.submit(client.push, "t", records(), batch_rows=20, wait=False)

        def get_on() -> None:
            wanted = client.query("SELECT count(*) FROM v")[0]["count"] + 40
            while len(rows) < wanted:
                for diff, row in subscription.poll(PATIENCE_SECONDS).changes:
                    rows[row["id"], row["n"]] += diff

        get_on()
        cluster.freeze(members[0])
        get_on()
        members[0].process.send_signal(signal.SIGCONT)
        for member in members[1:] + members[:1]:
            cluster.settle()
            member.kill()
            get_on()
            member.start()
        for member in members:
            member.kill()
        for member in members:
            member.start()
        get_on()
        enough.set()
        count = pushing.result().accepted
        assert client.query("SELECT id FROM t ORDER BY id") == ids(count)
        follow(subscription, rows, count)


def test_client_logs_in_as_commands_do(bare: Bare, folder: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    authority, ada, port = Certificate("an authority"), Person(folder / "home"), free_port()
    ca_file = authority.write(folder / "ca")[0]
    served, own = Certificate("node", authority).write(folder / "http"), Certificate("ada", authority).write(folder / "ada")
    admin_file = write_private(folder / "admin.token", b"dp_" + b"a" * 40 + b"\n")
    flags = {"http-cert": served[0], "http-key": served[1], "http-client-ca": ca_file, "admin-token-file": admin_file, "postgres": f"127.0.0.1:{port}"}
    bare.extra, bare.tls = [f"--{name}={value}" for name, value in flags.items()], authority.trusted()
    monkeypatch.setenv("XDG_CONFIG_HOME", str(ada.home / ".config"))
    with dataprism.connect(bare.start().url, ca_file=ca_file, token_file=admin_file) as admin:
        admin.execute("CREATE TABLE t (id int) WITH (topic = 'other')")
        admin.execute("CREATE USER ada PASSWORD 'a lông: password'; CREATE USER shop; GRANT INSERT ON t TO ada, shop")
        token = admin.execute("CREATE TOKEN FOR shop").rows[0]["token"]

        def user(url: str = bare.url, variables: dict[str, object] | None = None, **options: Any) -> str:
            with monkeypatch.context() as patch:
                for name, value in (variables or {}).items():
                    patch.setenv(name, str(value))
                with dataprism.connect(url, **options) as client:
                    assert client.push("t", ids(1)).accepted == 1
                    return client.query("SELECT current_user AS name")[0]["name"]

        with pytest.raises(Error, match="DATAPRISM_CA_FILE"):
            user(token=token)
        for wrong in ({}, {"token": "dp_wrong"}):
            with pytest.raises(Error, match="(?s)28000.*token="):
                user(ca_file=ca_file, **wrong)
        variables = {"DATAPRISM_CA_FILE": ca_file, "DATAPRISM_TOKEN": token}
        assert user(variables=variables) == "shop"
        assert user(variables=variables, user="ada", password="a lông: password") == "ada"
        assert user(variables={"SSL_CERT_FILE": ca_file, "DATAPRISM_CERT_FILE": own[0], "DATAPRISM_KEY_FILE": own[1]}) == "ada"
        ada.does("login", "--url", bare.url, "--ca-file", ca_file, typed=token)
        assert user(f"127.0.0.1:{bare.port}") == "shop"
        assert user(cert_file=own[0], key_file=own[1]) == "ada"

        renewed = write_private(folder / "shop.token", token.encode())
        with dataprism.connect(bare.url, token_file=renewed, postgres_port=port) as shop:
            assert shop.query("SELECT 1")
            renewed.write_text(admin.execute("CREATE TOKEN FOR shop").rows[0]["token"])
            admin.execute(f"DROP TOKEN '{token}'")
            assert shop.query("SELECT 1")
            with pytest.raises(Error, match="42501"):
                shop.query("TABLE t")


def test_secrets_need_tls_or_loopback() -> None:
    # This only reads the URL.
    with pytest.raises(Error, match="https://"):
        login.resolve("http://node.invalid", login.Login(token="secret"))
    with pytest.raises(Error) as failed:
        login.Address("https://ada:secret@node.invalid")
    assert "secret" not in str(failed.value)


def test_fixture_starts_a_node_for_each_test(folder: Path) -> None:
    (folder / "pipeline.sql").write_text(COUNTED)
    (folder / "temporary").mkdir()
    (folder / "plugins").mkdir()
    (folder / "plugins/own.py").write_text("import dataprism, sys\n@dataprism.function\ndef prefix(n: int) -> str: return sys.prefix")
    (folder / "test_own.py").write_text(examples()[1] + """
@pytest.mark.dataprism("pipeline.sql")
def test_restart(dataprism_node):
    dataprism_node.client.push("t", {"id": 1})
    dataprism_node.kill()
    dataprism_node.start()
    assert dataprism_node.client.query("TABLE v") == [{"id": 1, "n": 1}]

@pytest.mark.dataprism(plugins="plugins")
def test_plugin_has_the_packages_of_the_test(dataprism_node):
    import sys
    assert dataprism_node.client.query("SELECT prefix(1)") == [{"prefix": sys.prefix}]

@pytest.mark.dataprism(sql="CREATE TABEL t (id int)")
def test_wrong_pipeline(dataprism_node): ...

@pytest.mark.dataprism(plugins="missing")
def test_wrong_plugins(dataprism_node): ...
""")
    environment = {
        "PYTHONPATH": str(PACKAGE / "src"), "PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1", "TMPDIR": str(folder / "temporary"),
        "DATAPRISM": binary(), "DATAPRISM_LOG": f"embedded:{folder}/real"}
    command = [sys.executable, "-m", "pytest", "-p", "dataprism._fixture", "--strict-markers", "test_own.py"]
    output = subprocess.run(command, cwd=folder, env=os.environ | environment, stdout=subprocess.PIPE, text=True).stdout
    assert "3 passed, 2 errors" in output and "TABEL" in output and f"{folder}/missing" in output, output
    assert not (folder / "real").exists() and not list((folder / "temporary").iterdir())


@pytest.mark.seconds(30)
def test_readme_runs_from_the_wheel_in_a_fresh_environment(bare: Bare, folder: Path) -> None:
    pip, python = [sys.executable, "-m", "pip", "--quiet", "--disable-pip-version-check"], folder / "fresh/bin/python"
    assert not folder.is_relative_to(ROOT)
    succeed(*pip, "wheel", "--no-deps", "--no-build-isolation", "--wheel-dir", folder, PACKAGE)
    succeed(sys.executable, "-m", "venv", "--without-pip", folder / "fresh")
    succeed(*pip, "--python", python, "install", "--no-compile", f"{next(folder.glob('dataprism-*.whl'))}[pytest]")
    for file in ("dataprism/py.typed", "dataprism-*/licenses/LICENSE"):
        assert list(folder.glob(f"fresh/lib/*/site-packages/{file}"))
    program, test = examples()
    printed = succeed(python, "-I", "-c", program, environment={"DATAPRISM_URL": bare.start().url})
    assert printed.splitlines() == re.findall(r"# (.*)", program)
    (folder / "test_own.py").write_text(test)
    environment = {"DATAPRISM": "", "PATH": f"{Path(binary()).parent}:{os.environ['PATH']}"}
    assert "1 passed" in succeed(python, "-I", "-m", "pytest", folder / "test_own.py", environment=environment)
