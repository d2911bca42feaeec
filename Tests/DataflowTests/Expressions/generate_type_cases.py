#!/usr/bin/env python3
"""Writes type_cases.tsv, as generate_cases.py does cases.tsv: input and output text, casts, modifiers and order of the types beyond the first nine.

    generate_type_cases.py --host DIR [--user postgres] > type_cases.tsv
"""
import itertools
import re

import generate_cases as base

TS, IV, D, N, T = base.TS, base.IV, base.D, base.N, base.T
TZ, TIME = "timestamp with time zone", "time without time zone"
POOL = dict(base.POOL)
POOL.update({
    "real": "0 -0 1 -1.5 0.1 1e6 999999 1000000 123456.7 1e-5 0.0001 3.4028235e38 1e-45 NaN Infinity -Infinity 16777216 16777217 2147483647 32767.5 8.5e9 9.9999998e9 33554432 67108864 1e10 1e15 1e22 -8388608.5".split(),
    "character": ["", "a", "a  ", "ab", "ab ", "  ", "b", "äö ", "A", "100", "t", "2024-01-02", "{1,2}", "[1]"],
    "bytea": ["", "\\x00", "\\x0001", "\\xff", "\\x5c", "abc", "\\x616263", "\\\\", "\\001a", "\\x7f80"],
    "uuid": "00000000-0000-0000-0000-000000000000 ffffffff-ffff-ffff-ffff-ffffffffffff a0eebc99-9c0b-4ef8-bb6d-6bb9bd380a11 A0EEBC99-9C0B-4EF8-BB6D-6BB9BD380A11 80000000-0000-0000-0000-000000000000 7fffffff-ffff-ffff-8000-000000000000".split(),
    "date": ["1970-01-01", "1969-12-31", "2000-02-29", "2024-12-31", "0001-01-01", "0001-12-31 BC", "4714-11-24 BC", "5874897-12-31", "9999-12-31", "infinity", "-infinity", "294276-12-31", "294277-01-01", "1582-10-15"],
    TIME: "00:00:00 00:00:00.000001 12:34:56 12:34:56.7895 23:59:59.999999 24:00:00 01:02:03.5 23:59:59.5".split(),
    TZ: ["1970-01-01 00:00:00+00", "1969-12-31 23:59:59.999999+00", "2024-02-29 12:34:56.7895+02", "2000-01-01 00:00:00-08", "0001-12-31 00:00:00+00 BC", "4714-11-24 00:00:00+00 BC", "infinity", "-infinity", "294246-12-31 23:59:59.999999+00"],
    "jsonb": ["null", "true", "false", "0", "-0", "1", "1.0", "1.00", "1.5", "-2.50", "1e5", "1E-3", "32768", "2147483648", "9223372036854775808", "0.5", "2.5", "\"\"", "\"a\"", "\"b\"", "\"aa\"", "\"1\"", "[]", "[null]", "[1]", "[1.0]", "[1, 2]", "[[1]]", "[{}]",
              "{}", "{\"a\":1}", "{\"a\":1.0}", "{\"b\":0}", "{\"aa\":1}", "{\"b\":1,\"a\":2}", "{\"a\":1,\"a\":2}", "\"ä\\n\\u00e4\\ud83d\\ude00\"", "{\"a\":{\"b\":[1,{\"c\":null}]}}", "1e300", "\"\\b\\f\\t\\\\\\\"/\""],
})
NUMBERS = ["smallint", "integer", "bigint", N, "real", D]
OLD = ["boolean", "smallint", "integer", "bigint", N, D, T, TS, IV]
NEW = ["real", "character", "bytea", "uuid", "date", TIME, TZ, "jsonb"]
SCALARS = OLD + NEW
INPUT = {
    "real": "0 -0 .5 1e38 3.5e38 1e39 -1e39 1e-45 1e-46 1e-400 1e400 nan Inf -infinity 1e 0x10 abc 16777217 0.1 1e23 123456789 8589973000".split() + ["", " 1.5 ", "1 2"],
    "bytea": ["", "abc", "\\x", "\\x0", "\\xzz", "\\xDEADBEEF", "\\xde ad", "\\x d", "\\000", "\\377", "\\400", "\\", "\\\\", "\\a", "a\\", "\\12", "ä", "\\X00"],
    "uuid": ["a0eebc999c0b4ef8bb6d6bb9bd380a11", "{a0eebc99-9c0b-4ef8-bb6d-6bb9bd380a11}", "a0ee-bc99-9c0b-4ef8-bb6d-6bb9-bd38-0a11", "{a0eebc99-9c0b4ef8-bb6d6bb9-bd380a11}", "A0EEBC99-9C0B-4EF8-BB6D-6BB9BD380A11", "", "a0eebc99", "a0eebc99-9c0b-4ef8-bb6d-6bb9bd380a1",
             "a0eebc99-9c0b-4ef8-bb6d-6bb9bd380a111", "{a0eebc99-9c0b-4ef8-bb6d-6bb9bd380a11", "a0eebc99-9c0b-4ef8-bb6d-6bb9bd380a11}", "g0eebc99-9c0b-4ef8-bb6d-6bb9bd380a11", " a0eebc99-9c0b-4ef8-bb6d-6bb9bd380a11", "a0-eebc99-9c0b-4ef8-bb6d-6bb9bd380a11", "a0eebc99--9c0b-4ef8-bb6d-6bb9bd380a11"],
    "date": ["2024-01-02", "2024-1-2", "20240102", "01/02/2024", "2024-02-30", "2023-02-29", "2024-13-01", "2024-00-01", "infinity", "-infinity", "epoch", "Infinity", "", "abc", "2024-01-02 03:04:05", "2024-01-02 BC", "0044-03-15 BC", "4714-11-24 BC", "4714-11-23 BC", "4715-01-01 BC", "5874897-12-31", "5874898-01-01", "0000-01-01",
             " 2024-01-02 ", "2024-001", "2024-366", "2023-366", "2024/01/02", "2024.01.02", "2024", "2024-01", "10000-01-01", "2024-01-02T03:04:05Z", "2024-01-02x", "2024-01-02 AD"],
    TIME: ["00:00", "12:34", "12:34:56", "12:34:56.789", "12:34:56.7899999", "24:00:00", "24:00:01", "25:00", "12:60", "12:34:60", "12:34:61", "12:34 PM", "12:34 AM", "1:2:3", "13:00 PM", "123456", "1234", "allballs", "", "abc", "-1:00", "T12:34:56", "2024-01-02 03:04:05", " 12:34 ", "12:34:56+02", "12", "12:34:56.9999999", "23:59:60", "23:59:59.9999999",
           "04:05:06 AM", "12:34:56 BC"],
    TZ: ["2024-01-02", "2024-01-02 03:04:05", "2024-01-02 03:04:05+02", "2024-01-02 03:04:05-05:30", "2024-01-02 03:04:05 +0200", "2024-01-02T03:04:05Z", "2024-01-02 03:04:05.123456+00:00:30", "2024-01-02 03:04:05+15", "2024-01-02 03:04:05+16", "2024-01-02 03:04:05+15:59:59", "2024-01-02 03:04:05+25", "2024-01-02 03:04:05 UTC", "2024-01-02 03:04:05 GMT",
         "infinity", "-infinity", "epoch", "", "abc", "2024-02-30", "294276-12-31 23:59:59+00", "294277-01-01", "4714-11-24 00:00:00+00 BC", "4714-11-23 00:00:00+00 BC", "2024-01-02 24:00:00+00", "2024-01-02 03:04 PM", "2024-01-02 12:00:00 PST", "2024-07-02 12:00:00 PDT", "2024-07-02 12:00:00 America/New_York", "2024-01-02 12:00:00 America/New_York",
         "2024-03-10 02:30:00 America/New_York", "2024-11-03 01:30:00 America/New_York", "2024-07-01 12:00 Europe/Berlin", "2024-07-01 12:00 europe/berlin", "2024-07-01 12:00 Europe/Nowhere", "2024-07-01 12:00 CET", "2024-07-01 12:00 CEST", "1800-01-01 12:00 Europe/Berlin", "2500-07-01 12:00 Europe/Berlin", "2024-07-01 12:00 EST5EDT", "2024-07-01 12:00 zulu",
         "2024-07-01 12:00 Asia/Kathmandu", "2024-01-01 12:00 Australia/Lord_Howe", "2024-07-01 12:00 z", "1900-01-01 00:00 Asia/Kolkata", "1945-07-01 12:00 Europe/Berlin"],
    "jsonb": POOL["jsonb"] + ["", " ", "nul", "nullx", "True", "01", "1.", ".5", "+1", "1e", "-", "1e1000", "1e-100", "1e131071", "1e131072", "1e-16383", "1e-16384", "1.5e1", "12.50e1", "123e-5", "0e10", "0.0e-3", "-0.0", "[1,]", "[,1]", "[1 2]", "{\"a\"}", "{\"a\":}", "{a:1}", "{\"a\":1,}", "\"\\u0000\"", "\"\\ud800\"", "\"\\udc00\"",
        "\"\\ud83dx\"", "\"\\ud83d\\ude00\"", "\"\\u12\"", "\"\\x\"", "\"a", "\"tab\there\"", " [ 1 , 2 ] ", "[1][2]", "{\"b\":1,\"aa\":2,\"a\":3}", "{\"\":0}", "'a'", "NaN", "Infinity", "\"\\/\"", "\"\\u007f\"", "\"\\u001f\"", "[\"a\",\"a\"]", "{\"a\":[],\"b\":{}}"],
}
ARRAYS = {
    "integer": ["{}", "{1}", "{1,2}", "{1,NULL}", "{NULL}", "{2}", "{1,2,3}", "{-1}"],
    T: ["{}", "{a}", "{a,b}", "{\"\"}", "{NULL}", "{\"NULL\"}", "{\"a b\"}", "{\"a\\\"b\"}", "{\"a\\\\b\"}", "{\"{}\"}", "{ä}", "{1,2}", "{t}"],
    "jsonb": ["{}", "{1}", "{1.0}", "{\"{\\\"a\\\": 1}\"}", "{NULL,\"null\"}"],
}
ARRAY_INPUT = {
    "integer": ["{}", " { } ", "{1}", "{ 1 , 2 }", "{1,NULL,null,NuLl}", "{1,}", "{,1}", "{1,2", "1,2}", "", "{", "}", "{{1},{2}}", "{{}}", "{a}", "{1}x", "[1:2]={1,2}", "[0:1]={1,2}", "{\"1\"}", "{\"NULL\"}", "{1 2}", "{99999999999}", "{\\1}", "{\"1\"2}", "{1\"2\"}"],
    T: ["{}", "{a}", "{ a , b }", "{a b}", "{ a b  , c}", "{\" a\"}", "{\"a\\\"\"}", "{\"a\\\\\"}", "{a\\,b}", "{a\\ }", "{\"\"}", "{NULL}", "{\"NULL\"}", "{\\NULL}", "{nullx}", "{a,}", "{\"a}", "{\"a\"b}", "{\"a\" }", "{ä,€}", "{\"a\nb\"}", "{a\tb}", "{\"{\"}", "{a{b}", "{a}}", "{'a'}", "{\\\\}", "{a\\}"],
    D: ["{NaN,-0,1e300,Infinity}", "{1e400}"],
    "bytea": ["{\"\\\\x00ff\"}", "{abc}"],
    TS: ["{\"2024-01-02 03:04:05\"}", "{infinity,2024-01-02}"],
    "jsonb": ["{\"{\\\"a\\\": [1, 2]}\"}", "{1,null,\"null\"}"],
}
ZONES = "UTC Europe/Berlin america/new_york Asia/Kathmandu Australia/Lord_Howe Pacific/Apia America/Sao_Paulo Europe/London PST CEST utc CET UTC+3 Etc/GMT-14 Europe/Nowhere XYZ".split()
ZONE_TIMES = ["2024-01-15 12:00:00", "2024-07-15 12:00:00.5", "2024-03-31 02:30:00", "2024-10-27 02:30:00", "2024-03-10 02:30:00", "2024-11-03 01:30:00", "2011-12-30 12:00:00", "1900-01-01 00:00:00", "1893-04-01 00:03:00", "2037-07-01 00:00:00", "2038-12-01 00:00:00", "2500-07-01 12:00:00",
    "2439-12-31 23:00:00", "9999-07-01 00:00:00", "1945-05-24 02:30:00", "2024-04-07 01:45:00"]
