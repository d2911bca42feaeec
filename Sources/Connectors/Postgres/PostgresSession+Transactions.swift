internal import Actors

/// Lists PostgreSQL's open transactions for a ``PollingSource``, which repeatedly selects the rows beyond the last
/// value of a column such as `updated_at`. A slow transaction can commit a row with an older value than those already
/// read, so the source must know which transactions are still open. This file also tells why they cannot be seen, as on
/// a standby.
///
/// Every user may read `pg_locks`, where each transaction holds a lock on its own virtual id from its beginning.
extension PostgresSession {
    func whyTransactionsAreHidden(_ table: RemoteTable) throws(ConnectorError) -> String? {
        // The table itself, its partitions and children, and whatever a view reads.
        let facts: [String] = try row(
            """
            WITH RECURSIVE parts (id) AS (
                SELECT \(table.id)::oid UNION SELECT part FROM parts, LATERAL (
                    SELECT inhrelid AS part FROM pg_inherits WHERE inhparent = id UNION ALL
                    SELECT refobjid FROM pg_rewrite r JOIN pg_depend ON classid = 'pg_rewrite'::regclass AND objid = r.oid
                    WHERE ev_class = id AND ev_type = '1' AND refclassid = 'pg_class'::regclass) below)
            SELECT pg_is_in_recovery(), (SELECT min(relname) FROM parts JOIN pg_class c ON c.oid = id WHERE relkind IN ('f', 'm')),
                EXISTS (SELECT FROM parts JOIN pg_subscription_rel ON srrelid = id)
            """, count: 3)
        if facts[0] == "t" { return "the server is a standby, which does not show the transactions of its primary" }
        if facts[2] == "t" { return "its rows come from another server, through a subscription" }
        return facts[1].isEmpty
            ? nil : "its rows come from \(facts[1]), which is a foreign table or a materialized view"
    }

    /// A transaction that has only read so far counts too: `now()` is the time of its beginning.
    func openTransactions() throws(ConnectorError) -> [OpenTransaction] {
        let running: [[String?]] = try query(
            """
            SELECT DISTINCT virtualtransaction FROM pg_locks JOIN pg_stat_activity USING (pid)
            WHERE locktype = 'virtualxid' AND datname = current_database() AND usesysid IS NOT NULL AND pid <> pg_backend_pid()
            """)
        // These are asked for second, so that a transaction which is prepared meanwhile is in one of the lists.
        let prepared: [[String?]] = try query(
            "SELECT transaction FROM pg_prepared_xacts WHERE database = current_database()")
        return running.map { OpenTransaction(id: $0[0] ?? "") }
            + prepared.map { OpenTransaction(id: $0[0] ?? "", stage: 1) }
    }
}
