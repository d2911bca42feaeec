internal import Actors
package import Dataflow
internal import Log

/// A violated expectation, and the last epoch without a violation.
///
/// The views behind it are still computed, so they go on at once. But queries, subscribers and sinks get that epoch.
package struct ViewHold: Sendable, Codable, Hashable {
    package var expectation: RelationID
    package var since: CommitNotice.Stale
    package var behind: Set<RelationID>
    /// Whether the shards still have that epoch.
    var isKept: Bool

    var moment: Moment {
        Moment(epoch: since.epoch, frontier: Frontier(token: since.frontier) ?? Frontier(), clock: since.clock)
    }

    func reason(for id: RelationID, _ catalog: Catalog) -> String {
        "expectation \"\(catalog.name(of: expectation))\" holds \"\(catalog.name(of: id))\" at epoch \(since.epoch)"
    }
}

extension [ViewHold] {
    /// The oldest one that holds any of these relations.
    func oldest(over ids: [RelationID]) -> ViewHold? {
        filter { ids.contains(where: $0.behind.contains) }.min { $0.since.epoch < $1.since.epoch }
    }
}

/// What the record of an epoch says about the epoch before it. A new generation goes on from there.
package struct RecordedHolds: Sendable, Codable, Hashable {
    /// The expectations that have had their rows.
    var checked: Set<RelationID>
    var since: [RelationID: CommitNotice.Stale]
}

/// Expectations that hold views. Workers tell with each step which ones have rows, so no bad epoch is ever shown.
extension EpochDriver {
    struct Holding: Sendable {
        fileprivate(set) var holds: [ViewHold] = []
        /// nil if there are none.
        fileprivate(set) var watched: Set<RelationID>?
        fileprivate var rules: [(id: RelationID, twin: RelationID?, isFormer: Bool, behind: Set<RelationID>)] = []
        fileprivate var checked: Set<RelationID> = []
        fileprivate var catalogVersion: Int64?
        /// Whether the catalog has changed since the last review.
        fileprivate(set) var isDue: Bool = false
        /// While the generation replays: the epoch before its last one, and the reports of its last step.
        var before: Committed = Committed()
        var replayed: [StepReport] = []

        var record: RecordedHolds? {
            guard watched != nil else { return nil }
            return RecordedHolds(checked: checked, since: Dictionary(holds.map { ($0.expectation, $0.since) }) { $1 })
        }

        /// The oldest epoch that shards keep for a hold.
        var kept: Epoch? { holds.filter(\.isKept).map(\.since.epoch).min() }

        mutating func begin(_ opening: Opening, _ fold: ControlState) {
            read(fold)
            checked = opening.last?.holds?.checked ?? []
            holds = (opening.last?.holds?.since ?? [:]).map {
                ViewHold(expectation: $0.key, since: $0.value, behind: [], isKept: false)
            }
            guard let record: EpochRecord = opening.beforeLast else { return }
            before = Committed(epoch: record.epoch, frontier: record.frontier, clock: record.clock)
        }

        mutating func read(_ fold: ControlState) {
            guard catalogVersion != fold.catalogVersion else { return }
            let all: [Relation] = fold.catalog.relations(with: .expectation).filter { $0.expectation?.action == .hold }
            rules = all.map { own in
                let twin: RelationID? = own.standby?.serving ?? all.last { $0.standby?.serving == own.id }?.id
                return (own.id, twin, own.standby?.role == .previous, fold.catalog.behind(own))
            }
            (catalogVersion, isDue) = (fold.catalogVersion, !holds.isEmpty)
            watched = all.isEmpty ? nil : Set(all.map(\.id))
        }
    }

    /// Shards keep a held epoch for so many later epochs and records. Then queries compute it from a snapshot.
    private static let (heldEpochsMax, heldRecordsMax): (Int64, Int64) = (2_000, 1_000_000)

    /// An epoch is committed. `isLive` says whether the shards have the one `before`.
    mutating func reviewHolds(_ stepReports: [StepReport], after before: Committed, isLive: Bool, _ fold: ControlState)
    {
        holding.read(fold)
        guard holding.watched != nil || !holding.holds.isEmpty else { return }
        let violated: Set<RelationID> = Set(stepReports.flatMap { $0.violated ?? [] })
        var holds: [ViewHold] = []
        for (id, twin, isFormer, behind) in holding.rules {
            let isKnown: Bool = activeSince[id] ?? .max <= committed.epoch && slices.partial?.views[id] == nil
            let own: ViewHold? = holding.holds.first { $0.expectation == id }
            // A new version goes on with the hold of the old one, since a mending may have left violations.
            let isNew: Bool = !holding.checked.contains(id)
            let known: ViewHold? = own ?? (holds + holding.holds).first { isNew && $0.expectation == twin }
            // One that has stopped lets nothing through. In a switch, the former version may have given its state away.
            let isHeld: Bool =
                isKnown ? violated.contains(id) || isFormer && own != nil && !switching.isEmpty : known != nil || !isNew
            if isKnown { holding.checked.insert(id) }
            guard isHeld else { continue }
            let since: CommitNotice.Stale =
                known?.since ?? .init(epoch: before.epoch, frontier: before.frontier.token, clock: before.clock)
            var hold: ViewHold = ViewHold(
                expectation: id, since: since, behind: behind, isKept: known?.isKept ?? isLive)
            if hold.isKept, known != nil {
                hold.isKept =
                    since.epoch.distance(to: committed.epoch) <= Self.heldEpochsMax
                    && committed.frontier.total &- hold.moment.frontier.total <= Self.heldRecordsMax
            }
            holds.append(hold)
        }
        holding.checked.formIntersection(holding.watched ?? [])
        (holding.holds, holding.isDue, holding.replayed) = (holds, false, [])
    }
}

extension ControlState {
    /// The snapshots from which held rows are computed, each with the expectation that needs it.
    func heldSnapshots(by holds: [ViewHold]) -> [Epoch: Relation] {
        var found: [Epoch: Relation] = [:]
        for hold in holds {
            guard let expectation: Relation = catalog[hold.expectation], expectation.standby == nil,
                let snapshot: SnapshotManifest = snapshots.last(where: { $0.epoch <= hold.since.epoch })
            else { continue }
            found[snapshot.epoch] = expectation
        }
        return found
    }
}
