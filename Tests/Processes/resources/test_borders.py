"""No name, option, parameter or flag ends a node or keeps it from starting. The values come from a fixed seed."""

import json
import os
import random
import re
import subprocess
from urllib.parse import quote

import pytest

from testbed.node import Refused, binary
from testbed.support import until

SEED = int(os.environ.get("TEST_SEED", "27"))
PIECES = ["a", "Z", "0", "_", "-", ".", "..", "/", "\\", " ", "'", '"', "%", "%2F", "*", "?", "#", "~", ",", ":", "=", "&", "\t", "\n", "\r",
          "ä", "\u0301", "界", "👩‍👧", "\ufeff", "\u202e", "\x01", "\x7f", ".dead", "dataprism", "null", "{}", "$1"]
EDGES = [2**bits + step for bits in (7, 8, 15, 16, 31, 32, 53, 60, 62, 63, 64) for step in (-1, 0)]
NUMBERS = [*map(str, [0, 1, -1, *EDGES, *(-edge for edge in EDGES), 10**40]), "", "-0", "+1", "0x10", "0.0000001", "1e308", "1e-320", "nan", "inf", "٣"]


def names(chance, count):
    """Different names of at most 63 bytes."""
    found = dict.fromkeys([".", "..", "a.b", "a_b", "x" * 63, "界" * 21])
    while len(found) < count:
        found["".join(chance.choices(PIECES, k=chance.choice([1, 2, 4, 30]))).encode()[:60].decode(errors="ignore")] = None
    return list(found)


def identifier(text):
    return '"' + text.replace('"', '""') + '"'


def literal(text):
    return "'" + text.replace("'", "''") + "'"


def accepts(node, statement):
    """Whether it ran. If not, the node must blame the statement."""
    try:
        node.sql(statement)
    except Refused as refusal:
        assert refusal.status < 500, statement
        return False
    return True


def restart(node):
    """Once from a snapshot, and once after a kill."""
    assert node.stop() == 0
    node.start()
    node.kill()
    node.start()


def any_name_works(node, folder, count):
    chance, created = random.Random(SEED), []
    for number, name in enumerate(names(chance, count)):
        # Each kind of relation gets the name itself in turn. A name that cannot be a topic's needs the option.
        table, view, sink = (identifier(name if kind == number % 3 else f"{kind}-{number}") for kind in range(3))
        column, out = identifier(name), folder / f"out{number}"
        out.mkdir()
        definition = f"CREATE TABLE {table} ({column} int PRIMARY KEY) WITH (partitions = 1, retention = '1 hour'"
        statements = f"""; CREATE MATERIALIZED VIEW {view} AS SELECT {column}, 7 / {column} AS quotient FROM {table};
            CREATE SINK {sink} FROM {view} WITH (connector = 'file', path = '{out}', format = '{chance.choice(['json', 'csv'])}', interval = '0.1 s')"""
        if accepts(node, f"{definition}){statements}") or accepts(node, f"{definition}, topic = 't{number}'){statements}"):
            node.sql(f"INSERT INTO {table} VALUES (0), (1); SELECT * FROM {view}")
            created.append((name, table, view, out))
        else:
            assert name.endswith(".dead") or name.startswith("_dataprism"), name
    restart(node)
    for name, table, view, out in created:
        assert node.sql(f"INSERT INTO {table} VALUES (7); SELECT * FROM {view} ORDER BY 1") == [{name: 1, "quotient": 7}, {name: 7, "quotient": 1}]
        until(f"a file of {name!r}", lambda out=out: any(not file.name.startswith(".") for file in out.iterdir()))
    for path in ("/status", "/metrics", "/views", "/admin/v1/connectors", "/admin/v1/lag", "/admin/v1/history"):
        assert node.request("GET", path)[0] == 200
    assert not [line for line in json.loads(node.request("GET", "/admin/v1/connectors")[2])["connectors"] if line.get("error")]
    node.sql(f"DROP TABLE {', '.join(table for _, table, _, _ in created)} CASCADE")
    restart(node)


@pytest.mark.seconds(10)
def test_tables_views_sinks_and_columns_of_any_name(bare, folder):
    any_name_works(bare.start(), folder, 30)


@pytest.mark.seconds(60)
def test_tables_views_sinks_and_columns_of_any_name_on_kafka(broker, bare, folder):
    bare.extra = ["--snapshots", str(folder / "snapshots")]
    any_name_works(bare.start(), folder, 12)


