"""Which fault comes when. It follows from the seed and the options alone."""

import random

from .nemeses import NEMESES, POINTS


def rounds(items, rng):
    """All items in a random order, again and again. So a short run leaves none out."""
    while True:
        yield from rng.sample(items, len(items))


def possible(names, features):
    return [name for name in names if NEMESES[name][1] <= features]


def steps(seed, names, nodes, features, hold, only=None):
    rng = random.Random(f"{seed}/schedule")
    points = [f"{point}.{when}" for point, need in POINTS.items() if need in features | {None}
              for when in ("before", "after")]
    # No call can fail where a generation begins.
    turns = {"point-kill": rounds(points, rng), "point-pause": rounds(points, rng),
             "point-error": rounds([point for point in points if not point.startswith("generation")], rng)}
    for name in rounds(names, rng):
        step = {"nemesis": name, "role": rng.randrange(nodes), "seconds": round(rng.uniform(0.1, 1) * hold, 1),
                "seed": rng.getrandbits(32)}
        yield step | ({"point": only or next(turns[name])} if name in turns else {})


def describe(step):
    return " ".join([step["nemesis"], *([step["point"]] if "point" in step else [])])
