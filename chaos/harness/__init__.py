"""The parts of chaos/run. checkers.py has the rules.

The faults of --nemesis:
- `kill`, `kill-coordinator`, `kill-all`: `kill -9`.
- `pause`: SIGSTOP until the others have removed the node. Reads wait in its sockets.
- `pause-broker`: SIGSTOP for a Kafka broker.
- `rolling-restart`: SIGTERM and a new start, node by node.
- `join`, `drain`: a node joins or is drained while a snapshot is being written.
- `kill-in-move`: a node dies while its vnodes move, and sometimes a node that takes them dies first.
- `partition`, `partial-partition`, `one-way-partition`: cuts a node off from all others, from one, or in one
  direction.
- `cut-log`, `cut-snapshots`: one node cannot reach the broker, or its calls for snapshots hang or fail. As with
  `partial-partition`, the fault lasts until the healthy nodes show new rows, and none of these may lose its work.
- `delay`, `loss`: a node's packets take 100 to 300 ms, or 5 % or 30 % of them are lost.
- `slow-disk`, `full-disk`: each sync takes 200 ms, or no space is left.
- `dead-target`: the target of the HTTP sinks refuses all requests.
- `lost-log`: kills all nodes, makes a backup, deletes the log and the snapshots, and restores them.
- `power-cut`: kills all nodes and drops all that they have not synced. A Kafka broker keeps its power.
- `flip-snapshot`, `truncate-snapshot`: damages a file of the newest snapshot while all nodes are down.
- `clock-jump`: moves a node's wall clock by an hour or a day, and back. Libraries keep the true time. With a
  retention, it jumps ahead by seconds only.
- `point-kill`, `point-pause`, `point-error`: acts just before or after a failpoint.

What --parts adds to the transfers of money between accounts:
- `retention`: The tables keep their records for six seconds. So every start and every move needs a snapshot.
- `posts`: HTTP sinks post to a server that refuses some requests, and loses some answers.
- `backups`: Backups are made one after the other. Each is verified and restored, and a node runs on it. Not with a
  log in Kafka.
- `budget`: A growing view gets a memory limit of the size that its rows have. It is suspended, and resumed some
  seconds later.
- `rescue`: While `full-disk` lasts, a view is dropped and a snapshot is asked for.
- `subscribers`: Subscribers of four views move from node to node with their tokens. Earlier reads are repeated with
  `as_of`.
- `releases`: New versions of two views and their sink are staged, switched and rolled back.
"""
