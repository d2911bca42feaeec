internal import Actors
internal import Coordination
internal import Dataflow
internal import Log
internal import Reading
internal import SQL
internal import Session
internal import Synchronization

// The statements that deal with a table's *dead letters*, the records that the table has refused, for example as
// malformed or late. `RETRY DEAD LETTERS` and `BACKFILL` admit such records after all, `CORRECT DEAD LETTERS` replaces
// them with corrected records, and `DISMISS DEAD LETTERS` discards them. A letter is *open* until one of these
// statements *closes* it.
//
// The statements work through *amendments*, which cancel or admit records in the log, so `UNDO AMENDMENT` is here too.

/// The parsing and binding that RETRY, CORRECT, DISMISS and BACKFILL have in common. Each of these statements closes
/// the dead letters that it names.
struct LetterOrder: Sendable {
    let kind: Amendment.Kind
    var table: NameSyntax
    var condition: ExpressionSyntax?
    /// The corrected record.
    var record: ExpressionSyntax?
    /// The times after FROM and TO, if the statement is a BACKFILL.
    var times: (from: ExpressionSyntax?, to: ExpressionSyntax?)

    init(_ kind: Amendment.Kind, _ parser: inout StatementParser) throws(Failure) {
        (self.kind, table) = (kind, try parser.name())
        if kind == .correct {
            try parser.expect("SET record =")
            record = try parser.expression(before: "WHERE")
        }
        if kind == .backfill, parser.take("FROM") { times.from = try parser.expression(before: "TO", "WHERE") }
        if kind == .backfill, parser.take("TO") { times.to = try parser.expression(before: "WHERE") }
        if parser.take("WHERE") { condition = try parser.expression() }
    }

    func bind(_ binder: StatementBinder) throws(Failure) -> BoundStatement {
        let table: Relation = try binder.relation(table, "table") {
            $0.inactive == nil && ($0.schema != nil || !$0.isInlined && kind != .backfill)
        }
        guard let schema: TableSchema = table.schema else { return try bind(table, withoutRecords: binder) }
        guard kind != .retry || schema.primaryKey.isEmpty || table.cut == nil else {
            throw .unsupported(
                "RETRY for a table with a key whose first records were deleted", at: self.table.location,
                hint: "CORRECT DEAD LETTERS OF \(SQLText.typed(table)) SET record = record appends them again.")
        }
        let type: DataType = schema.eventTime.map { schema.columns[$0.column].type } ?? .timestamp
        let range: (Int64, Int64) = try binder.times(from: times.from, to: times.to, as: type)
        let query: WritePlan.Query = try binder.deadLetters(of: table, where: condition, record: record)
        let tag: String = kind.rawValue.uppercased()
        let found: Found = Found()
        var action: Action = Action(name: tag, needs: [.own(table.id)], isReadOnly: false) { [kind] context in
            let (rows, acceptsLoss): ([Delta], Bool) = found.value.withLock { $0 }
            let letters: Letters = Letters(
                table: table, schema: schema, rows: rows, context: context, acceptsLoss: acceptsLoss)
            let (count, notice): (Int64, String?) =
                switch kind {
                case .dismiss: try await letters.dismiss()
                case .correct: try await letters.correct()
                default: try await letters.admit(kind, from: range.0, to: range.1)
                }
            return StatementResult(.wrote(tag, Int(count)), notice: notice)
        }
        action.onSession = { session throws(SessionError) in
            try await session.backend.sessions.services.catchUp(beforeAmending: schema)
            let rows: [Delta] = try await session.rows(of: query).all().filter { $0.count > 0 }
            let acceptsLoss: Bool = session.settings.acceptsLoss
            found.value.withLock { $0 = (rows, acceptsLoss) }
        }
        return .action(action)
    }

    /// The dead letters that the session has selected, and its setting `accept_loss`, on their way to the action.
    final class Found: Sendable {
        let value: Mutex<([Delta], Bool)> = Mutex(([], false))
    }
}

/// Closes the open dead letters that ``StatementBinder/deadLetters(of:where:record:)`` has selected. Each operation
/// returns how many letters it has closed.
private struct Letters {
    let table: Relation
    let schema: TableSchema
    let rows: [Delta]
    let context: Action.Context
    let acceptsLoss: Bool

