internal import Coordination
internal import Dataflow
internal import Log
internal import SQL
internal import Session

/// The statement `REPLAY`, for a user who wants a materialized view computed again from the records in the log. Queries
/// get the old rows until the replay is done.
///
/// With a time range or a condition, as in `REPLAY sales FROM '2024-05-01'`, only the matching part of the view (a
/// "slice") is computed again. The session stores a job record, and asks the driver (the node that leads the cluster's
/// processing) to do the work. Views that cannot be sliced are rebuilt whole by a release, which builds a new version
/// beside the running one and then switches to it.
struct Replay: CustomStatement {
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
        let view: Relation = try binder.relation(name, "materialized view") { $0.isQueryable && $0.inactive == nil }
        _ = try binder.readable(name)
        let involved: [Relation] = binder.catalog.relations(
            among: binder.catalog.state.dependents(of: [view.id]).union(
                binder.catalog.nodes(upTo: Set([view.node].compactMap(\.self))).map(\.owner)))
        if let other: Relation = involved.first(where: { $0.starts?.contains(where: \.hasForgottenColumn) == true }) {
            throw Failure(
                .objectNotInPrerequisiteState,
                "\"\(binder.catalog.name(of: other.id))\" cannot be replayed, because one of its earlier versions reads a column that is gone"
            )
        }
        let namedTerms: [SlicePlan.NamedTerm]? = try binder.namedTerms(for: view, where: condition, from: from, to: to)
        let plan = SlicePlan(replaying: view, namedTerms ?? [], binder.catalog)
        let reasons: [String] = namedTerms == nil ? ["\"\(view.name)\" has no column of time"] : plan.reasons
        let readers: [RelationID]? = binder.catalog.readers(ofServing: view.id)
        var action: Action = Action(name: "REPLAY", needs: [.steer(view.id)], isReadOnly: false) { context in
            var row: [Datum] = [.text("whole")] + Array(repeating: .null, count: Self.columns.count - 1)
            var notes: [String] = reasons.map { "The replay was widened: \($0)." }
            if let partialBackfill: PartialBackfill = plan.partialBackfill {
                let work = SliceWork(partialBackfill: partialBackfill, whole: plan.whole)
                var made: PartialBackfillReport = try await Self.run(
                    work, of: view, plan.narrowed, readers, context, &notes)
                if made.checksum == 0, made.rowsRemoved == made.rowsAdded {
                    made.rowsRemoved = 0
                    made.rowsAdded = 0
                }
                let counts: [Int64] = [
                    made.recordsRead, made.records, Int64(made.entriesBuilt), Int64(made.entries), made.rowsRemoved,
                    made.rowsAdded,
                ]
                row = [.text("slice")] + counts.map(Datum.bigint)
            }
            notes += try await context.replay(
                whole: plan.partialBackfill == nil ? [view.id] : plan.whole, "REPLAY \(view.name)")
            return StatementResult(
                .rows(Rows(Self.columns, [row]), of: .show), notice: notes.isEmpty ? nil : notes.joined(separator: " "))
        }
        action.columns = Self.columns
        return .action(action)
    }

    /// Runs `step` on the newest catalog, as long as the view has the readers that the replay was planned for.
    private static func planned<Value>(
        _ view: Relation, _ readers: [RelationID]?, _ context: Action.Context,
        _ step: (Catalog, Int64) async throws -> Value
    ) async throws -> Value {
        while true {
            let (catalog, version): (Catalog, Int64) = await context.services.catalog()
            guard catalog.readers(ofServing: view.id) == readers else {
                throw SessionError.changedMeanwhile("\"\(view.name)\" or what reads it")
            }
            do { return try await step(catalog, version) } catch {
                guard (error as? CoordinationError)?.code == .conflict else { throw error }
            }
            try await context.services.readControlLog()
        }
    }

    /// Records the replay in the list of releases, so that no release of these views runs meanwhile.
    private static func begin(
        _ view: Relation, _ views: [RelationID], _ context: Action.Context, _ catalog: Catalog, _ version: Int64
    )
        async throws -> ReplayRecord
    {
        let record = ReplayRecord(
            JobRecord.Head(
                number: catalog.releases.nextNumber, source: "REPLAY \(view.name)",
                begun: try await context.caller.act()),
            views: views.compactMap { catalog[$0] }.map {
                Release.Version($0, kind: "MATERIALIZED VIEW", statement: "")
            })
        let job: JobRecord = .replay(record)
        for other in catalog.releases.jobs
        where (other.isRunning || other.release?.isOpen == true) && job.overlaps(other, catalog) {
            guard other.isRunning else { throw SessionError.busy(with: other) }
            try await context.drafts.awaitEnd(of: other, context.backend)
            throw CoordinationError(.conflict, "release \(other.head.number) came first")
        }
        try await context.services.change([.job(job)], after: version)
        try await context.services.readControlLog()
        return record
    }

    private static func run(
        _ work: SliceWork, of view: Relation, _ views: [RelationID], _ readers: [RelationID]?,
        _ context: Action.Context,
        _ notes: inout [String]
    ) async throws -> PartialBackfillReport {
        let record: ReplayRecord = try await planned(view, readers, context) {
            try await begin(view, views, context, $0, $1)
        }
        let watch: Task<Void, Never>? = context.connection?.tellProgress {
            await context.services.replayProgress(of: view.id).map {
                "\"\(view.name)\" is being replayed: \($0.done) of \($0.total) records"
            }
        }
        defer { watch?.cancel() }
        // The driver stops the replay only when the replay's record ends. Until then, the slice may take effect.
        let steps: Task<(PartialBackfillReport, [String]), any Error> = Task {
            try await context.end(record) {
                try await context.services.journal(work, of: record)
                return try await planned(view, readers, context) {
                    try await context.replay(work.partialBackfill, of: record, $0, after: $1)
                }
            }
        }
        let (report, more): (PartialBackfillReport, [String]) = try await withTaskCancellationHandler {
            try await steps.value
        } onCancel: { [sessions = context.sessions] in
            guard !sessions.stop.hasBegun else { return }
            Task { try await sessions.services.discardReplay(record.head.number, note: "it was cancelled") }
        }
        notes += more
        return report
    }
}

