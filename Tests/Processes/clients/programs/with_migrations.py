"""Alembic writes, applies and undoes migrations of a model with an enum. yoyo applies and undoes one."""

import io
import sys
from contextlib import redirect_stdout
from pathlib import Path

import sqlalchemy as sa
import yoyo
from alembic import command, config

ENVIRONMENT = """from alembic import context
given = context.config.attributes
with given["engine"].connect() as db:
    context.configure(connection=db, target_metadata=given["model"], compare_server_default=True,
                      include_name=lambda name, kind, _: name not in ("orders", "customers"))
    with context.begin_transaction():
        context.run_migrations()
"""


def model(version: int) -> sa.MetaData:
    meta = sa.MetaData()
    sa.Table("teams", meta, sa.Column("id", sa.Integer, primary_key=True), sa.Column("name", sa.String(30), unique=True))
    sa.Table("people", meta, sa.Column("id", sa.BigInteger, primary_key=True), sa.Column("team", sa.ForeignKey("teams.id", ondelete="CASCADE"), index=True),
             sa.Column("name", sa.String(30 * version), nullable=version == 1), sa.Column("kind", sa.Enum("guest", "admin", name="kind"), server_default="guest"),
             sa.Column("old", sa.Text) if version == 1 else sa.Column("active", sa.Boolean, nullable=False, server_default=sa.true()))
    return meta


engine = sa.create_engine(sys.argv[1].replace("postgresql:", "postgresql+psycopg:"))
with redirect_stdout(io.StringIO()):
    command.init(config.Config("alembic.ini"), "steps")
Path("steps/env.py").write_text(ENVIRONMENT)
settings = config.Config(attributes={"engine": engine})
settings.set_main_option("script_location", "steps")
for version in (1, 2):
    settings.attributes["model"] = model(version)
    with redirect_stdout(io.StringIO()):
        command.revision(settings, f"v{version}", autogenerate=True)
    command.upgrade(settings, "head")
    command.check(settings)
    with engine.begin() as db:
        db.exec_driver_sql(f"INSERT INTO teams (name) VALUES ('t{version}'); INSERT INTO people (team, name) VALUES (1, 'p{version}')")
        db.exec_driver_sql(f"ALTER TYPE kind ADD VALUE 'new{version}' BEFORE 'admin'")
        print(db.exec_driver_sql("SELECT * FROM people ORDER BY id").all())
    print(sa.inspect(engine).get_enums(), [(column["name"], column["type"]) for column in sa.inspect(engine).get_columns("people")])
command.downgrade(settings, "base")
model(1).drop_all(engine)
print(sorted(sa.inspect(engine).get_table_names()), sa.inspect(engine).get_enums())

Path("yoyo").mkdir()
Path("yoyo/1.sql").write_text("CREATE TABLE notes (id int PRIMARY KEY); ALTER TABLE orders ADD COLUMN note int;")
Path("yoyo/1.rollback.sql").write_text("DROP TABLE notes; ALTER TABLE orders DROP COLUMN note;")
backend, migrations = yoyo.get_backend(sys.argv[1]), yoyo.read_migrations("yoyo")
for choose, run in [(backend.to_apply, backend.apply_migrations), (backend.to_rollback, backend.rollback_migrations)]:
    with backend.lock():
        run(choose(migrations))
    print(sa.inspect(engine).has_table("notes"), len(sa.inspect(engine).get_columns("orders")))
