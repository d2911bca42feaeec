internal import Actors
internal import Dataflow
internal import Log

/// What the log keeps of a captured table, under the name `table/TOPIC`. This is a stored format.
struct CaptureState: Sendable, Equatable, Codable {
    /// How far a copy has come.
    struct Copy: Sendable, Equatable, Codable {
        /// The literals of the last key that was copied, and the ids of their columns.
        var after: [String]?
        var order: [Int] = []
        var rows: Int64 = 0
        /// Where our partitions ended before the first chunk.
        var ends: [Int64]?
        /// Whether another copy must follow.
        var repeats: Bool?
        /// Whether other nodes may read chunks, and how many rows they have read.
        var isShared: Bool?
        var lentRows: Int64?
        /// Whether a chunk of another node may bring back a row that the stream has deleted.
        var mayRevive: Bool?
        /// Set if it reads only the rows that have a value in one of the columns with these ids. It removes no others.
        var only: [Int]?

        /// Whether it must keep the rows that it cannot replace. Only a first copy, as after a reset, is shared.
        var protectsRows: Bool { isShared != true && (ends ?? []).contains { $0 > 0 } }
    }

    var server: String
    var binding: TableBinding
    /// Transactions before this offset are left to the copy.
    var since: UInt64
    /// Where the database's log ended when the table was described.
    var described: UInt64
    /// The columns of the stream's last rows, if it names them.
    var sent: [RemoteColumn] = []
    /// nil if the table has all rows.
    var copy: Copy?
    /// Whether changes were left out, so that it must be copied when it can be read again.
    var hasGap: Bool = false
    /// The marks of our columns when the table was described.
    var columns: [String]?
    /// The names of the columns that the database's table has got since it was first described, and that we do not read.
    var added: [String]?
    /// What ``ChangeStream/include(_:)`` has last returned.
    var inclusion: String?
    /// The names of our columns that are narrower than the database's.
    var narrow: [String]?
    var numbering: RowNumbers.Start?
    /// See ``RowEncoder/refused``.
    var refused: Set<UInt64>?
    /// Why the newest copy removes no rows.
    var misfit: Misfit?
    /// Whether the stream has had a column that the catalogue did not show.
    var hasMissedColumn: Bool?
    /// Whether it gets no changes, such as until one of its columns is accepted.
    var isStopped: Bool?
}

/// A table that a stream feeds.
final class CapturedTable {
    fileprivate(set) var fed: FedTable
    /// The option `table`.
    let name: String
    let rows: RowEncoder
    /// nil until the database's table was found.
    var state: CaptureState? { didSet { if state != oldValue { isChanged = true } } }
    /// Whether the log lacks the newest ``state``.
    var isChanged: Bool = false
    /// Why it gets no records.
    fileprivate(set) var trouble: String?
    /// Whether its status shows a failure, such as columns that keep their last values.
    var isFailing: Bool = false
    /// How it may differ although it gets records.
    fileprivate(set) var warnings: [String] = []
    /// How the database's columns differ from ours, and what the log last got of that.
    fileprivate(set) var changes: [SchemaChange]?
    var toldChanges: [SchemaChange] = []
    /// See ``TableBinding/mayOverflow(_:)``.
    fileprivate var mayOverflow: Bool = false
    /// From before it was last described.
    fileprivate var fingerprint: String?
    /// Whether it has begun with the rows that were there.
    let hasOldRows: Bool
    /// nil unless chunks are being read.
    var copy: TableCopy? { willSet { if newValue == nil, copy?.mayRevive == true { state?.copy?.mayRevive = true } } }
    /// Where the open transaction's records begin. nil if it has none for this table.
    fileprivate var start: RowEncoder.Mark?
    /// The open transaction's records before those in ``rows``, if it is large.
    var spooled: [PackedRecords] = []
    /// All records of a large transaction that was committed after those in ``rows``.
    fileprivate var committed: [PackedRecords] = []
    /// nil unless its rows are numbered, and the numbers are known.
    var numbers: RowNumbers?
    /// A copy of the state's, for the path of each row.
    fileprivate var since: UInt64 = .max

