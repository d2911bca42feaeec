"""The web console, in a real browser."""

import io
import json
import re
import threading
from collections.abc import Iterator
from urllib.parse import quote

import fastavro
import pytest
from browser import Tab, chromium
from playwright.sync_api import Browser, Route, expect
from traffic import Traffic, slow
from users import User

from testbed.node import log_of
from testbed.stand_ins import Server
from testbed.support import Bare, until

PAGES = ["pipeline", "relations", "sql", "new", "new/connection", "releases", "history", "quality", "dead", "connectors", "nodes", "snapshots", "access"]


@pytest.fixture
def browser(folder) -> Iterator[Browser]:
    with chromium() as started:
        yield started


def tab_of(browser, node, **options):
    return Tab(browser, f"http://127.0.0.1:{node.port}", **options)


def log_in(tab, user, secret):
    expect(tab.page.get_by_label("User", exact=True)).to_be_focused()
    tab.keys.insert_text(user)
    tab.keys.press("Tab")
    tab.keys.insert_text(secret)
    tab.keys.press("Enter")


def test_its_files_need_no_log_in_and_come_under_a_strict_policy(bare):
    bare.start()
    assert json.loads(bare.request("GET", "/console/door.json")[2]) == {"asksForLogIn": False}
    status, _, answer = bare.request("POST", "/admin/v1/describe?name=My+Orders.csv&option=delimiter%3D%7C", b"a,b|c\nx,y|3.50\n")
    assert (status, json.loads(answer)["rows"]) == (200, [{"a_b": "x,y", "c": 3.5}])
    assert re.fullmatch(r"CREATE TABLE my_orders \(.*\) WITH \(format = 'csv'.*\);", json.loads(answer)["statement"], re.DOTALL)
    packed = io.BytesIO()
    fastavro.writer(packed, {"type": "record", "name": "r", "fields": [{"name": "a", "type": "long"}]}, [{"a": 7}])
    assert json.loads(bare.request("POST", "/admin/v1/describe?name=Packed.AVRO", packed.getvalue())[2])["rows"] == [{"a": 7}]
    for target, body, reason in [("name=empty.csv", b"", "empty.csv: the file holds no records"), ("option=colour%3Dred", b"a\n1\n", "one of these names")]:
        status, _, answer = bare.request("POST", f"/admin/v1/describe?{target}", body)
        assert (status, reason in json.loads(answer)["message"]) == (400, True), answer

    bare.sql("CREATE USER ada")
    assert json.loads(bare.request("GET", "/console/door.json")[2]) == {"asksForLogIn": True}
    status, headers, page = bare.request("GET", "/")
    policy = headers["content-security-policy"]
    assert (status, headers["content-type"], b"console/main.js" in page) == (200, "text/html; charset=utf-8", True)
    assert "default-src 'none'" in policy and "frame-ancestors 'none'" in policy and "unsafe" not in policy
    assert bare.request("GET", "/console/main.js", headers={"If-None-Match": headers["etag"]})[0] == 304
    assert bare.request("GET", "/", headers={"Host": "other.example"})[0] == 421
    for path in ["/console/", "/console/tsconfig.json", "/console/../admin.token"]:
        assert User.keeper(bare).request("GET", path)[0] == 404, path


