"""A start does not depend on the node that --join names."""

import socket

from testbed.support import PATIENCE_SECONDS, Cluster


def test_a_node_starts_though_the_other_one_dies_in_the_handshake(cluster: Cluster) -> None:
    [node] = cluster.start(1)
    node.kill()
    with socket.create_server(("127.0.0.1", 0)) as server:
        server.settimeout(PATIENCE_SECONDS)
        node.start(join=f"127.0.0.1:{server.getsockname()[1]}")
        link = server.accept()[0]
    # The bytes that are left unread make it a reset.
    link.recv(1)
    link.close()
    node.wait_ready(PATIENCE_SECONDS)
    assert "a node to join cannot be reached" in node.tail()
    assert "TLS" not in node.tail()
