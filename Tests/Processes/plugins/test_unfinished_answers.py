"""What a model has not answered in full is a failed call, also with the status 200."""

import json

from test_answers import Model, done, push
from test_plugins import ask
from werkzeug import Response

CHOICES = {
    "whole": {"finish_reason": "stop", "message": {"content": "false", "refusal": None}},
    "content_filter": {"finish_reason": "content_filter", "message": {"content": None}},
    "length": {"finish_reason": "length", "message": {"content": "f"}},
    "no reason": {"message": {"content": "false"}},
    "refuses": {"finish_reason": "stop", "message": {"content": None, "refusal": "No."}},
    "has nothing": {"finish_reason": "stop", "message": {"content": None}},
}


class ScriptedModel(Model):
    def answer(self, request):
        return Response(json.dumps({"choices": [CHOICES[request.json["messages"][-1]["content"]]]}))


def test_an_unfinished_verdict_publishes_nothing(bare, request):
    model = ScriptedModel()
    request.addfinalizer(model.server.shutdown)
    bare.start().sql(model.setup() + """CREATE FUNCTION by_hand(x text) RETURNS boolean RECORDED WITH (connection = 'ai',
        url = '/chat/completions', body = '{"messages": [{"content": {x}}]}', result = 'choices[0].message.content')""")
    push(bare, *CHOICES)
    for name in ("odd", "by_hand"):
        bare.sql(f"CREATE MATERIALIZED VIEW not_{name} AS SELECT x FROM t EXCEPT SELECT x FROM t WHERE {name}(x)")
        assert done(bare, f"not_{name}") == [("no reason",), ("whole",)]
        assert ask(bare, f"SELECT count(*) FROM {name} WHERE strpos(error, x) > 0") == [(4,)]
