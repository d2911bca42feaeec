internal import Actors

/// Lists MySQL's open transactions for a ``PollingSource``, which repeatedly selects the rows beyond the last value of
/// a column such as `updated_at`. A slow transaction can commit a row with an older value than those already read, so
/// the source must know which transactions are still open. This file also tells why they cannot be seen: for example,
/// only a user with the right `PROCESS` sees the statements and transactions of others.
extension MySQLSession {
    private static let statusStatement = "SHOW ENGINE INNODB STATUS"

    func whyTransactionsAreHidden(_ table: RemoteTable) throws(ConnectorError) -> String? {
        guard try may({ () throws(ConnectorError) in try query(Self.statusStatement) }) else {
            return "the user lacks a right, which GRANT PROCESS ON *.* TO \(try grantee) gives"
        }
        if try !query("SELECT 1 FROM information_schema.processlist WHERE user = 'system user' AND command <> 'Daemon'")
            .isEmpty
        {
            return "the server is a replica, which does not show the transactions of its primary"
        }
        return try query(
            """
            SELECT engine FROM information_schema.tables WHERE \(naming(table))
            AND engine NOT IN ('InnoDB', 'MyISAM', 'Aria', 'MEMORY')
            """
        ).first.map { "its engine is \($0[0] ?? "")" }
    }

    /// A transaction that has written is known by its number. Any other is known by its connection, and so is a
    /// statement that has not reached InnoDB yet, because `now()` is the time at which a statement begins.
    func openTransactions() throws(ConnectorError) -> [OpenTransaction] {
        var connections = Set(
            try query(
                "SELECT id FROM information_schema.processlist WHERE info IS NOT NULL AND id <> connection_id()"
            ).compactMap { $0[0] })
        var writers: Set<String> = []
        var number: String?
        var isActive = false
        for line in try transactionLines() {
            let words: [Substring] = line.prefix(100).split { $0 == " " || $0 == "," }
            if line.hasPrefix("---TRANSACTION "), words.count > 2 {
                isActive = words[2] != "not"
                // Until it writes, a transaction has an address or a number above 2^48 in this place.
                number = UInt64(words[1]).flatMap { isActive && $0 > 0 && $0 < 1 << 48 ? "\($0)" : nil }
                if let number { writers.insert(number) }
            } else if isActive, words.count > 3, words[1] == "thread", words[2] == "id" {
                if number == nil { connections.insert(String(words[3])) } else { connections.remove(String(words[3])) }
                isActive = false
            }
        }
        return connections.sorted().map { OpenTransaction(id: "connection \($0)") }
            + writers.sorted().map { OpenTransaction(id: $0, stage: 1) }
    }

    /// Returns the part of InnoDB's status that lists transactions. `information_schema.innodb_trx` would be easier to
    /// read. But it is a cache, which is never renewed while anybody reads it ten times a second.
    private func transactionLines() throws(ConnectorError) -> [String] {
        let lines: [String] = try row(Self.statusStatement, count: 3)[2].utf8.split(separator: 0x0A).map {
            String(decoding: $0, as: UTF8.self)
        }
        guard
            let start: Int = lines.firstIndex(of: "LIST OF TRANSACTIONS FOR EACH SESSION:")
                ?? lines.firstIndex(of: "TRANSACTIONS"),
            !lines.contains("... truncated..."), lines.suffix(3).contains("END OF INNODB MONITOR OUTPUT")
        else {
            throw access.failure(
                "the server has too many open transactions for \(Self.statusStatement) to list them all")
        }
        return Array(lines[start...])
    }
}
