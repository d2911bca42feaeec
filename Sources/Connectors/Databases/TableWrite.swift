internal import Actors
internal import Dataflow

/// Writes one batch of a sink's changes to a PostgreSQL or MySQL table, within a transaction that ``DatabaseSink`` has
/// begun.
///
/// The initializer sorts the rows into removed and added rows. ``run()`` then sends the statements, the deletions
/// first. Added rows are upserted where an index allows that, and are otherwise deleted and inserted again. Much of the
/// code keeps the table's unique and foreign keys from refusing a state that exists only halfway through the batch.
struct TableWrite {
    private let target: SinkTable
    private let session: any DatabaseSession
    private let name: String
    private let names: [String]
    /// The conditions and the values of all rows.
    private var text: [UInt8] = []
    private var (removed, added): ([Row], [Row]) = ([], [])

    private typealias Row = (condition: Range<Int>, values: Range<Int>)

    /// A statement is sent when it has so many bytes, or so many conditions.
    static let (bytesMax, conditionsMax): (Int, Int) = (512 << 10, 200)

    /// Fewer rows do not pay for making a temporary table. MariaDB gains nothing from one, and MySQL refuses `LOAD DATA
    /// LOCAL` by default, so both always get statements.
    private static let bulkRowsMin: Int = 1000

    var removedCount: Int { removed.count }
    /// The number of added rows, including the rows that replace others.
    var addedCount: Int { added.count }

    init(_ rows: SinkRows, in range: Range<Int>?, to target: SinkTable, _ session: any DatabaseSession) {
        (self.target, self.session, name) = (target, session, session.name(of: target.table))
        names = target.sink.columns.map { session.quoted($0.name) }
        rows.forEach(in: range) { key, line, isRemoved in
            let start: Int = text.count
            text += isRemoved && key.isEmpty ? line : key
            let middle: Int = text.count
            if !isRemoved { text += line }
            let row: Row = (start..<middle, middle..<text.count)
            if isRemoved { removed.append(row) } else { added.append(row) }
        }
    }

    /// Deletes first, so that a value which must be unique can go from one row to another.
    ///
    /// - Returns: why a row is refused although the server has taken all statements. nil if none is.
    func run() throws(ConnectorError) -> String? {
        guard !target.sink.key.isEmpty else {
            for row in removed {
                try session.query(session.deletion(ofOne: string(row.condition), from: name))
                guard session.changedCount == 0 else { continue }
                return
                    "\(target.table.fullName) has no such row. If somebody has changed the table, empty it and resync the sink"
            }
            try insert(added)
            return nil
        }
        // In a table that refers to itself, the children must leave their parent before the parent is deleted.
        let isWritten: Bool = !target.links.isEmpty && !removed.isEmpty ? try writeUnlessDuplicate() : false
        // MySQL checks foreign keys row by row, in an order of its own.
        for group in session.isMySQL && !target.links.isEmpty ? removed.map({ [$0] }) : [removed] { try delete(group) }
        if !isWritten { try write() }
        for group in groups(target.looseKey.isEmpty ? [] : added) {
            let count: String = try session.row("SELECT count(*) FROM \(name) WHERE \(condition(group))", count: 1)[0]
            guard Int(count) ?? 0 < group.count else { continue }
            return "\(target.table.fullName) rounds its key, or takes it for another: give "
                + "\(target.looseKey.joined(separator: ", ")) a binary collation or a wider type"
        }
        return nil
    }

    private func write() throws(ConnectorError) {
        if target.traits.upserts { try upsert() } else { try replace(added) }
    }

    private func writeUnlessDuplicate() throws(ConnectorError) -> Bool {
        try session.query("SAVEPOINT tree")
        do { try write() } catch {
            guard session.hasMetDuplicate else { throw error }
            try session.query("ROLLBACK TO SAVEPOINT tree")
            return false
        }
        return true
    }

    private func upsert() throws(ConnectorError) {
        let key: [Int] = target.sink.key
        let clause: String = session.upsertClause(
            key: key.map { names[$0] }, others: names.indices.filter { !key.contains($0) }.map { names[$0] },
            in: target.table)
        func hasNull(_ row: Row) -> Bool { text[row.condition.lowerBound] == SQLRowFormat.nullMark }
        let mayReplace: Bool = added.count > 1
        if mayReplace { try session.query("SAVEPOINT upsert") }
        do throws(ConnectorError) {
            try replace(added.filter(hasNull))
            try insert(added.filter { !hasNull($0) }, clause: clause)
        } catch {
            guard mayReplace, session.hasMetDuplicate else { throw error }
            // The server checks row by row, so rows that swap unique values must all make way first.
            try session.query("ROLLBACK TO SAVEPOINT upsert")
            try replace(added, orElse: clause)
        }
    }