    /// Returns the offsets of the letters that are still open. A letter that was closed a moment ago may still be
    /// listed.
    private func offsets(_ batches: [Delta], at column: Int = 0) -> OffsetSet {
        // A change of the primary key copies the open letters together with the rows, so the letters that it admits are
        // still open.
        let closed = OffsetSet(
            joining: (schema.amendments ?? []).flatMap { $0.kind == .rekey ? [$0.void] : [$0.void, $0.admitted] })
        var found: [Int: [Int64]] = [:]
        for (partition, offset) in batches.flatMap({ $0.places(at: column) })
        where !closed.contains(offset, in: partition) {
            found[partition, default: []].append(offset)
        }
        return OffsetSet(offsets: found)
    }

    func dismiss() async throws -> (Int64, String?) {
        let void: OffsetSet = offsets(rows)
        guard !void.isEmpty else { return (0, nil) }
        // While a release (a deployed change of the pipeline's SQL) keeps another version of the table, nothing can be
        // dismissed, because that version may have accepted these records.
        let catalog: Catalog = await context.services.catalog().0
        if let release: Release = catalog.releases.kept.first(where: {
            ($0.isOpen || $0.keep > 0) && $0.ids.contains(table.id)
        }),
            catalog.relations(with: .topic(schema.topic)).contains(where: { $0.inactive?.serving == table.id })
        {
            throw SessionError(
                .statement, .objectNotInPrerequisiteState, "a release keeps another version of \"\(table.name)\"",
                hint:
                    "Wait until it is over, or run \(release.state == .switched ? "FINISH" : "DISCARD") RELEASE \(release.number)."
            )
        }
        let isWritten: Bool = catalog.nodes.contains {
            guard case .sink(let sink) = $0.kind, sink.deadLetters == .ofTable else { return false }
            return catalog[sink.id]?.dependencies.contains(table.id) == true
        }
        // A sink that exports these dead letters learns of their removal only from a new version of the table, so the
        // table is built again.
        if isWritten, table.cut == nil {
            let deletion: AmendedTable = try await context.numbered(Amendment(.delete, void: void), of: table)
            _ = try await context.amend([deletion], acceptsLoss: acceptsLoss)
            return (void.count, nil)
        }
        let amendment: Amendment = try await context.numbered(Amendment(.dismiss, void: void), of: table).changed
        try await context.services.dismiss(amendment, of: table)
        let notice: String =
            "sinks of these dead letters keep them, because the first records of \"\(table.name)\" were deleted"
        return (void.count, isWritten ? notice : nil)
    }

    /// Admits the records that were refused for their event time, if that time lies in `from..<to`.
    func admit(_ kind: Amendment.Kind, from: Int64, to: Int64) async throws -> (Int64, String?) {
        let open: OffsetSet = offsets(
            rows.map { batch in batch.kept { kind == .retry || batch.columns[2].datum(at: $0) == .text("late") } })
        var (places, earliest): ([Delta], Int64?) = ([], nil)
        let rules: InputRules = try await context.rules(of: table, before: kind.rawValue.uppercased(), deletes: false)
        var violation: String?
        try await context.services.forEachRow(of: table.id, at: open) { all in
            guard let time: Int = schema.eventTime?.column else { return }
            all.columns[time].withValues(as: Int64.self) { times in
                for row in 0..<all.count where times[row] >= from && times[row] < to {
                    earliest = min(earliest ?? .max, times[row])
                }
                let own: Delta = Delta(columns: Array(all.columns[schema.columns.count...].prefix(2)), count: all.count)
                places.append(own.kept { times[$0] >= from && times[$0] < to })
                let wanted: Delta = all.kept { times[$0] >= from && times[$0] < to }
                violation = violation ?? rules.firstViolation(in: wanted)
            }
        }
        if let violation { throw InputRules.refusal(of: kind.rawValue.uppercased(), because: violation) }
        let admitted: OffsetSet = offsets(places.filter { $0.count > 0 })
        var notices: [String] = []
        if !admitted.isEmpty {
            let amendment: Amendment = Amendment(kind, admitted: admitted, earliest: earliest)
            notices.append(
                try await context.amend([try await context.numbered(amendment, of: table)], acceptsLoss: acceptsLoss))
        }
        if kind == .retry, admitted.count < open.count {
            notices.append(
                "\(open.count - admitted.count) stay open, because the table cannot read them. CORRECT or DISMISS these dead letters."
            )
        }
        return (admitted.count, notices.isEmpty ? nil : notices.joined(separator: " "))
    }