    var positionName: String { Self.positionName(fed) }
    var remote: RemoteTable? { state?.binding.table }
    /// Whether rows that come again replace those that it has.
    var canCopyAgain: Bool { !fed.schema.primaryKey.isEmpty }
    /// Its first chunk shows that there are more, and that they fit into memory.
    var wantsHelp: Bool {
        copy != nil && state?.copy?.isShared == true && state?.copy?.after != nil && number("tasks") > 1
    }

    func number(_ option: String) -> Int { fed.context.options.text(option).flatMap { Int($0) } ?? 1 }

    static func positionName(_ fed: FedTable) -> String { positionName(fed.schema.topic) }
    static func positionName(_ topic: String) -> String { "table/" + topic }
    static func positionNames(_ fed: FedTable) -> [String] {
        [positionName(fed), SchemaChange.positionName(fed.schema.topic)]
    }

    init(_ fed: FedTable, name: String, state: CaptureState?, isMySQL: Bool) {
        (self.fed, self.name, self.state) = (fed, name, state)
        rows = RowEncoder(isMySQL: isMySQL)
        rows.refused = state?.refused ?? []
        hasOldRows = fed.context.options.isOn("copy")
    }

    /// Has all rows read again, because the stream cannot tell what has become of them.
    func copyAgain(because reason: String) {
        guard canCopyAgain || state?.copy != nil else {
            return rows.addRefusal(because: "\(reason). The table has no key, so it cannot be copied again")
        }
        copy = nil
        state?.copy = CaptureState.Copy()
        rows.refused = []
    }

    /// Call it when chunks of other nodes were given up. Reading them again mends all but rows that they have revived.
    func mendAfterLoans() {
        if state?.copy?.mayRevive == true || copy?.mayRevive == true { copyAgain(because: "") }
    }
}

/// The tables of one stream, and the transaction that it is reading.
final class CapturedTables {
    let all: [CapturedTable]
    /// It grows whenever a table's fields may have changed.
    private(set) var version: Int = 0
    private let session: any DatabaseSession
    private unowned let stream: any ChangeStream
    private let task: SourceTask
    private let server: String
    /// The option `transaction_memory`.
    let bytesMax: Int
    private var touched: [CapturedTable] = []
    /// Of the transactions that were read since ``take(into:)``.
    private(set) var committedBytes: Int = 0
    /// It is replaced after each transaction that has used it.
    private var spool: RecordSpool = RecordSpool()

    /// What a transaction has for one table.
    typealias Part = (table: CapturedTable, spooled: [PackedRecords], records: RecordSet)

    /// A stream hands over its transactions when they have so many bytes.
    private static let batchBytes: Int = 1 << 20

    init(
        _ all: [CapturedTable], session: any DatabaseSession, stream: any ChangeStream, task: SourceTask,
        server: String, bytesMax: Int
    ) {
        (self.all, self.session, self.stream, self.task) = (all, session, stream, task)
        (self.server, self.bytesMax) = (server, bytesMax)
    }

    // MARK: Transactions

    var hasRecords: Bool { committedBytes > 0 }
    var isFull: Bool { committedBytes >= Self.batchBytes }

    /// Call it before a row of a transaction is added to a table. Returns false if the table does not want it.
    ///
    /// - Parameter offset: one within the transaction's commit.
    @inline(__always)
    func touch(_ table: CapturedTable, at offset: UInt64) throws(ConnectorError) -> Bool {
        guard offset >= table.since else { return false }
        if table.start == nil {
            table.start = table.rows.mark
            touched.append(table)
        }
        var bytes: Int = 0
        for table in touched { bytes &+= table.rows.size }
        if bytes > min(bytesMax, RecordSpool.memoryBytes) &+ committedBytes { try spill() }
        return true
    }