def test_from_a_dropped_csv_to_a_live_chart_by_keyboard(bare, browser, folder):
    tab = tab_of(browser, bare.start()).open()
    expect(tab.card("Graph")).to_contain_text("Nothing flows yet")
    tab.page.evaluate("""text => {
        const dataTransfer = new DataTransfer();
        dataTransfer.items.add(new File([text], 'First.csv'));
        document.querySelector('main').dispatchEvent(new DragEvent('drop', {dataTransfer, bubbles: true, cancelable: true}));
    }""", "big\n9007199254740993\n")
    expect(tab.card("Preview")).to_contain_text("9007199254740993")

    # A keyboard drops a file by choosing it.
    (folder / "Shop Sales.csv").write_text("Order ID;Region;Amount\n1;north;10,50\n2;south;4\n3;north;1,50\n")
    tab.reach(tab.page.locator("label.drop"))
    with tab.page.expect_file_chooser() as chooser:
        tab.keys.press("Space")
    chooser.value.set_files(folder / "Shop Sales.csv")
    expect(tab.card("Preview")).to_contain_text("10.50")
    assert bare.sql("TABLE dataprism.relations") == []
    for label in ["Create the table and load the file", "Create the view and chart it"]:
        expect(tab.button(label)).to_be_focused()
        tab.keys.press("Enter")
    expect(tab.page.get_by_role("img", name="A bar chart. total: north 12, south 4")).to_be_visible()
    bare.request("POST", "/topics/shop_sales/records", b"4,south,30\n5,west,many\n")
    expect(tab.page.get_by_role("img", name="A bar chart. total: north 12, south 34")).to_be_visible()

    tab.open("dead/public/shop_sales").press("Correct")
    expect(tab.page.get_by_role("textbox", name="Record")).to_be_focused()
    tab.keys.press("Control+a")
    tab.keys.insert_text("5,west,7")
    tab.press("Correct and retry")
    expect(tab.card("By reason")).to_contain_text("No letter is open")
    until("the corrected record", lambda: bare.sql("SELECT total FROM shop_sales_by_region WHERE region = 'west'") == [{"total": 7}])
    tab.check()


def test_a_source_from_a_connector_and_a_retry_of_late_records(bare, browser, folder):
    (folder / "people.json").write_text('{"name": "ada", "age": 36}\n')
    tab = tab_of(browser, bare.start()).open("new/connection")
    tab.page.get_by_role("combobox", name="Read from").select_option("file")
    tab.page.get_by_label("Name of the source").fill("My People")
    tab.page.locator("input[name=path]").fill(str(folder / "people.json"))
    tab.keys.press("Enter")
    expect(tab.card("Preview").get_by_role("cell")).to_have_text(["ada", "36"])
    tab.press("Create the source")
    until("its row", lambda: bare.sql('SELECT name FROM "My People"') == [{"name": "ada"}])

    bare.sql("CREATE TABLE ticks (at timestamp) WITH (event_time = 'at', lateness = '0 seconds', partitions = 1)")
    bare.request("POST", "/topics/ticks/records?judged=1", b'{"at": "2020-01-02"}\n{"at": "2020-01-01"}\n')
    tab.open("dead").card("Where they are").get_by_role("link", name="ticks").click()
    tab.press("Retry all")
    expect(tab.page.get_by_role("dialog")).to_contain_text("RETRY DEAD LETTERS OF ticks WHERE reason = 'late'")
    tab.press("Retry all")
    expect(tab.card("By reason")).to_contain_text("No letter is open")
    expect(tab.page.locator(".toasts .bad")).to_have_count(0)
    until("both records", lambda: len(bare.sql("TABLE ticks")) == 2)
    tab.open("relations/public/ticks/rows")
    bare.sql("INSERT INTO ticks VALUES ('2020-01-03')")
    expect(tab.card("Live rows")).to_contain_text("2020-01-03")
    tab.check()


