"""PostgreSQL's protocol. A node and PostgreSQL itself get the same messages, and must give the same answers."""

import json
import signal
import struct

import psycopg
import pytest
from wire import COPY_DONE, FLUSH, SYNC, Wire, bind, cancel, close, describe, execute, field, message, parse, query

from testbed.node import binary, free_port
from testbed.postgres_client import address, connect
from testbed.support import PATIENCE_SECONDS, run, until

pytestmark = pytest.mark.seconds(10)
TEN = "SELECT i FROM generate_series(1, 10) AS i"


class Both:
    """One connection to the node, and one to PostgreSQL."""

    def __init__(self, ours, theirs):
        self.ours, self.theirs, self.differences = ours, theirs, []

    def ask(self, *messages, last="Z"):
        """Returns PostgreSQL's answer."""
        messages = [query(one) if isinstance(one, str) else one for one in messages]
        got, expected = (wire.send(*messages).replies(last) for wire in (self.ours, self.theirs))
        if got != expected:
            ours, theirs = next(pair for pair in zip(got, expected, strict=False) if pair[0] != pair[1])
            self.differences.append(f"{b''.join(messages)!r:.400}\n     got {ours!r:.900}\nexpected {theirs!r:.900}\n{self.ours.error!r}")
        return expected

    def each(self, *queries):
        for text in queries:
            self.ask(text)


@pytest.fixture
def both(db, bare, postgres):
    with Wire(address(bare)) as ours, Wire(postgres) as theirs:
        pair = Both(ours.log_in(), theirs.log_in())
        yield pair
    if pair.differences:
        pytest.fail("\n\n".join(pair.differences[:8]), pytrace=False)


def rows(replies):
    return [values for kind, values in replies if kind == "D"]


def test_simple_and_extended_queries(both):
    both.each("", " ; -- nothing", "SELECT 1 AS a, 'é' AS b, NULL::int AS c", "SELECT 1; SELECT 1 / 0; SELECT 2",
              "SELECT 1; SELEC", "CREATE TABLE t (a int PRIMARY KEY, b varchar(5))", "CREATE TABLE u (a int)",
              "DROP TABLE u", "DROP TABLE IF EXISTS u", "CREATE VIEW v AS SELECT a FROM t", "DROP VIEW v", "INSERT INTO t VALUES (1, 'a'), (2, NULL)",
              "INSERT INTO t VALUES (3, 'c'); SELECT 1 / 0", "UPDATE t SET b = 'b' WHERE a = 2 RETURNING *", "SELECT * FROM t ORDER BY a",
              "COMMIT", "BEGIN", "BEGIN", "SELECT nothing", "SELECT 1", "", "COMMIT", "SET application_name = 'x'", "SHOW application_name")
    both.ask(message("Q", b"SELECT '\xff'\0"))
    both.ask(message("Q", b"SELECT 1\0 + 1\0"))
    both.ask(parse("SELECT b FROM t WHERE a = $1", "find"), describe("S", "find"), bind(b"1", statement="find"), describe(), execute(), execute(), SYNC)
    both.ask(bind(struct.pack("!i", 2), statement="find", formats=[1], results=[1]), describe(), execute(), SYNC)
    both.ask(parse(""), describe("S"), bind(), describe(), execute(), SYNC)
    both.ask(parse("SELECT 1, 2"), bind(results=[0, 1]), describe(), execute(), FLUSH, last="C")
    both.ask(SYNC)
    # After an error, all is skipped until Sync, and the writes since the last Sync are gone.
    both.ask(parse("INSERT INTO t VALUES ($1)"), describe("S"), bind(b"7"), execute(), bind(b"x"), execute(), query("SELECT 1"), SYNC)
    both.ask("SELECT count(*) FROM t")
    for wrong in [parse("SELECT 1; SELECT 2"), parse("SELECT 1", "find"), bind(), bind(statement="nothing"), bind(statement="find"),
                  bind(b"1", b"2", statement="find"), bind(b"1", statement="find", formats=[0, 0]), bind(b"1", statement="find", results=[0, 0]),
                  bind(b"\0", statement="find"), bind(b"123456", statement="find", formats=[1]), bind(b"1", statement="find", formats=[1]),
                  execute(), execute("nothing"), describe("S", "nothing"), describe("P", "nothing"), close("S", "nothing"), close("P", "nothing"),
                  message("d", b"stray"), COPY_DONE, message("f", "stray"), parse("DELETE FROM t WHERE a = 9") + bind() + execute() + execute()]:
        both.ask(wrong, SYNC)
    # Portals with limits live until their transaction ends.
    both.ask(parse(TEN, "ten"), bind(statement="ten", portal="p"), execute("p", 4), execute("p", 6), execute("p", 6), execute("p"), SYNC)
    both.ask(execute("p"), SYNC)
    both.ask("BEGIN")
    both.ask(bind(statement="ten", portal="p"), bind(statement="ten", portal="q"), execute("p", 3), execute("q", 1), SYNC)
    both.each("FETCH 2 FROM p", "SAVEPOINT s")
    both.ask(bind(statement="ten", portal="r"), bind(statement="ten", portal="p"), SYNC)
    both.ask(execute("p", 1), SYNC)
    both.ask("ROLLBACK TO s")
    both.ask(execute("p", 1), close("P", "q"), execute("r"), SYNC)
    both.ask(parse("ROLLBACK"), bind(portal="back"), execute("back"), SYNC)
    both.ask("DEALLOCATE ten")
    both.ask(close("S", "find"), bind(statement="ten"), SYNC)