    private func spill() throws(ConnectorError) {
        for table in touched {
            if let start: RowEncoder.Mark = table.start {
                table.spooled += try spool.keep(table.rows.take(from: start))
            }
        }
    }

    func commit(id: UInt32, end: UInt64) throws(ConnectorError) {
        if touched.contains(where: { !$0.spooled.isEmpty }) {
            try spill()
            for (table, spooled, _) in withdraw() {
                table.copy?.miss(id: id, end: end)
                if table.rows.hasKey || table.state?.copy == nil { table.committed += spooled }
            }
            // The stream hands it over before it reads on.
            committedBytes += Self.batchBytes
        }
        for table in touched {
            guard let start: RowEncoder.Mark = table.start.take(), table.rows.size > start.size else { continue }
            if !table.rows.hasKey, table.state?.copy != nil {
                // Without a key, a row must not come both from the stream and from the copy.
                let records: RecordSet = table.rows.take(from: start)
                table.copy?.remember(records, id: id, end: end)
            } else {
                table.copy?.remember(table.rows.records(from: start), id: id, end: end)
            }
            committedBytes += table.rows.size - start.size
        }
        touched.removeAll(keepingCapacity: true)
    }

    /// Takes back what the open transaction has added.
    func withdraw() -> [Part] {
        spool = RecordSpool()
        return exchange(&touched, with: []).compactMap { table in
            table.start.take().map { (table, exchange(&table.spooled, with: []), table.rows.take(from: $0)) }
        }
    }

    /// Call it between two transactions.
    func take(into batch: inout TaskBatch) throws(ConnectorError) {
        let placed: RecordSpool = RecordSpool()
        for table in all where table.rows.size > 0 || !table.committed.isEmpty {
            if table.mayOverflow, try hasMisfit(table) {
                _ = table.rows.take()
                table.committed = []
                table.state?.binding.overflows = true
                stop(table, "")
                try look(at: table, keepsDescription: stream.tellsAlterations)
                continue
            }
            let (records, pieces): (RecordSet, [PackedRecords]) = (
                table.rows.take(), exchange(&table.committed, with: [])
            )
            if table.rows.refused != table.state?.refused ?? [] { table.state?.refused = table.rows.refused }
            // The next copy numbers all rows anew.
            if table.rows.isNumbered, table.state?.copy != nil || table.trouble != nil || table.state?.misfit != nil {
                continue
            }
            try add(records, pieces, of: table, to: &batch, placed)
        }
        committedBytes = 0
    }

    private func hasMisfit(_ table: CapturedTable) throws(ConnectorError) -> Bool {
        for piece in table.committed {
            let records: RecordSet
            do { records = try piece.unpacked() } catch { throw ConnectorError(error.message) }
            if Misfit.first(among: records, hasKey: table.rows.hasKey, for: table.fed.schema) != nil { return true }
        }
        return Misfit.first(in: table.rows, for: table.fed.schema) != nil
    }

    /// Adds records, and then those that wait on disk. It numbers them if the table needs that.
    func add(
        _ records: RecordSet, _ pieces: [PackedRecords], of table: CapturedTable, to batch: inout TaskBatch,
        _ spool: RecordSpool = RecordSpool()
    ) throws(ConnectorError) {
        func keyed(_ records: RecordSet) throws(ConnectorError) -> RecordSet {
            guard table.numbers?.byteCount ?? 0 <= bytesMax else {
                throw ConnectorError(
                    "\(table.name) has no key, and counting its rows takes more than \(bytesMax >> 20) MiB: raise the connection's option transaction_memory"
                )
            }
            return table.numbers?.number(records, table.rows.fields) ?? records
        }
        batch.add(try keyed(records), to: table.fed)
        try spool.add(pieces, of: table.fed, to: &batch, through: keyed)
        if table.numbers?.isAstray == true {
            copyAgain(table, because: "the database has deleted a row that the source lacks")
        }
    }

