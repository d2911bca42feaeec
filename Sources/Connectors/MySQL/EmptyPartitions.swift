internal import Actors

/// Avoids copying a whole MySQL table again when somebody drops one of its partitions that was empty.
///
/// A source follows a table through the binary log (the *stream*), and that log does not say which rows a dropped or
/// truncated partition had. Afterwards the server cannot be asked, so the source would have to copy the table again.
/// Therefore this class *probes* beforehand which partitions are empty, and tracks the range of the rows that the
/// stream has delivered since. A partition was certainly empty if the probe found it empty and all these rows lie
/// outside it. ``StatementEffects`` keeps one instance for each table.
final class EmptyPartitions {
    /// The bounds of a range, as the catalogue spells them. A bound that is not known, or is infinite, is nil.
    private struct Bounds {
        var lower: String?
        var upper: String?
    }

    /// The expression of a partitioning by ranges, if it is a column or grows with one.
    private struct Expression {
        let function: String
        let column: String
    }

    /// The values of that column in the rows that were written since the probe.
    private enum Written {
        case nothing
        case between([UInt8], [UInt8])
        case anything
    }

    /// The partitions that were empty at the probe, by their names in capitals.
    private var probed: [String: Bounds] = [:]
    /// The partitions that were added after the last row was written.
    private var added: Set<String> = []
    private var expression: Expression?
    private var written: Written = .nothing
    /// Where the log ended after the probe. An earlier statement may mean another partition of the same name.
    private var probedAt: UInt64 = 0
    /// An offset inside the last transaction that has changed the table. A probe counts only if it sees that
    /// transaction.
    private var changedAt: UInt64 = 0
    private var isPartitioned = true
    private var needsProbe = true
    private var notBefore: ContinuousClock.Instant = .now

    private static let probeInterval: Duration = .seconds(5)
    private static let growingFunctions: Set<String> = ["TO_DAYS", "TO_SECONDS", "YEAR", "UNIX_TIMESTAMP"]

    // MARK: The stream

    /// Call it before the rows of an event are read. Returns whether ``noteRow(in:)`` wants those that are written.
    func noteChange(in transaction: UInt64) -> Bool {
        guard isPartitioned else { return false }
        changedAt = transaction + 1
        needsProbe = true
        if !added.isEmpty { added = [] }
        return !probed.isEmpty
    }

    /// Widens the range of written values by the row that is in the encoder's cells.
    func noteRow(in rows: RowEncoder) {
        guard let column: String = expression?.column,
            let field: Int = rows.fields.firstIndex(where: { $0.remote.name == column }),
            case let value = rows.cells[field].bytes, Self.isOrdered(value)
        else { return written = .anything }
        switch written {
        case .nothing: written = .between(Array(value), Array(value))
        case .between(let least, let most):
            if Self.precedes(value, least) { written = .between(Array(value), most) }
            if Self.precedes(most, value) { written = .between(least, Array(value)) }
        case .anything: break
        }
    }

    /// Whether ``precedes(_:_:)`` is right for a value. It is not for NULL, a negative number, or a date with zeros.
    private static func isOrdered(_ value: UnsafeBufferPointer<UInt8>) -> Bool {
        let dash = UInt8(ascii: "-")
        guard let first: UInt8 = value.first, first != dash else { return false }
        guard value.count >= 10, value[4] == dash else { return true }
        return !value[5...6].elementsEqual("00".utf8) && !value[8...9].elementsEqual("00".utf8)
    }

    private static func precedes(_ first: some Collection<UInt8>, _ second: some Collection<UInt8>) -> Bool {
        first.count == second.count ? first.lexicographicallyPrecedes(second) : first.count < second.count
    }

    /// Forgets which partitions are empty. Call it when rows may have changed, or moved, without an event for each.
    func forget() {
        probed = [:]
        added = []
        probeSoon()
    }

    private func probeSoon() {
        isPartitioned = true
        needsProbe = true
        notBefore = .now
    }

    func noteAdded(_ names: [String]) {
        added.formUnion(names.map { $0.uppercased() })
        probeSoon()
    }