def test_tables_of_connectors_with_any_name_and_topic(bare, folder):
    """Dataprism keeps topics of its own for them, whose names have the table's."""
    (folder / "one.json").write_text('{"a": 1}\n')
    node, tables = bare.start(), []
    for number, name in enumerate([*names(random.Random(SEED), 10), "x" * 229, "y" * 249]):
        for storage in ("virtual", "stored"):
            table, topic = (identifier(name), "") if storage == "virtual" and len(name) < 64 else (f"{storage}{number}", name[:-1] + storage[0])
            options = f"connector = 'file', path = '{folder}/one.json', storage = '{storage}'" + f", topic = {literal(topic)}" * bool(topic)
            if accepts(node, f"CREATE TABLE {table} (a int) WITH ({options})"):
                tables.append(table)
    assert len(tables) > 12
    for _ in range(2):
        for table in tables:
            until(f"the row of {table}", lambda table=table: node.sql(f"SELECT a FROM {table}") == [{"a": 1}])
        restart(node)


@pytest.mark.seconds(10)
def test_any_value_of_a_tables_options(bare):
    chance, node = random.Random(SEED), bare.start()
    intervals = ["0", "1 microsecond", "-1 s", "13000000 days", "1152921504606846975 microseconds", "9223372036854775807 microseconds", "1 month", "none"]
    values = {
        "partitions": ["0", "1", "3", "1025", str(2**63)], "retention": intervals, "lateness": intervals, "skew": intervals,
        "topic": ["x" * 249, "x" * 250, ".", "a b", "ä", "t0.dead", "_dataprism.control", "-", "_"],
        "time_unit": ["seconds", "nanoseconds"], "format": ["csv", "json"], "null": PIECES, "delimiter": PIECES, "encoding": ["utf-16", "latin1"],
    }
    times = ["0001-01-01", "2026-01-01", "294276-12-31", "infinity", "-infinity", *EDGES, -(2**63)]
    tables = []
    # Each value is tried alone, and then with others.
    for chosen in [{name: value} for name in values for value in values[name][:9]] + [
            {name: chance.choice(values[name]) for name in chance.sample(sorted(values), 3)} for _ in range(40)]:
        table, options = f"t{len(tables)}", {"partitions": "1", "event_time": "ts", "lateness": "0 seconds"} | chosen
        if not accepts(node, f"""CREATE TABLE {table} (ts timestamp) WITH ({', '.join(f'"{name}" = {literal(value)}' for name, value in options.items())});
                CREATE MATERIALIZED VIEW {table}v AS SELECT window_start, count(*) FROM tumble({table}, ts, interval '1 day') GROUP BY 1"""):
            continue
        tables.append(table)
        body = "\n".join(str(time) if options.get("format") == "csv" else json.dumps({"ts": time}) for time in chance.sample(times, len(times)))
        assert node.request("POST", f"/topics/{quote(options.get('topic', table))}/records?judged=1", body)[0] < 500, options
    assert len(tables) > 20

    def rows():
        return [node.sql(f"SELECT * FROM {table}v ORDER BY 1") for table in tables]

    before = rows()
    restart(node)
    assert rows() == before


def token(chance):
    parts = [f"{chance.choice(['t', '*5Fdataprism*2Eclock', '', '*', '*FF', 'x' * 300])}.{chance.choice(['0', *NUMBERS])}.{chance.choice(NUMBERS)}"
             for _ in range(chance.randrange(3))]
    return "~".join(["f1", *parts])


