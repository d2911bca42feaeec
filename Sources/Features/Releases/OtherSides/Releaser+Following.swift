internal import Actors
internal import Coordination
internal import Dataflow
internal import SQL
internal import Session

// When someone adds, drops or retypes a column of an external table that a source reads, the source's own columns must
// change too. To "follow" such a change, Dataprism makes a release: it builds new versions of the source and its views,
// and switches to them. This file decides which changes are harmless and can be released at once, and which must wait
// because they have harmful effects, such as lost rows. The job `SchemaWatch` calls it. The file also has the statement
// `ALTER SOURCE … ACCEPT`, with which a user accepts those effects.

/// The decision about the schema changes in a source's external system: a release of the changes that the source may
/// follow now, and the reasons why the others wait.
struct Following {
    /// The release of the changes that may be followed now, or nil if there are none.
    var draft: ReleaseDraft?
    var waiting: [SchemaChange] = []
    /// The harmful effects of the waiting changes. `obstacles` has the problems that no consent can resolve.
    var effects: [ReleaseEffect] = []
    var obstacles: [String] = []

    /// Makes `changes` wait, because their release is refused for a reason that no consent can resolve. Other errors
    /// are thrown again.
    mutating func hold(_ changes: [SchemaChange], because error: SessionError) throws(SessionError) {
        guard error.isFinal, error.code != .insufficientPrivilege else { throw error }
        waiting += changes
        let reason: String = error.message.hasSuffix(".") ? String(error.message.dropLast()) : error.message
        obstacles.append(
            "The source cannot follow this change: \(reason). Release a version of the source and its views that fits the change"
        )
    }

    /// Tells the user which changes wait, and how to go on. Returns nil if nothing waits.
    func note(for table: Relation) -> String? {
        guard !waiting.isEmpty else { return nil }
        let more: String = waiting.count > 5 ? ", and \(waiting.count - 5) more changes" : ""
        var parts: [String] = [
            "\(table.schema?.otherSide ?? "") \(waiting.prefix(5).map(\.text).joined(separator: " and "))\(more)"
        ]
        if waiting.contains(where: \.stopsTable) { parts.append("Source \"\(table.name)\" keeps its last good rows") }
        let own: String = table.schema?.otherSide ?? ""
        var told: Set<String> = []
        parts +=
            effects.map(\.text).filter { !$0.isEmpty && !$0.hasPrefix(own + " has ") && told.insert($0).inserted }
            .prefix(5).map {
                "If the source follows this change, " + $0
            }
            + Set(obstacles).sorted().prefix(2)
        return (parts + advice(for: table)).joined(separator: ". ")
    }

    /// Returns the ways to go on, the harmless ones first. No statement that accepts a loss is offered while there is
    /// another way.
    private func advice(for table: Relation) -> [String] {
        let source: String = "ALTER SOURCE \(SQLText.typed(table))"
        let added: [String] = waiting.filter { $0.kind == .added }.map { SQLText.typed($0.column.name) }
        var sentences: [String] = []
        if !added.isEmpty {
            sentences.append(
                "To go on without the new \(added.count == 1 ? "column" : "columns"), run \(source) DECLINE COLUMN \(added.joined(separator: ", "))"
            )
        }
        guard !effects.isEmpty else { return sentences }
        let ids: String = Set(effects.map(\.id)).sorted().joined(separator: ",")
        if let blocked: String = effects.gentlerIDs {
            // The next statement must name again what this one has accepted.
            let all: String = (effects.filter { $0.verdict == .accepted }.map(\.id) + [blocked]).joined(separator: ",")
            let start: String =
                "To keep the rows, and apply the change only to later records, run \(source) ACCEPT \(SQLText.literal(all))"
            return [start] + sentences + ["As a last resort, you can accept the effects \(ids), which lose rows"]
        }
        if added.count == waiting.count, effects.contains(where: \.isLoss) {
            return sentences + ["Declining loses no rows, whereas accepting the effects \(ids) does"]
        }
        return sentences + ["To accept that, run \(source) ACCEPT \(SQLText.literal(ids))"]
    }
}

