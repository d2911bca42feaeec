internal import Coordination
internal import Dataflow
internal import Log
internal import SQL
internal import Session

// A release (a deployed change of the pipeline's SQL) can lose data, such as by dropping a column or shortening a
// table's retention. The user must accept each such "effect" by its id. This file counts the rows that would be lost
// from each view and each sink's target, and adds the counts to the effects' texts, so that the user knows how much is
// at stake. It also refuses a step whose losses are not accepted, and keeps the old versions longer after an accepted
// loss, so that the user can still roll back.

extension Releaser {
    /// Returns the effects with the numbers of rows that each loss takes from each view and from each sink's target.
    ///
    /// - Parameter planned: the catalog with the new versions, if these are not built. The present rows are then the
    ///   only bound that is known.
    func countingLosses(_ effects: [ReleaseEffect], of release: Release, planned: Catalog? = nil)
        async throws(SessionError)
        -> [ReleaseEffect]
    {
        guard effects.contains(where: \.isLoss) else { return effects }
        var counter = LossCounter(
            self, release, planned: planned, await backend.catalogForQueries(), try await backend.caller.rights())
        var counted: [ReleaseEffect] = []
        for var effect in effects {
            if effect.isLoss, let numbers: String = try await counter.describe(effect.id) {
                effect.text += ". \(numbers)"
            }
            counted.append(effect)
        }
        return counted
    }

    /// Adds the numbers of lost rows to the effects of a transaction's change, which may contain several releases.
    func countingLosses(_ effects: [ReleaseEffect], ofTransaction operations: [CatalogOperation], _ catalog: Catalog)
        async throws(SessionError) -> [ReleaseEffect]
    {
        var all: Release?
        for case .job(.release(let release)) in operations where catalog.releases[release.number] == nil {
            if all == nil { all = release } else { all?.members += release.members }
        }
        guard let all else { return effects }
        return try await countingLosses(effects, of: all, planned: catalog)
    }

    /// Refuses a step of a release unless its consent covers these effects. The refusal counts what would be lost.
    func requireConsent(to effects: [ReleaseEffect], of release: Release, planned: Catalog? = nil)
        async throws(SessionError)
    {
        let consent: Consent = consent(to: release, isRollback: planned == nil && release.state == .switched)
        let blocked: [ReleaseEffect] = consent.judge(effects).filter { $0.verdict == .blocked }
        try consent.check(try await countingLosses(blocked, of: release, planned: planned))
    }
}

extension Release {
    /// Extends the time for which the old versions of a single statement are kept, which is normally brief. If the
    /// statement accepts a loss or applies only from now on, its old rows may be impossible to compute again. The old
    /// versions then stay as long as those of a file.
    mutating func keepLonger(ifAskedBy draft: ReleaseDraft) {
        guard isOfStatement, keep > 0 else { return }
        let isAccepted: Bool = draft.accepted.contains { id in
            ReleaseEffect.needsLongUndo(id) && members.contains { $0.isSubject(of: id) }
        }
        if isAccepted { keep = max(keep, Releaser.standardKeep) }
    }
}

extension Catalog {
    /// Returns notes on the accepted losses that no rollback can undo once this release has switched. The log still has
    /// their records. The other losses are effects: see ``endedUndos(by:)``.
    func undoNotes(of release: Release) -> [String] {
        guard !release.keepsRivals else { return [] }
        return rivals(of: release).filter { $0.state == .switched && $0.keep > 0 }.compactMap { other in
            let losses: [String] = (other.terms?.accepted ?? []).filter(ReleaseEffect.namesLoss)
            guard !losses.isEmpty, undoableLosses(of: other).isEmpty else { return nil }
            return
                "this change drops the old versions of release \(other.number), so its loss (\(losses.joined(separator: ", "))) can no longer be rolled back"
        }
    }
}

extension ReleaseEffect {
    /// Whether an effect with this id takes rows or values away.
    static func namesLoss(_ id: String) -> Bool {
        ["history:", "rows:", "drop:", "values:", "retention:"].contains(where: id.hasPrefix)
    }

    /// Whether a change that accepts this id keeps its old versions for the usual time, however it was made.
    static func needsLongUndo(_ id: String) -> Bool { namesLoss(id) || id.hasPrefix("from-now:") }

    var isLoss: Bool { verdict != .harmless && Self.namesLoss(id) }
}

extension String {
    /// The part of an effect's id that follows its kind, such as `orders` in `rows:orders`.
    fileprivate var subject: String { String(drop { $0 != ":" }.dropFirst()) }
}

/// Counts the rows that the next switch or rollback of a release takes from its relations.
///
/// It reads with the node's rights, so that no policy hides a row. It tells the client only of relations that the
/// client may read.
private struct LossCounter {
    private enum Count {
        case exact(gone: Int64, changed: Int64, of: Int64)
        case atMost(Int64)
        case unknown(String)
    }

