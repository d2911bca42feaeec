internal import Actors
internal import Dataflow
internal import Log
internal import Reading

/// The source that polls a database table or view instead of capturing its changes. Each poll, or *pass*, reads the
/// rows whose cursor column (such as `updated_at`) has grown. The first pass reads all rows, and so does a pass after
/// the table was replaced or its columns have changed. "Our" columns and rows are those of the source's table in
/// Dataprism.
///
/// A pass begins at the highest value from the start of the last pass. Transactions do not commit in the order of their
/// values, so a pass goes further back when a slow transaction has ended (see ``OpenTransactions``). The option
/// `overlap` adds a margin for values that the application has chosen earlier.
struct PollingSource: SplitSource {
    let access: DatabaseAccess
    let cursor: String
    let interval: Duration

    /// The source's stored position. Cursor and key values are the database's SQL literals. This is a stored format.
    private struct Position: Codable {
        var server: String
        /// The highest value at the start of the last pass. nil in the first pass, which reads all rows.
        var passed: String?
        /// The highest cursor value of the running pass. `after` identifies the last row that this pass has read.
        var highest: String?
        var after: [String]?
        /// Where our partitions ended before the first pass.
        var ends: [Int64]?
        /// `fed` has our columns that have had values since the first pass began, and `asked` the columns that were
        /// last wanted.
        var fed: [String]?
        var asked: [String]?
        /// The id of the database's table in the last pass.
        var table: UInt32?
        /// See ``TableBinding/wasUnique``.
        var wasUnique: Bool?
        /// Whether a pass over all rows must keep those that it cannot replace. After a reset, it need not.
        var protectsRows: Bool?
        /// The reason why the newest pass over the whole table must not remove rows, if there is one.
        var misfit: SchemaMismatch?
        var binding: TableBinding?
        var changes: [SchemaChange]?
        /// Whether a column has other values than the last pass over all rows has read.
        var isOutdated: Bool?
        var transactions: OpenTransactions?
        /// Whether the next pass over all rows is a ``SecondCopy``. Such a pass begins anew after a restart.
        var isSecondCopy: Bool?
    }

    /// The hashes of rows that need not be appended again.
    private struct KnownRows {
        /// The rows of the last pass.
        var last: Set<Int> = []
        /// The rows of the passes before it, for as long as an open transaction may make a pass go back over them.
        var earlier: Set<Int> = []
    }

    private static let name: String = "poll"
    /// The most rows of the overlap that are remembered, so that they are not appended again.
    private static let knownMax: Int = 1 << 20
    /// Rows without a cursor are read in each pass, if there are fewer than this.
    private static let nullsMax: Int = 10_000
    /// The number of highest cursor values that may be far too high without hiding later changes.
    private static let outliersMax: Int = 10
    /// A pass over all rows waits so long for the transactions that are open. After a slower one, all rows are read
    /// again.
    private static let transactionTimeout: Duration = .seconds(2)

    func run(_ task: SourceTask) async throws(ConnectorError) {
        var fed: FedTable = task.tables[0]
        let session: any DatabaseSession = try await access.connect()
        let server: String = try session.identity()
        let positions: [String: [UInt8]] = try await task.positions()
        var position: Position = try StoredJSON.value(positions[Self.name]) ?? Position(server: server)
        var wasComplete: Bool = FirstCopyMarker.isSet(for: fed, in: positions)
        guard position.server == server else { throw ConnectorError(CapturedTables.otherServer(fed.schema.remoteName)) }
        if positions[Self.name] == nil {
            position.ends = try await task.ends(of: fed)
            position.isSecondCopy = wasComplete ? true : nil
        }
        var known = KnownRows()
        var version = 0
        guard let table: RemoteTable = try session.describe(fed.schema.remoteName) else { throw missingTable(fed) }
        let hiddenBecause: String? = try session.whyTransactionsAreHidden(table)
        task.openProgress { PollEnds() }
        while true {
            fed.schema = task.schemas(after: &version)[fed.schema.topic] ?? fed.schema
            try await pass(fed, session, task, &position, &known, hiddenBecause: hiddenBecause)
            if position.ends == nil, !exchange(&wasComplete, with: true) {
                var batch = TaskBatch()
                FirstCopyMarker.set(for: fed, in: &batch)
                try await task.submit(batch)
            }
            task.report(SourceLag(records: 0, microseconds: 0))
            // The wait ends early if the table's schema changes, so that a deployment which adds columns need not wait
            // for the next poll.
            let due: ContinuousClock.Instant = .now + interval
            var seen: Int = version
            repeat {
                try await ConnectorError.sleep(for: min(due - .now, .milliseconds(200)))
            } while .now < due && task.schemas(after: &seen).isEmpty
        }
    }