SHORT = {D: "double", TS: "timestamp", TZ: "timestamptz", TIME: "time"}
SQL_NAME = {"character": "bpchar"}


def array_pool(t):
    if t in ARRAYS:
        return ARRAYS[t]
    def cell(v):
        return '"' + v.replace("\\", "\\\\").replace('"', '\\"') + '"'
    pool = POOL[t]
    return ["{}", "{NULL}"] + ["{" + cell(v) + "}" for v in pool[:8]] + ["{" + cell(pool[0]) + "," + cell(pool[-1]) + ",NULL}"]


POOL.update({f"{t}[]": array_pool(t) for t in SCALARS})
INPUT["character"] = POOL["character"]


def short(t):
    return short(t[:-2]) + "[]" if t.endswith("[]") else SHORT.get(t, t)


def scalar_casts():
    for a, b in itertools.product(NUMBERS, NUMBERS):
        if a != b:
            yield a, b
    yield from [("boolean", "integer"), ("integer", "boolean"), (T, "character"), ("character", T), ("date", TS), ("date", TZ), (TS, TZ), (TS, "date"),
                (TS, TIME), (TZ, "date"), (TZ, TIME), (TZ, TS), (TIME, IV), (IV, TIME)]
    for t in ["boolean"] + NUMBERS:
        yield "jsonb", t
    for t in SCALARS:
        if t not in (T, "character"):
            for x in (T, "character"):
                yield t, x
                yield x, t


