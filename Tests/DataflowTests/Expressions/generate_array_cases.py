#!/usr/bin/env python3
"""Writes array_cases.tsv, as generate_cases.py does cases.tsv: arrays of several dimensions.

    generate_array_cases.py --host DIR [--user postgres] > array_cases.tsv
"""
import itertools

import generate_cases as base
import generate_type_cases as types

T, I, N = "text", "integer", "numeric"
POOL = {
    "integer[]": ["{}", "{1,2}", "{3}", "{{1,2},{3,4}}", "{{1,2}}", "{{5,6},{7,8},{9,NULL}}", "{{1},{2}}", "{{{1,2},{3,4}},{{5,6},{7,8}}}", "\\N"],
    "text[]": ["{}", "{a,b}", "{{a,1},{b,2}}", "{{a,b,c,d}}", "{{\"x y\",NULL},{\"\",\"q\\\"\"}}", "{{{a,b}}}"],
    "numeric[]": ["{{1.0,2},{3,4.50}}", "{{1,2.0},{3.00,4.5}}", "{1.0,2,3,4.50}", "{{1e50,1}}"],
}
INPUT = ["{{}}", "{{1},{}}", "{{1},{2,3}}", "{{1},2}", "{1,{2}}", "{{1},NULL}", " { { 1 , 2 } , { 3 , 4 } } ", "[1:2][1:1]={{1},{2}}", "{{{{{{1}}}}}}", "{{{{{{{1}}}}}}}", "{{1}{2}}", "{{1},{2}", "{{1},{2}}}", "{{NULL},{null}}", "{\"{1}\"}", "{{1,2},{3,x}}"]


def cases(rng):
    def named(name, arguments, rows):
        for row in rows:
            yield f"{name}({','.join(arguments)})", arguments, tuple(str(v) for v in row)

    for array, values in POOL.items():
        pool = [v for v in values if v != "\\N"]
        for op in "= <> < <= > >= @> <@ &&".split():
            yield from named(op, [array, array], itertools.product(pool, pool))
        yield from named("is_distinct", [array, array], itertools.product(pool[:4], pool[:4]))
        for name in "array_ndims array_dims cardinality to_json to_jsonb".split():
            yield from named(name, [array], [(v,) for v in pool])
        yield from named("cast_text", [array], [(v,) for v in pool])
        yield from named(f"cast_{array}", [T], [(v,) for v in pool + (INPUT if array == "integer[]" else [])])
    pool = POOL["integer[]"]
    arrays = ["integer[]", "integer[]"]
    for name in ("array_cat", "||"):
        yield from named(name, arrays, itertools.product(pool, pool))
    for name in "array_length array_lower array_upper".split():
        yield from named(name, ["integer[]", I], itertools.product(pool, [0, 1, 2, 3, 4]))
    yield from named("trim_array", ["integer[]", I], itertools.product(pool, [0, 1, 2, 3]))
    for name in "array_append array_remove array_position array_positions".split():
        yield from named(name, ["integer[]", I], itertools.product(pool, [1, 5]))
    yield from named("array_prepend", [I, "integer[]"], itertools.product([1], pool))
    yield from named("array_replace", ["integer[]", I, I], itertools.product(pool, [1, 3], [0]))
    yield from named("width_bucket", [I, "integer[]"], itertools.product([1], ["{1,2}", "{{1,2}}"]))
    yield from named("array_fill", [I, "integer[]"], itertools.product([7, "\\N"], ["{2,3}", "{2,0}", "{1,1,1}", "{{1},{2}}", "{1,1,1,1,1,1,1}", "{2,-1}", "{}", "{2,NULL}"]))
    yield from named("array_to_string", ["integer[]", T, T], itertools.product(pool, [","], ["x"]))
    yield from named("[]", ["integer[]", I], itertools.product(pool, [1]))
    yield from named("[]", ["integer[]", I, I], itertools.product(pool, [0, 1, 2, 3], [1, 2, 3]))
    yield from named("[]", ["integer[]", I, I, I], itertools.product(pool, [1, 2], [1, 2], [1, 2, 3]))
    yield from named("[:]", ["integer[]", I, I], itertools.product(pool, [0, 1, 2, 5], [0, 1, 2, 9]))
    yield from named("{}", arrays, itertools.product(pool, pool))
    yield from named("{}", arrays[:1], [(v,) for v in pool])
    for name in ("json_object", "jsonb_object"):
        yield from named(name, ["text[]"], [(v,) for v in POOL["text[]"] if "NULL" not in v])
        yield from named(name, ["text[]", "text[]"], itertools.product(POOL["text[]"][:3], POOL["text[]"][:3]))
    for op in "#> #- - ?|".split():
        yield from named(op, ["jsonb", "text[]"], [('{"a": 1}', "{{a}}"), ('{"a": 1}', "{{b},{a}}")])
    yield from named("jsonb_set", ["jsonb", "text[]", "jsonb", "boolean"], [('{"a": 1}', "{{a}}", "2", "t")])
    for quantifier in ("any", "all"):
        yield from named(f"= {quantifier}", [I, "integer[]"], itertools.product([1, 4], pool))
    yield from named("cast_text[]", ["integer[]"], [(v,) for v in pool])
    yield from named("cast_integer[]", ["numeric[]"], [(v,) for v in POOL["numeric[]"]])
    yield from named("numeric_scale", ["numeric[]", I, I], [(v, 5, 1) for v in POOL["numeric[]"]])


def sql(key, arguments, row):
    name = key[: key.index("(")]
    if name == "[]":
        return f"({base.quote(row[0], arguments[0])})" + "".join(f"[{v}]" for v in row[1:])
    return (types if name.startswith("cast_") or name == "numeric_scale" else base).sql(key, arguments, row)


def difference(key, arguments, row, expected):
    if expected and key.startswith("array_fill") and expected.startswith("!54000 array size"):
        return "!54000"
    return expected


if __name__ == "__main__":
    base.main(cases, sql, difference)
