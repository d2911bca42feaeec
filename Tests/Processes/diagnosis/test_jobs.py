"""Every node shows the driver's jobs."""

from testbed.support import until


def test_jobs_come_go_and_move_with_the_driver(cluster):
    a, b, c = cluster.start(3)

    def jobs():
        return {(row["kind"], row["subject"]): row for row in c.sql("TABLE dataprism.jobs")}

    a.sql("CREATE TABLE t (id int) WITH (retention = '1 second'); CREATE ALERT many AS SELECT id FROM t WHERE id > 5; INSERT INTO t VALUES (1)")
    until("no advice to shrink", lambda: b.sql("TABLE dataprism.capacity")[0]["nodes_needed"] == 3)
    for lost in (None, a):
        if lost:
            lost.kill()
            cluster.settle()
        until("both jobs", lambda: {("retention", "t"), ("alert", "many")} <= jobs().keys())
    b.sql("DROP ALERT many; DROP TABLE t")
    until("their end", lambda: not any(subject for _, subject in jobs()))