def test_cursors(both):
    both.each(f"DECLARE c CURSOR FOR {TEN}", "FETCH c", "CLOSE c", f"DECLARE c NO SCROLL CURSOR FOR {TEN}; FETCH 2 c; FETCH PRIOR c",
              f"DECLARE c SCROLL NO SCROLL CURSOR FOR {TEN}", "DECLARE c CURSOR FOR DROP TABLE t", "BEGIN", f"DECLARE c SCROLL CURSOR FOR {TEN}")
    for direction in ["", "0", "NEXT", "0", "PRIOR", "PRIOR", "PRIOR", "3", "-2", "FORWARD 4", "RELATIVE -2", "RELATIVE 0", "LAST", "FORWARD", "0", "BACKWARD",
                      "ABSOLUTE 4", "ABSOLUTE -3", "ABSOLUTE 11", "BACKWARD 2", "ABSOLUTE -11", "NEXT", "ALL", "BACKWARD ALL", "FIRST", "RELATIVE 20",
                      "PRIOR", "ABSOLUTE 0", "FORWARD ALL", "BACKWARD -1"]:
        both.ask(f"FETCH {direction} FROM c")
    both.each("MOVE BACKWARD ALL IN c", "MOVE 3 c", "MOVE ABSOLUTE 7 c", "FETCH c", "MOVE ALL c", "MOVE LAST c", "CLOSE c",
              f'DECLARE "B b" BINARY CURSOR WITH HOLD FOR {TEN}', 'FETCH 2 "B b"', "COMMIT", 'FETCH 2 "B b"', "SELECT 1 / 0", 'FETCH "B b"',
              f'DECLARE "B b" CURSOR WITH HOLD FOR {TEN}', f"BEGIN; DECLARE gone CURSOR WITH HOLD FOR {TEN}; ROLLBACK", "FETCH gone")
    both.ask(parse('FETCH 3 "B b"'), describe("S"), bind(), describe(), execute(limit=2), execute(), SYNC)
    both.each("DISCARD ALL", 'FETCH "B b"', "BEGIN")
    both.ask(parse("DECLARE c SCROLL CURSOR FOR SELECT i FROM generate_series(1, 20000) AS i WHERE i > $1"), describe("S"), bind(b"5"), describe(),
             execute(), describe("P", "c"), execute("c", 2), SYNC)
    both.each("MOVE 4090 c", "FETCH 10 c", "FETCH LAST c", "MOVE BACKWARD 11800 c", "FETCH BACKWARD 20 c", "CLOSE ALL", "FETCH c", "ROLLBACK")


