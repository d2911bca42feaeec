// The catalog's records of the two kinds of data-quality check. An expectation is a rule about rows, whose violations a
// materialized view collects. An alert is a query that runs at intervals, and fires for the rows that it returns.

/// Marks a materialized view whose rows are violations of a rule.
package struct Expectation: Hashable, Sendable, Codable {
    package enum Action: String, Sendable, Codable, CaseIterable {
        case count
        /// The readers of the target do not get the violating rows.
        case exclude
        /// While there is a violation, the relations downstream of the targets show their last epoch without a
        /// violation.
        case hold
    }

    package var action: Action
    /// The relations that the rule is about, among the view's inputs. A `CHECK` has one target.
    package var targets: [RelationID]
    /// The condition of a `CHECK`. nil for a query.
    package var check: String?

    package init(action: Action, targets: [RelationID], check: String?) {
        (self.action, self.targets, self.check) = (action, targets, check)
    }
}

/// Marks a table that has the states of an alert. The cluster's coordinator runs the query, and writes the states.
package struct Alert: Hashable, Sendable, Codable {
    /// The alert's query as it was written. ``inputs`` has what its names stood for at that time.
    package var query: String
    package var inputs: [String: RelationID] = [:]
    /// `labels` are the columns that tell one firing from another, and `annotations` are the remaining columns.
    package var labels: [String] = []
    package var annotations: [String] = []
    package var severity: String?
    package var summary: String?
    /// For how many microseconds a row must be there before it fires.
    package var pending: Int64 = 0
    /// Microseconds between two runs of the query.
    package var interval: Int64 = 1_000_000
    /// Microseconds after which a firing is reported again. nil for never.
    package var repeats: Int64? = 3_600_000_000

    package init(query: String) { self.query = query }
}

extension CatalogState {
    /// The expectations that keep rows of a relation from a new reader, in order of creation.
    package func exclusions(on id: RelationID) -> [Relation] {
        entries(with: .expectation).filter {
            $0.expectation?.action == .exclude && $0.expectation?.targets == [id]
        }
    }

    /// The expectations that hold one of these relations while they are violated.
    package func expectations(holding ids: [RelationID]) -> [Relation] {
        entries(with: .expectation).filter { $0.inactive == nil && !behind($0).isDisjoint(with: ids) }
    }

    /// The views, functions and sinks that are frozen while an expectation with the action `hold` is violated. Other
    /// expectations keep running, so that they see the correction.
    package func behind(_ expectation: Relation) -> Set<RelationID> {
        guard let own: Expectation = expectation.expectation, own.action == .hold else { return [] }
        var (reached, held): (Set<RelationID>, Set<RelationID>) = (Set(own.targets), [])
        for relation in ordered where relation.expectation == nil {
            guard relation.dependencies.contains(where: reached.contains) else { continue }
            reached.insert(relation.id)
            held.insert(relation.id)
        }
        return held
    }
}