def test_the_editor_completes_marks_errors_and_repeats_only_queries(bare, browser):
    bare.start().sql("CREATE TABLE orders (id bigint PRIMARY KEY, quantity int); INSERT INTO orders VALUES (1, 5)")
    until("the row", lambda: bare.sql("TABLE orders"))
    tab = tab_of(browser, bare).open("sql")
    expect(tab.card("Relations")).to_contain_text("orders")
    tab.write("SELECT sum(quantity) AS n FROM orders o WHERE 0 < o.qu")
    hint = tab.page.locator(".CodeMirror-hint-active > span")
    until("a completion", lambda: tab.keys.press("Control+Space") or hint.count())
    expect(hint).to_have_text("quantity")
    tab.keys.press("Enter")
    tab.keys.press("Control+Enter")
    cells = tab.card("Answer").get_by_role("cell")
    expect(cells).to_have_text(["5"])
    tab.command("Live")
    bare.sql("INSERT INTO orders VALUES (2, 6)")
    expect(cells).to_have_text(["11"])
    tab.command("Live")

    def run(text):
        tab.write(text)
        tab.keys.press("Control+Enter")

    run("""SELECT 9007199254740993 AS a, 1.50 AS a, NULL AS "2", '{"x": [1, "]"]}'::jsonb AS "1" """)
    expect(cells).to_have_text(["9007199254740993", "1.50", "NULL", re.compile(r'\{"x": ?\[1, ?"\]"\]\}')])
    run("SELECT * FROM generate_series(1, 5000)")
    expect(tab.card("Answer")).to_contain_text("The first 1,000 rows")
    run("SELECT '😀😀',\n  missing FROM orders")
    expect(tab.page.locator(".editor .wrong")).to_have_text("missing")
    run("UPDATE orders SET quantity = quantity + 1 WHERE id = 1 RETURNING quantity")
    expect(cells).to_have_text(["6"])
    tab.command("Live")
    expect(tab.card("Answer")).to_contain_text("Only a query can be live")
    run("COMMIT; UPDATE orders SET quantity = quantity + 1 WHERE id = 2 RETURNING quantity")
    expect(cells).to_have_text(["7"])
    expect(tab.card("Answer")).to_contain_text("Only a query can be live")
    until("one update", lambda: bare.sql("SELECT quantity FROM orders WHERE id = 1") == [{"quantity": 6}])

    # A chart over time goes on after the first 1,000 points.
    bare.sql("""CREATE MATERIALIZED VIEW daily AS
        SELECT DATE '2020-01-01' + n AS day, sum(quantity) AS sold FROM orders, generate_series(-700, 365) n GROUP BY 1""")
    tab.open("relations/public/daily/chart")
    expect(tab.page.get_by_role("img", name="2020-12-30 13, 2020-12-31 13")).to_be_visible()
    tab.check(400, 400)


def test_lines_by_group_csv_saved_queries_and_a_trace_by_keyboard(bare: Bare, browser: Browser) -> None:
    bare.start().sql("""CREATE TABLE sales (day date, shop text, amount int);
        CREATE MATERIALIZED VIEW daily AS SELECT day, shop, sum(amount) AS total FROM sales WHERE amount > 0 GROUP BY 1, 2;
        INSERT INTO sales VALUES ('2024-01-01', 'a', 1), ('2024-01-01', 'b''s', 2), ('2024-01-02', 'a', 3), ('2024-01-11', 'b''s', 4),
            ('2024-01-11', 'c', 0)""")
    tab = tab_of(browser, bare).open("relations/public/daily/chart")
    expect(tab.page.get_by_role("img", name="A line chart. a: 2024-01-01 1, 2024-01-02 3, 2024-01-11 unknown. b's: 2024-01-01 2")).to_be_visible()
    first, second, last = tab.page.evaluate("Chart.getChart(document.querySelector('canvas')).getDatasetMeta(0).data.map(point => point.x)")
    assert (last - first) / (second - first) == pytest.approx(10)

    tab.open("relations/public/daily/rows").reach(tab.button("Why?").first)
    tab.keys.press("Enter")
    expect(tab.page.get_by_label("Where")).to_have_value("day = '2024-01-11' AND shop = 'b''s'")
    expect(tab.card("Made from sales").locator(".value")).to_have_text(["2024-01-11", "b's", "4"])
    tab.keys.press("Control+a")
    tab.keys.insert_text("shop = 'c'")
    tab.keys.press("Enter")
    expect(tab.card("Dropped in daily")).to_contain_text("amount > 0 is not true")
    tab.keys.press("Escape")
    expect(tab.button("Why?").first).to_be_focused()

    tab.open("sql").write("""SELECT -n AS n, '=1,"ö"' AS t, '' AS e, NULL AS z FROM generate_series(1, 1500) n ORDER BY 1""")
    tab.press("Save")
    tab.keys.insert_text("Numbers")
    tab.keys.press("Enter")
    expect(tab.button("Numbers")).to_be_visible()
    tab.write("CREATE USER x PASSWORD 'secret'")
    tab.press("Save")
    tab.keys.press("Enter")
    expect(tab.page.get_by_role("dialog")).to_contain_text("so it is not saved")
    tab.page.evaluate("sessionStorage.clear()")
    tab.page.reload()
    tab.press("Numbers")
    tab.keys.press("Control+Enter")
    with tab.page.expect_download() as saved:
        tab.press("CSV")
    lines = saved.value.path().read_text("utf-8-sig").splitlines()
    assert (len(lines), lines[:2]) == (1501, ["n,t,e,z", '-1500,"\'=1,""ö""","",'])
    tab.press("Delete Numbers")
    tab.press("Delete")
    expect(tab.card("Saved queries")).to_contain_text("None yet")
    tab.check()