VALUES = {
    "bool": ["t", "f"], "int2": ["-32768", "7"], "int4": ["2147483647"], "int8": ["-9223372036854775808"], "oid": ["4294967295"],
    "float4": ["1.5", "NaN", "-Infinity", "1e-40"], "float8": ["0.1", "-0", "1e300"],
    "numeric": ["0", "0.000", "1", "-10000", "12345.678", "0.00001", "-0.5", "99990000.00009999", "NaN", "Infinity", "-Infinity", "1e60", "1e-60",
                "9" * 38, "1" * 20 + "." + "2" * 18, "7" * 50 + "." + "3" * 41],
    "numeric(10,2)": ["1.5"], "text": ["", "é😀\t\\\n\r,\"", "\\N", "\\."], "varchar(5)": ["abc"], "char(4)": ["ab"], "name": ["n"], "bytea": ["\\x00ff5c", ""],
    "uuid": ["00112233-4455-6677-8899-aabbccddeeff"], "date": ["2026-03-29", "0044-03-15 BC", "infinity", "-infinity"], "time": ["00:00", "24:00", "1:2:3.000004"],
    "timestamp": ["1969-12-31 23:59:59.999999", "infinity"], "timestamp(2)": ["2026-01-01 10:00:00.12"], "timestamptz": ["2026-07-01 10:00Z", "-infinity"],
    "interval": ["1 year 2 months -3 days 04:05:06.7", "0"], "json": ['{"b": 1,  "a": [null]}'], "jsonb": ['{"b": 1.50, "a": ["é"]}', "7"],
    "int4range": ["(1,5]", "empty", "(,)"], "int8range": ["[5,)"], "numrange": ["(1.5,1e50]"], "daterange": ["[2026-01-01,infinity]"],
    "tsrange": ["(,2026-01-01 10:00)"], "tstzrange": ["[2026-01-01 10:00Z,2026-07-01 10:00Z]"], "int4[]": ["{}", "{{1,2},{3,NULL}}", "[0:1]={5,6}"],
}


def test_every_type_in_both_formats(both):
    both.ask("SET TimeZone = 'Europe/Berlin'")
    for declared, texts in VALUES.items():
        # The next test has the modifiers, in a table.
        kind = declared.split("(")[0].replace("varchar", "text").replace("char", "bpchar")
        cases = [(kind, text.encode()) for text in texts]
        if "[" not in kind:
            quoted = ['"' + text.replace("\\", "\\\\").replace('"', '\\"') + '"' for text in texts]
            cases.append((kind + "[]", ("{" + ",".join([*quoted, "NULL"]) + "}").encode()))
        for name, text in [*cases, (kind, None)]:
            (_, packed), = rows(both.ask(parse(f"SELECT $1::{name} AS a, $1::{name} AS b"), describe("S"), bind(text, results=[0, 1]), execute(), SYNC))
            assert rows(both.ask(bind(packed, formats=[1], results=[0, 1]), execute(), SYNC))


def test_wrong_binary_values(both):
    def array(*numbers):
        return struct.pack(f"!{len(numbers)}i", *numbers)

    for kind, packed in [("date", array(2**31 - 2)), ("time", struct.pack("!q", -1)), ("timestamp", struct.pack("!q", 2**63 - 2)), ("uuid", b"short"),
                         ("text", b"\xed\xa0\x80"), ("json", b"{"), ("jsonb", b"\1{"), ("numeric", struct.pack("!5H", 1, 0, 0, 0, 10000)),
                         ("numeric", struct.pack("!4H", 0, 0, 1, 0)), ("numeric", struct.pack("!6H", 2, 0, 0x4000, 1, 0, 999)),
                         ("int4range", b"\2" + field(array(5)) + field(array(1))), ("int4[]", array(7, 0, 23)), ("int4[]", array(1, 0, 25, 0, 1)),
                         ("int4[]", array(1, 0, 23, 1, 1, 9, 1)), ("int4[]", array(2, 0, 23, 2**30, 1, 2**30, 1)), ("int4[]", array(1, 0, 23, 0, 1))]:
        both.ask(parse(f"SELECT $1::{kind} AS a"), bind(packed, formats=[1]), execute(), SYNC)


def copy_in(both, statement, data, size=1 << 16):
    if both.ask(statement, last="GZ")[-1][0] == "G":
        both.ask(*[message("d", data[start:start + size]) for start in range(0, len(data), size)], COPY_DONE)


def test_copy_of_every_type_comes_back(both):
    kinds = [kind for kind in VALUES if kind not in ("oid", "name")]
    both.ask(f"CREATE TABLE t (id int PRIMARY KEY, {', '.join(f'c{number} {kind}' for number, kind in enumerate(kinds))})")
    for row in range(16):
        values = [VALUES[kind][row].encode() if row < len(VALUES[kind]) else None for kind in kinds]
        both.ask(parse(f"INSERT INTO t VALUES ({row}, {', '.join(f'${number + 1}' for number in range(len(kinds)))})"), bind(*values), execute(), SYNC)
    for zone, options in [("Asia/Kolkata", ""), ("Europe/Berlin", "(FORMAT csv, HEADER)"), ("UTC", "WITH BINARY"),
                          ("America/Lima", "(DELIMITER '|', NULL 'nil', HEADER true)"), ("UTC", "CSV QUOTE AS '''' ESCAPE '\\' NULL AS '-'")]:
        both.ask(f"SET TimeZone = '{zone}'")
        data = b"".join(body for kind, body in both.ask(f"COPY (SELECT * FROM t ORDER BY id) TO STDOUT {options}") if kind == "d")
        both.ask("DELETE FROM t")
        copy_in(both, f"COPY t FROM STDIN {options}", data, size=7)
        assert len(rows(both.ask("SELECT * FROM t ORDER BY id"))) == 16