    func reset(_ table: FedTable, _ task: SourceTask) async throws(ConnectorError) {
        try await task.removePositions { $0 != FirstCopyMarker.name(table) }
    }

    static func copyState(of table: TableSchema, in positions: [String: [UInt8]]) throws(ConnectorError) -> CopyState {
        guard let position: Position = try StoredJSON.value(positions[name]) else {
            return CopyState(isComplete: false)
        }
        return CopyState(
            isComplete: position.ends == nil && Set(position.asked ?? []).isSuperset(of: table.columnMarks),
            isStopped: position.changes?.contains(where: \.stopsTable) == true)
    }

    /// Why a source would miss the rows of slow transactions, and what to do. nil if it would not, or if the user has
    /// said with `overlap` how far back they may lie.
    static func missingOverlap(_ table: RemoteTable, _ options: OptionValues, hiddenBecause reason: String?) -> String?
    {
        guard options.text("overlap") == nil, let reason else { return nil }
        let isNumber: Bool = options.text("cursor").flatMap { table[$0] }?.type.isNumeric == true
        return
            "the source cannot see the open transactions that write \(table.fullName), so it could miss the rows of a slow one: "
            + "\(reason). Otherwise, set the option overlap to more than "
            + (isNumber
                ? "the cursor grows during the longest transaction, as in overlap = '100000'"
                : "the longest transaction takes, as in overlap = '10 minutes'")
    }

    static func binding(in positions: [String: [UInt8]]) throws(ConnectorError) -> (TableBinding, server: String)? {
        guard let position: Position = try StoredJSON.value(positions[name]) else { return nil }
        return position.binding.map { ($0, position.server) }
    }

    private func missingTable(_ fed: FedTable) -> ConnectorError {
        ConnectorError("the database has no table \(fed.schema.remoteName) with a column \"\(cursor)\"")
    }

    /// Takes a new description of the database's table, and stores its schema changes in the log for the cluster to act
    /// on.
    private func follow(_ described: RemoteTable, _ fed: FedTable, _ task: SourceTask, _ position: inout Position)
        async throws(ConnectorError) -> TableBinding
    {
        var table: RemoteTable = described
        var binding: TableBinding = position.binding ?? TableBinding(table, to: fed.schema)
        table.keepIDs(of: binding.table, renamed: [:])
        let difference: TableBinding.Difference = binding.follow(table, for: fed.schema)
        // A polling source does not notice single values that do not fit, so it assumes that a widened column
        // overflows.
        binding.overflows = true
        let changes: [SchemaChange] = binding.judgeChanges(of: fed.schema)
        let thawed: Bool = position.binding?.frozen?.allSatisfy((binding.frozen ?? []).contains) == false
        if thawed || position.table == table.id && !difference.altered.isSubset(of: binding.frozen ?? []) {
            position.isOutdated = true
        }
        guard binding != position.binding || changes != position.changes ?? [] else { return binding }
        position.binding = binding
        position.changes = changes
        var batch = TaskBatch()
        batch.set(Self.name, to: try StoredJSON.bytes(position))
        try batch.set(changes, of: fed.schema.topic)
        try await task.submit(batch)
        return binding
    }