extension Releaser {
    /// Decides which schema changes the source may follow. Each column's changes are judged by themselves, so that a
    /// change which waits holds up no other.
    ///
    /// - Parameter accepted: the effects that a user has named. nil if it is the node that follows.
    func following(_ changes: [SchemaChange], of table: Relation, _ catalog: Catalog, accepted: [String]?)
        async throws(SessionError) -> Following
    {
        var result = Following()
        var passing: [SchemaChange] = []
        var seen: Set<String> = []
        for name in changes.map(\.column.name) where seen.insert(name).inserted {
            let own: [SchemaChange] = changes.filter { $0.column.name == name }
            // While the source is stopped by a waiting change, a new column would get no values, so it waits too.
            if own[0].kind == .unreadable || own[0].kind == .added && result.waiting.contains(where: \.stopsTable) {
                result.waiting += own
                continue
            }
            do throws(SessionError) {
                let draft: ReleaseDraft = try await draft(own, of: table, catalog, accepted: accepted)
                let plan: ReleasePlan = try await permitted(draft, catalog).plan
                let harmful: [ReleaseEffect] =
                    try await step(of: plan, draft)?.effects.filter {
                        $0.verdict == .blocked || accepted?.contains($0.id) == true
                    } ?? []
                if harmful.contains(where: { $0.verdict == .blocked }) {
                    // The next statement must name again what this one has accepted.
                    let new: [ReleaseEffect] = harmful.filter { effect in
                        !result.effects.contains { $0.id == effect.id && $0.text.hasPrefix(effect.text) }
                    }
                    result.effects += try await countingLosses(new, of: plan.release, planned: plan.after)
                    result.waiting += own
                } else {
                    passing += own
                }
            } catch {
                try result.hold(own, because: error)
            }
        }
        guard !passing.isEmpty else { return result }
        let draft: ReleaseDraft = try await draft(passing, of: table, catalog, accepted: accepted)
        // Counting rows reads the table's records, so it is done once for all columns.
        let ofRows: [ReleaseEffect]
        do throws(SessionError) {
            let plan: ReleasePlan = try await compile(draft, catalog)
            ofRows = try await countingLosses(try await effects(onRowsOf: plan), of: plan.release, planned: plan.after)
        } catch {
            try result.hold(passing, because: error)
            return result
        }
        guard ofRows.blockedIDs != nil else {
            result.draft = draft
            return result
        }
        result.waiting += passing
        result.effects += ofRows + (accepted ?? []).map { ReleaseEffect($0, "", .accepted) }
        return result
    }

    /// The ids of the effects that the definitions themselves ask for. A source without named columns follows a
    /// widening, which keeps all values. A sink that a single statement has created follows columns unless its option
    /// `follow_columns` says otherwise. What a sink of a pipeline file writes changes only with consent, as it does in
    /// a release of that file.
    private static func effects(
        askedForBy plan: ReleasePlan, _ changes: [SchemaChange], of table: Relation, _ catalog: Catalog
    ) -> [String] {
        let ofFiles = Set(catalog.releases.files.flatMap { catalog.relations(of: $0.relations) }.map(\.id))
        let sinks: [Relation] = plan.versions.compactMap(\.old).filter { $0.kind == .sink && !ofFiles.contains($0.id) }
        return changes.filter { $0.kind == .widened || $0.kind == .relabeled }.map {
            "values:\(table.name).\($0.column.name)"
        }
            + sinks.map { "sink:\($0.name)" }
    }

    private func draft(_ changes: [SchemaChange], of table: Relation, _ catalog: Catalog, accepted: [String]?)
        async throws(SessionError) -> ReleaseDraft
    {
        let connectors: [ConnectorDescription] = services.connectors.descriptions
        let whole: Catalog = catalog.with(backend.sessions.system.objects)
        var draft: ReleaseDraft
        do throws(SQLError) {
            draft = try await SQLCompiler.inBackground(bytes: table.statement.utf8.count) { () throws(SQLError) in
                try table.release(following: changes, whole, connectors)
            }
        } catch { throw SessionError(error) }
        // Dataprism never changes columns that a user has named in the source's statement without consent.
        let follows: Bool =
            table.schema.map {
                catalog.state.use(ofSource: table, copiesTables: services.connectors.copiesTables($0)).follows
            } == true
        var findings: [Release.Finding] = changes.filter {
            $0.kind != .added && $0.kind != .relabeled && ($0.kind != .widened || !follows)
        }.map { change in
            var finding = Release.Finding(change, of: table)
            if change.kind != .replaced { finding.source = nil }
            return finding
        }
        let plan: ReleasePlan = try await compile(draft, catalog)
        findings += try await sinkFindings(of: plan, catalog) + rivalFindings(of: plan, table, catalog)
        let touched: Set<String> = Set(plan.release.members.map(\.name) + [table.name])
        // What was accepted for a staged release does not cover a column that came later.
        for other in catalog.releases.open
        where other.awaitsUser && !touched.isDisjoint(with: other.file?.relations ?? []) {
            findings += changes.filter { $0.kind == .added }.map {
                Release.Finding(
                    "show:\(table.name).\($0.column.name)",
                    "the readers and sinks of release \(other.number), which is staged, may get \"\($0.column.name)\"")
            }
        }
        var terms = Release.Terms()
        terms.followsSource = findings.contains { $0.id.hasPrefix("release:") } ? nil : true
        terms.findings = findings.isEmpty ? nil : findings
        terms.accepted = accepted ?? []
        terms.accepted += Self.effects(askedForBy: plan, changes, of: table, catalog).filter { id in
            !findings.contains { $0.id == id }
        }
        draft.terms = terms
        if accepted?.contains(where: ReleaseEffect.needsLongUndo) == true {
            draft.keep = Self.standardKeep
        }
        return draft
    }

