internal import Actors
internal import Dataflow
internal import Log

/// A dead letter is a record that a table has refused, which the workers keep together with the reason. A dead letter
/// must be removed when a user dismisses it, or when retention deletes its record and the table is set to drop dead
/// letters with their records.
///
/// The ``Pipeline`` uses this type to notice both cases in the catalog, to ask for an epoch (one step of the pipeline)
/// even without input, and to put the removal into that step's plan.
struct DeadLetterOrders: Sendable {
    /// The catalog version that was last read. A trim changes that version too.
    private var version: Int64?
    /// By table and partition, the offset below which dead letters are removed.
    private var below: [RelationID: [Int: Int64]] = [:]
    private var isBelowDue: Bool = false
    /// By table, the dismissed dead letters that the next step removes.
    private var dismissed: [RelationID: OffsetSet] = [:]
    private var lastDismissals: [RelationID: Int] = [:]
    /// The last epoch that removed dismissed dead letters.
    private var dismissedAt: Epoch = .min

    /// Looks for changes of the catalog. Returns whether an epoch is needed to remove dead letters or to send them
    /// again.
    mutating func read(_ controlState: ControlState, _ reports: SourceReports) -> Bool {
        guard exchange(&version, with: controlState.catalogVersion) != controlState.catalogVersion else { return false }
        var ends: [RelationID: [Int: Int64]] = [:]
        for topic in controlState.orderedTopics where !topic.trimmed.isEmpty {
            for id in topic.tables.map(\.schema.id) where controlState.catalog[id]?.dropsDeadLetters == true {
                if topic.partitions.contains(where: { reports[id, $0]?.counters.refused ?? 0 > 0 }) {
                    ends[id] = topic.trimmed
                }
            }
        }
        if ends.contains(where: { below[$0.key] != $0.value }) { isBelowDue = true }
        below = ends
        return readDismissals(controlState) || isBelowDue
    }

    /// Notes new dismissals, and returns whether an epoch is needed. All of a table's dismissals are ordered again,
    /// because a snapshot or a running table may still have dead letters that were dismissed since.
    private mutating func readDismissals(_ controlState: ControlState) -> Bool {
        var last: [RelationID: Int] = [:]
        for table in controlState.catalog.relations(with: .amended).compactMap(\.schema) {
            let all: [Amendment] = table.amendments?.filter { $0.kind == .dismiss } ?? []
            guard let number: Int = all.last?.number else { continue }
            last[table.id] = number
            if lastDismissals[table.id] != number { dismissed[table.id] = OffsetSet(joining: all.map(\.void)) }
        }
        // A sink sends dead letters again with its next batch, which needs an epoch.
        for sink in controlState.catalog.relations(with: .sink) {
            last[sink.id] = sink.orders?.retriedAt.map { Int($0) }
        }
        defer { lastDismissals = last }
        return last.contains { lastDismissals[$0.key] != $0.value }
    }

    mutating func prepare(_ plan: inout StepPlan) {
        if exchange(&isBelowDue, with: false) { plan.deadBelow = below }
        guard !dismissed.isEmpty else { return }
        dismissedAt = plan.epoch
        plan.dismissed = exchange(&dismissed, with: [:])
    }

    /// Whether dead letters were dismissed that queries may still see. Only an epoch ends that.
    func hasDismissals(committed: Epoch, _ controlState: ControlState) -> Bool {
        var next: DeadLetterOrders = self
        _ = next.readDismissals(controlState)
        return !next.dismissed.isEmpty || dismissedAt > committed
    }
}