    private let releaser: Releaser
    private let release: Release
    private let planned: Catalog?
    private let catalog: Catalog
    private let rights: Rights?
    /// The counts so far, by the id of the view or sink.
    private var counts: [RelationID: Count] = [:]

    init(_ releaser: Releaser, _ release: Release, planned: Catalog?, _ catalog: Catalog, _ rights: Rights?) {
        self.releaser = releaser
        self.release = release
        self.planned = planned
        self.catalog = catalog
        self.rights = rights
    }

    private var isBuilt: Bool { planned == nil }

    /// Whether the step is a rollback. The state alone does not tell, because a transaction's release is marked as
    /// switched before it has any versions.
    private var isRollback: Bool { isBuilt && release.state == .switched }

    /// The version that serves now. nil if the step adds the relation.
    private func present(_ member: Release.Member) -> Relation? {
        guard let version: Release.Version = isRollback ? member.new : member.old else { return nil }
        return if let id: RelationID = version.id { catalog[id] } else { catalog[named: version.name] }
    }

    private func isDropped(_ member: Release.Member) -> Bool { (isRollback ? member.old : member.new) == nil }

    /// Returns the sentences with the counts for the effect with this id, or nil if there is nothing to count.
    mutating func describe(_ id: String) async throws(SessionError) -> String? {
        let subject: String = id.subject
        func names(_ member: Release.Member) -> [String] { [member.old?.name, member.new?.name].compactMap { $0 } }
        if let member: Release.Member = release.members.first(where: { names($0).contains(subject) }) {
            guard let relation: Relation = present(member) else { return nil }
            switch id.prefix(while: { $0 != ":" }) {
            case "history": return try await list([member] + readers(of: relation, throughViews: false))
            case "rows": return try await list(readers(of: relation, throughViews: true))
            case "drop": return try await list([member] + readers(of: relation, throughViews: true))
            case "retention": return try await expiringRows(of: relation, member)
            default: return nil
            }
        }
        for member in release.members where id.hasPrefix("drop:") {
            guard let table: Relation = present(member),
                let column: ColumnSchema = table.columns.first(where: { own in
                    names(member).contains { "\($0).\(own.name)" == subject }
                })
            else { continue }
            let query: String = "SELECT count(\(SQLText.typed(column.name))) FROM \(SQLText.typed(table))"
            var sentences: [String] = []
            if mayRead(table), await hasRows(table), case .atMost(let count) = try await bound(query) {
                sentences.append("\(count) \(count == 1 ? "row has" : "rows have") a value in it")
            }
            if let lost: String = try await list(readers(of: table, throughViews: true).filter(isDropped)) {
                sentences.append(lost)
            }
            return sentences.isEmpty ? nil : sentences.joined(separator: ". ")
        }
        return nil
    }

    /// The materialized views and sinks of the release that read a relation. Without `throughViews`, only the sinks
    /// that have no materialized view in between, because each such view has an effect of its own.
    private func readers(of input: Relation, throughViews: Bool) -> [Release.Member] {
        var open: [RelationID] = [input.id]
        var found: Set<RelationID> = []
        while let id: RelationID = open.popLast() {
            for case let reader? in catalog.state.readers(of: id).map({ catalog[$0] })
            where throughViews || reader.isInlined || reader.kind == .sink {
                if found.insert(reader.id).inserted { open.append(reader.id) }
            }
        }
        return release.members.filter { member in
            present(member).map { found.contains($0.id) && [.materializedView, .sink].contains($0.kind) } == true
        }
    }

    /// Returns the relation whose rows a sink writes, or nil for a sink of dead letters.
    private func input(of sink: Relation) -> Relation? {
        guard case .sink(let own)? = catalog.state.node(sink.node)?.kind, own.deadLetters == nil else { return nil }
        return catalog.state.input(ofSink: sink)
    }

    private func mayRead(_ relation: Relation) -> Bool { rights?.allows(.read(relation.id), in: catalog) != false }

