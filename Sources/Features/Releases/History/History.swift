package import Coordination
internal import Dataflow
internal import Log
internal import SQL
package import Session

// Reads the history of definitions, which records who created, changed, renamed or dropped each object, with its SQL
// before and after. `SHOW CHANGES` and `dataprism.changes` show that history, limited to what the client may see.

/// One line of the history: what one change has done to one object.
package struct HistoryLine: Sendable {
    /// The record of the change, without its definitions.
    let record: HistoryRecord
    let definition: DefinitionChange
    /// The name that the object has now. nil if it was dropped.
    let presentName: String?

    var name: String { (definition.after ?? definition.before)?.name ?? "" }

    private var formerName: String? { definition.before.flatMap { $0.name == name ? nil : $0.name } }

    private var action: String {
        if definition.before == nil { return "created" }
        if definition.after == nil { return "dropped" }
        return formerName == nil ? "changed" : "renamed"
    }

    /// Returns the SQL of the definition before or after the change. The SQL names the owner only if the change has
    /// given the object another owner.
    private func sql(_ state: DefinitionChange.State?) -> String? {
        guard let state, let old = definition.before, let new = definition.after, old.owner != new.owner else {
            return state?.sql
        }
        return state.sql + "\n-- The owner is \(SQLText.literal(state.owner))."
    }

    package static let fields: [Field<HistoryLine>] = [
        .number("change") { $0.record.change }, .time("time") { $0.record.act.time },
        .text("user_name") { $0.record.act.login ?? $0.record.act.user }, .text("cause") { $0.record.cause.rawValue },
        .text("action") { $0.action }, .text("kind") { ($0.definition.after ?? $0.definition.before)?.kind },
        .text("name") { $0.name }, .text("former_name") { $0.formerName }, .text("present_name") { $0.presentName },
        .text("sql_before") { $0.sql($0.definition.before) }, .text("sql_after") { $0.sql($0.definition.after) },
        .count("release") { $0.record.release }, .text("source") { $0.record.source },
        .text("message") { $0.record.origin?.message }, .text("git_commit") { $0.record.origin?.commit },
        .flag("uncommitted_edits") { line in
            line.record.origin?.commit == nil ? nil : line.record.origin?.hasUncommittedEdits == true
        },
    ]
}

