"""The stories of the rights that release 0.5.0 has added. `stories.py` writes their archives."""

from collections.abc import Callable

from contents import need
from later_stories import fold
from newer_stories import basic, create_users, expect
from sides import STORED_HOST, Service
from story import Story

CONDITIONS = {"by_setting": "tenant = current_setting('app.tenant', true)", "by_role": "pg_has_role(tenant, 'MEMBER')",
              "by_list": "tenant IN (SELECT tenant FROM members WHERE who = current_user)",
              "by_row": "EXISTS (SELECT FROM members m WHERE m.tenant = by_row{n}.tenant AND m.who = current_user)"}


def sees(story: Story, user: str, statements: str, *ids: int) -> None:
    expect(story, ["status: 200", *(f'{{"id":{number}}}' for number in ids)], "as_user", basic(user), statements)


def tenant_policies(story: Story) -> None:
    """Policies, the shares of roles and the right EXECUTE are there twice: in a folded state, and in records behind it."""
    def make(n: int) -> None:
        for name, condition in CONDITIONS.items():
            story.do("execute", f"""CREATE MATERIALIZED VIEW {name}{n} AS SELECT * FROM invoices; GRANT SELECT ON {name}{n} TO PUBLIC;
                CREATE POLICY own ON {name}{n} USING ({condition.format(n=n)}); ALTER TABLE {name}{n} ENABLE ROW LEVEL SECURITY""")
        story.do("execute", f"""CREATE ROLE team{n}; ALTER ROLE team{n} SET (view_memory = '{n}GB', view_disk = '5GB', cpu = 2{n});
            CREATE FUNCTION embed{n}(text text) RETURNS vector(2) RECORDED WITH (connection = 'models', model = 'small', record_queries = false);
            GRANT EXECUTE ON FUNCTION embed{n} TO team{n}""")

    def read(listed: int) -> None:
        sees(story, "pool", "SELECT id FROM invoices", listed)
        for n in (1, 2):
            sees(story, "pool", f"SELECT id FROM by_setting{n}")
            sees(story, "pool", f"SET app.tenant = 'bolt'; SELECT id FROM by_setting{n}", 2)
            sees(story, "pool", f"SELECT id FROM by_role{n}", 1, 2)
            sees(story, "pool", f"SET ROLE acme; SELECT id FROM by_role{n}", 1)
            sees(story, "pool", f"SELECT id FROM by_list{n}", listed)
            sees(story, "pool", f"SELECT id FROM by_row{n}", listed)

    story.open("""
CREATE TABLE invoices (id integer PRIMARY KEY, tenant text) WITH (partitions = 1);
CREATE TABLE members (who text PRIMARY KEY, tenant text) WITH (partitions = 1);
""")
    story.do("change", "INSERT INTO invoices VALUES (1, 'acme'), (2, 'bolt'), (3, 'core'); INSERT INTO members VALUES ('pool', 'core'), ('other', 'bolt')")
    create_users(story, "CREATE ROLE acme; CREATE ROLE bolt; CREATE ROLE core; CREATE USER pool PASSWORD 'a long password' IN ROLE acme, bolt")
    story.do("execute", f"""CREATE CONNECTION models WITH (connector = 'api', base_url = 'http://{STORED_HOST}:{Service.stored_port}');
        GRANT SELECT ON invoices, members TO PUBLIC; CREATE POLICY own ON invoices USING ({CONDITIONS['by_list']});
        ALTER TABLE invoices ENABLE ROW LEVEL SECURITY; CREATE TABLE notes (note text) WITH (partitions = 1)""")
    story.queries = ["SELECT tablename, policyname, roles, cmd, qual FROM pg_policies WHERE schemaname = 'public'",
                     "SELECT name, view_memory_limit, view_disk_limit, cpu_limit FROM dataprism.roles WHERE name ~ '^team'",
                     "SELECT role, privilege FROM dataprism.grants WHERE role ~ '^team'"]
    make(1)
    fold(story, "notes")
    make(2)
    need("policies, shares or grants", [len(story.player.rows(query)) for query in story.queries] == [9, 2, 2])
    story.freeze()

    read(3)
    story.do("change", "UPDATE members SET tenant = 'acme' WHERE who = 'pool'")
    story.do("restart", "kill", 1)
    read(1)
    story.ask()


SHOP = f"""
CREATE TABLE orders (id integer PRIMARY KEY, amount integer{{column}}) WITH (partitions = 1);
CREATE MATERIALIZED VIEW large AS SELECT id FROM orders WHERE amount > {{least}};
CREATE CONNECTION models WITH (connector = 'api', base_url = 'http://{STORED_HOST}:{Service.stored_port}/v{{least}}');
GRANT SELECT ON orders TO analyst;
CREATE POLICY own ON orders USING (amount > {{least}});
ALTER TABLE orders ENABLE ROW LEVEL SECURITY;
"""


def release_terms(story: Story) -> None:
    """A release with consent has changed a grant, a policy and a connection, and has dropped a column and a sink. Its rollback undoes all that."""
    accepted = "--accept drop:orders.email,drop:files,grant:analyst:large,policy:orders.own,connection:models"

    def release(command: str, text: str) -> None:
        expect(story, ["exit code: 0"], "runs", f"release {command}", text)

    story.open("CREATE TABLE notes (note text) WITH (partitions = 1);")
    create_users(story, "CREATE ROLE analyst; CREATE USER ada PASSWORD 'a long password' IN ROLE analyst")
    story.do("edit", "project.yaml", "name: shop\nall_grants: true\n")
    story.do("edit", "all.sql", SHOP.format(column=", email text", least=20)
             + "CREATE SINK files FROM large WITH (connector = 'file', path = 'sinks', interval = '50 milliseconds');")
    release("apply project", "switched")
    story.push("orders", [{"id": n, "amount": 10 * n, "email": f"mail {n}"} for n in (1, 2, 3)])
    story.do("delivered", "files", "TABLE large", ["id"])
    story.do("edit", "all.sql", SHOP.format(column="", least=10) + "GRANT SELECT ON large TO analyst;")
    release(f"apply project --consent --keep 36500days {accepted}", "switched")
    story.push("orders", [{"id": 4, "amount": 40, "email": "mail 4"}])
    story.queries = ["TABLE orders", "TABLE large", "SELECT number, state FROM dataprism.releases", "SELECT name, definition FROM dataprism.connections"]
    story.freeze()

    sees(story, "ada", "SELECT id FROM orders", 2, 3, 4)
    sees(story, "ada", "TABLE large", 2, 3, 4)
    story.do("runs", "release rollback", "show:orders.email")
    release("rollback --accept show:orders.email", "rolled back")
    story.do("restart", "kill", 1)
    sees(story, "ada", "SELECT id FROM orders", 3, 4)
    expect(story, ["status: 403"], "as_user", basic("ada"), "TABLE large")
    story.do("delivered", "files", "TABLE large", ["id"])
    story.ask()


RIGHTS_STORIES: dict[str, Callable[[Story], None]] = {"tenant_policies": tenant_policies, "release_terms": release_terms}
