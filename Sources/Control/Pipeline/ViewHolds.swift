internal import Actors
package import Dataflow
package import Log

// A user can declare a data quality rule (an expectation) so that bad rows never reach readers. While the rule is
// violated, the affected views are *held*: their readers keep seeing the last good epoch (a numbered step of the
// pipeline). This file has the hold itself, its stored form, the logic that begins and ends holds after each epoch, and
// the choice of the snapshots that holds still need.

/// Keeps bad rows from readers, after an expectation was violated or while dead letters hold a whole view (see
/// ``FailureHolds``).
///
/// The views `behind` the hold are still computed, so they are up to date as soon as it ends. Under an expectation's
/// hold, queries, subscribers and sinks get the last epoch without a violation. While dead letters hold a view, they
/// get no rows at all.
package struct ViewHold: Sendable, Codable, Hashable {
    /// The expectation, or the relation that has the dead letters.
    package var cause: RelationID
    package var since: CommitNotice.Stale
    package var behind: Set<RelationID>
    /// Whether the shards still have the rows of the epoch `since`.
    package var isKept: Bool
    /// The view or sink whose ``FailureRule`` has made this hold. nil for the hold of an expectation.
    package var ruleOwner: RelationID?

    private enum CodingKeys: String, CodingKey {
        case cause = "expectation"
        case since, behind, isKept, ruleOwner
    }

    package var isOfDeadLetters: Bool { ruleOwner != nil }

    package var logPosition: LogPosition {
        LogPosition(epoch: since.epoch, frontier: since.frontier, clock: since.clock)
    }

    package func reason(for id: RelationID, _ catalog: CatalogState) -> String {
        if let ruleOwner { return FailureRule.reason(for: id, behind: ruleOwner, cause: cause, catalog) }
        return "expectation \"\(catalog.name(of: cause))\" holds \"\(catalog.name(of: id))\" at epoch \(since.epoch)"
    }
}

extension [ViewHold] {
    /// Returns the oldest hold over any of these relations. A hold of dead letters comes first, because it has no good
    /// epoch.
    package func oldest(over ids: [RelationID]) -> ViewHold? {
        let own: [ViewHold] = filter { ids.contains(where: $0.behind.contains) }
        return own.first(where: \.isOfDeadLetters) ?? own.min { $0.since.epoch < $1.since.epoch }
    }
}

/// The holds of the previous epoch, as an epoch's record stores them. A new generation continues with these holds.
package struct RecordedHolds: Sendable, Codable, Hashable {
    /// The expectations that have been computed and checked at least once.
    var checked: Set<RelationID>
    var since: [RelationID: CommitNotice.Stale]
}

/// Begins and ends the holds of expectations. With each step, the workers report which expectations are violated, and
/// the holds are reviewed before the epoch is published, so no bad epoch is ever shown.
struct ViewHolds: Sendable {
    private var holds: [ViewHold] = []
    /// The expectations that the workers must report on, or nil if none can hold views.
    private(set) var watched: Set<RelationID>?
    private var rules: [(id: RelationID, equivalent: RelationID?, isFormer: Bool, behind: Set<RelationID>)] = []
    private var checked: Set<RelationID> = []
    private var catalogVersion: Int64?
    /// Whether the catalog has changed since the last review.
    private var isOutdated: Bool = false
    /// The epoch before the last recorded one.
    private var beforeRecovered = EpochDriver.Committed()

    /// How many later epochs and records the shards keep a held epoch for. After that, queries compute it from a
    /// snapshot.
    private static let (heldEpochsMax, heldRecordsMax): (Int64, Int64) = (2_000, 1_000_000)

    /// Returns the holds that an earlier generation has recorded.
    mutating func open(_ opening: EpochDriver.Opening, _ controlState: ControlState) -> [ViewHold] {
        read(controlState)
        checked = opening.last?.holds?.checked ?? []
        holds = (opening.last?.holds?.since ?? [:]).map {
            ViewHold(cause: $0.key, since: $0.value, behind: [], isKept: false)
        }
        if let record: EpochRecord = opening.beforeLast {
            beforeRecovered = EpochDriver.Committed(epoch: record.epoch, frontier: record.frontier, clock: record.clock)
        }
        return holds
    }