    /// Runs one pass: decides where it begins, reads the rows in chunks, and appends those that are new or changed.
    ///
    /// - Parameter hiddenBecause: why the database does not show the open transactions. nil if it does.
    private func pass(
        _ fed: FedTable, _ session: any DatabaseSession, _ task: SourceTask, _ position: inout Position,
        _ known: inout KnownRows, hiddenBecause: String?
    ) async throws(ConnectorError) {
        let began = SourceOffsets(offsets: [PollEnds.now])
        func report(_ obstacle: SourceObstacle.Kind?) {
            task.reach(SourceProgress.Report(began, obstacles: obstacle.map { [fed.schema.topic: $0] } ?? [:]))
        }
        guard var table: RemoteTable = try session.describe(fed.schema.remoteName),
            let column: RemoteColumn = table[cursor]
        else { throw missingTable(fed) }
        // A poll also reads the rows of the tables that inherit from this one.
        table.excludesChildren = false
        var binding: TableBinding = try await follow(table, fed, task, &position)
        binding.wasUnique = binding.wasUnique ?? position.wasUnique
        if let trouble: String = position.changes?.trouble(of: table.fullName) {
            report(.failing)
            return task.show(trouble, of: fed, isFailure: true)
        }
        if let obstacle: String = binding.obstacle(for: fed.schema, captures: false) { throw ConnectorError(obstacle) }
        let rows = RowEncoder(binding, for: fed.schema, isMySQL: session.isMySQL)
        var stored: Position = position
        (position.fed, position.asked) = (rows.fields.map { fed.schema.mark(of: $0.own.name) }, fed.schema.columnMarks)
        (position.table, position.wasUnique) = (table.id, binding.wasUnique)
        let name: String = session.quoted(column.name)
        let start: String = try start(position.passed ?? "NULL", column, fed, session)
        // A time in the future must not become the start of later passes.
        let isPast: String = column.type.isNumeric ? "\(name) IS NOT NULL" : "\(name) <= \(session.now(for: column))"
        let past: String = "SELECT \(name) FROM \(session.source(table)) WHERE \(isPast)"
        let top: String = "\(past) ORDER BY \(name) DESC LIMIT \(column.type.isNumeric ? Self.outliersMax + 1 : 1)"
        let highest: String = try session.row(
            "SELECT \(session.literal(of: column)) FROM (SELECT min(\(name)) AS \(name) FROM (\(top)) AS top) AS m",
            count: 1)[0]
        // A table that has lost its newest rows was emptied or restored. This is checked after `highest` is read,
        // because in the other order `highest` could hide that.
        let hasGoneBack: Bool =
            position.passed == nil ? false : try session.query("\(past) AND \(name) >= \(start) LIMIT 1").isEmpty
        // A new column needs a pass over all rows, because the rows that do not change would never get its values.
        let lacksColumns: Bool = stored.fed.map { !Set($0).isSuperset(of: position.fed ?? []) } ?? false
        let mayFitNow: Bool =
            position.isOutdated.take() ?? stored.misfit.map { $0.columns != SchemaMismatch.signature(of: fed.schema) }
            ?? false
        let isReplaced: Bool = hasGoneBack || stored.table ?? table.id != table.id
        // A pass that only fills new columns changes nothing that queries see, and needs no second copy.
        if isReplaced || mayFitNow, position.ends == nil { position.isSecondCopy = true }
        if !lacksColumns, isReplaced {
            // The table's owner may delete rows because Dataprism has them, as from an outbox. So our rows stay.
            (position.passed, position.after) = (nil, nil)
            position.transactions?.forgetFloors()
            known.earlier = []
            task.note(
                "\(table.fullName) was emptied, replaced or restored, and is read again. The rows that it has lost stay here until the source is reset",
                of: fed)
        } else if lacksColumns || mayFitNow {
            try await task.flush()
            position.protectsRows = !binding.mirrorsColumns(in: fed.schema)
            position.misfit = nil
            position.passed = nil
            position.after = nil
            position.ends = try await task.ends(of: fed)
            known = KnownRows()
        }
        var order: [RemoteColumn] =
            table.key.isEmpty ? rows.fields.filter(\.isKey).map(\.remote) : table.key.compactMap { table[$0] }
        var conditions: [String] = []
        var warnings: [String] = binding.warnings(for: fed.schema)
        if let problem: String = Self.missingOverlap(table, fed.context.options, hiddenBecause: hiddenBecause) {
            // A source that an earlier version of Dataprism created goes on with the default overlap.
            if fed.schema.rules.refusesUnsafeDefinitions { throw ConnectorError(problem) }
            warnings.append(problem)
        }
        if position.passed != nil {
            let isNull: [String] = ["\(name) IS NULL"]
            if try session.bound(of: table, by: [column], where: isNull, count: Self.nullsMax) == nil {
                _ = try session.read(
                    session.select(rows.fields, from: table, where: isNull), into: rows, bytesMax: .max)
            } else {
                warnings.append(
                    "\(Self.nullsMax) or more rows have NULL in \"\(cursor)\", so new ones like them are not seen: give them a value"
                )
            }
            order = [column] + order.filter { $0 != column }
        }
        if position.after?.count != order.count {
            (position.after, position.highest) = (nil, ["", "NULL"].contains(highest) ? position.passed : highest)
            if hiddenBecause == nil { try await lookAtTransactions(session, &position) }
        }
        let floor: OpenTransactions.Floor? = position.transactions?.rereadFrom
        if position.passed != nil {
            conditions = [floor == nil ? "\(name) >= \(start)" : "\(name) IS NOT NULL"]
            if let value: String = floor?.value {
                let earlier: String = try self.start(value, column, fed, session)
                conditions = ["\(name) >= least(\(start), \(earlier))"]
            }
        }
        if let schemaMismatch: SchemaMismatch = position.misfit {
            warnings.append(schemaMismatch.text(for: fed.schema))
        }
        // A pass that must keep the rows which it cannot replace reports a schema mismatch instead.
        rows.removesFormerRows = position.ends == nil
        let trouble: String? = position.changes?.trouble(of: table.fullName, frozen: binding.frozen)
        task.show(
            trouble ?? (warnings.isEmpty ? nil : warnings.joined(separator: "; ")), of: fed, isFailure: trouble != nil)
        // A pass that goes on after a restart does not read its first rows again.
        let isWhole: Bool = position.after == nil
        if position.ends != nil { report(.copying) }
        let second: SecondCopy? = position.isSecondCopy == true && rows.hasKey ? SecondCopy() : nil
        if second != nil { try await task.declare([fed.schema.topic: .copying]) }
        var (seen, count): (Set<Int>, Int) = ([], fed.context.options.text("chunk_rows").flatMap { Int($0) } ?? 1)
        repeat {
            let end: [String]? = try session.bound(
                of: table, by: order, where: conditions + session.range(order, after: position.after), count: count)
            let range: [String] = conditions + session.range(order, after: position.after, upTo: end)
            _ = try session.read(session.select(rows.fields, from: table, where: range), into: rows, bytesMax: .max)
            // A migration may have come between the description and the rows. The next pass judges it first.
            if rows.size > 0 || position.ends != nil, case let now = try session.describe(fed.schema.remoteName),
                now?.id != table.id || now?.columns != table.columns
            {
                position = stored
                return
            }
            if rows.size > 64 << 20 { count = max(count / 4, 1) }
            if position.ends != nil, position.protectsRows == true, position.misfit == nil {
                position.misfit = SchemaMismatch.first(in: rows, for: fed.schema)
            }
            var batch: TaskBatch = TaskBatch()
            position.after = end
            if let second {
                try second.add(Self.fresh(rows.take(), [], [], &seen))
                guard end == nil else { continue }
                try await task.flush()
                let removes: Bool = position.ends.take() != nil && position.misfit == nil
                let difference: CopyDifference = try await second.difference(from: fed, removes: removes, task)
                try RecordSpool().add(difference.records, of: fed, to: &batch) { $0 }
                batch.sweep(fed, below: difference.sweptBelow ?? [])
            } else {
                for chunk in Self.fresh(rows.take(), known.last, floor == nil ? [] : known.earlier, &seen).chunks {
                    batch.add(chunk, to: fed)
                }
            }
            if end == nil {
                if let ends: [Int64] = position.ends.take(), position.misfit == nil { batch.sweep(fed, below: ends) }
                position.isSecondCopy = nil
                position.passed = position.highest
                position.transactions?.rereadFrom = nil
            }
            guard
                !batch.isEmpty || position.asked != stored.asked || position.ends != stored.ends
                    || stored.isOutdated != nil || second != nil
            else { continue }
            stored = position
            batch.set(Self.name, to: try StoredJSON.bytes(position))
            try await task.submit(batch)
        } while position.after != nil
        try await task.endDeclarations()
        if position.transactions?.isEmpty != false || known.earlier.count >= Self.knownMax {
            known.earlier = []
        } else {
            known.earlier.formUnion(known.last)
        }
        known.last = seen
        if isWhole { report(trouble == nil && position.misfit == nil ? nil : .failing) }
    }