    /// Returns a finding for each sink that would write other columns without being set to follow them, and for each
    /// sink whose target would no longer fit.
    private func sinkFindings(of plan: ReleasePlan, _ catalog: Catalog) async throws(SessionError) -> [Release.Finding]
    {
        let following: Set<RelationID> = await services.sinksThatFollowColumns
        var draftProbe = try await DraftProbe(self, ReleaseDraft(source: "", tag: ""), catalog)
        var findings: [Release.Finding] = []
        for version in plan.versions {
            let new: Relation = version.new.relation
            guard let old: Relation = version.old, old.kind == .sink,
                old.columns.map({ [$0.name, $0.typeName] }) != new.columns.map({ [$0.name, $0.typeName] })
            else { continue }
            if !following.contains(old.id) {
                findings.append(
                    Release.Finding("sink:\(new.name)", "sink \"\(new.name)\" writes other columns"))
            }
            findings += try await draftProbe.schemaMismatches(of: new, in: plan.after).map {
                Release.Finding("target:\(new.name)", "sink \"\(new.name)\" would stop: \($0)")
            }
        }
        return findings
    }

    /// Returns a finding for each other release that this plan would end, because that release's inactive versions
    /// cannot be built again.
    private func rivalFindings(of plan: ReleasePlan, _ table: Relation, _ catalog: Catalog) -> [Release.Finding] {
        catalog.rivals(of: plan.release).filter { other in
            other.awaitsUser && !other.yields
                && (catalog.obstacle(toRebuilding: other) != nil
                    || other.members.contains {
                        $0.name == table.name && $0.change != .renamed && other.sides(of: $0).standing != nil
                    })
        }.map {
            Release.Finding(
                "release:\($0.number)",
                "release \($0.number) \($0.state == .switched ? "can no longer be rolled back" : "must be staged again")"
            )
        }
    }

    /// Returns the schema changes that the source has reported, or that its schema registry has now. Changes that a
    /// release has already dealt with are left out.
    func changes(of table: Relation, told: [SchemaChange]?, _ catalog: Catalog) async throws(ConnectorError)
        -> [SchemaChange]
    {
        var all: [SchemaChange] = told ?? []
        if told == nil, var schema: TableSchema = table.schema.map(catalog.state.connected) {
            schema.use = catalog.state.use(ofSource: table, copiesTables: false)
            all = try await services.connectors.compare(schema, positions: [:])?.changes ?? []
        }
        return table.named(all).filter { table.lacks($0) && table.orders?.accepted?.contains($0.token ?? "") != true }
    }
}

/// The statement `ALTER SOURCE … ACCEPT`. It releases the schema changes that wait in `SHOW RELEASES`, as far as the
/// statement names all their effects.
struct AcceptChanges: CustomStatement {
    static let form: String = "ALTER SOURCE name ACCEPT 'effect, …'"
    private let name: NameSyntax
    private var options = ReleaseOptions()

    init(_ parser: inout StatementParser) throws(Failure) {
        name = try parser.name()
        try parser.expect("ACCEPT")
        let location: Int = parser.location
        guard let problem: String = options.set("accept", to: try parser.string()) else { return }
        throw Failure(.invalidParameterValue, problem, at: location)
    }

    func bind(_ binder: StatementBinder) throws(Failure) -> BoundStatement {
        let id: RelationID = try binder.relation(name, "source") { $0.schema != nil }.id
        return .action("ALTER SOURCE ... ACCEPT", needs: [.own(id)]) { context in
            let releaser: Releaser = context.releaser
            let catalog: Catalog = await context.services.catalog().0
            guard let table: Relation = catalog.entry(id), let topic: String = table.schema?.topic else {
                throw SessionError.changedMeanwhile("\"\(name.text)\"")
            }
            let changes: [SchemaChange]
            do throws(ConnectorError) {
                changes = try await releaser.changes(
                    of: table, told: await context.services.schemaChanges()[topic], catalog)
            } catch { throw SessionError(.execution, .ioError, "nothing has changed: \(error.message)") }
            let following: Following = try await releaser.following(
                changes, of: table, catalog, accepted: options.accepted)
            let rest: String? = following.note(for: table)
            guard let draft: ReleaseDraft = following.draft else {
                throw SessionError.refusal("nothing has changed: " + (rest ?? "no change of \"\(table.name)\" waits"))
            }
            var (release, notes): (Release?, [String]) = try await releaser.runWithNotes(draft)
            if let rest { notes.append(rest) }
            if let number: Int = release?.number, draft.keep > 0 {
                notes.append(
                    "the former versions are kept for an hour, and ROLLBACK RELEASE \(number) brings them back")
            }
            if !table.hasFoundColumns, changes.contains(where: { $0.kind != .replaced }),
                let file: Release.File = catalog.releases.files.first(where: { $0.relations.contains(table.name) })
            {
                notes.append(
                    "make the same change in \(PipelineName(stored: file.name).name), or its next release undoes it")
            }
            return StatementResult(
                .session("ALTER SOURCE"), notice: notes.isEmpty ? nil : notes.joined(separator: "; "))
        }
    }
}
