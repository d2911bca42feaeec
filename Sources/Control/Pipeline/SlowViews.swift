internal import Actors
internal import Cluster
internal import Dataflow

/// Views that take too long over an epoch. The epoch is committed without them, and they are backfilled beside the others.
///
/// A backfill may read all records of a view. So a view that is too slow again and again pauses before it, for longer
/// each time.
struct SlowViews: Sendable {
    /// How often in a row a view was too slow, and since when it has kept up again. nil while it is not there.
    private var setbacks: [RelationID: (count: Int, since: Instant?)] = [:]
    /// The ``MainDataflow/activeVersion`` at the last look at them.
    private var reviewed: Int64 = 0
    private var hasCutTables = ByCatalog<Bool>()

    /// How many microseconds one view may work on a step for each of its records: many times what a join or an
    /// aggregate takes. A view that needs more holds up the others for as long as records come.
    private static let viewTimePerRecord: Int64 = 100
    /// It may always take this long.
    private static let viewTimeMin: Int64 = 1_000_000
    /// With fewer records than this, there is no stream that the view cannot keep up with. So it may take longer.
    private static let manyRecords: Int64 = 1_000
    private static let viewTimeForFew: Int64 = 3_000_000
    /// The second pause in microseconds, since the first backfill begins at once. Each one is twice as long as the last.
    private static let pauseMin: Int64 = 10_000_000
    /// The longest pause. A view that has kept up for this long begins anew.
    private static let pauseMax: Int64 = 600_000_000

    /// How long one view may work on a step.
    ///
    /// Where records are gone, its backfill begins with a snapshot. nil if that would fail: then all take as long as they need.
    mutating func viewTime(records: Int64, canRestore: Bool, _ dataflow: MainDataflow, _ controlState: ControlState)
        -> Int64?
    {
        guard canRestore || !hasCutTables(controlState, \.hasCutTables) else { return nil }
        guard records >= Self.manyRecords else { return min(dataflow.settings.viewTime, Self.viewTimeForFew) }
        return min(dataflow.settings.viewTime, max(Self.viewTimeMin, records * Self.viewTimePerRecord))
    }

    /// The main dataflow may have done its step without views that would have held it up.
    mutating func detach(
        _ reports: [StepReport], _ changes: inout GraphChanges, _ dataflow: inout MainDataflow, _ pass: inout Pass
    ) {
        let slow = Set(reports.flatMap { $0.slow ?? [] })
        guard !slow.isEmpty else { return }
        let controlState: ControlState = pass.controlState
        let ids: Set<RelationID> = controlState.dependents(of: slow.filter { controlState.catalog[$0] != nil })
            .subtracting(controlState.idle)
        // What reads them and is not there yet waits for them.
        let installed: Set<RelationID> = ids.filter(dataflow.has)
        guard !installed.isEmpty else { return }
        let now: Instant = pass.now
        let pause: Int64 = slow.intersection(installed).map { setBack($0, now) }.max() ?? 0
        changes.backfillEach(of: installed, detaching: ids, after: pause, &dataflow, &pass)
        pass.effects.append(.heldUp(by: installed.sorted(), pause: pause))
    }

    /// A view was too slow once more. Returns how many microseconds it pauses.
    private mutating func setBack(_ id: RelationID, _ now: Instant) -> Int64 {
        var count: Int = setbacks[id]?.count ?? 0
        if let since: Instant = setbacks[id]?.since, now - since >= Self.pauseMax { count = 0 }
        setbacks[id] = (count + 1, nil)
        return count == 0 ? 0 : min(Self.pauseMax, Self.pauseMin << Int64(min(count - 1, 6)))
    }

    /// Notes which views are back, and forgets those that are dropped or suspended.
    mutating func committed(_ dataflow: MainDataflow, _ pass: Pass) {
        guard exchange(&reviewed, with: dataflow.activeVersion) != dataflow.activeVersion else { return }
        setbacks = setbacks.filter {
            pass.controlState.catalog[$0.key] != nil && pass.controlState.suspended[$0.key] == nil
        }
        for (id, setback) in setbacks where setback.since == nil && dataflow.has(id) { setbacks[id]?.since = pass.now }
    }
}