    /// Updates the list of open transactions. Call it at the start of a pass: after the highest value was read, and
    /// before any row is.
    private func lookAtTransactions(_ session: any DatabaseSession, _ position: inout Position)
        async throws(ConnectorError)
    {
        var transactions: OpenTransactions = position.transactions ?? OpenTransactions()
        // While the cursor stands still, no transaction is overtaken.
        guard position.highest != position.passed || !transactions.isEmpty else { return }
        transactions.update(to: try session.openTransactions(), passed: position.passed)
        let deadline: ContinuousClock.Instant = .now + Self.transactionTimeout
        while position.passed == nil, position.highest != nil, transactions.reachesBeginning, .now < deadline {
            try await ConnectorError.sleep(for: .milliseconds(100))
            transactions.update(to: try session.openTransactions(), passed: position.highest)
        }
        position.transactions = transactions
    }

    /// Returns the SQL expression for the lowest cursor value that a pass reads.
    private func start(
        _ passed: String, _ column: RemoteColumn, _ fed: FedTable, _ session: any DatabaseSession
    ) throws(ConnectorError) -> String {
        let overlap: String? = fed.context.options.text("overlap")
        if column.type.isNumeric, let number: UInt64 = UInt64(overlap ?? "1000") {
            let value: String = passed.filter { $0 != "'" }
            return "\(value) - \(number)"
        }
        guard [.timestamp, .timestamptz, .date].contains(column.type),
            let time: Int64 = OptionType.microseconds(overlap ?? "1 minute")
        else {
            throw ConnectorError(
                "the cursor \"\(cursor)\" is \(column.declared), and the overlap is \(overlap ?? "the default"): "
                    + "use a time with an interval, or a number with a whole number")
        }
        return session.earlier(passed, microseconds: time)
    }

    /// The records that neither the last pass nor the earlier ones had.
    private static func fresh(_ records: RecordSet, _ known: Set<Int>, _ earlier: Set<Int>, _ seen: inout Set<Int>)
        -> RecordSet
    {
        records.filteringRows { record in
            var hasher: Hasher = Hasher()
            hasher.combine(bytes: record)
            let hash: Int = hasher.finalize()
            // The row may have changed back to that version, so it does not count as seen: the next pass appends it.
            if !known.contains(hash), earlier.contains(hash) { return false }
            if seen.count < knownMax { seen.insert(hash) }
            return !known.contains(hash)
        }
    }
}