@pytest.mark.seconds(10)
def test_any_parameter_and_header_of_any_route(bare):
    chance, node = random.Random(SEED), bare.start()
    node.sql("""CREATE TABLE t (a bigint) WITH (partitions = 1); CREATE MATERIALIZED VIEW v AS SELECT a, count(*) AS n FROM t GROUP BY a;
        CREATE TABLE kept (a bigint); INSERT INTO t VALUES (1); INSERT INTO kept VALUES (1)""")
    document = json.loads(node.request("GET", "/openapi.json")[2])
    fitting = {"topic": "t", "view": "v", "epoch": "1", "partition": "0", "below": "0"}
    headers = ["Content-Type", "Content-Encoding", "Idempotency-Key", "Origin", "Accept", "Expect", "Range"]

    def value(name):
        kinds = [lambda: token(chance)] * (4 * (name == "after")) + [lambda: chance.choice(NUMBERS)] * 2 + [lambda: names(chance, 7)[-1]]
        return quote(chance.choice(kinds)(), safe="")

    sent = 0
    for path, methods in document["paths"].items():
        for method, operation in methods.items():
            parameters = [document["components"]["parameters"][known["$ref"].rsplit("/")[-1]] if "$ref" in known else known
                          for known in operation.get("parameters", [])]
            parameters = [known for known in parameters if known["in"] != "header"]
            for odd in [known["name"] for known in parameters] * 40:
                given = {known["name"]: fitting.get(known["name"], "x") for known in parameters if known.get("required")} | {odd: value(odd)}
                if any(known["name"] == "timeout" for known in parameters) and odd != "timeout":
                    given["timeout"] = "0"
                target = path.format(**given) + "?" + "&".join(f"{name}={text}" for name, text in given.items() if f"{{{name}}}" not in path)
                header = {chance.choice(headers): chance.choice(["", "text/csv; charset="]) + value("")} if chance.random() < 0.2 else {}
                body = None if method == "get" else "SELECT * FROM v" if path == "/sql" else '{"a": 1}'
                # Changes have no end.
                status, _, answer = node.request("HEAD" if path.endswith("/changes") else method.upper(), target, body, header)
                assert status < 500 or status == 504, (target, header, answer)
                sent += 1
    assert sent > 1000
    for number in NUMBERS + ["86400000"]:
        for unit in ("", "h"):
            accepts(node, f"SET statement_timeout = '{number}{unit}'; SHOW statement_timeout; SELECT count(*) FROM kept")
    restart(node)
    assert node.sql("SELECT a FROM kept") == [{"a": 1}]


@pytest.mark.seconds(15)
def test_any_number_in_any_flag(bare, folder):
    chance, node = random.Random(SEED), bare.start()
    node.sql("CREATE TABLE t (a bigint) WITH (partitions = 1); INSERT INTO t VALUES (1)")
    url, log = ["--url", f"http://127.0.0.1:{node.port}"], ["--log", f"embedded:{node.data}/log"]
    check = ["node", "--check", "--data", "other"]
    commands = [
        *([*check, f"--{flag}={{}}"] for flag in ("workers", "snapshot-interval", "snapshots-kept")),
        *([*check, f"--{flag}={{}}{unit}"] for flag in ("memory", "state-memory") for unit in ("KB", "TB")),
        [*check, "--state-memory=64MB", "--state-disk={}TB"], [*check, "--http=127.0.0.1:{}"], [*check, "--listen=127.0.0.1:{}"],
        *(["log", "read", "t", *log, f"--{flag}={{}}"] for flag in ("partition", "from", "limit")),
        ["log", "append", "t", *log, "--partition={}"], ["admin", "history", *url, "--as-of={}"], ["admin", "cancel", *url, "--", "{}"],
        ["admin", "trim", "t", *url, "--below=0", "--partition={}"], ["admin", "trim", "t", *url, "--below={}"],
        ["verify", *url, "--snapshot={}"],
    ]
    for command in commands:
        for number in [str(2**63 - 1), str(-(2**63)), "0", *chance.sample(NUMBERS, 4)]:
            arguments = [re.sub("{}", number, argument) for argument in command]
            ended = subprocess.run([binary(), *arguments], cwd=folder, input=b"{}\n", capture_output=True, timeout=120, check=False, env=node.environment)
            assert 0 <= ended.returncode < 128, (arguments, ended.stderr)
    restart(node)


@pytest.mark.seconds(10)
@pytest.mark.parametrize("place", ["environment", "settings.json", "settings.yaml"])
def test_any_value_of_any_setting(place, folder):
    chance = random.Random(SEED)
    others = ["null", "true", "[]", "[1, 2]", "{}", "1e999", "1.5", ".inf", ".nan", "0o777777777777777777777777"]
    for key in ("workers", "memory", "snapshot-interval", "http", "insecure"):
        for value in [str(2**63), "1e308", ":".join("1" * 13), *chance.sample(NUMBERS, 2), *chance.sample(others, 4)]:
            arguments, variables = [binary(), "node", "--check"], {"SWIFT_BACKTRACE": "enable=no"}
            if place == "environment":
                variables["DATAPRISM_" + key.upper().replace("-", "_")] = value
            else:
                (folder / place).write_text(f"{key}: {value}" if place.endswith("yaml") else f'{{"{key}": {value}}}')
                arguments += ["--config", place]
            ended = subprocess.run(arguments, cwd=folder, capture_output=True, timeout=120, check=False, env=os.environ | variables)
            assert ended.returncode in (0, 78) and b"unknown key" not in ended.stderr, (key, value, ended.stderr)