def test_users_and_grants_by_keyboard(bare: Bare, browser: Browser) -> None:
    bare.start().sql('CREATE TABLE "My Orders" (id int, "Card" text)')
    tab = tab_of(browser, bare).open("access")

    def fill(button: str, fields: dict[str, str]) -> None:
        tab.press(button)
        for label, text in fields.items():
            tab.reach(tab.page.get_by_role("dialog").get_by_label(re.compile(f"^{label}")))
            tab.keys.insert_text(text)
        tab.keys.press("Enter")

    def press_in_row(label: str) -> None:
        tab.reach(tab.card("Users and roles").get_by_role("row", name="Bo B").get_by_role("button", name=label))
        tab.keys.press("Enter")

    fill("New user", {"Name": "ada", "Password": "it's long"})
    log_in(tab, "ada", "it's long")
    tab.settle()
    tab.errors = [text for text in tab.errors if "status of 401" not in text]
    fill("New user", {"Name": "Bo B", "Password": "another one"})
    fill("Grant", {"Columns": "Card", "To": "Bo"})
    expect(tab.page.get_by_role("dialog")).to_contain_text("does not exist")
    tab.keys.insert_text(" B")
    tab.keys.press("Enter")
    expect(tab.card("Grants")).to_contain_text("SELECT (Card) ON My Orders")
    bo, query = User.named(bare, "Bo B", "another one"), 'SELECT "Card" FROM "My Orders"'
    assert bo.status(query) == 200
    tab.press("Revoke")
    expect(tab.page.get_by_role("dialog")).to_be_visible()
    tab.press("Revoke")
    until("the right is gone", lambda: bo.status(query) == 403)
    press_in_row("Roles")
    tab.reach(tab.page.get_by_label("reader"))
    tab.keys.press("Space")
    tab.press("Save")
    until("the role", lambda: bo.status(query) == 200)
    fill("New token", {"Name": "ci"})
    token = tab.page.get_by_role("dialog", name="The new token").get_by_role("textbox").input_value()
    assert User.bearing(bare, token).sql("SHOW ACCESS")[0]["user"] == "ada"
    tab.keys.press("Escape")
    press_in_row("Drop")
    tab.press("Drop")
    until("the user is gone", lambda: bo.status(query) == 401)
    tab.check(400)


def test_a_whole_release_by_keyboard_and_a_reader_cannot_switch(bare, browser):
    view = "CREATE MATERIALIZED VIEW revenue AS SELECT region, sum(amount){} AS total FROM orders GROUP BY region;"
    bare.start().sql("CREATE TABLE orders (region text, amount bigint); INSERT INTO orders VALUES ('north', 21);" + view.format(""))
    bare.sql("CREATE USER ada PASSWORD 'a long öne' SUPERUSER")
    admin = User.keeper(bare)
    admin.sql("CREATE USER rita IN ROLE reader, monitor")

    def total():
        return admin.sql("SELECT total FROM revenue")[0]["total"]

    tab = tab_of(browser, bare).open()
    log_in(tab, "ada", "wrong")
    expect(tab.page.get_by_role("alert")).to_contain_text("The user or the password is wrong")
    tab.keys.insert_text("a long öne")
    tab.keys.press("Enter")
    tab.settle()
    tab.keys.type("gl")
    tab.write(view.format(" * 2") + "\nGATE revenue UNCHANGED;")
    tab.keys.press("Control+Enter")
    expect(tab.card("Plan").locator("ins")).to_contain_text("sum(amount) * 2")
    tab.press("Stage")
    tab.press("Compare")
    difference = tab.card("Difference of release 1")
    expect(difference.locator("del, ins")).to_have_text(["21", "42"])
    expect(difference).to_contain_text("The gate blocks this release")

    reader = tab_of(browser, bare).open("releases")
    token = admin.sql("CREATE TOKEN FOR rita")[0]["token"]
    log_in(reader, "", token)
    expect(reader.button("Switch")).to_be_disabled()
    expect(reader.button("Switch")).to_have_attribute("title", re.compile("need the role deployer"))
    reader.press("Switch")
    assert reader.page.locator("dialog").count() == 0
    assert User.bearing(bare, token).request("POST", "/admin/v1/releases/switch?force=true")[0] == 403
    for path in [*PAGES, "relations/public/revenue/plan", "relations/public/revenue/rows"]:
        reader.open(path).settle()
    reader.check()
    admin.sql("DROP USER rita")
    expect(reader.page.get_by_text("Your log-in has ended")).to_be_visible()
    reader.page.close()

    def confirm(label):
        tab.press(label)
        expect(tab.page.get_by_role("dialog")).to_contain_text(f"{label}: release 1?")
        tab.press(label)

    expect(tab.button("Switch anyway")).to_be_visible()
    with tab.page.expect_response(re.compile("releases/switch")) as refused:
        confirm("Switch")
    assert (refused.value.status, total()) == (409, 21)
    confirm("Switch anyway")
    until("the new version", lambda: total() == 42)
    confirm("Roll back")
    until("the old version", lambda: total() == 21)
    expect(tab.card("Under way")).to_contain_text("Can be switched again")
    confirm("Finish")
    expect(tab.card("Under way")).to_be_hidden()
    expect(tab.card("History")).to_contain_text("rolled back")
    tab.check(401, 409)
    tab.command("Log out")
    expect(tab.page.get_by_role("heading", name="Log in to Dataprism")).to_be_visible()
    assert admin.sql("SHOW ALL TOKENS") == []