def test_copy_options_and_faults(both):
    both.ask("CREATE TABLE t (a int PRIMARY KEY, b text DEFAULT 'none')")
    header = b"PGCOPY\n\xff\r\n\0" + bytes(8)
    for options, data in [("", b"1\t\\101\\x41\\q\\\\\\\nx\n"), ("", b"2\ta\r\n3\t\\N\r\n\\.\r\n"), ("", b"4\tno end"), ("", b""), ("", b"5\n"),
                          ("", b"5\ta\tb\n"), ("", b"x\ta\n"), ("", b"5\t\xff\n"), ("", b"5\t\\0\n"), ("", b"5\ta\n1\tagain\n"), ("", b"5\ta\n6\ta\rb\n"),
                          ("CSV", b'6,""\n7,\n8,a"b,""c"d\n9,"x\ny"\n'), ("CSV", b'10,"open\n'), ("(FORMAT csv, FORCE_NULL (b))", b'11,""\n'),
                          ("CSV FORCE NOT NULL b", b"12,\n"), ("(FORMAT csv, HEADER match)", b'a,"b"\n13,c\n'), ("(FORMAT csv, HEADER match)", b"b,a\n"),
                          ("BINARY", b"nonsense"), ("BINARY", header + b"\0\1"), ("BINARY", header + b"\0\2" + field(b"12345") + field(None)),
                          ("BINARY", header + b"\xff\xff\0"), ("(FORMAT xml)", b""), ("(nothing 1)", b""), ("(QUOTE '|')", b""), ("(DELIMITER 'ab')", b""),
                          ("(FORMAT csv, FORMAT csv)", b""), ("(FORMAT binary, HEADER)", b""), ("(FORMAT csv, FORCE_QUOTE *)", b"")]:
        for size in (1, 1 << 16):
            both.ask("BEGIN")
            copy_in(both, f"COPY t FROM STDIN {options}", data, size)
            both.each("SELECT * FROM t ORDER BY a", "ROLLBACK" if size == 1 else "COMMIT")
    copy_in(both, "COPY t (a) FROM STDIN", b"".join(b"%d\n" % number for number in range(100, 9100)))
    for statement in ["COPY nothing FROM STDIN", "COPY t (c) FROM STDIN", "COPY t (a, a) FROM STDIN"]:
        copy_in(both, statement, b"")
    both.ask("COPY t FROM STDIN", last="G")
    both.ask(message("d", b"20\tlost\n"), message("f", "the file is gone"))
    both.ask(parse("COPY t FROM STDIN"), bind(), describe(), execute(), SYNC, message("d", b"21\tkept\n"), COPY_DONE, SYNC)
    both.each("SELECT count(*), sum(a), max(b) FROM t", "DELETE FROM t WHERE a <> 21", "COPY t TO STDOUT", "COPY public.t (b) TO STDOUT CSV HEADER FORCE QUOTE *",
              "COPY (DELETE FROM t RETURNING a) TO STDOUT; SELECT 1", "COPY t TO STDOUT BINARY", "COPY (DELETE FROM t) TO STDOUT", "COPY (SELECT '\\.') TO STDOUT CSV")


def test_errors_of_copy_name_their_place(db):
    db.execute("CREATE TABLE t (a int, b date)")
    with pytest.raises(psycopg.errors.InvalidDatetimeFormat) as error, db.cursor().copy("COPY t FROM STDIN") as copy:
        copy.write("1\t2026-01-01\n2\tsoon\n")
    assert error.value.diag.context == 'COPY t, line 2, column b: "soon"'


