internal import Actors
internal import Cluster
internal import Dataflow
internal import Log

/// A view that is created on a running pipeline must first work through the past records, which may take hours. A
/// backfill does that in a dataflow (a running graph of operators) of its own, so that the main dataflow keeps the
/// other views up to date meanwhile. This value tracks one backfill and plans its steps; the workers hold the state.
///
/// The ``Pipeline`` begins a backfill. The ``Replay`` inside says where it starts and which rows it covers, ``End``
/// says where it ends, and ``Use`` says what becomes of the result. ``EpochDriver`` runs the backfill's steps until it
/// is nearly up to date. It then pauses the main dataflow between two of its steps (epochs) for the backfill's last
/// steps, so that both have read up to the same offsets (the frontier).
struct Backfill: Sendable {
    enum End: Sendable {
        /// The backfill ends at the main dataflow's frontier, between two epochs.
        case head
        /// The backfill ends at its last stop. One more step then retracts the rows of these views from a sink.
        case lastStop(takingBack: [StepPlan.Seed])
    }

    /// What the ``Pipeline`` does with the result.
    enum Use: Sendable {
        /// The main dataflow takes over the relations' operators, and these tables.
        case adopt(tables: Set<RelationID>)
        /// The main dataflow takes over some operators of a view, and the view is then built from these.
        case adoptEquivalents
        /// The recomputed part of the rows (the slice) replaces the same part of these views in the main dataflow.
        case replaceSlice(of: [RelationID])
        /// The sink's next backfill goes on with its changes.
        case passOn(Resumption.Progress)
    }

    /// Why a backfill ends early. A later case overrules an earlier one.
    enum Abort: Sendable {
        case failed(CoordinationError)
        /// Some of the backfill's relations are suspended, or one of its inputs is gone or is being backfilled itself.
        case outdated
        case cancelled
    }

    /// The options of a backfill that begins with existing state. Operators of the main dataflow, its donors, give it
    /// their rows and then each epoch's changes.
    struct Imports: Sendable {
        /// The shared operators cannot run again. So the new views get all row errors of their donors.
        var copiesErrors: Bool
        /// Rows of the imports may be older than the watermarks of the tables that it reads.
        var holdsWatermarks: Bool
    }

    /// The version of the change that waits for the backfill, the relations that it builds, and their own operators.
    let version: Int64
    let ids: Set<RelationID>
    let nodes: Set<OperatorID>
    /// The operators of the main dataflow that the backfill depends on.
    let shared: Set<OperatorID>
    /// Views whose rows are fed in after it is adopted.
    let seeds: [RelationID: GraphInputs.Seed]
    let use: Use
    private var replay: Replay
    private let end: End
    /// The points at which the backfill has yet to halt, because the last batch of a sink began or ended there.
    private var stops: [SinkStop]
    /// Where the changes of each sink were cut last.
    private var cuts: [RelationID: Epoch] = [:]
    private let imports: Imports?
    /// The last epoch whose changes the imports have given.
    private var imported: Epoch?
    private var tableRows = ImportedCount()
    /// Whether the backfill has run a step after which nothing more can come.
    private(set) var hasClosed: Bool = false
    /// When the progress was last published.
    private var told: Instant?
    private(set) var aborted: Abort?
    /// Whether the donors have row errors that may or may not come from the shared operators.
    private(set) var hasMetErrors: Bool = false
    /// Whether the backfill has stopped running steps by itself, and waits for the end of an epoch.
    private(set) var isEnding: Bool = false
    /// Whether the backfill writes checkpoints.
    var hasCheckpoints: Bool {
        get { setup.replay?.hasCheckpoints == true }
        set { replay.setup.replay?.hasCheckpoints = newValue }
    }
    private(set) var resumed: Checkpoint?
    private(set) var purpose = Checkpoint.Purpose()

    /// How long one step may import the rows of tables, in microseconds. Progress is published between steps.
    private static let importTime: Int64 = 1_000_000
    /// How long the main dataflow may wait for the last steps, in microseconds.
    private static let closingLimit: Int64 = 100_000