def test_hostile_text_stays_text_and_all_pages_fit_a_phone(bare, browser):
    text = """<img src=x onerror=alert(1)>'"/%\\"""
    name, value = '"' + text.replace('"', '""') + '"', "'" + text.replace("'", "''") + "'"
    bare.start().sql(f"""CREATE TABLE t ({name} text, n int); COMMENT ON TABLE t IS {value}; INSERT INTO t VALUES ({value}, 1);
        CREATE MATERIALIZED VIEW {name} AS SELECT {name}, sum(n) AS n FROM t GROUP BY 1;
        CREATE EXPECTATION harmless ON t CHECK ({name} <> {value}); CREATE ALERT loud AS SELECT {name} AS label FROM {name}""")
    bare.request("POST", "/topics/t/records", json.dumps({"n": text}).encode())
    until("the dead letter", lambda: bare.sql("TABLE t.dead"))
    tab = tab_of(browser, bare, width=375, height=720, color_scheme="dark")
    own = f"relations/public/{quote(text, safe='')}"
    showing = ["pipeline", "relations", "sql", "quality", "relations/public/t", "relations/public/t/rows", "dead/public/t",
               *(f"{own}/{part}" for part in ["overview", "rows", "chart", "plan", "history"])]
    for path in dict.fromkeys(showing + PAGES):
        tab.open(path).settle()
        if path in showing:
            expect(tab.page.locator("main")).to_contain_text("<img src=x onerror=alert(1)>")
        assert tab.page.locator("main :is(img, script, .notice.bad)").all_inner_texts() == [], path
        assert tab.page.evaluate("document.documentElement.scrollWidth") <= 375, path
    expect(tab.open("relations/public/loud").card("Lineage").get_by_role("link")).to_have_text([text])
    tab.command(text)
    expect(tab.page.get_by_role("heading", level=1)).to_have_text(text)
    tab.check()