    func copyAgain(_ table: CapturedTable, because reason: String) {
        task.note(
            "\(table.name) \(table.canCopyAgain ? "is copied again" : "may lack changes"): \(reason)", of: table.fed)
        table.copyAgain(because: reason)
    }

    /// For what may happen all the time: a copy that is under way ends first, or none ever would.
    func copyAgainSoon(_ table: CapturedTable, because reason: String) {
        guard table.canCopyAgain, table.state?.copy?.ends != nil else { return copyAgain(table, because: reason) }
        table.state?.copy?.repeats = true
    }

    func note(_ text: String, of table: CapturedTable) { task.note(text, of: table.fed) }

    // MARK: Descriptions

    /// Those of these tables that have changed in the catalogue since the last call. The caller must look at them.
    func changed(among some: [CapturedTable]) throws(ConnectorError) -> [CapturedTable] {
        guard !some.isEmpty else { return [] }
        let fingerprints: [String] = try stream.fingerprints(of: some.map(\.name))
        return zip(some, fingerprints).filter { exchange(&$0.fingerprint, with: $1) != $1 }.map(\.0)
    }

    /// Goes on with other columns of ours. Call it between two transactions.
    func adopt(_ schemas: [String: TableSchema]) throws(ConnectorError) {
        for table in all {
            guard let schema: TableSchema = schemas[table.fed.schema.topic], schema != table.fed.schema else {
                continue
            }
            let hasSameColumns: Bool =
                schema.columns == table.fed.schema.columns && schema.columnMarks == table.fed.schema.columnMarks
            let hasSameUse: Bool =
                schema.use == table.fed.schema.use && DeclinedColumns(schema) == DeclinedColumns(table.fed.schema)
            table.fed.schema = schema
            guard !hasSameColumns || !hasSameUse else { continue }
            if !hasSameColumns { (table.copy, table.since) = (nil, .max) }
            try look(at: table, keepsDescription: stream.tellsAlterations && table.trouble == nil && hasSameColumns)
        }
    }