    init(
        _ replay: Replay, stops: [SinkStop] = [], until end: End = .head, imports: Imports? = nil, then use: Use,
        version: Int64, ids: Set<RelationID> = [], nodes: Set<OperatorID> = [], shared: Set<OperatorID>,
        seeds: [RelationID: GraphInputs.Seed] = [:]
    ) {
        self.replay = replay
        self.stops = stops
        self.end = end
        self.imports = imports
        self.use = use
        self.version = version
        self.ids = ids
        self.nodes = nodes
        self.shared = shared
        self.seeds = seeds
        hasCheckpoints = true
        cuts = (setup.baseline?.cuts ?? [:]).compactMapValues { $0.max() }
        if case .passOn(let progress) = use { purpose.after = progress }
    }

    /// Records in ``purpose`` what the change asks for besides the operators, so that a checkpoint is reused only for
    /// the same job. `written` is ``Checkpoint/Purpose/written``.
    mutating func serve(_ change: Activation, written: [Epoch]) {
        purpose.slice = change.slice
        purpose.written = written
        guard let (former, progress) = change.departed else { return }
        let sink: RelationID = setup.copies?.departure?.sink ?? change.ids[0]
        purpose.before = progress
        cuts[sink] = progress.cut
        replay.setup.replay?.inherited = former.map { [sink: $0] }
    }

    var dataflow: DataflowID { replay.dataflow }
    var setup: DataflowSetup { replay.setup }
    var reports: SourceReports { replay.reports }
    /// The frontier names of the topics that it reads.
    var topics: [String] { setup.sources.map(\.name) }
    /// Whether the backfill computes its own copies of the views that it reads.
    var hasCopies: Bool { setup.copies != nil }

    /// The names under which the backfill's progress is published and its checkpoints are kept.
    var names: Set<RelationID> {
        if case .replaceSlice(let views) = use { Set(views.map(PartialReplays.progressName)) } else { ids }
    }

    var position: Frontier { Frontier(replay.cursor.position) }
    var clock: Int64? { replay.clock }

    var place: Checkpoint.Position {
        let starts = Dictionary(setup.sources.flatMap(\.tables).map { ($0.schema.id, $0.start) }) { $1 }
        return Checkpoint.Position(origin: Frontier(replay.cursor.start), starts: starts, cuts: cuts, stops: stops)
    }

    mutating func resume(
        from checkpoint: Checkpoint, at frontier: Frontier, _ place: Checkpoint.Position, spread: Set<OperatorID>
    ) {
        resumed = checkpoint
        cuts = place.cuts
        stops = place.stops
        replay.cursor.resume(at: frontier, from: place.origin)
        for (source, own) in setup.sources.enumerated() {
            for (index, table) in own.tables.enumerated() {
                replay.setup.sources[source].tables[index].start = place.starts[table.schema.id] ?? table.start
            }
        }
        // The first try has found that it needs none of the deleted records.
        if var partialBackfill: PartialBackfill = setup.partialBackfill {
            partialBackfill.cut = []
            replay.setup.replay?.slice = .rows(partialBackfill)
        }
        if let start: DataflowSetup.Start = setup.replay?.start { replay.setup.replay?.start = start.with(rows: nil) }
        replay.setup.place(asIn: spread)
    }

    mutating func emptyStep() -> StepPlan {
        var plan: StepPlan = replay.emptyStep()
        complete(&plan)
        return plan
    }

    private func complete(_ plan: inout StepPlan) {
        plan.hasCheckpoints = hasCheckpoints ? true : nil
        // State that rows will still need must not expire before they are fed in.
        guard !seeds.isEmpty || imports?.holdsWatermarks == true else { return }
        plan.watermarks = [:]
        plan.awaitsSeeds = true
    }

    /// How many rows of tables its imports have given.
    var importedRows: Int { max(tableRows.all - tableRows.left, 0) }

    func progress(to frontier: Frontier) -> Progress {
        var progress = replay.cursor.progress(to: frontier)
        progress.done += Int64(importedRows)
        progress.total += Int64(tableRows.all)
        guard let known: Progress = resumed?.progress, imports != nil else { return progress }
        // After a resume, imports begin again and skip what the checkpoint has, so the count must not go back.
        return tableRows.all == 0 && replay.step <= 1 || progress.done < known.done ? known : progress
    }

