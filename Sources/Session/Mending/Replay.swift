internal import Coordination
internal import Dataflow
internal import SQL

/// Computes a view again, or a slice of it. Queries get the old rows meanwhile.
struct Replay: OwnStatement {
    static let form: String = "REPLAY view [FROM time] [TO time] [WHERE condition]"
    private let name: NameSyntax
    private var from: ExpressionSyntax?
    private var to: ExpressionSyntax?
    private var condition: ExpressionSyntax?

    private static let columns: [ColumnSchema] =
        [ColumnSchema(name: "replayed", type: .text)]
        + ["records_read", "records", "entries_built", "entries", "rows_removed", "rows_added"].map {
            ColumnSchema(name: $0, type: .bigint)
        }

    init(_ parser: inout StatementParser) throws(Failure) {
        _ = parser.take("MATERIALIZED VIEW")
        name = try parser.name()
        if parser.take("FROM") { from = try parser.expression(before: "TO", "WHERE") }
        if parser.take("TO") { to = try parser.expression(before: "WHERE") }
        if parser.take("WHERE") { condition = try parser.expression() }
    }

    func bind(_ binder: StatementBinder) throws(Failure) -> BoundStatement {
        let view: Relation = try binder.relation(name, "materialized view") { $0.isQueryable && $0.standby == nil }
        _ = try binder.readable(name)
        let wishes: [SlicePlan.Wish]? = try binder.wishes(for: view, where: condition, from: from, to: to)
        let plan: SlicePlan = SlicePlan(replaying: view, wishes ?? [], binder.catalog)
        let reasons: [String] = wishes == nil ? ["\"\(view.name)\" has no column of time"] : plan.reasons
        var action: Action = Action(name: "REPLAY", needs: [.steer(view.id)], isReadOnly: false) { context in
            var row: [Datum] = [.text("whole")] + Array(repeating: .null, count: Self.columns.count - 1)
            var notes: [String] = reasons.map { "The replay was widened: \($0)." }
            if let splice: Splice = plan.splice {
                let made: SpliceReport = try await Self.run(splice, of: view, context, &notes)
                let counts: [Int64] = [
                    made.recordsRead, made.records, Int64(made.entriesBuilt), Int64(made.entries), made.rowsRemoved,
                    made.rowsAdded,
                ]
                row = [.text("slice")] + counts.map(Datum.bigint)
            }
            var draft: ReleaseDraft = ReleaseDraft(source: "REPLAY \(view.name)", tag: "REPLAY")
            draft.rebuilt = plan.splice == nil ? [view.id] : Set(plan.whole)
            draft.prepare = { _, catalog in catalog.sharing = .nothing }
            if !draft.rebuilt.isEmpty {
                let ended: String? = await context.coordinator.catalog().0.endedRollback
                try await context.rebuild(draft, acceptsLoss: false)
                if let ended { notes.append(ended) }
            }
            return StatementResult(
                .rows(Rows(Self.columns, [row]), of: .show), notice: notes.isEmpty ? nil : notes.joined(separator: " "))
        }
        action.columns = Self.columns
        return .action(action)
    }

    private static func run(_ splice: Splice, of view: Relation, _ context: Action.Context, _ notes: inout [String])
        async throws(CoordinationError) -> SpliceReport
    {
        let watch: Task<Void, Never> = Task {
            while true {
                do { try await Task.sleep(for: .seconds(2)) } catch { return }
                guard let progress: Progress = await context.coordinator.replayProgress(of: view.id) else { continue }
                context.connection?.ask(
                    .notice("\"\(view.name)\" is being replayed: \(progress.done) of \(progress.total) records"))
            }
        }
        defer { watch.cancel() }
        let report: SpliceReport = try await context.coordinator.replay(splice, after: context.version)
        // A start from an earlier snapshot would bring the former state back.
        guard await context.coordinator.keepsSnapshots else { return report }
        do throws(CoordinationError) {
            _ = try await context.coordinator.makeSnapshot()
        } catch {
            notes.append("No snapshot has the replayed state yet, so a restart may undo it: \(error.message).")
        }
        return report
    }
}