def cases(rng):
    def some(rows, most):
        rows = list(rows)
        return rng.sample(rows, most) if len(rows) > most else rows

    def rows_of(key, types, rows):
        for row in rows:
            yield key, types, tuple(str(v) for v in row)

    old = set(OLD)
    for t in NEW + [f"{t}[]" for t in SCALARS]:
        most = 40 if t.endswith("[]") and t[:-2] not in ARRAYS else 160
        for op in "= <> < <= > >=".split():
            yield from rows_of(f"{op}({t},{t})", [t, t], some(itertools.product(POOL[t], POOL[t]), most))
        pool = POOL[t] + ["\\N"]
        yield from rows_of(f"is_distinct({t},{t})", [t, t], some(itertools.product(pool, pool), 20))
    for a, b in scalar_casts():
        if a in old and b in old:
            continue
        pool = POOL[a] if a != T and a != "character" else INPUT.get(b, []) + POOL[a]
        if a == "character" and b in base.INPUT:
            pool = pool + base.INPUT[b][:20]
        yield from rows_of(f"cast_{short(b)}({a})", [a], [(v,) for v in pool])
    for a, b in scalar_casts():
        yield from rows_of(f"cast_{short(b)}[]({a}[])", [a + "[]"], [("{}",)] + some([(v,) for v in POOL[a + "[]"]], 8))
    for t in SCALARS:
        for x in (T, "character"):
            yield from rows_of(f"cast_{x}({t}[])", [t + "[]"], [(v,) for v in POOL[t + "[]"]])
            yield from rows_of(f"cast_{short(t)}[]({x})", [x], [(v,) for v in ARRAY_INPUT.get(t, []) + POOL[t + "[]"][:5]])
    for t in (T, "character"):
        texts = POOL[t] + ["abcdef", "äöüäöü", "abc   ", "abc  d"]
        yield from rows_of(f"cast_length({t},integer,boolean)", [t, "integer", "boolean"], itertools.product(texts, (1, 3, 5), "tf"))
        yield from rows_of(f"cast_length({t}[],integer,boolean)", [t + "[]", "integer", "boolean"], itertools.product(["{abcdef,NULL,a}", "{}"], (1, 3, 8), "t"))
    for t in (TIME, TS, TZ, IV):
        yield from rows_of(f"cast_fraction({t},integer)", [t, "integer"], itertools.product(POOL[t], (0, 1, 3, 5)))
        yield from rows_of(f"cast_fraction({t}[],integer)", [t + "[]", "integer"], itertools.product(POOL[t + "[]"][:8], (0, 3)))
    for t in (TS, TZ):
        yield from rows_of(f"timezone(text,{t})", [T, t], itertools.product(ZONES, ZONE_TIMES + POOL[t][-4:]))
        yield from rows_of(f"timezone(interval,{t})", [IV, t], itertools.product(["0", "02:00", "-05:30", "1 day", "1 mon", "00:00:01.5", "596523:14:07", "-596523:14:07", "596523:14:08", "-2501999792:00:00"], POOL[t]))
    yield from rows_of(f"numeric_scale({N}[],integer,integer)", [N + "[]", "integer", "integer"], [(v, 10, 2) for v in POOL[N + "[]"]] + [("{1.005,99}", 3, 2)])