    func correct() async throws -> (Int64, String?) {
        var pending: PendingAmendment = PendingAmendment(table: table, kind: .correct, void: offsets(rows))
        let lenient: TableSchema = schema.withoutLateness
        let rules: InputRules = try await context.rules(of: table, before: "CORRECT", deletes: false)
        for batch in rows {
            for (row, place) in batch.places(at: 0).enumerated()
            where pending.void.contains(place.offset, in: place.partition) {
                var records: RecordSet = RecordSet()
                records.append(value: batch.columns[3].isNull(row) ? [] : batch.columns[3].withRaw(row) { Array($0) })
                var made: SourceBatch?
                records.forEachBatch(from: 0, appendTime: WallClock.microseconds) {
                    made = SourceDecoder(schema: lenient, partition: 0).decode($0)
                }
                guard let made, made.rows.count == 1 else {
                    let reason: String =
                        made.flatMap { $0.dead.count > 0 ? TextFormat.string($0.dead.columns[5].datum(at: 0)) : nil }
                        ?? "it is empty"
                    throw SessionError(
                        .statement, .dataException,
                        "the correction of offset \(place.offset) in partition \(place.partition) is refused too: \(reason)",
                        hint: "Nothing has changed. Write the record as \(schema.format.rawValue.uppercased()).")
                }
                if let violation: String = rules.firstViolation(in: made.rows) {
                    throw InputRules.refusal(
                        of: "the correction of offset \(place.offset) in partition \(place.partition)",
                        because: violation)
                }
                try pending.add(made.rows, replacing: [place], from: records.records[0].value)
            }
        }
        guard schema.primaryKey.isEmpty else { return try await upsert(pending) }
        guard !pending.void.isEmpty else { return (0, nil) }
        let amended: [AmendedTable] = try await context.prepare([pending], acceptsLoss: acceptsLoss)
        return (pending.void.count, try await context.amend(amended, acceptsLoss: acceptsLoss))
    }

    /// Appends the corrections to a table with a key as ordinary rows, and dismisses the letters. The append is
    /// idempotent, so repeating an interrupted statement adds no row twice.
    private func upsert(_ pending: PendingAmendment) async throws -> (Int64, String?) {
        var records: RecordSet = RecordSet()
        var text: String = table.id.rawValue
        for (partition, rows) in pending.replacements.sorted(by: { $0.key < $1.key }) {
            for row in rows { records.append(value: row.record) }
            text += " \(partition) \(pending.void.ranges[partition] ?? [])"
        }
        guard records.count > 0 else { return (0, nil) }
        let key: AppendKey = AppendKey(key: "correct-\(Origin(name: text).id)", bodyHash: 0)
        let receipt: AppendReceipt = try await context.services.append(
            topic: schema.topic, records: records, requests: [], idempotency: key)
        _ = try await context.services.read(
            [], for: nil, after: receipt.frontier, needsClock: false, timeout: .seconds(30))
        return try await dismiss()
    }
}

/// The statements about dead letters change a table's rows without writing them, so the checks of a write do not see
/// the change.
extension Action.Context {
    /// Refuses the statement if it could break a unique or a foreign key. Returns the rules for checking its rows.
    fileprivate func rules(of table: Relation, before statement: String, deletes: Bool) async throws -> InputRules {
        let rules = InputRules(of: table, await services.catalog().0.state)
        guard let key: String = rules.bypassedKey(ifItDeletes: deletes) else { return rules }
        throw SessionError(
            .statement, .objectNotInPrerequisiteState,
            "\(statement) could break constraint \"\(key)\" of table \"\(table.name)\"",
            hint: "Write the rows with INSERT or UPDATE. Or drop the constraint, and add it again afterwards.")
    }

    fileprivate func checkConstraints(of table: Relation, undoing amendment: Amendment) async throws {
        // Dismissed letters come back as letters, and not as rows.
        guard amendment.kind != .dismiss, !(await services.catalog().0.rules(of: table.id).isEmpty) else { return }
        let rules: InputRules = try await rules(of: table, before: "UNDO AMENDMENT", deletes: true)
        guard amendment.kind != .correct else { return }
        var violation: String?
        try await services.forEachRow(of: table.id, at: amendment.void) {
            violation = violation ?? rules.firstViolation(in: $0)
        }
        if let violation { throw InputRules.refusal(of: "UNDO AMENDMENT", because: violation) }
    }
}

extension InputRules {
    fileprivate func firstViolation(in rows: Delta) -> String? {
        rows.count == 0 ? nil : violations(in: rows, clock: WallClock.microseconds).min { $0.key < $1.key }?.value
    }

    fileprivate static func refusal(of subject: String, because violation: String) -> SessionError {
        SessionError(.statement, .checkViolation, "\(subject) is refused: \(violation)", hint: "Nothing has changed.")
    }
}

