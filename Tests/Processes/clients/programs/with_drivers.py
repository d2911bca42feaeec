"""psycopg2, pg8000, and pgcli with its commands and its completion."""

import io
import sys
from urllib.parse import urlsplit

import pg8000.native
import psycopg2
from pgcli.completion_refresher import CompletionRefresher
from pgcli.pgcompleter import PGCompleter
from pgcli.pgexecute import PGExecute
from pgspecial.main import PGSpecial
from prompt_toolkit.document import Document

url = sys.argv[1]
with psycopg2.connect(url) as db, db.cursor() as cursor, db.cursor("pages") as pages:
    cursor.copy_from(io.StringIO("Cy\nDi\n"), "customers", columns=["name"])
    pages.execute("SELECT * FROM customers WHERE id > %s ORDER BY id", [1])
    print(list(pages))
with pg8000.native.Connection("dataprism", host="127.0.0.1", port=urlsplit(url).port) as db:
    print(db.run("UPDATE orders SET state = :state WHERE id = :id RETURNING *", state="paid", id=2))

shell, special, completer = PGExecute(dsn=url), PGSpecial(), PGCompleter(smart_completion=True)
for text in (r"\dt", r"\dv", r"\dT", r"\d orders", "SELECT * FROM paid ORDER BY id"):
    for _, rows, headers, *_ in shell.run(text, special):
        print(headers, list(rows))
for refresh in CompletionRefresher.refreshers.values():
    refresh(completer, shell)
for text in ("SELECT * FROM public.reve", "SELECT * FROM orders o WHERE o.", "SELECT * FROM orders JOIN custom"):
    print(sorted(found.text for found in completer.get_completions(Document(text), None) if found.display_meta_text != "function"))