def name_of(t):
    return f"{SQL_NAME.get(t[:-2], t[:-2])}[]" if t.endswith("[]") else SQL_NAME.get(t, t)


def quote(text, t):
    return base.quote(text, name_of(t))


def modified(t, modifier):
    suffix = "[]" if t.endswith("[]") else ""
    words = (t[:-2] if suffix else t).split(" ", 1)
    return f"{words[0]}{modifier} {words[1] if len(words) > 1 else ''}{suffix}"


def sql(key, types, row):
    name = key[: key.index("(")]
    a = [quote(v, t) for v, t in zip(row, types)]
    if name == "cast_length":
        kind = "varchar" if types[0].startswith(T) else "char"
        if row[2] == "t":
            return f"CAST({a[0]} AS {kind}({row[1]}){'[]' if types[0].endswith('[]') else ''})"
        kind = "varchar" if kind == "varchar" else "bpchar"
        return f"pg_catalog.{kind}({a[0]}::{kind}, {int(row[1]) + 4}, false)"
    if name == "cast_fraction":
        return f"CAST({a[0]} AS {modified(types[0], f'({row[1]})')})"
    if name == "numeric_scale":
        return f"CAST({a[0]} AS {modified(types[0], f'({row[1]},{row[2]})')})"
    if name.startswith("cast_"):
        target = name[5:]
        scalar = target.removesuffix("[]")
        scalar = {v: k for k, v in SHORT.items()}.get(scalar, scalar)
        return f"CAST({a[0]} AS {name_of(scalar + ('[]' if target.endswith('[]') else ''))})"
    if name == "timezone":
        return f"pg_catalog.timezone({', '.join(a)})"
    return f"{a[0]} IS DISTINCT FROM {a[1]}" if name == "is_distinct" else f"{a[0]} {name} {a[1]}"


def difference(key, types, row, expected):
    """Deliberate differences: times end in 294247."""
    if expected is None:
        return expected
    target = key[: key.index("(")]
    if target == "timezone" and row[0] in ("596523:14:08", "-2501999792:00:00") and "infinity" not in row[1]:
        return "!22009"  # PostgreSQL's seconds wrap around
    if target.startswith("cast_timestamp") and re.match('[{"]*29427', expected):
        return "!22008"
    return expected


if __name__ == "__main__":
    base.main(cases, sql, difference)