    /// Describes the database's table again, and follows what has changed. What is wrong with it stops no other table.
    ///
    /// - Parameters:
    ///   - statement: the one that the stream has reached.
    ///   - keepsDescription: the stream has yet to reach the alterations that the catalogue shows, and will tell them.
    func look(
        at table: CapturedTable, after statement: TableBinding.Alteration = .init(), keepsDescription: Bool = false
    ) throws(ConnectorError) {
        guard table.state?.server ?? server == server else { return stop(table, Self.otherServer(table.name)) }
        guard var found: RemoteTable = try session.describe(table.name) else {
            return stop(table, "the database has no table \(table.name), or the user may not see it")
        }
        let (old, schema): (CaptureState?, TableSchema) = (table.state, table.fed.schema)
        if let known: RemoteTable = old?.binding.table {
            found.keepIDs(of: known, renamed: statement.renamed)
            // What an earlier release has stored lacks details.
            let hasSameColumns: Bool = found.columns.elementsEqual(known.columns) {
                ($0.name, $0.declared) == ($1.name, $1.declared)
            }
            if keepsDescription, found.obstacle == nil, known.uniques != nil || !hasSameColumns { found = known }
        }
        var binding: TableBinding = old?.binding ?? TableBinding(found, to: schema)
        let isBack: Bool = schema.columnMarks.contains { $0.hasPrefix("\u{1}") && old?.columns?.contains($0) == false }
        let was: RemoteTable = binding.table
        // Another table has other ids for the same names.
        if found.id != was.id { table.state?.sent = [] }
        var difference: TableBinding.Difference = binding.follow(found, for: schema, statement)
        let changes: [SchemaChange] = binding.judgeChanges(of: schema)
        let frozen: [String] = binding.frozen ?? []
        difference.altered.formUnion(
            Set(old?.binding.frozen ?? []).intersection(binding.fields(of: schema).map(\.own.name)))
        let fillings: [Int: NewColumns.Filling] = followNewColumns(&binding, after: was, difference, of: table)
        let differs: Bool =
            isBack
            || old != nil
                && (difference.isWhole || !difference.altered.isSubset(of: frozen) || fillings.values.contains(.copy))
        let added: [RemoteColumn] = binding.unserved(schema).filter { column in
            let before: RemoteColumn? =
                was.id == found.id ? was.columns.first { $0.id == column.id } : was[column.name]
            // One that was renamed aside is left over once its former name reads the new column.
            let wasRead: Bool =
                old?.binding.fields(of: schema).contains {
                    $0.remote.id == before?.id && difference.altered.contains($0.own.name)
                } == true
            return wasRead || before.map { old?.added?.contains($0.name) == true } ?? true
        }
        let follows: Bool = schema.use?.follows == true && table.canCopyAgain
        let wanted: [RemoteColumn] = added.filter { binding.newColumns?.isDeclined($0, by: schema) != true }
        table.changes =
            changes
            + (follows ? wanted : []).map { binding.newColumns?.change(for: $0) ?? SchemaChange(.added, $0.schema()) }
        let obstacle: String? = binding.obstacle(for: schema, captures: true)
        var inclusion: String?
        do throws(ConnectorError) {
            // Also a table that has lost its key: the server would refuse its users' updates.
            if found.obstacle == nil, obstacle == nil || old != nil { inclusion = try stream.include(found) }
        } catch {
            guard error != .cancelled else { throw error }
            // A lost connection is no fault of the table.
            _ = try stream.end()
            return stop(table, obstacle ?? error.message)
        }
        let stopping: String? = changes.trouble(of: found.fullName)
        table.state?.isStopped = nil
        if let reason: String = stopping ?? obstacle {
            // The next statement may change these columns again.
            if found != was { table.state?.described = try stream.end() }
            table.state?.binding = binding
            table.state?.added = added.map(\.name)
            return stop(table, reason)
        }
        table.warnings = try binding.warnings(for: schema) + [found.caveat, stream.caveat()].compactMap { $0 }
        table.warnings += (follows ? [] : wanted).prefix(3).map {
            "\(found.fullName) has a new column. To read it, run ALTER TABLE \(schema.currentName) ADD COLUMN \"\($0.name)\" \($0.schema().typeName)"
        }
        if binding == old?.binding, inclusion == old?.inclusion, table.since != .max { return }

        let end: UInt64 = try stream.end()
        var state: CaptureState =
            table.state ?? CaptureState(server: server, binding: binding, since: end, described: end)
        if old == nil, table.hasOldRows { state.copy = CaptureState.Copy(isShared: true) }
        if found != old?.binding.table { state.described = end }
        state.added = added.map(\.name)
        (state.binding, state.hasGap, state.columns) = (binding, false, schema.columnMarks)
        let narrow: [String] = binding.widened(of: schema).map(\.name).filter { !frozen.contains($0) }
        (state.inclusion, state.narrow, state.since) = (inclusion, narrow, min(state.since, end))
        (table.state, table.since, table.trouble) = (state, state.since, nil)
        if old?.binding != binding { table.copy = nil }
        table.rows.use(binding.loggedFields(of: schema), frozen: frozen)
        table.mayOverflow = binding.mayOverflow(schema)
        table.rows.isNumbered = binding.isNumbered(schema)
        if state.numbering?.columns != RowNumbers.signature(of: table.rows.fields) { table.numbers = nil }
        version += 1
        if old?.hasGap == true {
            copyAgain(table, because: "it was stopped, and its changes were left out meanwhile")
        } else if differs {
            copyAgain(table, because: "its columns, key or partitions have changed")
        } else if old?.inclusion ?? inclusion != inclusion {
            copyAgain(table, because: "its publication has changed, or may have left out changes")
        } else if table.rows.hasKey, old?.narrow?.allSatisfy((narrow + frozen).contains) == false {
            copyAgain(table, because: "a column is now wide enough for its values")
        } else if let misfit: Misfit = state.misfit, misfit.columns != Misfit.signature(of: schema) {
            copyAgain(table, because: "its rows may fit the source's new columns")
        } else if table.rows.isNumbered, table.numbers == nil, state.copy == nil {
            copyAgain(table, because: "it has no key, and its rows must be counted anew")
        }
        let sparse: [Int] = fillings.filter { $0.value == .copyOfValues }.keys.sorted()
        guard old != nil, !sparse.isEmpty else { return }
        if let copy: CaptureState.Copy = table.state?.copy, copy.only == nil {
            // A copy that has just been ordered has these values anyway.
            if copy != CaptureState.Copy() { copyAgain(table, because: "it has got a column during its copy") }
        } else {
            table.copy = nil
            table.state?.copy = CaptureState.Copy(only: sparse + (state.copy?.only ?? []))
        }
    }

