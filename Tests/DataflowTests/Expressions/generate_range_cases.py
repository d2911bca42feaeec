#!/usr/bin/env python3
"""Writes range_cases.tsv, as generate_cases.py does cases.tsv: the functions, casts and order of ranges.

    generate_range_cases.py --host DIR [--user postgres] > range_cases.tsv
"""
import itertools

import generate_cases as base
import generate_type_cases as types

T, TS, TZ = "text", types.TS, types.TZ
# The type of the bounds; bounds; ranges.
RANGES = {
    "int4range": ("integer", ["1", "5", "-2147483648", "2147483647", "2147483646", "\\N"], ["[1,5)", "[5,8)", "[3,6)", "[2,3)", "(,1)", "[5,)", "[2147483647,)"]),
    "int8range": ("bigint", ["1", "5", "9223372036854775807", "\\N"], ["[1,5)", "[5,8)", "[4294967296,)", "(,4)"]),
    "numrange": ("numeric", ["1", "1.00", "2.5", "NaN", "Infinity", "1e50", "\\N"], ["[1,5)", "[5.0,8]", "(5,8]", "[1,5]", "[1.0,5.00)", "(,1)", "(,1]", "(1,)", "[1,1]", "[2,1e50)", "[2,NaN]"]),
    "daterange": ("date", ["2024-01-01", "2024-02-29", "infinity", "-infinity", "5874897-12-31", "\\N"], ["[2024-01-01,2024-02-29)", "[2024-02-29,2024-03-01)", "[2024-01-15,infinity)", "[2024-01-15,infinity]", "(-infinity,2024-01-02)", "(,2024-01-01)"]),
    "tsrange": (TS, ["2024-01-01 00:00:00", "2024-01-01 12:30:00.5", "infinity", "\\N"], ["[2024-01-01,2024-02-01)", "(2024-01-15,2024-03-01]", "[2024-02-01,)", "(,infinity]", "[2024-02-01,2024-02-01]"]),
    "tstzrange": (TZ, ["2024-01-01 00:00:00+00", "2024-01-01 12:30:00+02", "\\N"], ["[2024-01-01 00:00+00,2024-02-01 00:00+00)", "[2024-02-01 00:00+00,)", "(,2024-01-10 00:00+00]"]),
}
INPUT = ["", " ", "empty", " EMPTY ", "emptyx", "[1,5", "1,5)", "[1,5)x", "[1 5)", "[1,5,6)", "[5,1]", "[1,1)", "(1,2)", " [ 1 , 5 ] ", "[\"1\",\"5\")", "[1\\,5)", "(,)", "[,]", "[\"\",5)", "[a,5)", "[1,\"5)", "[1,5)\\", "[\"1\"\"\",5)", "[1,2147483647]", "(2147483647,)", "[\\1,5)", "[[1,5)"]


def quoted(text):
    return '"' + text.replace("\\", "\\\\").replace('"', '\\"') + '"'


for name, (_, _, pool) in RANGES.items():
    types.POOL[name] = ["empty", "(,)"] + pool
    types.POOL[name + "[]"] = ["{}", "{NULL}"] + ["{" + quoted(v) + "}" for v in pool[:4]] + ["{empty," + quoted(pool[0]) + "}"]


def cases(rng):
    def named(key_name, arguments, rows):
        for row in rows:
            yield f"{key_name}({','.join(arguments)})", arguments, tuple(row)

    for name, (bound, bounds, _) in RANGES.items():
        pool, array = types.POOL[name], name + "[]"
        yield from named(name, [bound, bound], itertools.product(bounds, bounds))
        marked = list(itertools.product(bounds, bounds, ["[]", "(]", "()", "[)"]))
        yield from named(name, [bound, bound, T], rng.sample(marked, min(60, len(marked))) + [(bounds[0], bounds[0], "x"), (bounds[0], bounds[0], "\\N")])
        for op in "= <> < <= > >= @> <@ && << >> &< &> -|- * + - range_merge".split():
            yield from named(op, [name, name], itertools.product(pool, pool))
        for function in "lower upper isempty lower_inc upper_inc lower_inf upper_inf".split():
            yield from named(function, [name], [(v,) for v in pool])
        values = [v for v in bounds if v != "\\N"]
        yield from named("@>", [name, bound], itertools.product(pool, values))
        yield from named("<@", [bound, name], itertools.product(values, pool))
        for op in "= <> < <= > >=".split():
            yield from named(op, [array, array], itertools.product(types.POOL[array], types.POOL[array]))
        for t in (name, array):
            some = types.POOL[t][:4] + ["\\N"]
            yield from named("is_distinct", [t, t], itertools.product(some, some))
            for x in (T, "character"):
                texts = (INPUT if t == "int4range" else ["[x,)", "(,"]) if t == name else []
                yield from named(f"cast_{x}", [t], [(v,) for v in types.POOL[t]])
                yield from named(f"cast_{t}", [x], [(v,) for v in types.POOL[t] + texts])
        for x in (T, "character"):
            yield from named(f"cast_{x}[]", [array], [(v,) for v in types.POOL[array]])
            yield from named(f"cast_{array}", [x + "[]"], [(v,) for v in types.POOL[array]])


def sql(key, arguments, row):
    name = key[: key.index("(")]
    return types.sql(key, arguments, row) if name.startswith("cast_") else base.sql(key, arguments, row)


if __name__ == "__main__":
    base.main(cases, sql, lambda key, arguments, row, expected: expected)
