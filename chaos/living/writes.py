"""Random writes."""

from random import Random

from .schema import PROJECTS, TASKS, USERS

# One name is spelled in two ways, which Unicode calls equivalent and SQL does not.
OWNERS = (*USERS, "app:kim", "app:lee", "zoë", "zoe\u0308", "雪🙂")
AMOUNTS = ("NULL", "1", "1.0", "1.00", "0", "0.0", "2.5", "2.50", "'NaN'")
WEIGHTS = ("NULL", "0", "0", "'-0'", "'-0'", "1.5", "-1.5", "'NaN'", "'Infinity'")


def write(dice: Random) -> str:
    task, project, owner = dice.randrange(TASKS), dice.randrange(PROJECTS), dice.choice(OWNERS)
    score, amount, weight = dice.choice(("NULL", *range(10))), dice.choice(AMOUNTS), dice.choice(WEIGHTS)
    its_task, its_project = ("NULL", "NULL") if dice.random() < 0.12 else (task, project)
    body = dice.choice(("b0", "b1", "b1", "ß2"))
    members = ", ".join(f"('{login}', {project})" for login in dice.sample(OWNERS[:6], 2))
    return dice.choice((
        *[f"INSERT INTO tasks VALUES ({task}, {its_project}, '{owner}', {score}, {amount}, {weight}) "
          f"ON CONFLICT (id) DO UPDATE SET project = {its_project}, score = {score}"] * 6,
        f"UPDATE tasks SET owner = '{owner}' WHERE id = {task}", f"UPDATE tasks SET score = (score + 1) % 10 WHERE project = {project}",
        f"UPDATE tasks SET amount = {amount}, weight = {weight} WHERE id % 8 = {task % 8}",
        # These change only how a value is spelled.
        dice.choice((f"UPDATE tasks SET amount = round(amount, {project % 3}) WHERE amount <= 1", "UPDATE tasks SET weight = -weight WHERE weight = 0")),
        f"DELETE FROM tasks WHERE id = {task}", f"DELETE FROM notes WHERE task = {task} OR id = {task}",
        *[f"INSERT INTO notes VALUES ({dice.randrange(TASKS)}, {its_task}, '{body}') ON CONFLICT (id) DO UPDATE SET task = {its_task}"] * 3,
        *[f"INSERT INTO members VALUES {members} ON CONFLICT DO NOTHING"] * 2,
        f"DELETE FROM members WHERE login <= '{owner}' AND project = {project}",
        "INSERT INTO visits VALUES " + ", ".join([f"({its_project}, '{owner}', {amount})"] * dice.randint(1, 2)),
        dice.choice((f"DELETE FROM visits WHERE project = {project}", f"UPDATE visits SET amount = {amount} WHERE project = {project}"))))
