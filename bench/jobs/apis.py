"""An API that takes 200 ms for a page: six tasks on three nodes beside one task, and the pause when a node is killed."""

import contextlib
import http.server
import json
import os
import tempfile
import threading
import time

from .common import Goal, Session, free_port

SPLITS, SECONDS = 6, 6


class Pages(http.server.BaseHTTPRequestHandler):
    protocol_version, disable_nagle_algorithm = "HTTP/1.1", True

    def do_GET(self) -> None:
        path, _, after = self.path.partition("?after=")
        time.sleep(0.2)
        body = json.dumps([{"id": int(after or 0) + step} for step in range(1, 101)]).encode()
        self.server.answered.append((path, time.monotonic()))
        with contextlib.suppress(OSError):
            self.wfile.write(b"HTTP/1.1 200 OK\r\nContent-Length: %d\r\n\r\n%s" % (len(body), body))


def bench(session: Session) -> None:
    os.environ["DATAPRISM"] = session.program
    from testbed import admin, cluster

    api = http.server.ThreadingHTTPServer(("127.0.0.1", free_port()), Pages)
    api.answered, api.handle_error = [], lambda *_: None
    threading.Thread(target=api.serve_forever, daemon=True).start()
    with tempfile.TemporaryDirectory(prefix="dataprism-bench-") as folder:
        nodes, rates = [cluster.Member(folder, name, free_port(), f"127.0.0.1:{free_port()}").start() for name in "abc"], []
        try:
            cluster.until("the cluster", 120, lambda: admin.shared(nodes))
            for tasks in (1, SPLITS):
                nodes[0].sql("DROP SOURCE IF EXISTS pages_1")
                nodes[0].sql(f"CREATE SOURCE pages_{tasks} (id bigint) WITH (connector = 'api', tasks = {tasks}, cursor_field = 'id', "
                             f"url = 'http://127.0.0.1:{api.server_port}/{{parameter}}', parameters = '{','.join(map(str, range(SPLITS)))}', "
                             "cursor_parameter = 'after')")
                time.sleep(2)
                api.answered.clear()
                time.sleep(SECONDS)
                rates.append(len(api.answered))
            nodes[2].kill()
            killed = time.monotonic()
            time.sleep(0.3)
            api.answered.clear()
            cluster.until("all splits", 120, lambda: len(dict(api.answered)) == SPLITS)
            pause = max(dict(reversed(api.answered)).values()) - killed
        finally:
            for node in nodes:
                node.process.kill()
                node.process.wait()
    session.results.append({"suite": "apis", "pages": rates, "pause": pause})
    session.judge("APIs", [Goal("pages of six tasks on three nodes, to those of one", rates[1] / rates[0], 5, 6),
                           Goal("seconds until a killed node's splits go on", pause, 5, 3, is_cost=True)])