def test_subscription_in_a_portal_and_in_copy(db, bare):
    db.execute("CREATE TABLE t (a int); CREATE MATERIALIZED VIEW v AS SELECT a FROM t; INSERT INTO t VALUES (101)")
    with Wire(address(bare)).log_in() as copying, Wire(address(bare)).log_in() as paging:
        assert copying.send(query("COPY (SUBSCRIBE TO v) TO STDOUT")).replies("d")[-1][1].endswith(b"\t101\n")
        # It gives what it has, and does not wait until it has 50 rows.
        assert rows(paging.send(parse("SUBSCRIBE TO v"), bind(), execute(limit=50), FLUSH).replies("s"))[0][-1] == b"101"
        db.execute("INSERT INTO t VALUES (102)")
        until("the new row", lambda: copying.reply()[1].endswith(b"\t102\n"))
        until("the new row", lambda: b"102" in [row[-1] for row in rows(paging.send(execute(limit=50), FLUSH).replies("s"))])
    until("the end of their sessions", lambda: db.execute("SELECT count(*) FROM pg_stat_activity").fetchone() == (1,))


def test_cancel_terminate_and_stop(db, bare):
    def state(wire):
        return db.execute("SELECT state FROM pg_stat_activity WHERE pid = %s", struct.unpack("!i", wire.key[:4])).fetchone()

    def send_cancel(key):
        with Wire(url) as other:
            assert other.send(cancel(key)).take(1) == b""

    url = address(bare)
    db.execute("CREATE TABLE t (a int)")
    with Wire(url).log_in(options="-c application_name=my\\ app --extra-float-digits=2") as wire:
        assert rows(wire.ask(query("SHOW application_name; SHOW extra_float_digits"))) == [[b"my app"], [b"2"]]
        send_cancel(wire.key)
        for statement in ["SELECT pg_sleep(600)", "COPY t FROM STDIN", "SELECT repeat('x', 1000) FROM generate_series(1, 30000)"]:
            wire.send(query(statement))
            until("the statement", lambda: state(wire) == ("active",))
            send_cancel(wire.key[:7] + bytes([wire.key[7] ^ 1]))
            assert state(wire) == ("active",)
            send_cancel(wire.key)
            assert wire.replies()[-2:] == [("E", "57014"), ("Z", b"I")]
            assert rows(wire.ask(query("SELECT 1"))) == [[b"1"]]
        db.execute("SELECT pg_terminate_backend(%s)", struct.unpack("!i", wire.key[:4]))
        assert wire.replies() == [("E", "57P01"), ("", None)]
    with Wire(url).log_in() as wire:
        wire.send(query("INSERT INTO t VALUES (1); SELECT pg_sleep(600)"))
        until("the statement", lambda: state(wire) == ("active",))
    until("the end of a session whose client has gone", lambda: state(wire) is None)
    assert db.execute("SELECT count(*) FROM t").fetchone() == (0,)
    with Wire(url).log_in(idle_in_transaction_session_timeout="50") as wire:
        wire.ask(query("BEGIN"))
        assert wire.replies() == [("E", "25P03"), ("", None)]
    with Wire(url).log_in() as idle, Wire(url).log_in() as busy:
        busy.send(query("SELECT pg_sleep(600)"))
        until("the statement", lambda: state(busy) == ("active",))
        bare.process.send_signal(signal.SIGTERM)
        assert idle.replies()[-2:] == busy.replies()[-2:] == [("E", "57P01"), ("", None)]
    assert bare.process.wait(PATIENCE_SECONDS) == 0


def test_the_port_is_named_given_or_off(bare, folder):
    bare.extra = ["--postgres", f"127.0.0.1:{(port := free_port())}"]
    with connect(bare.start()) as db:
        assert db.info.port == port and db.info.server_version // 10000 == 15
    until("the ready line", lambda: f"postgresql://dataprism@127.0.0.1:{port}/dataprism" in bare.tail())
    with pytest.raises(psycopg.OperationalError, match='database "other" does not exist'):
        connect(bare, dbname="other")
    assert b"need PostgreSQL's protocol" in bare.request("POST", "/sql", b"COPY (SELECT 1) TO STDOUT")[2]
    other = [binary(), "node", "--data", folder / "other", "--http", "127.0.0.1:0", "--postgres"]
    assert "the port is in use; stop the other process, or use another --postgres" in run(*other, f"127.0.0.1:{port}")[1]
    assert "postgres: 0.0.0.0 is not a loopback address" in run(*other, "0.0.0.0:0", "--check")[1]
    bare.stop()
    bare.extra = ["--postgres", "off"]
    assert "postgres" not in json.loads(bare.start().request("GET", "/status")[2])
