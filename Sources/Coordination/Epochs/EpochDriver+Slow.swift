internal import Actors
internal import Cluster
internal import Dataflow
internal import Log

/// Views that take too long over an epoch. The epoch is committed without them, and they are built again beside the
/// others.
///
/// Each build reads all records of a view. So a view that is too slow again and again pauses before it is built, for
/// longer each time.
extension EpochDriver {
    /// Views that wait until they are built again, with the numbers of their creation.
    struct Pause: Sendable {
        var views: [RelationID: Int64]
        var end: Instant
    }

    /// How often in a row a view was too slow.
    struct Setback: Sendable {
        var count = 0
        /// Since when it has kept up again. nil while it is not there.
        var since: Instant?
    }

    /// How many microseconds one view may work on a step for each of its records: many times what a join or an
    /// aggregate takes. A view that needs more holds up the others for as long as records come.
    private static let viewTimePerRecord: Int64 = 100
    /// It may always take this long.
    private static let viewTimeMin: Int64 = 1_000_000
    /// With fewer records than this, there is no stream that the view cannot keep up with. So it may take as long as any
    /// step.
    private static let manyRecords: Int64 = 1_000

    /// How long one view may work on a step.
    ///
    /// nil if some view could not be built again, because records are gone: then all take as long as they need.
    mutating func viewTime(upTo ends: [TopicPartition: Int64], after before: Frontier, _ fold: ControlState) -> Int64? {
        guard !hasCutTables(fold, \.hasCutTables) else { return nil }
        let records = ends.reduce(0) { $0 + max(0, $1.value - before[$1.key]) }
        guard records >= Self.manyRecords else { return settings.viewTime }
        return min(settings.viewTime, max(Self.viewTimeMin, records * Self.viewTimePerRecord))
    }

    /// The main lane has done a step without views that would have held it up.
    mutating func setSlowAside(_ stepReports: [StepReport], _ turn: inout Turn) {
        var slow: Set<RelationID> = []
        for report in stepReports { slow.formUnion(report.slow ?? []) }
        guard !slow.isEmpty else { return }
        let ids = turn.fold.dependents(of: slow.filter { turn.fold.catalog[$0] != nil })
            .subtracting(turn.fold.idle)
        // What reads them and is not there yet waits for them.
        let installed = ids.filter(isInstalled)
        guard !installed.isEmpty else { return }
        let pause = slow.intersection(installed).map { setBack($0, turn.now) }.max() ?? 0
        setAside(ids, &turn)
        if pause == 0 {
            buildEach(of: installed, beside: ids, turn.fold)
        } else {
            var views: [RelationID: Int64] = [:]
            for id in installed { views[id] = turn.fold.catalog[id]?.sequence }
            pauses.append(Pause(views: views, end: turn.now + pause))
        }
        turn.effects.append(.heldUp(by: installed.sorted(), pause: pause))
    }

    // MARK: Pauses

    /// The second pause in microseconds, since the first build begins at once. Each one is twice as long as the last.
    private static let pauseMin: Int64 = 10_000_000
    /// The longest pause. A view that has kept up for this long begins anew.
    private static let pauseMax: Int64 = 600_000_000

    /// A view was too slow once more. Returns how many microseconds it pauses.
    private mutating func setBack(_ id: RelationID, _ now: Instant) -> Int64 {
        var count = setbacks[id]?.count ?? 0
        if let since = setbacks[id]?.since, now - since >= Self.pauseMax { count = 0 }
        setbacks[id] = Setback(count: count + 1)
        return count == 0 ? 0 : min(Self.pauseMax, Self.pauseMin << Int64(min(count - 1, 6)))
    }

    /// The main lane has these relations again.
    mutating func keepUp(_ ids: some Sequence<RelationID>, _ now: Instant) {
        for id in ids { setbacks[id]?.since = now }
    }

    /// Has views built whose pause is over. Returns when the next one ends.
    mutating func endPauses(_ turn: inout Turn) -> Instant? {
        let due = pauses.filter { $0.end <= turn.now }
        pauses.removeAll { $0.end <= turn.now }
        for pause in due {
            // Another view may have the name by now.
            let ids = Set(pause.views.filter { turn.fold.catalog[$0.key]?.sequence == $0.value }.keys)
            buildEach(of: ids, beside: turn.fold.dependents(of: ids), turn.fold)
        }
        return pauses.map(\.end).min()
    }

    /// The relations are gone, or suspended.
    mutating func forgetPauses(of ids: Set<RelationID>) {
        for id in ids {
            setbacks[id] = nil
            for index in pauses.indices { pauses[index].views[id] = nil }
        }
        pauses.removeAll(where: \.views.isEmpty)
    }
}