    private mutating func list(_ members: [Release.Member]) async throws(SessionError) -> String? {
        var parts: [String] = []
        var hasHidden: Bool = false
        var hasBounds: Bool = false
        for member in members {
            // A dropped sink leaves its target as it is.
            guard let relation: Relation = present(member), relation.kind != .sink || !isDropped(member),
                let rows: Relation = relation.kind == .sink ? input(of: relation) : relation
            else { continue }
            guard mayRead(rows), rights?.allows(.see(relation.id), in: catalog) != false else {
                hasHidden = true
                continue
            }
            let place: String = (relation.kind == .sink ? "the target of sink " : "") + "\"\(relation.name)\""
            // A sink whose own statement changes may have another input.
            let isComparable: Bool = relation.kind != .sink || member.change != .changed
            switch isComparable ? try await count(rows, for: relation) : try await bound(onRowsOf: rows) {
            case .exact(let gone, let changed, let all):
                parts.append(
                    "\(gone) of \(all) from \(place)" + (changed == 0 ? "" : " (and \(changed) with other values)"))
            case .atMost(let all):
                parts.append("at most \(all) from \(place)")
                hasBounds = true
            case .unknown(let reason): parts.append("an unknown number from \(place) (\(reason))")
            }
        }
        if hasHidden { parts.append("an unknown number from relations that you may not read") }
        guard !parts.isEmpty else { return nil }
        return "Rows that would be lost: " + parts.joined(separator: ", ")
            + (hasBounds && !isBuilt ? ". A staged release gives the exact numbers" : "")
    }

    /// - Parameter user: the relation itself, or a sink that writes its rows.
    private mutating func count(_ relation: Relation, for user: Relation) async throws(SessionError) -> Count {
        if let known: Count = counts[user.id] { return known }
        let key: [String] = user.key.map { user.columns[$0].name }
        let member: Release.Member? = release.members.first { present($0)?.id == relation.id }
        var compared: Count?
        if isBuilt, let member, !isDropped(member), await hasRows(relation) {
            compared = try await compare(member, key: key)
        }
        var count: Count = if let compared { compared } else { try await bound(onRowsOf: relation) }
        if case .atMost(let all) = count, member.map(isDropped) == true {
            count = .exact(gone: all, changed: 0, of: all)
        }
        counts[user.id] = count
        return count
    }

    /// Counts the lost rows by comparing the two versions. Returns nil if they cannot be compared now.
    private func compare(_ member: Release.Member, key: [String]) async throws(SessionError) -> Count? {
        let comparison = ReleaseComparison(release, catalog, SessionBackend(releaser.backend.sessions, for: .node))
        let found: ReleaseDiff.Relation?
        do throws(SessionError) { found = try await comparison.difference(of: member, key: key) } catch {
            guard !Task.isCancelled else { throw error }
            return nil
        }
        return found.map {
            .exact(
                gone: (isRollback ? $0.onlyNew : $0.onlyOld) - $0.changed, changed: $0.changed,
                of: isRollback ? $0.rowsNew : $0.rowsOld)
        }
    }

    /// Whether a query of a relation would be answered at once. A rollback must not wait for the view whose failure it
    /// undoes.
    private func hasRows(_ relation: Relation) async -> Bool {
        for case let input? in relation.isInlined ? relation.dependencies.map({ catalog[$0] }) : [] {
            guard await hasRows(input) else { return false }
        }
        guard relation.hasShards else { return true }
        do throws(CoordinationError) { return try await !releaser.services.isBeingBuilt(relation.id) } catch {
            return false
        }
    }

    private func bound(onRowsOf relation: Relation) async throws(SessionError) -> Count {
        guard await hasRows(relation) else { return .unknown("it is suspended or being built") }
        return try await bound("SELECT count(*) FROM \(SQLText.typed(relation))")
    }

    private func bound(_ query: String) async throws(SessionError) -> Count {
        do throws(SessionError) {
            guard case .bigint(let count)? = try await releaser.rows(of: query).first?.first else { return .atMost(0) }
            return .atMost(count)
        } catch {
            guard !Task.isCancelled else { throw error }
            return .unknown(error.message)
        }
    }

    /// Describes the rows that a shorter retention would delete. A retention deletes records, and only a table without
    /// a key loses rows with them.
    private func expiringRows(of table: Relation, _ member: Release.Member) async throws(SessionError) -> String? {
        let others: String =
            "Views and the targets of sinks keep their rows, but can then no longer be computed again from all records"
        guard table.key.isEmpty else { return "The table keeps its rows. \(others)" }
        var next: TableSchema? = (isRollback ? member.old : member.new)?.id.flatMap { (planned ?? catalog)[$0]?.schema }
        for option in member.options ?? [] { next?.options[option.name] = isRollback ? option.old : option.new }
        guard mayRead(table), let retention: Int64 = next?.retention else { return others }
        let limit: String = SQLText.literal(TextFormat.string(.timestamp(WallClock.microseconds - retention)))
        let query: String = "SELECT count(*) FROM \(SQLText.typed(table)) WHERE _append_time < \(limit)"
        guard case .atMost(let old) = try await bound(query), case .atMost(let all) = try await bound(onRowsOf: table)
        else { return others }
        return
            "Rows that are already older than that, and would be deleted: \(old) of \(all) from \"\(table.name)\". \(others)"
    }
}
