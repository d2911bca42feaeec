"""The type vector. The oracles are NumPy, and pgvector with its own client."""

import numpy as np
import psycopg
import pytest
from pgvector import Vector
from pgvector.psycopg import register_vector

from testbed.real_postgres import pgvector_programs, real_postgres
from testbed.support import until

ROWS = np.random.default_rng(1).normal(size=(200, 37)).astype(np.float32)
DISTANCES = {"<->": lambda a, b: np.linalg.norm(a - b), "<+>": lambda a, b: abs(a - b).sum(), "<#>": lambda a, b: -a @ b,
             "<=>": lambda a, b: 1 - a @ b / np.linalg.norm(a) / np.linalg.norm(b)}


def fill(db):
    db.execute("CREATE EXTENSION IF NOT EXISTS vector; CREATE TABLE items (id int PRIMARY KEY, v vector(37))")
    register_vector(db)
    db.execute("INSERT INTO items VALUES (0, %t), (1, %b), (2, %s)", [ROWS[0], ROWS[1], ROWS[2].tolist()])
    for form, ids in [("text", range(3, 100)), ("binary", range(100, 200))]:
        with db.cursor().copy(f"COPY items FROM STDIN (FORMAT {form})") as copy:
            copy.set_types(["int4", "vector"])
            for id_ in ids:
                copy.write_row([id_, ROWS[id_]])


def plain(rows):
    return [[value.to_list() if isinstance(value, Vector) else value.tolist() if isinstance(value, np.ndarray) else value for value in row] for row in rows]


def test_the_nearest_rows_in_queries_and_views(db, bare):
    fill(db)
    for binary in (False, True):
        assert plain(db.execute("SELECT v FROM items ORDER BY id", binary=binary)) == [[row] for row in ROWS.tolist()]
    for number, (symbol, distance) in enumerate(DISTANCES.items()):
        best = sorted((float(distance(row, ROWS[9])), id_) for id_, row in enumerate(ROWS))[:5]
        found = db.execute(f"SELECT v {symbol} %s, id FROM items ORDER BY 1 LIMIT 5", [ROWS[9]]).fetchall()
        assert np.allclose(found, best, atol=1e-4)
        db.execute(f"CREATE MATERIALIZED VIEW near{number} AS SELECT v {symbol} '{ROWS[9].tolist()}' AS d, id FROM items ORDER BY 1 LIMIT 5")
        assert db.execute(f"TABLE near{number} ORDER BY 1").fetchall() == found
    token = bare.append("items", [{"id": 200, "v": [1] * 37}, {"id": 201, "v": str([2] * 37)}, {"id": 202, "v": [1]}])["token"]
    assert bare.sql("SELECT v FROM items WHERE id >= 200 ORDER BY id", token) == [{"v": [1] * 37}, {"v": [2] * 37}]
    db.execute("ALTER TABLE items ADD note text")
    for wrong in ("'[1,2]'", "'[]'", "array_fill('NaN'::real, ARRAY[37])", "array_fill(NULL::real, ARRAY[37])"):
        with pytest.raises(psycopg.DataError):
            db.execute(f"INSERT INTO items VALUES (-1, {wrong})")


def test_beside_pgvector(db):
    with real_postgres(programs=pgvector_programs()) as url, psycopg.connect(url, autocommit=True) as peer:
        for own in (db, peer):
            fill(own)
        for query in [
            *(f"SELECT id FROM items ORDER BY items.v {symbol} (SELECT v FROM items WHERE id = 3) LIMIT 10" for symbol in DISTANCES),
            "SELECT v + v, v - v, v * v, v::text, v::real[], vector_dims(v), round(vector_norm(v)::numeric, 6), l2_normalize(v), coalesce(v, v) FROM items ORDER BY items.v",
            "SELECT ('[0,0]'::vector <=> '[1,1]')::text, ARRAY[1,2]::vector = '[1, 2]', '[1]'::vector || '[2]'::vector, pg_typeof('[1]'::vector)::text",
            "SELECT format_type(atttypid, atttypmod) FROM pg_attribute WHERE attrelid = 'items'::regclass AND attnum = 2",
        ]:
            assert plain(db.execute(query)) == plain(peer.execute(query)), query
        db.execute(f"""CREATE SINK out FROM items WITH (connector = 'postgres', host = '127.0.0.1', port = {peer.info.port}, user = 'dataprism',
                       database = 'dataprism', table = 'copied')""")
        until("the table", lambda: peer.execute("SELECT to_regclass('copied')").fetchone()[0])
        until("the rows", lambda: not peer.execute("TABLE items EXCEPT TABLE copied").fetchall())
        assert (found := db.execute("VERIFY out").fetchone())[1] == "equal", str(found)
