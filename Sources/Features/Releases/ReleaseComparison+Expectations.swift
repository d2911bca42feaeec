internal import Dataflow
internal import SQL
internal import Session

// A user can have a release (a deployed change of the pipeline's SQL) blocked if it would produce bad data, by writing
// a rule such as `GATE ALL MET`. Such a rule refers to expectations, which are stored conditions that good rows must
// meet. For `ReleaseComparison`, this file counts the rows that would violate each expectation once the release is in
// effect, and compares the count with the rule's limit.

extension Release.Rule {
    /// Counts the violations in the versions that would serve after the switch. Returns a finding for each expectation.
    func violations(
        after release: Release, _ catalog: Catalog, _ session: SQLSession
    ) async throws(SessionError) -> [(text: String, holds: Bool)] {
        let replaced: Set<RelationID> = Set(release.members.compactMap(\.old?.id))
        var all: [(name: String, Relation)] = catalog.entries.map { ($0.name, $0) }
        let own: [(name: String, Relation)] = release.members.compactMap { member in
            member.new?.id.flatMap { catalog[$0] }.map { (member.name, $0) }
        }
        // A rule that names no expectation covers those of the release and of the release's file.
        all =
            own
            + all.filter { name, other in
                !replaced.contains(other.id) && !own.contains { $0.1.id == other.id }
                    && (relation != nil || release.file?.relations.contains(name) == true)
            }
        var findings: [(text: String, holds: Bool)] = []
        for (name, view) in all where view.expectation != nil && (relation ?? name) == name {
            let rows: [[Datum]] = try await session.rows(of: view.countOfViolations)
            guard case .bigint(let count)? = rows.first?.first else { preconditionFailure("a count is a bigint") }
            findings.append(
                ("\"\(name)\" has \(count) \(count == 1 ? "violation" : "violations")", Double(count) <= limit))
        }
        if let relation, findings.isEmpty { return [("there is no expectation \"\(relation)\"", false)] }
        return findings
    }
}
