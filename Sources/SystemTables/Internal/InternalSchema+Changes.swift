internal import Coordination
internal import Dataflow
internal import Log
internal import Releases
internal import SQL
internal import Session

/// The system tables with which users follow changes and background work in SQL. `dataprism.releases` lists the
/// deployed changes of the pipeline's SQL, and `changes` the history of its definitions. `amendments` lists corrections
/// that cancel or admit records of a table. `jobs` shows the background jobs, and `verifications` the last results of
/// the statement `VERIFY`.
extension InternalSchema {
    static let releases: SystemTable = SystemTable(
        relation: SystemRelation(schema: "dataprism", name: "releases", columns: ReleaseLine.fields.map(\.column))
    ) { (context, _) async throws(SessionError) -> [[Datum]] in
        try await Releaser(context.backend).list().map { line in ReleaseLine.fields.map { $0.value(line) ?? .null }
        }
    }

    static let changes: SystemTable = table("changes", of: HistoryLine.self, HistoryLine.fields) {
        context async throws(CoordinationError) in try await History(context.backend.sessions, context.rights).lines()
    }

    static let amendments: SystemTable = table(
        "amendments", of: Of<Amendment>.self,
        Of.names + [
            .count("number") { $0.part.number }, .text("kind") { $0.part.isMerged ? "merged" : $0.part.kind.rawValue },
            .time("time") { $0.part.time },
            .text("user_name") { $0.part.user }, .number("voided") { $0.part.void.count },
            .number("admitted") { $0.part.admitted.count }, .count("amendments") { $0.part.count ?? 1 },
        ]
    ) { each($0) { $0.inactive == nil ? $0.schema?.amendments?.filter { $0.kind != .undo } ?? [] : [] } }

    static let jobs: SystemTable = table(
        "jobs", of: JobLine.self, needs: .right(.monitor),
        [
            .text("kind") { $0.kind }, .text("subject") { $0.subject }, .text("state") { $0.state },
            .span("duration") { $0.time / 1_000 * 1_000 }, .count("steps") { $0.steps },
            .text("problem") { $0.problem },
        ]
    ) { context in
        var jobs: [JobLine] = await context.runtime.status(isBrief: true).jobs ?? []
        // Subjects and problems name relations and their errors, which only operators may see, as in /status.
        for place in jobs.indices where !context.allows(.right(.operate)) {
            jobs[place].subject? = "(hidden)"
            jobs[place].problem? = "(hidden)"
        }
        return jobs
    }

    static let verifications: SystemTable = table(
        "verifications", of: Of<Verification>.self,
        Of.names + [
            .text("result") { $0.part.result.rawValue }, .time("time") { $0.part.time },
            .number("epoch") { $0.part.epoch?.rawValue }, .count("vnodes") { $0.part.vnodes },
            .number("rows") { $0.part.rows }, .number("differing_rows") { $0.part.differingRows },
            .texts("keys") { $0.context.allows(.read($0.relation.id)) ? $0.part.differences.map(\.key) : [] },
            .number("records_read") { $0.part.progress?.done }, .number("records") { $0.part.progress?.total },
            .text("note") { item in item.error(item.part.note) },
        ]
    ) { context in
        let found: [RelationID: Verification] = await context.runtime.lastVerifications()
        return each(context) { found[$0.id].map { [$0] } ?? [] }
    }
}