    /// Whether progress should be published now, which is the case twice a second.
    mutating func isProgressDue(now: Instant) -> Bool {
        let isDue: Bool = told.map { now - $0 >= 500_000 } == true
        if isDue || told == nil { told = now }
        return isDue
    }

    mutating func abort(_ reason: Abort) {
        switch (aborted, reason) {
        case (.cancelled?, _), (.outdated?, .failed), (.failed?, .failed): break
        default: aborted = reason
        }
    }

    mutating func nextStep(
        _ head: EpochDriver.Committed, recordsMax: Int64, isClosing: Bool, now: Instant
    ) -> StepPlan {
        let stop: SinkStop? = stops.first
        var takenBack: [StepPlan.Seed]?
        if stop == nil, case .lastStop(let seeds) = end { takenBack = seeds }
        let target: Frontier = takenBack == nil ? stop?.frontier ?? head.frontier : Frontier(replay.cursor.position)
        var plan: StepPlan = replay.nextStep(
            until: target, clock: takenBack == nil ? stop.map(\.clock) ?? head.clock : nil, readAhead: head.frontier,
            most: recordsMax, now: now)
        complete(&plan)
        if let imports {
            imported = head.epoch
            plan.importedUpTo = head.epoch
            if !isClosing { plan.importTime = Self.importTime }
            if imports.copiesErrors, isClosing, !hasClosed { plan.copiesErrors = true }
        }
        if let stop, replay.cursor.lag(to: target) == 0 {
            plan.cuts = stop.cuts
            cuts.merge(stop.cuts) { $1 }
            stops.removeFirst()
        } else if let takenBack {
            plan.seeds = takenBack
            plan.departs = true
        }
        hasClosed = hasClosed || isClosing || takenBack != nil
        return plan
    }

    mutating func finishStep(_ reports: [StepReport]) {
        do throws(CoordinationError) { try replay.finishStep(reports) } catch { return abort(.failed(error)) }
        if !hasClosed, reports.contains(where: { $0.tapped != nil }) {
            tableRows = reports.compactMap(\.tapped).reduce(ImportedCount(), +)
        }
        guard imports?.copiesErrors == false, reports.contains(where: { $0.donorsErr == true }) else { return }
        hasMetErrors = true
        abort(.outdated)
    }

    /// Stops the background steps if the backfill is aborted or can finish quickly. Returns whether it has stopped
    /// them.
    mutating func endIfNear(_ head: EpochDriver.Committed, recordsMax: Int64, now: Instant) -> Bool {
        isEnding = aborted != nil || isNear(head, recordsMax: recordsMax, now: now)
        return isEnding
    }

    /// Whether the remaining steps are short enough for the main dataflow to wait for. The previous step shows how long
    /// they will take.
    private func isNear(_ head: EpochDriver.Committed, recordsMax: Int64, now: Instant) -> Bool {
        if case .lastStop = end { return hasClosed }
        guard stops.isEmpty, replay.step > 0, tableRows.left == 0 else { return false }
        let lag: Int64 = replay.cursor.lag(to: head.frontier)
        // No records are left, but the changes that the imports have received meanwhile may take as long as the last
        // step.
        guard lag > 0 else {
            return imports == nil || imported == head.epoch || now - replay.cursor.began <= Self.closingLimit
        }
        return lag <= recordsMax && replay.cursor.timeLeft(to: head.frontier, now: now) <= Double(Self.closingLimit)
    }

    func hasFewRecordsLeft(to head: EpochDriver.Committed) -> Bool {
        replay.step > 1 && tableRows.left == 0 && replay.cursor.lag(to: head.frontier) <= Delta.rowsMax
    }

    /// Whether the backfill needs another step before its result can be used.
    func isBehind(_ head: EpochDriver.Committed) -> Bool {
        guard aborted == nil, case .head = end else { return false }
        return replay.cursor.lag(to: head.frontier) > 0 || hasCopies && replay.clock != head.clock
            || imports != nil && !hasClosed
    }
}
