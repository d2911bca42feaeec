"""What other views cost: a push to a table that they do not read, a CREATE, and /readyz, beside 100 and 1,000 views."""

import json
import statistics
import time
from collections.abc import Callable
from contextlib import ExitStack

from .common import Goal, Session, table
from .server import Server

RUNS = 3
FEW, MANY = 100, 1000
ORDERS = 100


def view(name: str, number: int) -> str:
    """Each number gives another filter, so that no views share their work."""
    return (f"CREATE MATERIALIZED VIEW {name} AS "
            f"SELECT customer, count(*) AS orders, sum(amount) AS revenue FROM orders WHERE id <> {number} GROUP BY customer;\n")


def pipeline(views: int) -> str:
    return ("CREATE TABLE orders (id bigint, customer integer, amount bigint) WITH (connector = 'http');\n"
            "CREATE TABLE clicks (page integer) WITH (connector = 'http');\n"
            "CREATE MATERIALIZED VIEW pages AS SELECT page, count(*) AS clicks FROM clicks GROUP BY page;\n"
            + "".join(view(f"view_{number}", number) for number in range(views)))


def push(server: Server, _: int) -> str:
    return server.push("clicks", '{"page":1}')


def push_and_read(server: Server, number: int) -> None:
    server.request("GET", f"/views/pages?after={push(server, number)}")


def create(server: Server, number: int) -> None:
    server.sql(view(f"new_{number}", -1 - number))


def ready(server: Server, _: int) -> None:
    server.request("GET", "/readyz")


# What is done, how often in a round, and the ratio that it must not exceed.
ACTIONS: dict[str, tuple[Callable[[Server, int], object], int, float | None]] = {
    "push": (push, 300, 1.5), "push, and read its view": (push_and_read, 100, 1.5), "CREATE": (create, 10, 3),
    "/readyz": (ready, 200, None)}


def measure(server: Server, action: Callable[[Server, int], object], times: int) -> tuple[float, float]:
    """The server's CPU ms, and the client's ms, for each time."""
    cpu, started = server.cpu(), time.monotonic()
    for number in range(times):
        action(server, number)
    seconds = time.monotonic() - started
    # The last epoch may come after the last answer.
    time.sleep(0.1)
    return (server.cpu() - cpu) / times * 1000, seconds / times * 1000


def check(session: Session, server: Server, name: str, expected: list[tuple[int, ...]], after: str = "") -> None:
    if (rows := sorted(server.sql(f"SELECT * FROM {name}", after))) != expected:
        session.differ(f"views: {name} has {rows} instead of {expected}")


def totals(without: int) -> list[tuple[int, ...]]:
    groups = [[number for number in range(customer, ORDERS, 10) if number != without] for customer in range(10)]
    return [(customer, len(amounts), sum(amounts)) for customer, amounts in enumerate(groups)]


def costs(session: Session, program: str, sizes: tuple[int, int]) -> dict[str, list[list[tuple[float, float]]]]:
    """For each action and each size, what `measure` gives in each round. The two servers take turns."""
    samples = {name: [[] for _ in sizes] for name in ACTIONS}
    orders = "".join(json.dumps({"id": number, "customer": number % 10, "amount": number}) + "\n" for number in range(ORDERS))
    runs = session.runs or RUNS
    with ExitStack() as stack:
        print(f"views: creating {sizes[0]:,} and {sizes[1]:,}", flush=True)
        servers = [stack.enter_context(Server(program, pipeline(size))) for size in sizes]
        for server in servers:
            check(session, server, "view_1", totals(without=1), server.push("orders", orders))
        for _ in range(runs):
            for name, (action, times, _) in ACTIONS.items():
                for server, rounds in zip(servers, samples[name]):
                    rounds.append(measure(server, action, times))
                    if action is create:
                        check(session, server, f"new_{times - 1}", totals(without=-times))
                        server.sql("DROP MATERIALIZED VIEW " + ", ".join(f"new_{number}" for number in range(times)))
        pushes = 1 + runs * sum(times for action, times, _ in ACTIONS.values() if action in (push, push_and_read))
        for server in servers:
            check(session, server, "pages", [(1, pushes)], push(server, 0))
    return samples


def bench(session: Session) -> None:
    sizes = few, many = session.scaled(FEW), session.scaled(MANY)
    goals = []
    for program in filter(None, (session.other, session.program)):
        lines, goals = [], []
        for name, rounds in costs(session, program, sizes).items():
            lines.append([name])
            for index, figure in enumerate(("CPU", "time")):
                first, second = ([sample[index] for sample in samples] for samples in rounds)
                ratio = statistics.median(b / a for a, b in zip(first, second))
                lines[-1] += [f"{statistics.median(first):.2f}", f"{statistics.median(second):.2f}", f"{ratio:.2f}"]
                goals.append(Goal(f"{many:,} views to {few:,}: {name}, {figure}", ratio, ACTIONS[name][2], 1, is_cost=True))
                session.results.append({"suite": "views", "program": program, "action": name, "figure": figure,
                                        "ms": dict(zip(sizes, (first, second)))})
        table(f"{program} with {few:,} and {many:,} views, median of {session.runs or RUNS}",
              ["action", f"CPU ms, {few:,}", f"CPU ms, {many:,}", "ratio", f"ms, {few:,}", f"ms, {many:,}", "ratio"], lines)
    session.judge("Many views", goals)
