"""No statement reaches a node's own data, keys or secrets, whatever its author was granted."""

import json
import os
from pathlib import Path

import pytest
from secure import Person
from test_bucket_connector import KEY, SECRET, bucket  # noqa: F401
from users import User

from testbed.node import Refused
from testbed.stand_ins import Server
from testbed.support import Bare, until

pytestmark = pytest.mark.seconds(15)
OWN = "own data, keys or process"


def granted(node: Bare) -> User:
    """A user with every right to things outside."""
    node.sql("CREATE USER eve")
    admin = User.keeper(node)
    admin.sql("GRANT deployer, operator TO eve; GRANT USAGE ON FILES TO eve; GRANT USAGE ON SECRETS TO eve; GRANT USAGE ON ADDRESSES TO eve")
    return admin.token("FOR eve")


def checked(client: User | Bare, options: str) -> str:
    try:
        return str(client.sql(f"CHECK CONNECTOR WITH ({options})"))
    except Refused as refusal:
        return refusal.body.decode()


def complains(client: User | Bare, name: str, words: str) -> None:
    until(f"an error of {name} with: {words}", lambda: words in str(client.sql(f"SELECT error FROM dataprism.tasks WHERE name = '{name}'")))


def test_no_path_leads_to_the_nodes_own_files(bare: Bare, folder: Path) -> None:
    Person(folder).does("init", "127.0.0.1", "--folder", "keys", "--client", "ada")
    (folder / "node.json").write_text(json.dumps({"snapshots": str(folder / "state")}))
    (folder / "password").write_text("the password\n")
    (folder / "open.txt").write_text("public\n")
    bare.extra = ["--config", str(folder / "node.json")]
    bare.start().sql(f"""CREATE TABLE salaries (cents int); INSERT INTO salaries VALUES (1);
        CREATE CONNECTION db WITH (connector = 'postgres', host = '127.0.0.1', port = 1, database = 'a', user = 'a', password = 'file:{folder}/password')""")
    bare.command("snapshot", "create")
    bare.command("backup", "create", folder / "backups", "--data", bare.data)
    eve, token = granted(bare), Path(bare.data, "admin.token")
    (folder / "link").symlink_to(token)
    (folder / "linked").symlink_to(bare.data)
    hard = [folder / f"hard{number}" for number in range(3)]
    for original, link in zip((folder / "node.json", token, f"{bare.data}/log/log.sqlite"), hard, strict=True):
        os.link(original, link)
    opened = next(entry.name for entry in Path(f"/proc/{bare.process.pid}/fd").iterdir() if os.path.realpath(entry).endswith("log.sqlite"))
    paths = [token, f"{bare.data}/log/log.sqlite", f"{bare.data}/*", f"{bare.data}/missing", f"{folder}/keys/../data/admin.token", folder / "link",
             folder / "linked/admin.token", folder / "node.json", *hard, next(folder.glob("state/*/*.state")), next(folder.glob("backups/records/*")),
             folder / "keys/ca.key", folder / "keys/hosts/127.0.0.1/admin.token", folder / "keys/clients/ada.key",
             "/proc/self/environ", f"/proc/self/root{token}", f"/proc/self/fd/{opened}", f"/dev/fd/{opened}"]
    for path in paths:
        assert OWN in checked(eve, f"connector = 'file', path = '{path}', format = 'raw'"), path
    assert "file of a secret" in checked(eve, f"connector = 'file', path = '{folder}/password', format = 'raw'")
    assert "file of a secret" in checked(eve, f"connector = 'file', path = '{folder}/open.txt', format = 'protobuf', schema = 'file:{folder}/password'")
    assert OWN not in checked(eve, f"connector = 'file', path = '{folder}/keys/ca.pem', format = 'raw'")

    (folder / "open.token").write_text("public\n")
    eve.sql(f"CREATE SOURCE found (line text) WITH (connector = 'file', path = '{folder}/**/*.token', format = 'raw')")
    until("the only file that is not the node's", lambda: eve.sql("TABLE found") == [{"line": "public"}])

    hook = Server(lambda _: (200, ""))
    for statement in (
            f"CREATE SOURCE s (line text) WITH (connector = 'file', path = '{bare.data}/*', format = 'raw')",
            f"BEGIN; CREATE SOURCE s (line text) WITH (connector = 'file', path = '{token}', format = 'raw'); COMMIT",
            f"CREATE SINK s FROM found WITH (connector = 'file', path = '{folder}/linked')",
            f"CREATE SINK s FROM found WITH (connector = 'iceberg', folder = '{folder}/state/table')",
            f"CREATE SINK s FROM found WITH (connector = 'http', url = '{hook.url}', headers = 'file:{folder}/node.json')"):
        with pytest.raises(Refused, match=OWN):
            eve.sql(statement)
    assert eve.sql("SELECT name FROM dataprism.tasks") == [{"name": "found"}]

    # A link that appears later leads nowhere either.
    eve.sql(f"""CREATE SINK files FROM found WITH (connector = 'file', path = '{folder}/later');
        CREATE SINK posts FROM found WITH (connector = 'http', url = '{hook.url}', headers = 'file:{folder}/later.json')""")
    (folder / "later").symlink_to(bare.data)
    (folder / "later.json").symlink_to(folder / "node.json")
    for name in "files", "posts":
        complains(eve, name, OWN)
    assert not hook.requests and not list(Path(bare.data).glob("*files*")) and not (folder / "state/table").exists()