@pytest.mark.parametrize("views", [60, 500])
def test_many_views_are_shown_one_part_at_a_time(node, browser, views):
    node.deploy("CREATE TABLE t (a bigint);" + "".join(
        f"CREATE MATERIALIZED VIEW v{n} AS SELECT a + {n} AS a FROM {f'v{n - 1}' if n % 3 else 't'};" for n in range(views)))
    tab = tab_of(browser, node)
    boxes = tab.open().page.locator(".box strong")
    boxes.first.wait_for()
    expect(boxes).to_have_text(["t", *(f"{len(range(depth, views, 3))} views" for depth in range(3))])
    tab.reach(tab.page.get_by_role("group", name="Graph"))
    tab.keys.press("ArrowRight")
    tab.keys.press("Enter")
    tab.press("v3 ready")
    expect(boxes).to_have_text(["v3", "t", "v4", "v5"])
    tab.press("Overview")
    tab.keys.press("Enter")
    tab.press("Show its part")
    expect(tab.card("Graph")).to_contain_text(f"of {views + 1} relations, around t")
    seen = set()
    for part in range(1, views // 10 + 1):
        expect(tab.card("Graph")).to_contain_text(f"{part} / {views // 10}")
        assert boxes.count() < 20
        seen |= set(boxes.all_text_contents())
        tab.press("Next part")
    assert len(seen) == views + 1

    tab.reach(tab.page.get_by_label("Find a relation"))
    tab.keys.insert_text("v31")
    tab.keys.press("Enter")
    expect(boxes).to_have_text(["v31", "v30", "t", "v32"])
    tab.reach(tab.page.get_by_role("group", name="Graph"))
    tab.keys.press("ArrowRight")
    tab.keys.press("Enter")
    expect(tab.page.locator(".inspector h3").first).to_have_text("v32")

    # A hidden tab asks nothing, however much time goes by.
    tab.page.clock.install()
    tab.page.reload()
    tab.settle()
    asked = tab.page.evaluate("""() => {
        Object.defineProperty(document, 'hidden', {value: true, configurable: true});
        const fetchIt = window.fetch;
        window.asked = 0;
        window.fetch = (...given) => (window.asked += String(given[1].body).includes('dataprism.status'), fetchIt(...given));
        return window.asked;
    }""")
    tab.page.clock.run_for(120_000)
    assert tab.page.evaluate("window.asked") == asked
    tab.page.evaluate("() => { delete document.hidden; document.dispatchEvent(new Event('visibilitychange')); }")
    until("a new request", lambda: tab.page.evaluate("window.asked"))
    tab.check()


SLOW = f"max({slow('id::text')})"
HOLDUPS = {
    "Operator": (f"CREATE TABLE t (id int, k text); CREATE MATERIALIZED VIEW v WITH (freshness = '1 ms') AS SELECT {SLOW} FROM t", "md5("),
    "Hot key": (f"""CREATE TABLE t (id int, k text); CREATE TABLE salts (k text PRIMARY KEY, salt text); INSERT INTO salts VALUES ('whale', 's');
        CREATE MATERIALIZED VIEW v WITH (freshness = '1 ms') AS SELECT max({slow('id || salt')}) FROM t JOIN salts USING (k)""", "k = whale"),
    "Partitions": (f"""CREATE TABLE t (id int, k text) WITH (partitions = 1);
        CREATE MATERIALIZED VIEW v WITH (freshness = '1 ms') AS SELECT {SLOW} FROM t""", "1 partition for 2 workers"),
    "Sink": ("""CREATE TABLE t (id int, k text); CREATE MATERIALIZED VIEW v AS SELECT count(*) FROM t;
        CREATE SINK slow FROM v WITH (connector = 'http', url = 'URL', interval = '50 ms')""", "is slow"),
}


@pytest.mark.parametrize("cause", HOLDUPS)
def test_it_names_what_holds_things_up(bare, browser, cause):
    statements, words = HOLDUPS[cause]
    server = Server(lambda request: threading.Event().wait(3) or (200, ""))
    bare.extra = ["--post-to", "127.0.0.1"]
    bare.start().sql(statements.replace("URL", server.url))
    tab = tab_of(browser, bare).open()
    tab.settle()

    def send(number):
        rows = [{"id": 100_000 + number * 400 + id, "k": "whale"} for id in range(400)]
        bare.sql("TABLE v", after=[bare.append("t", rows[part::4])["token"] for part in range(4)])

    with Traffic(send, each_second=100):
        found = tab.card("What is late, and why").locator(".finding", has=tab.page.get_by_text(cause, exact=True))
        expect(found).to_contain_text(words)
    tab.check()


def test_it_says_why_and_what_if_and_steers_a_cluster(cluster, browser, folder):
    a, b = cluster.start(2)
    a.sql(f"""CREATE TABLE orders (id bigint); CREATE TABLE other (id bigint); CREATE MATERIALIZED VIEW ids AS SELECT id FROM orders;
        CREATE MATERIALIZED VIEW apart AS TABLE other;
        CREATE SINK archive FROM ids WITH (connector = 'file', path = '{folder}', freshness = '1 second')""")
    tab = tab_of(browser, b).open("connectors")
    tab.press("Pause")
    expect(tab.card("Sinks")).to_contain_text("paused")
    a.sql("INSERT INTO orders VALUES (1)")
    late = tab.open("pipeline").card("What is late, and why")
    expect(late).to_contain_text('The sink "archive" is paused')
    tab.press("The SQL behind What is late, and why")
    tab.press("Open in the editor")
    expect(tab.card("Answer")).to_contain_text("archive")

    tab.open("pipeline/public/orders").press("What if this stops?")
    expect(tab.page.locator(".box", has_text="ids")).to_contain_text("freezes")
    expect(tab.page.get_by_role("dialog").locator("section", has_text="What goes on")).to_contain_text("apart")
    tab.keys.press("Escape")

    tab.open("snapshots").press("Make a snapshot")
    expect(tab.button("Verify").first).to_be_visible()
    expect(tab.button("Make a snapshot")).not_to_have_attribute("aria-busy", "true")
    a.command("backup", "create", str(folder / "copies"), "--log", log_of(str(folder)))
    expect(tab.card("Backups")).to_contain_text(str(folder / "copies"))

    tab.open("nodes").settle()
    expect(tab.card("Vnodes").locator(".legend span")).to_have_text(["a", "b"])
    tab.card("Members").get_by_role("row").last.get_by_role("button", name="Drain").click()
    tab.press("Drain")
    expect(tab.card("Vnodes").locator(".legend span")).to_have_text(["a"])
    expect(tab.card("Moves and decisions")).to_contain_text("128 vnodes from b to a")
    assert tab.page.locator(".vnodes i").count() == 256
    tab.check()


def test_the_console_says_how_to_give_consent_there(bare, browser):
    bare.start().sql("""CREATE TABLE people (at timestamp, email text) WITH (partitions = 1, date_order = 'dmy')""")
    bare.append("people", [{"at": "17/03/2026 10:00", "email": "a"}, {"at": "2026-03-18", "email": "b"}])
    tab = tab_of(browser, bare).open("sql")
    tab.write("ALTER TABLE people SET (date_order = 'mdy')")
    tab.keys.press("Control+Enter")
    expect(tab.page.locator(".notice").filter(has_text="run both together").locator("pre")).to_have_text("SET accept = 'rows:people';")

    tab.open("releases").write("CREATE TABLE people (at timestamp, country text) WITH (partitions = 1, date_order = 'dmy')")
    tab.button("Stage").click()
    tab.button("Switch").click()
    expect(tab.page.get_by_role("dialog")).to_contain_text("stage it again with drop:people.email under “Effects to accept”")
    tab.button("Cancel").click()
    bare.sql("DISCARD RELEASE")
    tab.page.get_by_label("Effects to accept").fill("drop:people.email")
    tab.page.get_by_label("Message", exact=True).fill("No more addresses")
    tab.button("Stage").click()
    until("the second release", lambda: bare.sql("SELECT 1 FROM dataprism.releases WHERE state = 'staged'"))
    bare.sql("SWITCH RELEASE")
    assert bare.sql("SELECT DISTINCT country FROM people") == [{"country": None}]
    assert bare.sql("SHOW CHANGES LIMIT 1")[0]["message"] == "No more addresses"


def rewrite_queries(tab: Tab, old: str, new: str) -> None:
    """Changes the SQL that the page sends, to get answers that a young and healthy node does not give."""
    def change(route: Route) -> None:
        route.continue_(post_data=route.request.post_data.replace(old, new))

    tab.page.route(re.compile(r"/sql(\?|$)"), change)


def test_the_plan_of_a_lookup_join_ties_operators_to_the_sql(bare: Bare, browser: Browser) -> None:
    bare.start().sql("""CREATE TABLE customers (id int PRIMARY KEY, tier text); CREATE TABLE visits (customer int);
        CREATE MATERIALIZED VIEW tiers AS SELECT c.tier, count(*)
        FROM visits v JOIN customers FOR SYSTEM_TIME AS OF v._append_time c ON c.id = v.customer GROUP BY 1;
        CREATE MATERIALIZED VIEW plain AS SELECT tier FROM visits JOIN customers ON id = customer""")
    tab = tab_of(browser, bare).open("relations/public/tiers/plan")
    expect(tab.card("Plan of its query")).to_contain_text("Lookup join on customer = id")
    operators = tab.card("Operators that keep it up to date")
    expect(operators.get_by_role("row", name="aggregate")).to_contain_text("count(*) GROUP BY tier")
    expect(operators.get_by_role("row", name="asof join")).to_contain_text("JOIN customers FOR SYSTEM_TIME AS OF")
    tab.open("relations/public/plain/plan")
    expect(tab.card("Plan of its query")).to_contain_text("right looked up in customers")
    tab.check()


def test_warnings_are_folded_so_that_the_graph_stays_in_sight(bare: Bare, browser: Browser) -> None:
    bare.start().sql("CREATE TABLE t (id int)")
    tab = tab_of(browser, bare)
    many = ", ".join(f"'trouble {number}'" for number in range(30))
    rewrite_queries(tab, "views_memory_limit, warnings,", f"views_memory_limit, ARRAY[{many}] AS warnings,")
    line, notices = tab.open().page.locator(".warnings > summary"), tab.page.locator(".warnings .notice:visible")
    expect(line).to_contain_text("30 warnings")
    expect(notices).to_have_count(0)
    expect(tab.card("Graph").locator(".box")).to_be_in_viewport()
    tab.reach(line)
    tab.keys.press("Enter")
    # The list stays open when the figures are fetched again.
    for _ in range(2):
        tab.page.wait_for_event("requestfinished", lambda request: "dataprism.status" in (request.post_data or ""))
    expect(notices).to_have_count(30)
    tab.check()


def test_charts_reach_back_a_day_and_can_be_narrowed(bare: Bare, browser: Browser) -> None:
    bare.start().sql("CREATE TABLE t (id int)")
    tab = tab_of(browser, bare)
    rewrite_queries(tab, "FROM dataprism.history", """FROM (SELECT 'public' AS schema, 't' AS name, now() - n * INTERVAL '3 hours' AS time,
        n::float8 AS rows_in, INTERVAL '1 second' AS freshness, n AS lag, n AS memory FROM generate_series(0, 8) n) AS samples""")
    chart = tab.open("relations/public/t/history").card("Lag").locator("canvas")
    expect(chart).to_have_attribute("aria-label", re.compile(r"Lag: [^,]* 8, .* 0$"))
    tab.page.get_by_label("Charts show").select_option("Last 6 hours")
    expect(chart).to_have_attribute("aria-label", re.compile(r"Lag: [^,]* 2, [^,]* 1, [^,]* 0$"))
    tab.check()


def test_roles_show_their_limits_and_their_use(bare: Bare, browser: Browser) -> None:
    bare.start().sql("""CREATE TABLE t (id int); CREATE MATERIALIZED VIEW v AS SELECT id, count(*) FROM t GROUP BY id;
        INSERT INTO t VALUES (1); CREATE ROLE analysts; GRANT SELECT ON t TO analysts; ALTER MATERIALIZED VIEW v OWNER TO analysts;
        ALTER ROLE analysts SET (connections = 20, queries = 4, view_memory = '2GB', cpu = 25)""")
    tab = tab_of(browser, bare).open("access")
    row = tab.card("Limits and use").get_by_role("row", name="analysts")
    for title, text in {"Views": "1", "Views’ memory": re.compile(r"[\d.]+ KiB of 2.0 GiB"), "Busy workers": re.compile("at most 25% of all"),
                        "Connections": "0 of 20", "Queries": "0 of 4", "Queries’ memory": "–"}.items():
        expect(row.locator(f'[data-title="{title}"]')).to_have_text(text)
    tab.check()
    bare.sql("CREATE USER ada IN ROLE analysts")
    ada = until("the keeper's token", lambda: User.keeper(bare)).token("FOR ada")
    [use] = ada.sql("SELECT connections, memory FROM dataprism.role_use WHERE name = 'analysts'")
    assert use["connections"] >= 1 and use.get("memory") is None