    /// Call it for a statement that drops or truncates these partitions. Returns whether all of them were certainly
    /// empty.
    func noteEmptied(_ names: [String], at offset: UInt64, _ session: MySQLSession) throws(ConnectorError) -> Bool {
        var wereEmpty = true
        for name in names.map({ $0.uppercased() }) {
            let bounds: Bounds? = probed.removeValue(forKey: name)
            if added.remove(name) != nil || !wereEmpty { continue }
            guard let bounds, offset >= probedAt else {
                wereEmpty = false
                continue
            }
            wereEmpty = try wasNothingWritten(within: bounds, session)
        }
        // The next partition takes over the range of a dropped one.
        probed = probed.mapValues { Bounds(upper: $0.upper) }
        probeSoon()
        return wereEmpty
    }

    private func wasNothingWritten(within bounds: Bounds, _ session: MySQLSession) throws(ConnectorError) -> Bool {
        if case .nothing = written { return true }
        guard case .between(let least, let most) = written, let expression else { return false }
        func value(_ bytes: [UInt8]) -> String {
            let text = String(decoding: bytes, as: UTF8.self)
            return expression.function + (text.contains("-") ? "(CAST('\(text)' AS datetime(6)))" : "(\(text))")
        }
        let tests: [String?] = [
            bounds.upper.map { "\(value(least)) >= \($0)" }, bounds.lower.map { "\(value(most)) < \($0)" }, "false",
        ]
        return try session.row("SELECT " + tests.compactMap(\.self).joined(separator: " OR "), count: 1)[0] == "1"
    }

    // MARK: Probing

    /// Call it between two transactions. It asks the server only after the table has changed, and then rarely.
    func probeIfDue(_ table: RemoteTable, _ session: MySQLSession) async throws(ConnectorError) {
        guard needsProbe, case let began = ContinuousClock.now, began >= notBefore else { return }
        defer { notBefore = .now + max((.now - began) * 100, Self.probeInterval) }
        // A table that is locked must not hold up the others.
        try session.query("SET lock_wait_timeout = 1")
        do throws(ConnectorError) {
            try await probe(table, session)
        } catch {
            // The table may have been altered meanwhile. If the connection is lost, the next statement fails too.
            try session.query("ROLLBACK")
        }
        try session.query("SET lock_wait_timeout = DEFAULT")
    }

    private func probe(_ table: RemoteTable, _ session: MySQLSession) async throws(ConnectorError) {
        let partitions: [[String]] = try session.query(
            """
            SELECT DISTINCT partition_ordinal_position, partition_name, partition_method, partition_expression, partition_description
            FROM information_schema.partitions WHERE \(session.naming(table))
            AND (partition_method LIKE 'RANGE%' OR partition_method LIKE 'LIST%') ORDER BY 1
            """
        ).map { $0.map { $0 ?? "" } }
        guard let first: [String] = partitions.first else {
            isPartitioned = false
            needsProbe = false
            return
        }
        // The stream has yet to reach the statement that has dropped a partition, and will ask about that partition.
        guard Set(partitions.map { $0[1].uppercased() }).isSuperset(of: probed.keys) else { return }
        let snapshot: DatabaseSnapshot = try await session.beginSnapshot(of: table, isExact: false)
        var empty: [String: Bounds] = [:]
        for (index, partition) in partitions.enumerated() {
            let rows: String = "\(session.name(of: table)) PARTITION (\(session.quoted(partition[1])))"
            guard try session.query("SELECT 1 FROM \(rows) LIMIT 1").isEmpty else { continue }
            empty[partition[1].uppercased()] = Bounds(
                lower: index == 0 ? nil : partitions[index - 1][4],
                upper: partition[4] == "MAXVALUE" ? nil : partition[4])
        }
        let end: UInt64 = try session.endSnapshot()
        guard snapshot.sees(0, changedAt) else { return }
        probed = empty
        probedAt = end
        expression = first[2].hasPrefix("RANGE") ? Self.expression(first[3], of: table) : nil
        written = .nothing
        needsProbe = false
    }

    private static func expression(_ text: String, of table: RemoteTable) -> Expression? {
        let tokens: [StatementToken] = StatementLexer.tokens(ofUTF8: Array(text.utf8), ClientSettings(isMariaDB: false))
        let isCall: Bool = tokens.count == 4 && growingFunctions.contains(tokens[0].keyword)
        guard isCall || tokens.count == 1, let column: RemoteColumn = table[tokens[isCall ? 2 : 0].text],
            ["date", "datetime", "timestamp"].contains(column.family) || !isCall && column.family.hasSuffix("int")
        else { return nil }
        return Expression(function: isCall ? tokens[0].keyword : "", column: column.name)
    }
}
