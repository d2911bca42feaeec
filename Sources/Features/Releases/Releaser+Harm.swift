internal import Actors
internal import Coordination
internal import Dataflow
internal import SQL
internal import Session

// A release (a deployed change of the pipeline's SQL) that changes a table reads the table's logged records again under
// the new definition, and a stricter type may refuse some of them. This file finds such harm, which only the data
// shows, so that the user can be asked to accept it first: rows that a table would lose, values that a rollback would
// change, and rows of a seed (a view of constant reference data) that do not fit their types.
//
// If the table's next version is already built, the two versions are compared. A dry run and a transaction have built
// nothing, so for them the table's records are read as the next version would read them.

extension Releaser {
    /// The effects of the next switch or rollback of a release whose versions are built, with their verdicts.
    func effects(onRowsOf release: Release) async throws(SessionError) -> [ReleaseEffect] {
        let catalog: Catalog = await backend.catalogForQueries()
        let isRollback: Bool = release.state == .switched
        // Missing history is an effect of its own.
        let withoutHistory: [String] = isRollback ? [] : release.losses(in: catalog)
        var effects: [ReleaseEffect] = []
        for change in TableChange.all(of: release, in: catalog) where !withoutHistory.contains(change.name) {
            effects += try await self.effects(on: change, isBuilt: true)
            if isRollback, let time: Int64 = release.switched?.time {
                effects += try await changedValues(of: change, writtenSince: time)
            }
        }
        for member in release.members where !isRollback {
            guard let seed: Relation = member.new?.id.flatMap({ catalog[$0] }), Self.isSeed(seed, member, catalog),
                seed.dependencies.isEmpty || !release.isAutomatic
            else { continue }
            let reason: Datum = try await rows(of: "SELECT min(message) FROM \(seed.deadRows)")[0][0]
            if !reason.isNull { effects.append(Self.schemaMismatch(ofSeed: member.name, TextFormat.string(reason))) }
        }
        if !isRollback { effects += try await returningRows(of: release, catalog) }
        return consent(to: release, isRollback: isRollback).judge(effects)
    }

    /// Returns the effects on the present rows of tables, for a release that is only planned.
    func effects(onRowsOf plan: ReleasePlan) async throws(SessionError) -> [ReleaseEffect] {
        let withoutHistory: [String] = plan.release.losses(in: plan.after)
        var effects: [ReleaseEffect] = try await self.effects(
            onPlanned: TableChange.all(of: plan).filter { !withoutHistory.contains($0.name) })
        for member in plan.release.members {
            guard let seed: Relation = member.new?.id.flatMap({ plan.after[$0] }), seed.dependencies.isEmpty,
                Self.isSeed(seed, member, plan.after)
            else { continue }
            let session: SQLSession = backend.sessions.open(.withoutTimeouts, for: backend.caller.client)
            do throws(SessionError) { _ = try await session.rows(of: SQLText.query(of: seed, in: plan.after)) } catch {
                guard error.isFinal else { throw error }
                // SQLSTATE class 22 is for values that do not fit.
                if error.code.text.hasPrefix("22") {
                    effects.append(Self.schemaMismatch(ofSeed: member.name, error.message))
                }
            }
        }
        effects += try await returningRows(of: plan.release, plan.after)
        return consent(to: plan.release).judge(effects)
    }

    /// The effects on tables whose next versions are not built. No consent has judged them yet.
    func effects(onPlanned changes: [TableChange]) async throws(SessionError) -> [ReleaseEffect] {
        var effects: [ReleaseEffect] = []
        for change in changes { effects += try await self.effects(on: change, isBuilt: false) }
        return effects
    }