/// The steps that a replay's session takes, or ``ReplayWorkflow`` in its place.
extension Action.Context {
    /// Asks the driver to replay the slice, unless the replay's record has ended. After this replay was discarded,
    /// another replay of the same views may have begun.
    func replay(_ partialBackfill: PartialBackfill, of record: ReplayRecord, _ catalog: Catalog, after version: Int64)
        async throws
        -> PartialBackfillReport
    {
        guard catalog.releases.job(record.head.number)?.replay?.state == .replaying else {
            throw PartialReplays.discarded
        }
        return try await services.replay(partialBackfill, after: version)
    }

    /// Runs the replay of a slice, and ends the replay's record. Returns the report, and notices for the client.
    func end(_ given: ReplayRecord, after replay: () async throws -> PartialBackfillReport) async throws -> (
        PartialBackfillReport, [String]
    ) {
        var record: ReplayRecord = given
        let report: PartialBackfillReport
        // If the record is not ended here, the driver's job takes the steps again.
        do { report = try await replay() } catch {
            let note: String? = (error as? CoordinationError)?.message
            if !sessions.stop.hasBegun {
                _ = await Task { try await services.discardReplay(given.head.number, note: note) }.result
            }
            throw error
        }
        record.state = .replayed
        record.head.finish(at: WallClock.microseconds)
        _ = await Task { [record] in try await services.store { _ in .replay(record) } }.result
        // A start from an earlier snapshot would bring the former state back.
        guard await services.keepsSnapshots else { return (report, []) }
        do throws(CoordinationError) {
            _ = try await services.makeSnapshot()
            return (report, [])
        } catch {
            return (report, ["No snapshot has the replayed state yet, so a restart may undo it: \(error.message)."])
        }
    }

    /// Computes all rows of these views again. Returns notes that say how other releases are affected.
    func replay(whole views: [RelationID], _ source: String) async throws -> [String] {
        guard !views.isEmpty else { return [] }
        var draft = ReleaseDraft(source: source, tag: "REPLAY")
        draft.rebuilt = Set(views)
        draft.prepare = { _, catalog in catalog.sharing = .nothing }
        draft.keep = 0
        try checkLosses(below: draft.rebuilt, await services.catalog().0, accepted: false)
        return try await drafts.rebuild(draft, self)
    }
}

extension Catalog {
    /// Returns the active relations that depend on a view, or nil if the view itself is not the active version.
    fileprivate func readers(ofServing id: RelationID) -> [RelationID]? {
        entry(id) == nil ? nil : dependents(of: id).filter { $0.inactive == nil }.map(\.id)
    }
}
