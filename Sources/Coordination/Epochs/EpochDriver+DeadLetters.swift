internal import Actors
internal import Dataflow
internal import Log

/// Dead letters that go with their records.
extension EpochDriver {
    /// Asks for an epoch if records were trimmed since the last one, and some may have been dead letters.
    mutating func noteTrims(_ fold: ControlState) {
        guard deadLetters.version != fold.catalogVersion else { return }
        deadLetters.version = fold.catalogVersion
        noteDismissals(fold)
        var ends: [RelationID: [Int: Int64]] = [:]
        for topic in fold.orderedTopics where !topic.trimmed.isEmpty {
            for id in topic.tables.map(\.schema.id) where fold.catalog[id]?.dropsDeadLetters == true {
                if topic.partitions.contains(where: { reports[id, $0]?.counters.refused ?? 0 > 0 }) {
                    ends[id] = topic.trimmed
                }
            }
        }
        if ends.contains(where: { deadLetters.below[$0.key] != $0.value }) {
            (isForced, deadLetters.isDue) = (true, true)
        }
        deadLetters.below = ends
    }

    /// What goes with the step that begins.
    mutating func takeDeadBelow() -> [RelationID: [Int: Int64]]? {
        defer { deadLetters.isDue = false }
        return deadLetters.isDue ? deadLetters.below : nil
    }

    /// A snapshot or a running table may still have dead letters that were dismissed since.
    private mutating func noteDismissals(_ fold: ControlState) {
        for table in fold.catalog.relations(with: .amended).compactMap(\.schema) {
            let all: [Amendment] = table.amendments?.filter { $0.kind == .dismiss } ?? []
            guard let last: Int = all.last?.number, deadLetters.lastDismissals[table.id] != last else { continue }
            deadLetters.dismissed[table.id] = OffsetSet(joining: all.map(\.void))
            (isForced, deadLetters.lastDismissals[table.id]) = (true, last)
        }
        // A sink sends dead letters again with its next batch, which needs an epoch.
        for sink in fold.catalog.relations(with: .sink) {
            guard let last: Int64 = sink.orders?.retriedAt, deadLetters.lastDismissals[sink.id] != Int(last) else {
                continue
            }
            (isForced, deadLetters.lastDismissals[sink.id]) = (true, Int(last))
        }
        deadLetters.lastDismissals = deadLetters.lastDismissals.filter { fold.catalog[$0.key] != nil }
    }

    mutating func takeDismissed() -> [RelationID: OffsetSet]? {
        guard !deadLetters.dismissed.isEmpty else { return nil }
        deadLetters.dismissedAt = clock.epoch
        return exchange(&deadLetters.dismissed, with: [:])
    }

    func hasDismissals(_ fold: ControlState) -> Bool {
        deadLetters.version != fold.catalogVersion || !deadLetters.dismissed.isEmpty
            || deadLetters.dismissedAt > committed.epoch
    }

    struct DeadLetters: Sendable {
        /// Of the catalog, when `below` was worked out. A trim changes it.
        var version: Int64?
        /// By table and partition.
        var below: [RelationID: [Int: Int64]] = [:]
        var isDue: Bool = false
        /// By table, those that go with the next step, and the number of the last amendment that dismissed some.
        var dismissed: [RelationID: OffsetSet] = [:]
        var lastDismissals: [RelationID: Int] = [:]
        /// The last epoch with which some have gone.
        var dismissedAt: Epoch = .min
    }
}
