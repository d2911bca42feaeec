internal import Actors
internal import Dataflow
internal import Log

/// Tells the workers which dead letters go: those whose records were deleted, and those that were dismissed.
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

    /// Returns whether something is new that needs an epoch.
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

    /// A snapshot or a running table may still have dead letters that were dismissed since.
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
