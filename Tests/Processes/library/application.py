"""A node that serves an application with two tenants, which signs its own tokens."""

import json
import time

import jwt
from users import User

from testbed.node import Node

SECRET = "a secret of at least sixty-four bytes, which is enough for HS512 too"
ENVIRONMENT = {"DATAPRISM_SECRET_APP": SECRET}
TENANT = "current_setting('request.jwt.claims', true)::jsonb ->> 'tenant'"
SCHEMA = f"""
CREATE TABLE tasks (id bigint PRIMARY KEY, tenant text, title text, rank int);
CREATE TABLE salaries (id int PRIMARY KEY, amount int);
INSERT INTO tasks VALUES (1, 'acme', 'one', 30), (2, 'acme', 'two', 10), (3, 'bolt', 'three', 20), (4, 'acme', 'four', 20);
CREATE FUNCTION ranked(least_rank int DEFAULT 0) RETURNS TABLE (id bigint, title text) LANGUAGE sql
    AS 'SELECT id, title FROM tasks WHERE rank >= least_rank ORDER BY rank, id';
CREATE FUNCTION titled(wanted text) RETURNS SETOF tasks LANGUAGE sql AS 'SELECT * FROM tasks WHERE title = wanted';
CREATE FUNCTION ranks() RETURNS TABLE (rank int) LANGUAGE sql AS 'SELECT rank FROM tasks';
CREATE FUNCTION total() RETURNS TABLE (tasks bigint) LANGUAGE sql AS 'SELECT count(*) FROM tasks';
CREATE FUNCTION pay() RETURNS SETOF salaries LANGUAGE sql AS 'TABLE salaries';
CREATE ROLE web NOSQL;
CREATE ROLE staff;
GRANT SELECT ON tasks, salaries TO web, staff;
GRANT EXECUTE ON FUNCTION ranked, titled(text), ranks, total TO web;
CREATE POLICY own ON tasks USING (tenant = {TENANT});
ALTER TABLE tasks ENABLE ROW LEVEL SECURITY
"""
PROVIDER = "CREATE IDENTITY PROVIDER app WITH (secret = 'env:DATAPRISM_SECRET_APP', roles_claim = 'role')"


def serve(node: Node) -> User:
    """Starts the node with the application. Returns its administrator."""
    node.environment |= ENVIRONMENT
    node.start().sql(SCHEMA)
    node.sql(PROVIDER)
    return User.keeper(node)


def token(tenant: str = "acme", seconds: float = 3600, key: object = SECRET, algorithm: str = "HS256", **claims: object) -> str:
    """A claim that is None is left out."""
    every = {"sub": "ada", "role": "web", "tenant": tenant, "exp": time.time() + seconds} | claims
    return jwt.encode({name: value for name, value in every.items() if value is not None}, key, algorithm)


def call(user: User, name: str, arguments: object = None) -> tuple[int, list[dict]]:
    """The status and the lines of a named query's answer."""
    status, _, body = user.request("POST", f"/queries/{name}", None if arguments is None else json.dumps(arguments).encode())
    return status, [json.loads(line) for line in body.splitlines()]