    /// Deletes the rows of these keys, and inserts the new ones. The table's other columns keep their values.
    ///
    /// - Parameter clause: of the upsert that has failed. If rows cannot be replaced, it lets the server refuse them.
    private func replace(_ rows: [Row], orElse clause: String? = nil) throws(ConnectorError) {
        guard !rows.isEmpty else { return }
        // The table's owner may have added columns or foreign keys since the sink was opened.
        let target: SinkTable = try SinkTable(self.target.sink, named: name, session)
        if let referrer: String = target.traits.referrer {
            guard let clause, session.isMySQL else { return try update(rows, referredToBy: referrer) }
            return try insert(rows, clause: clause)
        }
        let written: [String] = target.sink.columns.compactMap { target.table[$0.name]?.name } + target.traits.computed
        let others: [RemoteColumn] = target.table.columns.filter { !written.contains($0.name) }
        var kept: [String?] = Array(repeating: nil, count: rows.count)
        for group in groups(others.isEmpty ? [] : rows) {
            let place: String = group.indices.map { "WHEN \(string(group[$0].condition)) THEN \($0) " }.joined()
            let values: String = others.map { session.literal(of: $0) }.joined(separator: ", ")
            for old in try session.query(
                "SELECT CASE \(place)END, \(values) FROM \(name) WHERE \(condition(group)) FOR UPDATE")
            {
                guard let index: Int = Int(old[0] ?? ""), kept.indices.contains(index) else { continue }
                kept[index] = old.dropFirst().map { "," + ($0 ?? "NULL") }.joined()
            }
        }
        // The rows come back, so those that refer to them must stay.
        if session.isMySQL { try session.query("SET foreign_key_checks = 0") }
        try delete(rows)
        if session.isMySQL { try session.query("SET foreign_key_checks = DEFAULT") }
        let known: [Row] = rows.indices.filter { kept[$0] != nil }.map { rows[$0] }
        try insert(known, others: (others.map { session.quoted($0.name) }, kept.compactMap { $0 }))
        // New rows leave those columns out. In MySQL, the word DEFAULT would number each with 0.
        try insert(rows.indices.filter { kept[$0] == nil }.map { rows[$0] })
    }

    private func update(_ rows: [Row], referredToBy referrer: String) throws(ConnectorError) {
        guard !session.isMySQL else {
            throw ConnectorError(
                "rows of \(target.table.fullName) cannot be changed in place, and the foreign key \(referrer) refers to values that may change: let it refer to the key"
            )
        }
        for row in rows {
            try session.query(
                "UPDATE \(name) SET (\(names.joined(separator: ", "))) = ROW\(string(row.values)) WHERE \(string(row.condition))"
            )
            if session.changedCount == 0 { try insert([row]) }
        }
    }

    private func delete(_ rows: [Row]) throws(ConnectorError) {
        for group in groups(rows) { try session.query("DELETE FROM \(name) WHERE \(condition(group))") }
    }

    /// - Parameter others: more columns, and each row's values for them, with a comma before each.
    private func insert(_ rows: [Row], others: (names: [String], values: [String])? = nil, clause: String = "")
        throws(ConnectorError)
    {
        // For a column that is GENERATED ALWAYS AS IDENTITY.
        let overriding: String = session.isMySQL ? "" : " OVERRIDING SYSTEM VALUE"
        let head: String =
            "INSERT INTO \(name) (\((names + (others?.names ?? [])).joined(separator: ", ")))\(overriding) "
        // Many rows go through a temporary table. That is ruled out where the table treats different keys as equal,
        // because one statement must not change a row twice.
        if rows.count >= Self.bulkRowsMin, others?.names.isEmpty != false, target.traits.allowsTemporaryTables,
            target.looseKey.isEmpty, let session = session as? PostgresSession
        {
            return try session.load(
                rows.lazy.map { [text] in text[$0.values].dropFirst().dropLast() },
                like: "SELECT \(names.joined(separator: ", ")) FROM \(name)"
            ) { head + $0 + clause }
        }
        var values: [UInt8] = []
        for (index, row) in rows.enumerated() {
            if !values.isEmpty { values.append(UInt8(ascii: ",")) }
            values += text[row.values]
            if let others { values.insert(contentsOf: others.values[index].utf8, at: values.count - 1) }
            guard values.count >= Self.bytesMax || index == rows.count - 1 else { continue }
            try session.query(head + "VALUES " + String(decoding: values, as: UTF8.self) + clause)
            values.removeAll(keepingCapacity: true)
        }
    }

    private func string(_ range: Range<Int>) -> String { String(decoding: text[range], as: UTF8.self) }

    /// Returns an SQL condition that matches all these rows.
    private func condition(_ rows: ArraySlice<Row>) -> String {
        var condition: [UInt8] = []
        for row in rows {
            if !condition.isEmpty { condition += " OR ".utf8 }
            condition += text[row.condition]
        }
        return String(decoding: condition, as: UTF8.self)
    }

    /// Divides the rows into groups that are small enough for one condition each.
    private func groups(_ rows: [Row]) -> [ArraySlice<Row>] {
        var (groups, start, bytes): ([ArraySlice<Row>], Int, Int) = ([], 0, 0)
        for (index, row) in rows.enumerated() {
            bytes += row.condition.count
            guard index + 1 == min(start + Self.conditionsMax, rows.count) || bytes >= Self.bytesMax else { continue }
            groups.append(rows[start...index])
            (start, bytes) = (index + 1, 0)
        }
        return groups
    }
}
