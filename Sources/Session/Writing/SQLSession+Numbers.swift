package import Coordination
package import Dataflow
internal import SQL

// Gives out ("draws") the next numbers of serial and identity columns and of sequences, for an INSERT that omits such a
// column and for `nextval`. It also implements `setval`, `currval` and `lastval`.
//
// Sessions on different nodes must never get the same number, so the counters are kept by the cluster. The session
// counts by itself only where nobody else sees the counter: for temporary tables, and for tables that the open
// transaction has created or restarted.

/// The numbers that a session has drawn last.
struct DrawnNumbers {
    /// The number that the session has drawn last, by table and by the column's index.
    fileprivate var current: [RelationID: [Int: Int64]] = [:]
    fileprivate var last: (table: RelationID, column: Int)?
}

extension SQLSession {
    /// The column with the next numbers in place of its NULLs.
    func numbered(_ column: Column, _ index: Int, _ write: RunningWrite) async throws(SessionError) -> Column {
        let missing: Int = (0..<column.count).count(where: column.isNull)
        guard missing > 0 else { return column }
        var (source, place): (WriteTarget, Int) = (write.target, index)
        if let id: RelationID = write.table.columns[index].sequence {
            guard let sequence: Relation = await catalogForRows()[id] else {
                throw SessionError(.statement, .undefinedTable, "sequence \"\(id.label)\" does not exist")
            }
            (source, place) = (WriteTarget(numbering: sequence), 0)
        }
        guard let identity: ColumnSchema.Identity = source.schema.columns[place].identity else { return column }
        let first: Int64 = try await draw(missing, of: place, in: source, write.open)
        guard try lastNumber() <= column.type.wholeMax else {
            throw SessionError(.statement, .numericValueOutOfRange, "\(column.type.name) out of range")
        }
        func filled<Value: FixedWidthInteger & FixedWidthValue>(_: Value.Type) -> Column {
            Column(type: column.type, count: column.count) { (out: UnsafeMutableBufferPointer<Value>) in
                column.withValues(as: Value.self) { given in
                    var next: Int64 = first
                    for row in 0..<column.count {
                        out[row] = column.isNull(row) ? Value(truncatingIfNeeded: next) : given[row]
                        if column.isNull(row) { next &+= identity.step }
                    }
                }
            }
        }
        return column.type == .smallint
            ? filled(Int16.self) : column.type == .integer ? filled(Int32.self) : filled(Int64.self)
    }

    /// Lets the new version of a table continue the sequences of the version that it replaces.
    func continueNumbers(in new: Deployment, _ open: Transaction) async throws(SessionError) {
        guard let old: RelationID = new.succeeds else { return }
        var numbers: [String: Int64] = open.work.numbers[old] ?? [:]
        for column in new.relation.columns where column.identity != nil && open.work.numbers[old] == nil {
            numbers[column.name] = try await draw(NumberDraw(table: old, column: column.name, span: 0))
        }
        open.work.numbers[new.relation.id] = numbers
    }

    package func draw(_ draw: NumberDraw) async throws(SessionError) -> Int64? {
        do throws(CoordinationError) {
            return try await backend.runtime.draw(draw, until: min(deadline, .now + settings.waitLimit))
        } catch { throw SessionError(error) }
    }

    /// The first of a column's next `count` numbers.
    private func draw(_ count: Int, of index: Int, in target: WriteTarget, _ open: Transaction)
        async throws(SessionError) -> Int64
    {
        let sequence: ColumnSequence = ColumnSequence(index, of: target.relation)
        let span: Int128 = Int128(count) * Int128(sequence.identity.step)
        let first: Int64 = try await draw(span: Int64(clamping: span), index, sequence.identity, target, open)
        let last: Int128 = Int128(first) + span - Int128(sequence.identity.step)
        guard first >= ~sequence.most, last <= Int128(sequence.most) else {
            throw SessionError(
                .statement, .sequenceGeneratorLimitExceeded,
                "nextval: reached maximum value of sequence \"\(sequence.name)\" (\(sequence.most))")
        }
        drawn.current[target.relation.id, default: [:]][index] = Int64(last)
        drawn.last = (target.relation.id, index)
        return first
    }