    private func effects(on change: TableChange, isBuilt: Bool) async throws(SessionError) -> [ReleaseEffect] {
        if change.next.keepsRecords(of: change.serving) { return [] }
        try await checkKey(of: change)
        if !isBuilt { try await checkConversions(of: change) }
        // The other system keeps the records of an external table.
        guard isStored(change.servingSchema) else { return [] }
        let id: String = "rows:\(change.name)"
        // The version that is inactive may differ until the switch gives it copies of the rows.
        let getsCopies: Bool = await !keyChanges(among: [change]).isEmpty
        if getsCopies, change.changesOnlyKey { return [] }
        let lost: Int64
        do throws(SessionError) {
            try await services.catchUp(beforeAmending: change.servingSchema)
            lost =
                isBuilt && !change.changesNewestBy && !getsCopies
                ? try await lostRows(comparing: change) : try await lostRows(predicting: change, fromCopies: getsCopies)
        } catch {
            guard error.isFinal else { throw error }
            let text: String = "\"\(change.name)\" may lose rows, which cannot be counted: \(error.message)"
            return [ReleaseEffect(id, text, .blocked)]
        }
        guard lost > 0 || change.changesNewestBy else { return [] }
        let replaced: Int64 = getsCopies ? 0 : try await replacedRecords(of: change)
        guard lost > 0 else {
            let text: String =
                "\"\(change.name)\" gets another newest_by, so up to \(replaced) of its rows are replaced by other records with the same key"
            return replaced == 0 ? [] : [ReleaseEffect(id, text, .blocked)]
        }
        // A refused record replaces no row, so the one before it with the same key would be the row again.
        guard replaced == 0 else {
            throw SessionError.refusal(
                "the other version of \"\(change.name)\" refuses \(lost) of its rows, and rows that these have replaced could come back",
                hint: "Update or delete the rows that do not fit, and try again.")
        }
        let all: Int64 = try await number(of: "SELECT count(*) FROM \(SQLText.typed(change.serving))")
        let cause: String =
            change.changesKey && !getsCopies
            ? "refuses their records, or has one row for each key" : "refuses their records"
        let text: String =
            "\"\(change.name)\" has \(all) \(all == 1 ? "row" : "rows") and would lose \(lost) of them, because the other version \(cause)"
        return [ReleaseEffect(id, text, .blocked)]
    }

    // MARK: Counting lost rows

    /// Counts the rows whose records the next version does not show, unless their keys have later records there.
    private func lostRows(comparing change: TableChange) async throws(SessionError) -> Int64 {
        let serving: String = SQLText.typed(change.serving)
        let next: String = SQLText.typed(change.next)
        // Usually both versions have the same records, and these sums show that without using memory.
        let sums: [String] = [serving, next].map { "SELECT count(*), sum(_offset), sum(_partition) FROM \($0)" }
        guard try await rows(of: sums.joined(separator: " UNION ")).count > 1 else { return 0 }
        var tests: [String] = ["n._offset = o._offset"]
        if !change.changesKey, !change.next.key.isEmpty {
            let pairs: [String] = zip(change.next.key, change.serving.key).map { new, old in
                "n.\(SQLText.typed(change.next.columns[new].name))::text = o.\(SQLText.typed(change.serving.columns[old].name))::text"
            }
            tests.append((pairs + ["n._offset > o._offset"]).joined(separator: " AND "))
        }
        let lacks: [String] = tests.map {
            "NOT EXISTS (SELECT FROM \(next) n WHERE n._partition = o._partition AND \($0))"
        }
        return try await number(of: "SELECT count(*) FROM \(serving) o WHERE \(lacks.joined(separator: " AND "))")
    }

    /// Counts the rows whose records the next version would refuse, and those that would share its key with another
    /// row.
    private func lostRows(predicting change: TableChange, fromCopies: Bool) async throws(SessionError) -> Int64 {
        // Such a version reads no old record, and ``checkConversions(of:)`` has found that all rows fit.
        guard change.inheritedRows == nil else { return 0 }
        var schema: TableSchema = change.nextSchema
        schema.amendments = schema.amendments ?? change.servingSchema.amendments
        if fromCopies {
            schema.amendments = change.servingSchema.amendments
            // A copy counts at any event time.
            schema = schema.timeless
        }
        let trial: TableTrial = try await readRecords(
            of: change.serving, as: schema, findsReplaced: change.changesKey && !fromCopies)
        return trial.refused + trial.replaced == 0 ? 0 : try await countRows(of: change.serving, where: trial.isLost)
    }

    /// Refuses a next version that must convert the present rows, if some of them do not fit. It could not be built.
    func checkConversions(of change: TableChange) async throws(SessionError) {
        guard let inherited: Inheritance.Rows = change.inheritedRows, !change.next.keepsRecords(of: change.serving)
        else { return }
        var values: [CompiledExpression] = []
        do throws(GraphError) {
            for value in inherited.values.prefix(change.next.columns.count) {
                values.append(try CompiledExpression(value))
            }
        } catch { throw SessionError(.execution, .internalError, error.message) }
        var count: Int64 = 0
        try await forEachBatch(of: "SELECT * FROM \(SQLText.typed(change.serving))") { batch in
            var errors: [RowError] = []
            let columns: [Column] = values.map { $0.evaluate(batch.columns, count: batch.count, errors: &errors) }
            let failed = Set(errors.map(\.row))
            for row in 0..<batch.count
            where failed.contains(row) || inherited.required.keys.contains(where: { columns[$0].isNull(row) }) {
                count += 1
            }
        }
        guard count > 0 else { return }
        throw SessionError.refusal(
            "the new columns of \"\(change.name)\" do not fit \(count) of its rows, and a retention has deleted records of the table",
            hint: "Update or delete those rows first.")
    }