def test_files_opens_a_folder_within_the_data_directory(bare: Bare) -> None:
    (inbox := Path(bare.data, "inbox")).mkdir(parents=True)
    (inbox / "a.txt").write_text("public\n")
    bare.extra = ["--files", str(inbox), "--files", bare.data]
    bare.start().sql(f"CREATE SOURCE found (line text) WITH (connector = 'file', path = '{inbox}/*', format = 'raw')")
    until("the file", lambda: bare.sql("TABLE found") == [{"line": "public"}])
    assert OWN in checked(bare, f"connector = 'file', path = '{inbox}/../id', format = 'raw'")


def test_the_nodes_key_does_not_open_its_snapshots_to_statements(bucket, bare: Bare) -> None:  # noqa: F811
    place = f"s3://{bucket.name}"
    bare.environment |= {"AWS_ACCESS_KEY_ID": KEY, "AWS_SECRET_ACCESS_KEY": SECRET, "AWS_ENDPOINT_URL": bucket.url, "DATAPRISM_AWS_PLACES": place}
    bare.extra = ["--snapshots", f"{place}/state"]
    bare.start().sql("CREATE TABLE salaries (cents int PRIMARY KEY); INSERT INTO salaries VALUES (1)")
    bare.command("snapshot", "create")
    bucket.put("z.txt", b"public\n")
    assert "own snapshots" in checked(bare, f"connector = 's3', path = '{place}/state', format = 'raw'")
    bare.sql(f"CREATE SOURCE found (line text) WITH (connector = 's3', path = '{place}', format = 'raw')")
    assert until("the last object", lambda: bare.sql("TABLE found")) == [{"line": "public"}]
    assert bare.sql('TABLE "found.dead"') == []


@pytest.mark.seconds(30)
def test_no_connector_uses_the_topics_or_the_log_in_of_the_nodes_own_log(bare: Bare, broker, folder: Path) -> None:
    bare.environment["DATAPRISM_SECRET_LOG"] = "the log's own"
    bare.extra = ["--log", broker.log("prod") + "?client.id=env:DATAPRISM_SECRET_LOG", "--snapshots", str(folder / "state")]
    bare.start().sql("CREATE TABLE salaries (cents int); INSERT INTO salaries VALUES (1); CREATE TABLE gone (cents int); INSERT INTO gone VALUES (1)")
    bare.sql("DROP TABLE gone")
    kafka = f"connector = 'kafka', brokers = 'localhost:{broker.port}'"
    for topic in "salaries", "gone", "_dataprism.control":
        assert "own log, which" in checked(bare, f"{kafka}, topic = 'prod.{topic}'"), topic
    assert "there is no topic" in checked(bare, f"{kafka}, topic = 'prod.others'")
    assert "its own log with it" in checked(
        bare, f"{kafka}, topic = 'a', security_protocol = 'sasl_plaintext', sasl_mechanism = 'PLAIN', sasl_username = 'a', sasl_password = 'env:DATAPRISM_SECRET_LOG'")

    eve = granted(bare)
    eve.sql(f"""CREATE SOURCE peek (cents int) WITH ({kafka}, topic = 'prod.salaries');
        CREATE TABLE forged (cents int); INSERT INTO forged VALUES (2); CREATE SINK forge FROM forged WITH ({kafka}, topic = 'prod.salaries')""")
    for name in "peek", "forge":
        complains(eve, name, "own log, which")
    assert eve.sql("TABLE peek") == [] and User.keeper(bare).sql("TABLE salaries") == [{"cents": 1}]