    /// Call it when more is known of the values of new columns.
    func noteNewColumns(of table: CapturedTable) {
        guard let binding: TableBinding = table.state?.binding else { return }
        for (place, change) in (table.changes ?? []).enumerated() where change.kind == .added {
            guard let remote: RemoteColumn = binding.table[change.column.name] else { continue }
            table.changes?[place].column = binding.newColumns?.schema(of: remote) ?? change.column
        }
    }

    /// Returns how the columns that the source has begun to read get their values, by the ids of the database's.
    private func followNewColumns(
        _ binding: inout TableBinding, after was: RemoteTable, _ difference: TableBinding.Difference,
        of table: CapturedTable
    ) -> [Int: NewColumns.Filling] {
        let schema: TableSchema = table.fed.schema
        var new: NewColumns = binding.newColumns ?? NewColumns(for: schema)
        new.check(binding.table, after: was, difference)
        var fillings: [Int: NewColumns.Filling] = [:]
        for field in binding.fields(of: schema) where difference.fed.contains(field.own.name) {
            fillings[field.remote.id] = table.canCopyAgain && !schema.isNumbered ? new.filling(of: field) : .copy
        }
        let isSure: Bool = !stream.tellsAlterations && table.state?.copy == nil && table.state?.hasMissedColumn != true
        new.follow(binding, after: was, difference, for: schema, isSure: isSure)
        if new.columns != binding.newColumns?.columns ?? [] { table.state?.hasMissedColumn = nil }
        binding.newColumns = new
        return fillings
    }

    static func otherServer(_ name: String) -> String {
        "\(name) was read from another server than this one. If this is the right one, reset the source: "
            + "it then copies the table again"
    }

    private func stop(_ table: CapturedTable, _ reason: String) {
        (table.trouble, table.since, table.copy) = (reason, .max, nil)
        table.state?.hasGap = true
        table.state?.isStopped = true
        if !reason.isEmpty, table.changes?.contains(where: { $0.stopsTable && $0.kind != .unreadable }) != true {
            table.changes = [SchemaChange(unreadable: reason)]
        }
        table.mayOverflow = false
        version += 1
    }
}

extension RemoteTable {
    /// For a database that does not number its columns: those with the same name are the same, and so are renamed ones.
    ///
    /// - Parameter renamed: former names by new ones, in capitals.
    mutating func keepIDs(of old: RemoteTable, renamed: [String: String]) {
        guard id == 0 else { return }
        var next: Int = old.columns.map(\.id).max() ?? 0
        for place in columns.indices {
            if let same: RemoteColumn = old[columns[place].name] {
                columns[place].id = same.id
            } else if let was: RemoteColumn = renamed[columns[place].name.uppercased()].flatMap({ old[$0] }),
                self[was.name] == nil
            {
                columns[place].id = was.id
            } else {
                next += 1
                columns[place].id = next
            }
        }
    }
}
