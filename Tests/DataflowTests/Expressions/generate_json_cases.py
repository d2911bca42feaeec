#!/usr/bin/env python3
"""Writes json_cases.tsv, as generate_cases.py does cases.tsv: the functions and casts of type json.

    generate_json_cases.py --host DIR [--user postgres] > json_cases.tsv
"""
import itertools

import generate_cases as base
import generate_type_cases as types

T, I, J = "text", "integer", "json"
TEXTS = [
    "null", "true", "1", "1.50", "-0", "1e2", '"a"', '""', "[]", "{}", " [1, 2 ,3] ", '["a", "b", null, {"c": 1}]', '{"a": 1, "b" : [1, 2, {"c": null}], "d": {"e": "f"}}',
    '{"a": null}', '[[1,2], [3]]', '{"a":{"b":{"c":"x"}}}', '{"b":1,"a":2,"a":{"z":[ ]}}', '"\\u00e4\\n\\"q"', '{"": 1, "a b": 2, "\\u00e4": 3}', '[true, "1", 1, 1.0]', '{"k":[10,20,"x\\\\",[1,"],{"]]}',
]
KEYS = ["a", "b", "", "d", "zz", "a b", "\u00e4", "1"]
PATHS = ["{}", "{a}", "{b,0}", "{b,-1}", "{b,2,c}", "{d,e}", "{0}", "{-1}", "{0,0}", "{a,b,c}", "{zz}", "{a,NULL}", "{k,3,1}", "{5}"]
ARRAYS = ["{}", "{NULL}", '{"[1, 2]",NULL}', '{"{\\"a\\": 1}","\\"x\\""}']
types.POOL[J] = TEXTS
types.POOL[J + "[]"] = ARRAYS


def cases(rng):
    def named(key_name, arguments, rows):
        for row in rows:
            yield f"{key_name}({','.join(arguments)})", arguments, tuple(str(v) for v in row)

    for op in ("->", "->>"):
        yield from named(op, [J, T], itertools.product(TEXTS, KEYS))
        yield from named(op, [J, I], itertools.product(TEXTS, [0, 1, -1, 3, 5, -9]))
    for op in ("#>", "#>>"):
        yield from named(op, [J, "text[]"], itertools.product(TEXTS, PATHS))
    for name in "json_typeof json_array_length json_strip_nulls".split():
        yield from named(name, [J], [(v,) for v in TEXTS])
    for name in ("json_extract_path", "json_extract_path_text"):
        yield from named(name, [J, T], itertools.product(TEXTS, KEYS))
        yield from named(name, [J, T, T], itertools.product(TEXTS[11:], ["a", "b", "0", "d"], ["b", "0", "-1", "e"]))
    yield from named("json_object", ["text[]"], [(v,) for v in ["{}", "{a,1}", "{a,1,b,NULL}", "{a}", "{NULL,1}", "{a,1,a,2}"]])
    yield from named("json_object", ["text[]", "text[]"], itertools.product(["{}", "{a}", '{a,"b\\"c"}', "{NULL}"], ["{}", "{1}", "{1,NULL}"]))
    yield "json_build_object()", [], ()
    yield "json_build_array()", [], ()
    for t in types.SCALARS + [J, "integer[]", "text[]", "jsonb[]", "json[]", "timestamp without time zone[]"]:
        yield from named("to_json", [t], [(v,) for v in types.POOL[t][:20]])
        if t.endswith("[]"):
            yield from named("array_to_json", [t], [(v,) for v in types.POOL[t][:20]])
    some = {T: ["a", "", 'b"c', "\\N"], I: ["1", "-5", "\\N"], "boolean": ["t", "\\N"], "numeric": ["1.50", "NaN"], J: ['{"x" :1}', " 5"], "integer[]": ["{1,2}", "\\N"], types.TS: ["2024-01-02 03:04:05.5"], types.IV: ["1 day"]}
    for arguments in ([T, I], ["boolean", T], ["numeric", J], [types.TS, types.IV, I, T], [J, I], ["integer[]", I], [T, "integer[]", T, J], [I]):
        for _ in range(6):
            row = [rng.choice(some[t]) for t in arguments]
            yield from named("json_build_array", arguments, [row])
            yield from named("json_build_object", arguments, [row])
    for a, b in [(J, T), (J, "character"), (T, J), ("character", J), (J, "jsonb"), ("jsonb", J)]:
        pool = types.POOL[a] if a not in (T, "character") else TEXTS + ["", "nul", "[1,]", "{a:1}", "01", "[1][2]"]
        yield from named(f"cast_{types.short(b)}", [a], [(v,) for v in pool])
        yield from named(f"cast_{types.short(b)}[]", [a + "[]"], [(v,) for v in ["{}", "{NULL}"] + (ARRAYS if a in (J, "jsonb") else ['{1,"[2, 3]"}', "{x}"])])
    for x in (T, "character"):
        yield from named(f"cast_{x}", [J + "[]"], [(v,) for v in ARRAYS])
        yield from named("cast_json[]", [x], [(v,) for v in ARRAYS + ["{x}", "{[1]}"]])


def sql(key, arguments, row):
    name = key[: key.index("(")]
    return types.sql(key, arguments, row) if name.startswith("cast_") else base.sql(key, arguments, row)


if __name__ == "__main__":
    base.main(cases, sql, lambda key, arguments, row, expected: expected)