/// Reads the history of definitions, as far as one client may see it.
///
/// Whoever may see a relation's definition now may see all its former ones, under whichever name. Those of a dropped
/// relation are for its last owner. So the reader goes from the newest change to the oldest, and follows each name
/// back.
package struct History: Sendable {
    /// The most lines that one reading gives.
    package static let linesMax: Int = 100_000

    private struct Name: Hashable {
        let subject: DefinitionChange.Subject
        let text: String

        init(_ subject: DefinitionChange.Subject, _ text: String) {
            self.subject = subject == .policies ? .relation : subject
            self.text = text
        }
    }

    /// What has become of an object since a change.
    private struct Disposition {
        let isVisible: Bool
        let presentName: String?
    }

    private let services: ReleaseServices
    /// The client's rights, or nil if nothing restricts the client.
    private let rights: Rights?

    package init(_ sessions: Sessions, _ rights: Rights?) {
        services = sessions.services
        self.rights = rights
    }

    /// Returns the lines of the history, the newest first.
    ///
    /// - Parameters:
    ///   - name: only the lines of objects that have or had this name.
    ///   - change: only the lines of the change with this number.
    package func lines(of name: String? = nil, at change: Int64? = nil, atMost count: Int = linesMax)
        async throws(CoordinationError) -> [HistoryLine]
    {
        var lines: [HistoryLine] = []
        _ = try await read(backTo: change ?? 0) { found in
            lines += found.filter { line in
                (change == nil || line.record.change == change)
                    && (name == nil || [line.name, line.definition.before?.name, line.presentName].contains(name))
            }
            return lines.count < count
        }
        return Array(lines.prefix(count))
    }

    /// Maps the names that relations had before a change to their present names. Relations that no later change has
    /// touched are left out.
    func presentNames(before change: Int64) async throws(CoordinationError) -> [String: String] {
        var names: [String: String] = [:]
        for (name, disposition) in try await read(backTo: change, { _ in true }) where name.subject == .relation {
            names[name.text] = disposition.presentName
        }
        return names
    }

    /// Passes the lines of each change to `take`, newest first, until `take` returns false. Returns what has become of
    /// each object, keyed by its name before the oldest change that was read.
    private func read(backTo first: Int64, _ take: ([HistoryLine]) -> Bool) async throws(CoordinationError) -> [Name:
        Disposition]
    {
        let (end, catalog): (HistoryLink?, CatalogState) = await services.historyEnd
        var next: HistoryLink? = end
        var dispositions: [Name: Disposition] = [:]
        // The records of one change, which must be judged together.
        var parts: [HistoryRecord] = []
        while let link: HistoryLink = next, link.change >= first {
            guard !Task.isCancelled else { throw CoordinationError(.stopped, "reading the history was cancelled") }
            let records: [HistoryRecord] = try await services.historyRecords(endingAt: link)
            for record in records where record.change >= first {
                parts.append(record)
                guard record.previous?.change != record.change else { continue }
                guard take(lines(of: exchange(&parts, with: []), catalog, &dispositions)) else { return dispositions }
            }
            next = records.last?.previous
        }
        return dispositions
    }

    /// Returns the lines of one change that the client may see. On entry, `dispositions` is keyed by the names after
    /// the change; on return, by the names before it.
    private func lines(of parts: [HistoryRecord], _ catalog: CatalogState, _ dispositions: inout [Name: Disposition])
        -> [HistoryLine]
    {
        guard var record: HistoryRecord = parts.first else { return [] }
        record.definitions = []
        let judged: [(definition: DefinitionChange, disposition: Disposition)] = parts.reversed().flatMap(\.definitions)
            .map { own in
                guard let name: Name = own.after.map({ Name(own.subject, $0.name) }) else {
                    return (own, disposition(ofDropped: own))
                }
                return (own, dispositions[name] ?? disposition(ofPresent: name, catalog))
            }
        let named: [(definition: DefinitionChange, disposition: Disposition)] = judged.filter {
            $0.definition.subject != .policies
        }
        // A change may give one object's name to another.
        for (own, _) in named {
            if let new = own.after {
                dispositions[Name(own.subject, new.name)] = Disposition(isVisible: seesAll, presentName: nil)
            }
        }
        for (own, disposition) in named {
            if let old = own.before { dispositions[Name(own.subject, old.name)] = disposition }
        }
        return judged.filter(\.disposition.isVisible).map {
            HistoryLine(record: record, definition: $0.definition, presentName: $0.disposition.presentName)
        }
    }

    private var seesAll: Bool { rights?.mayDoAll != false }

    private func allows(_ demand: Demand, _ catalog: CatalogState? = nil) -> Bool {
        rights?.allows(demand, in: catalog) != false
    }

    private func disposition(ofPresent name: Name, _ catalog: CatalogState) -> Disposition {
        // The result is nil if the object no longer exists.
        let isVisible: Bool? =
            switch name.subject {
            case .relation, .policies: catalog[named: name.text].map { allows(.steer($0.id), catalog) }
            case .schema: catalog.namespaces[name.text].map { _ in true }
            case .connection: catalog.connections[name.text].map { _ in allows(.ownConnection(name.text), catalog) }
            }
        return Disposition(isVisible: isVisible ?? seesAll, presentName: isVisible == nil ? nil : name.text)
    }

    private func disposition(ofDropped definition: DefinitionChange) -> Disposition {
        let wasOwn: Bool =
            definition.before.map { last in
                allows(.ownAs(last.owner)) && rights?.policy.access[role: last.owner]?.created == last.ownerCreated
            } == true
        let isOpen: Bool = definition.subject == .schema || definition.subject == .relation && allows(.right(.operate))
        return Disposition(isVisible: seesAll || wasOwn || isOpen, presentName: nil)
    }
}