    private mutating func read(_ controlState: ControlState) {
        guard exchange(&catalogVersion, with: controlState.catalogVersion) != controlState.catalogVersion else {
            return
        }
        let all: [Relation] = controlState.catalog.relations(with: .expectation).filter {
            $0.expectation?.action == .hold
        }
        rules = all.map { own in
            let equivalent: RelationID? = own.inactive?.serving ?? all.last { $0.inactive?.serving == own.id }?.id
            return (own.id, equivalent, own.inactive?.role == .previous, controlState.catalog.behind(own))
        }
        isOutdated = !holds.isEmpty
        watched = all.isEmpty ? nil : Set(all.map(\.id))
    }

    /// Whether an epoch must run so that the holds are reviewed.
    mutating func isDue(_ controlState: ControlState) -> Bool {
        read(controlState)
        return isOutdated
    }

    mutating func prepare(_ plan: inout StepPlan, _ record: inout EpochRecord, _ controlState: ControlState) {
        read(controlState)
        for hold in holds where hold.isKept { plan.forgetBefore = min(plan.forgetBefore, hold.since.epoch) }
        guard watched != nil else { return }
        record.holds = RecordedHolds(
            checked: checked, since: Dictionary(holds.map { ($0.cause, $0.since) }) { $1 })
    }

    /// Reviews the holds after an epoch was committed, and returns the holds that apply from now on.
    ///
    /// - Parameters:
    ///   - last: the previous epoch. It is nil after a recovery, because the shards do not have that epoch then.
    ///   - partial: views that have only a slice of their rows.
    mutating func review(
        _ stepReports: [StepReport], after last: EpochDriver.Committed?, _ dataflow: MainDataflow,
        partial: Set<RelationID>,
        isSwitching: Bool, _ controlState: ControlState
    ) -> [ViewHold] {
        read(controlState)
        guard watched != nil || !holds.isEmpty else { return [] }
        let violated: Set<RelationID> = Set(stepReports.flatMap { $0.violated ?? [] })
        var next: [ViewHold] = []
        for (id, equivalent, isFormer, behind) in rules {
            let isKnown: Bool = dataflow.isCommitted(id) && !partial.contains(id)
            let own: ViewHold? = holds.first { $0.cause == id }
            // A new version goes on with the hold of the old one, since a correction may have left violations.
            let isNew: Bool = !checked.contains(id)
            let known: ViewHold? = own ?? (next + holds).first { isNew && $0.cause == equivalent }
            // An expectation that has stopped keeps holding. In a switch, the former version may have given its state
            // away.
            let isHeld: Bool =
                isKnown ? violated.contains(id) || isFormer && own != nil && isSwitching : known != nil || !isNew
            if isKnown { checked.insert(id) }
            guard isHeld else { continue }
            let since: CommitNotice.Stale =
                known?.since ?? .init(last ?? beforeRecovered)
            var hold = ViewHold(
                cause: id, since: since, behind: behind, isKept: known?.isKept ?? (last != nil))
            if hold.isKept, known != nil {
                hold.isKept =
                    since.epoch.distance(to: dataflow.committed.epoch) <= Self.heldEpochsMax
                    && dataflow.committed.frontier.total &- since.frontier.total <= Self.heldRecordsMax
            }
            next.append(hold)
        }
        checked.formIntersection(watched ?? [])
        holds = next
        isOutdated = false
        return holds
    }
}

extension ControlState {
    /// The snapshots from which held rows are computed, each with the expectation that needs it.
    package func heldSnapshots(by holds: [ViewHold]) -> [Epoch: Relation] {
        var found: [Epoch: Relation] = [:]
        for hold in holds where !hold.isOfDeadLetters {
            guard let expectation: Relation = catalog.entry(hold.cause),
                let snapshot: SnapshotManifest = snapshots.last(where: { $0.epoch <= hold.since.epoch })
            else { continue }
            found[snapshot.epoch] = expectation
        }
        return found
    }
}
