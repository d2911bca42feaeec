/// Records how far a relation has been checked for bugs (faults) that later versions of Dataprism have fixed.
///
/// A view's plan is compiled once and stored, so upgrading the software does not repair a plan that a buggy version has
/// made, or the wrong rows that came of it. Fixed bugs are therefore listed as `KnownFault`s with revision numbers.
/// After an upgrade, the node looks in each plan for the faults of all revisions after ``revision``, and computes the
/// affected relations again. See `docs/decisions/0121-upgrades-correct.md`.
package struct FaultReview: Hashable, Sendable, Codable {
    /// The relation has no fault of this or an earlier revision, or its owner has chosen to keep its rows.
    package var revision: Int
    /// Set while the plan's faults would only show in a row that fails, and no row has failed. The rows are right meanwhile.
    package var isDormant: Bool?
    /// Why the node cannot compute the relation again by itself. nil unless it waits for the owner's decision, or ``isKept``.
    package var obstacle: Obstacle?

    package struct Obstacle: Hashable, Sendable, Codable, CustomStringConvertible {
        package var description: String
        /// When the node met the obstacle, in microseconds since 1970.
        package var time: Int64

        package init(_ description: String, time: Int64) {
            self.description = description
            self.time = time
        }
    }

    package init(revision: Int) { self.revision = revision }

    /// The review of a relation that has none of the faults that this version of Dataprism knows. A version that fixes
    /// further faults raises this revision.
    package static let passed = FaultReview(revision: 1)

    /// The review of a relation whose owner chooses at this time to keep its rows and its faulty plan.
    package static func kept(at time: Int64) -> FaultReview {
        var review: FaultReview = passed
        review.obstacle = Obstacle("its owner has chosen to keep its rows", time: time)
        return review
    }

    /// Whether the owner has chosen to keep the relation's rows and its faulty plan.
    package var isKept: Bool { revision >= Self.passed.revision && obstacle != nil }
}

extension Relation {
    /// Whether a corrected fault can affect the relation's rows. A table can be affected if it has misread Debezium's
    /// records, or if it is a later version, which may have another key than the first.
    package var isReviewable: Bool { isMaintained || hasMisreadDebezium || schema?.lineage != nil }

    /// Whether the relation is a table of Debezium's records whose reading rules did not decode the values.
    package var hasMisreadDebezium: Bool {
        schema.map { !$0.rules.decodesDebeziumValues && $0.formatName == "debezium" } == true
    }
}
