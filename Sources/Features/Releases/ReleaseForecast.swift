internal import Coordination
internal import Dataflow
internal import Log
package import SQL
package import Session

/// The answer to `PLAN RELEASE`, the dry run of a deployment of SQL (a "release"): which relations would be added,
/// changed or dropped, which harmful effects the user would have to accept, and how much time and memory building the
/// new versions would take. The extension of ``Releaser`` below computes it.
package struct ReleaseForecast: Sendable, Codable {
    package struct Line: Sendable, Codable {
        package var name: String
        package var kind: String
        /// The raw value of a ``Release/Member/Change``.
        package var change: String
        package var formerName: String?
        /// The other relations of the release that this relation reads.
        package var reads: [String] = []
        package var oldStatement: String?
        package var newStatement: String?
        /// The number of operators with state that are shared with the running version, and of those that are built.
        package var operatorsKept: Int = 0
        package var operatorsBuilt: Int = 0
        package var bytesKept: Int = 0
        /// The records of the log that its build reads.
        package var records: Int64 = 0
        /// The estimated seconds of the build, or nil if no measurement allows an estimate.
        package var seconds: Double?
        package var bytes: Int?
        /// The new version would lack the results of the records up to this time, which the old version has.
        package var missingBefore: String?
        package var trial: Trial?
    }

    /// The result of trying a new table on the newest records of its topic.
    package struct Trial: Sendable, Codable {
        package var read: Int64
        package var refused: Int64
        /// How many records the old version has refused, or nil if there is no old version.
        package var refusedBefore: Int64?
        package var reasons: [String]
    }

    package var relations: [Line] = []
    /// Descriptions of the changes to comments, indexes, schemas and connections.
    package var others: [String] = []
    /// Relations that serve, and that the file does not have.
    package var leftAlone: [String] = []
    package var rules: [String] = []
    package var effects: [ReleaseEffect]?
    package var notes: [String] = []
    /// The sums of what is known. Relations that read one table are built together.
    package var seconds: Double = 0
    package var bytes: Int = 0
}

extension Releaser {
    /// How many records a new table is tried on, and how many are read to measure the rate of another.
    private static let trialRecords: (new: Int64, other: Int64) = (1_000_000, 20_000)

    /// Forecasts a release without changing anything. If `measuring` is false, it reads no records, asks no external
    /// system, and gives no numbers.
    package func plan(_ given: ReleaseDraft, measuring: Bool = true) async throws(SessionError) -> ReleaseForecast {
        try await retrying { catalog, version async throws(SessionError) in
            do throws(SessionError) { return try await plan(given, catalog, measuring: measuring) } catch {
                // A source may have adopted a schema change of its external system meanwhile. Then plan again.
                guard error.origin == .node(.relationUnknown), await backend.catalog().version != version else {
                    throw error
                }
                return nil
            }
        }
    }

    private func plan(_ given: ReleaseDraft, _ catalog: Catalog, measuring: Bool) async throws(SessionError)
        -> ReleaseForecast
    {
        var draft: ReleaseDraft = try await completed(given, catalog)
        if measuring { draft = try await comparedWithOtherSides(draft, catalog) }
        let (plan, rights): (ReleasePlan, Rights?) = (
            try await permitted(draft, catalog).plan, try await backend.caller.rights()
        )
        if measuring { try await backend.checkTopics(for: plan.staging(isAutomatic: false)) }
        var forecast: ReleaseForecast = ReleaseForecast(rules: draft.rules.map(\.text), notes: plan.notes)
        forecast.others = (plan.prelude + plan.additions).map { $0.text(plan.after) }
        if let file: Release.File = plan.release.file {
            let touched: Set<String> = Set(file.relations + plan.release.members.compactMap(\.old?.name))
            forecast.leftAlone = catalog.limited(to: rights).listed.filter {
                !touched.contains($0.name)
            }.map(\.name)
        }
        for other in catalog.rivals(of: plan.release) where other.state == .staged {
            forecast.notes.append(
                SessionError.busy(with: .release(other)).message
                    + ". When one of the two releases is switched, the other must be staged again")
        }
        forecast.notes += catalog.undoNotes(of: plan.release)
        var meter: BuildMeter? = measuring ? await BuildMeter(plan, catalog, services) : nil
        if measuring { forecast.notes += await callNotes(of: plan) }
        let lost: [String] = plan.release.losses(in: plan.after)
        let versions: [String: ReleasePlan.Version] = Dictionary(plan.versions.map { ($0.new.relation.name, $0) }) {
            $1
        }
        for member in plan.release.members {
            var line: ReleaseForecast.Line = ReleaseForecast.Line(
                name: member.name, kind: (member.new ?? member.old)?.kind.lowercased() ?? "",
                change: member.word)
            let old: Relation? = member.old.flatMap { catalog[named: $0.name] }
            if member.change == .follows, let old, rights?.allows(.see(old.id), in: catalog) == false {
                line.name = "(hidden)"
            }
            if member.old?.name != member.name { line.formerName = member.old?.name }
            if member.change != .follows {
                (line.oldStatement, line.newStatement) = (old?.statement, member.new?.statement)
            }
            if lost.contains(member.name) {
                let since: Int64? =
                    member.new?.id.flatMap { plan.after[$0]?.since }
                    ?? old.flatMap { $0.cut?.time ?? catalog.state.since($0) }
                line.missingBefore = since.map { TextFormat.string(.timestamptz($0)) }
            }
            if let version: ReleasePlan.Version = versions[member.name], member.new != nil {
                line.reads = plan.after.names(of: version.new.relation.dependencies).filter { versions[$0] != nil }
                if version.old == nil, let since: Int64 = plan.after[version.new.relation.id]?.since {
                    forecast.notes.append(
                        "\"\(member.name)\" begins with the records after \(TextFormat.string(.timestamptz(since))); older ones were deleted"
                    )
                }
                try await meter?.fill(&line, version, Self.trialRecords)
                forecast.notes += Self.delay(of: version, plan.after).map { [$0] } ?? []
            }
            forecast.relations.append(line)
        }
        forecast.effects = try await step(of: plan, draft)?.effects
        if measuring {
            forecast.effects = try await countingLosses(
                (forecast.effects ?? []) + effects(onRowsOf: plan), of: plan.release, planned: plan.after)
        }
        (forecast.seconds, forecast.bytes) = (
            meter?.seconds ?? 0, forecast.relations.reduce(0) { $0 + ($1.bytes ?? 0) }
        )
        if let memory: PipelineStatus.Memory = meter?.status.memory,
            forecast.bytes / max(meter?.facts.nodes ?? 1, 1) > memory.viewsMax - memory.views
        {
            forecast.notes.append(
                "both versions may not fit: views have \((memory.viewsMax - memory.views) >> 20) MiB left on the coordinator"
            )
        }
        return forecast
    }

    /// Why a sink will not go on at once after the switch. nil if it will, and for other relations.
    private static func delay(of version: ReleasePlan.Version, _ catalog: Catalog) -> String? {
        guard version.new.relation.history != nil, version.new.relation.inheritance == nil,
            let table: Relation = version.old?.dependencies.compactMap({ catalog[$0] }).first(where: {
                $0.schema != nil && !$0.hasShards
            })
        else { return nil }
        let subject: String = "sink \"\(version.new.relation.name)\" reads a table without a key"
        return table.cut == nil
            ? "\(subject). After the switch it reads all records twice to find what differs, and writes nothing meanwhile"
            : "\(subject) whose first records were deleted, so it cannot follow. Give it another name or target"
    }
}
