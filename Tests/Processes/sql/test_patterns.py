"""A pattern that is used often takes a quicker way than RE2. Python's `re` agrees with PostgreSQL on these patterns and texts."""

import itertools
import re

import pytest

pytestmark = pytest.mark.seconds(5)
SHORT = ["".join(letters) for length in range(5) for letters in itertools.product("aB1/?é", repeat=length)]
ASCII = "".join(map(chr, range(1, 128)))
TEXTS = SHORT + ["a" * 900 + end for end in ("", "1")] + [ASCII[start:start + 7 + start % 11] + end for start in range(127) for end in ("", "É")]


def test_patterns_over_many_texts(node):
    node = node.deploy("CREATE TABLE texts (id integer, t text)")
    token = node.append("texts", [{"id": number, "t": text} for number, text in enumerate(TEXTS)])["token"]

    def values(expression):
        return [row["v"] for row in node.sql(f"SELECT {expression} AS v FROM texts ORDER BY id", after=token)]

    for pattern, flags in [(r"/(\d+)", ""), (r"^a?/([^/]+)", ""), (r"\?(.*)\Z", ""), ("(b{1,2})1", "i"), ("(a*)", ""), ("(a+)1", ""),
                           (r"(\w{2,})/?", ""), ("(.+)/", ""), ("(a)?1", ""), ("(.)(1)", "")]:
        expected = [re.sub(f"(?s{flags}){pattern}", r"<\1>", text) for text in TEXTS]
        # The first searches of each thread are RE2's.
        for _ in range(3):
            assert values(rf"regexp_replace(t, '{pattern}', '<\1>', 'g{flags}')") == expected, pattern
    for pattern in ["", "%", "aB", "a%", "%b", "a%a", "%/%1%", "a%É%%1", "_b%"]:
        for operator, flags in [("LIKE", ""), ("ILIKE", "i")]:
            regex = f"(?s{flags})" + pattern.replace("%", ".*").replace("_", ".")
            assert values(f"t {operator} '{pattern}'") == [bool(re.fullmatch(regex, text)) for text in TEXTS], (operator, pattern)
    assert values("lower(t) || upper(t)") == [text.lower() + text.upper() for text in TEXTS]
    for number in (1, 2, 3):
        assert values(f"split_part(t, '/', {number})") == [(text + "//").split("/")[number - 1] for text in TEXTS]