    // MARK: Values and seeds

    /// Returns the effects on values that a rollback would change. It reads the records that were written since the
    /// switch with the former types and defaults, which may round them.
    private func changedValues(of change: TableChange, writtenSince time: Int64) async throws(SessionError)
        -> [ReleaseEffect]
    {
        guard isStored(change.servingSchema) else { return [] }
        let names: [String: String] = change.serving.columnNames(in: change.next)
        let restored: [String: ColumnSchema] = Dictionary(change.next.columns.map { ($0.name, $0) }) { first, _ in first
        }
        let since: String = SQLText.literal(TextFormat.string(.timestamp(time)))
        var effects: [ReleaseEffect] = []
        for column in change.serving.columns {
            guard let former: ColumnSchema = names[column.name].flatMap({ restored[$0] }),
                former.change(ofValuesOf: column) != nil
            else { continue }
            let cast: String = column.type.isNumeric && former.type.isNumeric ? "numeric" : "text"
            let count: Int64 = try await number(
                of: """
                    SELECT count(*) FROM \(SQLText.typed(change.serving)) o JOIN \(SQLText.typed(change.next)) n
                    ON n._partition = o._partition AND n._offset = o._offset
                    WHERE o._append_time >= \(since) AND n._append_time >= \(since)
                    AND o.\(SQLText.typed(column.name))::\(cast) IS DISTINCT FROM n.\(SQLText.typed(former.name))::\(cast)
                    """)
            guard count > 0 else { continue }
            effects.append(
                ReleaseEffect(
                    "values:\(change.name).\(former.name)",
                    "column \"\(former.name)\" of \"\(change.name)\" gets other values in \(count) of the rows that were written since the switch",
                    .blocked))
        }
        return effects
    }

    /// Whether a release gives a relation a new definition whose rows stand in the definition itself.
    private static func isSeed(_ relation: Relation, _ member: Release.Member, _ catalog: Catalog) -> Bool {
        (member.change == .added || member.change == .changed) && relation.schema == nil && relation.hasShards
            && !relation.dependencies.contains { catalog[$0]?.isQueryable == true || catalog[$0]?.isInlined == true }
    }

    private static func schemaMismatch(ofSeed name: String, _ reason: String) -> ReleaseEffect {
        ReleaseEffect("rows:\(name)", "\"\(name)\" would lack some of its rows: \(reason)", .blocked)
    }

    // MARK: Reading

    // These methods read with the node's rights, so that no policy hides a row from a count.

    func isStored(_ table: TableSchema) -> Bool {
        do { return try services.connectors.plan(of: table).origin.isStored } catch { return false }
    }

    /// Reads all records of a table as a version with this schema would.
    func readRecords(of table: Relation, as schema: TableSchema, findsReplaced: Bool = false) async throws(SessionError)
        -> TableTrial
    {
        do throws(CoordinationError) {
            return try await services.tryReading(table.id, as: [schema], atMost: .max, findsReplaced: findsReplaced)?
                .trials.first ?? TableTrial()
        } catch { throw Task.isCancelled ? .cancelled : SessionError(error) }
    }

    /// Counts the rows of a table whose records pass a test of their offset and their partition.
    func countRows(of table: Relation, where passes: (Int64, Int) -> Bool) async throws(SessionError) -> Int64 {
        var count: Int64 = 0
        try await forEachBatch(of: "SELECT _offset, _partition FROM \(SQLText.typed(table))") { batch in
            for row in 0..<batch.count {
                guard case .bigint(let offset) = batch.columns[0].datum(at: row),
                    case .integer(let partition) = batch.columns[1].datum(at: row)
                else { continue }
                if passes(offset, Int(partition)) { count += 1 }
            }
        }
        return count
    }

    private func forEachBatch(of query: String, _ body: (Delta) -> Void) async throws(SessionError) {
        let session: SQLSession = backend.sessions.open(.withoutTimeouts)
        let result: StatementResult? = try await session.execute(query).first
        while let batch: Delta = try await result?.rows?.pull() { body(batch) }
    }

    func rows(of query: String) async throws(SessionError) -> [[Datum]] {
        try await backend.sessions.open(.withoutTimeouts).rows(of: query)
    }

    /// The `bigint` that a query gives, or 0 for NULL.
    func number(of query: String) async throws(SessionError) -> Int64 {
        if case .bigint(let number)? = try await rows(of: query).first?.first { number } else { 0 }
    }
}

extension SessionError {
    /// The error of a pass over the records of a topic.
    init(reading error: any Error) {
        let known: CoordinationError = error as? CoordinationError ?? CoordinationError(.log, "\(error)")
        self = Task.isCancelled ? .cancelled : SessionError(known)
    }
}