    private func draw(
        span: Int64, _ index: Int, _ identity: ColumnSchema.Identity, _ target: WriteTarget, _ open: Transaction
    ) async throws(SessionError) -> Int64 {
        let (table, name): (TableSchema, String) = (target.schema, target.schema.columns[index].name)
        borrow(temporary: table, for: open)
        if let own: [String: Int64] = open.work.numbers[table.id] {
            // This throws if the new table takes over records from before the transaction, which already have numbers.
            if !target.relation.isSequence { _ = try await transactionTable(table, in: open) }
            let first: Int64 = own[name] ?? identity.start
            open.work.numbers[table.id]?[name] = Int64(clamping: Int128(first) + Int128(span))
            return first
        }
        var draw: NumberDraw = NumberDraw(table: table.id, column: name, span: span).first(of: table)
        draw.step = identity.step
        while true {
            if let first: Int64 = try await self.draw(draw) { return first }
            // No number has been drawn yet. The first one must be above those that the table has got in other ways.
            draw.start = identity.start
            if target.relation.isSequence { continue }
            let outer: SettingChanges? = configured
            defer { configured = outer }
            let found: Rows = try await rows { catalog throws(SQLError) in try target.greatest(index, catalog) }
            if case .bigint(let greatest)? = try await found.pull()?.columns[0].datum(at: 0), greatest >= identity.start
            {
                draw.start = Int64(clamping: Int128(greatest) + Int128(identity.step))
            }
        }
    }
}

/// The functions `nextval`, `setval`, `currval` and `lastval`.
extension SQLSession {
    package func nextNumber(of index: Int, in table: Relation) async throws(SessionError) -> Int64 {
        let open: Transaction = transaction ?? Transaction(settings.transactionModes, isImplicit: true)
        try refuseIfReadOnly("nextval()", in: open)
        return try await draw(1, of: index, in: WriteTarget(numbering: table), open)
    }

    package func setNumber(of index: Int, in table: Relation, to value: Int64, isUsed: Bool) async throws(SessionError)
    {
        let open: Transaction = transaction ?? Transaction(settings.transactionModes, isImplicit: true)
        try refuseIfReadOnly("setval()", in: open)
        let sequence: ColumnSequence = ColumnSequence(index, of: table)
        let least: Int64 = min(sequence.identity.start, 1)
        guard value >= least, value <= sequence.most else {
            throw SessionError(
                .statement, .numericValueOutOfRange,
                "setval: value \(value) is out of bounds for sequence \"\(sequence.name)\" (\(least)..\(sequence.most))"
            )
        }
        let (name, next): (String, Int64) = (
            table.columns[index].name, Int64(clamping: Int128(value) + Int128(isUsed ? sequence.identity.step : 0))
        )
        if let schema: TableSchema = table.schema { borrow(temporary: schema, for: open) }
        if open.work.numbers[table.id] != nil {
            open.work.numbers[table.id]?[name] = next
        } else {
            var restart: NumberDraw = NumberDraw(table: table.id, column: name, span: 0)
            (restart.start, restart.restarts, restart.step) = (next, true, sequence.identity.step)
            _ = try await draw(restart)
        }
        if isUsed { drawn.current[table.id, default: [:]][index] = value }
    }

    /// The number that comes next. It is not drawn.
    package func peekNumber(of index: Int, in table: Relation) async throws(SessionError) -> Int64 {
        let column: ColumnSchema = table.columns[index]
        let start: Int64 = column.identity?.start ?? 1
        if let own: [String: Int64] = transaction?.work.numbers[table.id] ?? temporaryStore.tables[table.id]?.numbers {
            return own[column.name] ?? start
        }
        return try await draw(NumberDraw(table: table.id, column: column.name, span: 0).first(of: table.schema))
            ?? start
    }

    package func currentNumber(of index: Int, in table: Relation) throws(SessionError) -> Int64 {
        if let number: Int64 = drawn.current[table.id]?[index] { return number }
        throw SessionError(
            .statement, .objectNotInPrerequisiteState,
            "currval of sequence \"\(ColumnSequence(index, of: table).name)\" is not yet defined in this session")
    }

    package func lastNumber() throws(SessionError) -> Int64 {
        if let (table, index) = drawn.last, let number: Int64 = drawn.current[table]?[index] { return number }
        throw SessionError(.statement, .objectNotInPrerequisiteState, "lastval is not yet defined in this session")
    }
}

private struct ColumnSequence {
    let name: String
    let identity: ColumnSchema.Identity
    let most: Int64

    init(_ index: Int, of table: Relation) {
        let column: ColumnSchema = table.columns[index]
        (name, identity) = (
            table.isSequence ? table.localName : DerivedName.sequence(of: table.localName, column.name),
            column.identity ?? ColumnSchema.Identity(.serial)
        )
        most = column.type == .smallint ? Int64(Int16.max) : column.type == .integer ? Int64(Int32.max) : Int64.max - 1
    }
}

extension DataType {
    /// The greatest value of a type of whole numbers.
    package var wholeMax: Int { self == .smallint ? Int(Int16.max) : self == .integer ? Int(Int32.max) : Int.max }
}