struct RetryLetters: CustomStatement {
    static let form: String = "RETRY DEAD LETTERS OF table [WHERE condition]"
    private let order: LetterOrder

    init(_ parser: inout StatementParser) throws(Failure) { order = try LetterOrder(.retry, &parser) }
    func bind(_ binder: StatementBinder) throws(Failure) -> BoundStatement { try order.bind(binder) }
}

struct CorrectLetters: CustomStatement {
    static let form: String = "CORRECT DEAD LETTERS OF table SET record = text [WHERE condition]"
    private let order: LetterOrder

    init(_ parser: inout StatementParser) throws(Failure) { order = try LetterOrder(.correct, &parser) }
    func bind(_ binder: StatementBinder) throws(Failure) -> BoundStatement { try order.bind(binder) }
}

struct DismissLetters: CustomStatement {
    static let form: String = "DISMISS DEAD LETTERS OF table [WHERE condition]"
    private let order: LetterOrder

    init(_ parser: inout StatementParser) throws(Failure) { order = try LetterOrder(.dismiss, &parser) }
    func bind(_ binder: StatementBinder) throws(Failure) -> BoundStatement { try order.bind(binder) }
}

struct Backfill: CustomStatement {
    static let form: String = "BACKFILL table [FROM time] [TO time]"
    private let order: LetterOrder

    init(_ parser: inout StatementParser) throws(Failure) { order = try LetterOrder(.backfill, &parser) }
    func bind(_ binder: StatementBinder) throws(Failure) -> BoundStatement { try order.bind(binder) }
}

/// The statement `UNDO AMENDMENT`, which takes an amendment of a table back.
struct UndoAmendment: CustomStatement {
    static let form: String = "UNDO AMENDMENT number OF table"
    private let number: Int
    private let name: NameSyntax

    init(_ parser: inout StatementParser) throws(Failure) {
        number = Int(try parser.integer(in: 1...Int64(Int32.max)))
        try parser.expect("OF")
        name = try parser.name()
    }

    func bind(_ binder: StatementBinder) throws(Failure) -> BoundStatement {
        let table: Relation = try binder.relation(name, "table") { $0.schema != nil && $0.inactive == nil }
        let all: [Amendment] = table.schema?.amendments ?? []
        if all.contains(where: { $0.isMerged && $0.number >= number }) {
            throw Failure(
                .objectNotInPrerequisiteState,
                "amendment \(number) of \"\(table.name)\" is too old to be undone: old ones are merged",
                hint: "The newest \(Amendment.separateMax) can be undone.")
        }
        guard let undone: Amendment = all.first(where: { $0.number == number }),
            ![.erase, .undo, .copy].contains(undone.kind),
            !all.contains(where: { $0.kind == .rekey && $0.number >= number })
        else {
            throw Failure(
                .undefinedObject, "\"\(table.name)\" has no amendment \(number) that can be undone",
                hint: "SELECT * FROM dataprism.amendments lists them.")
        }
        if let later: Amendment = all.last(where: { $0.number > number && $0.void.overlaps(undone.admitted) }) {
            throw Failure(
                .dependentObjectsStillExist, "amendment \(later.number) has changed rows of amendment \(number)",
                hint: later.kind == .erase ? "That is an erasure, so neither can be undone." : "Undo that one first.")
        }
        let found: LetterOrder.Found = LetterOrder.Found()
        var action: Action = Action(name: "UNDO AMENDMENT", needs: [.own(table.id)], isReadOnly: false) {
            [number] context in
            try await context.checkConstraints(of: table, undoing: undone)
            var changed: Amendment = undone
            if changed.kind == .truncate, table.cut != nil { changed.kind = .delete }
            var mark: Amendment = Amendment(.undo, time: WallClock.microseconds)
            mark.number = all.last?.number ?? number
            let rest: [Amendment] = all.filter { $0.number != number && $0.kind != .undo }
            let amended: AmendedTable = AmendedTable(
                table: table, all: rest.last?.number == mark.number ? rest : rest + [mark], changed: changed,
                source: "UNDO AMENDMENT \(number) OF \(table.name)")
            let told: String = try await context.amend([amended], acceptsLoss: found.value.withLock { $0.1 })
            return StatementResult(.session("UNDO AMENDMENT"), notice: told.isEmpty ? nil : told)
        }
        action.onSession = { session throws(SessionError) in
            let acceptsLoss: Bool = session.settings.acceptsLoss
            found.value.withLock { $0.1 = acceptsLoss }
        }
        return .action(action)
    }
}
