internal import Actors
internal import Cluster
internal import Dataflow

/// All views advance together in steps (epochs), so one slow view would delay all others. This type sets a time limit
/// for each step. If a view exceeds it, the epoch is committed without the view, which then catches up in the
/// background (a backfill). The ``Pipeline`` calls it before and after each step.
///
/// A backfill may read all of a view's records. So a view that is too slow again and again pauses before its backfill,
/// for longer each time.
struct SlowViews: Sendable {
    /// How often in a row each view was too slow, and since when it has kept up again. `since` is nil while the view is
    /// out of the main dataflow.
    private var setbacks: [RelationID: (count: Int, since: Instant?)] = [:]
    /// The ``MainDataflow/activeVersion`` at which the setbacks were last reviewed.
    private var reviewed: Int64 = 0
    private var hasCutTables = ByCatalog<Bool>()

    /// How many microseconds one view may work on a step for each of its records: many times what a join or an
    /// aggregate takes. A view that needs more holds up the others for as long as records come.
    private static let viewTimePerRecord: Int64 = 100
    /// The lowest limit that the number of records can lead to, in microseconds.
    private static let viewTimeMin: Int64 = 1_000_000
    /// A step with fewer records than this is no sign of a stream that the view cannot keep up with. So the view may
    /// take up to `viewTimeForFew`.
    private static let manyRecords: Int64 = 1_000
    private static let viewTimeForFew: Int64 = 3_000_000
    /// The pause after a view's second setback, in microseconds. There is none after the first, and each later pause is
    /// twice as long as the last.
    private static let pauseMin: Int64 = 10_000_000
    /// The longest pause. If a view has kept up for this long, its setbacks are forgotten.
    private static let pauseMax: Int64 = 600_000_000

    /// Returns how many microseconds one view may work on a step, or nil for no limit.
    ///
    /// Where records were deleted, a slow view's backfill must begin with a snapshot. If that would fail, there is no
    /// limit.
    mutating func viewTime(records: Int64, canRestore: Bool, _ dataflow: MainDataflow, _ controlState: ControlState)
        -> Int64?
    {
        guard canRestore || !hasCutTables(controlState, \.hasCutTables) else { return nil }
        guard records >= Self.manyRecords else { return min(dataflow.settings.viewTime, Self.viewTimeForFew) }
        return min(dataflow.settings.viewTime, max(Self.viewTimeMin, records * Self.viewTimePerRecord))
    }

    /// Detaches the views that the workers gave up as too slow in this step, and queues their backfills.
    mutating func detach(
        _ reports: [StepReport], _ changes: inout GraphChanges, _ dataflow: inout MainDataflow, _ pass: inout Pass
    ) {
        let slow = Set(reports.flatMap { $0.slow ?? [] })
        guard !slow.isEmpty else { return }
        let controlState: ControlState = pass.controlState
        let ids: Set<RelationID> = controlState.dependents(of: slow.filter { controlState.catalog[$0] != nil })
            .subtracting(controlState.idle)
        // Readers of the slow views that are not installed yet simply wait for them.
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
