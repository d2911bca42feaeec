internal import Actors
internal import Cluster
internal import Dataflow
internal import Log

/// A ``Replay`` in a dataflow of its own, while the main dataflow goes on. The replay has the start and the slice. This adds the
/// end, and what happens with the result.
struct Backfill: Sendable {
    enum End: Sendable {
        /// The main dataflow's frontier, between two epochs.
        case head
        /// The last stop. One more step then takes the rows of these views back from a sink.
        case lastStop(takingBack: [StepPlan.Seed])
    }

    /// What the ``Pipeline`` does with the result.
    enum Use: Sendable {
        /// The main dataflow takes over the relations' operators, and these tables.
        case adopt(tables: Set<RelationID>)
        /// The main dataflow takes over some operators of a view, and the view is then built from these.
        case adoptEquivalents
        /// The slice replaces that of these views in the main dataflow.
        case replaceSlice(of: [RelationID])
        /// The sink's next backfill goes on with its changes.
        case passOn(Resumption.Progress)
    }

    /// Why it ends early. A later case overrules an earlier one.
    enum Abort: Sendable {
        case failed(CoordinationError)
        /// Some of its relations are suspended, or what it reads is gone or is backfilled itself.
        case outdated
        case cancelled
    }

    /// For one that begins with state: the main dataflow's operators give it their rows, and then each epoch's changes.
    struct Imports: Sendable {
        /// The shared operators cannot run again. So the new views get all row errors of their donors.
        var copiesErrors: Bool
        /// Rows of the imports may be older than the watermarks of the tables that it reads.
        var holdsWatermarks: Bool
    }

    /// The change that waits for it, and the relations that it brings, with their own operators.
    let version: Int64
    let ids: Set<RelationID>
    let nodes: Set<OperatorID>
    /// Operators of the main dataflow that it counts on.
    let shared: Set<OperatorID>
    /// Views whose rows are fed in after it is adopted.
    let seeds: [RelationID: GraphInputs.Seed]
    let use: Use
    private var replay: Replay
    private let end: End
    /// Those that it has still to reach.
    private var stops: [SinkStop]
    /// Where the changes of each sink were cut last.
    private var cuts: [RelationID: Epoch] = [:]
    private let imports: Imports?
    /// The last epoch whose changes the imports have given.
    private var imported: Epoch?
    private var tableRows = ImportedCount()
    /// Whether it has run a step after which nothing more can come.
    private(set) var hasClosed: Bool = false
    /// When its progress was last told.
    private var told: Instant?
    private(set) var aborted: Abort?
    /// Whether its donors have row errors, of which nothing says whether they are those of shared operators.
    private(set) var hasMetErrors: Bool = false
    /// Its dataflow has stopped working by itself, and waits for the end of an epoch.
    private(set) var isEnding: Bool = false
    /// Whether it writes checkpoints, and the one that it has begun with.
    var hasCheckpoints: Bool {
        get { setup.replay?.hasCheckpoints == true }
        set { replay.setup.replay?.hasCheckpoints = newValue }
    }
    private(set) var resumed: Checkpoint?
    private(set) var purpose = Checkpoint.Purpose()

    /// How long a step reads the rows of tables, in microseconds. Between steps, progress is told.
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

    /// Notes what its change knows beyond the operators. `written` is ``Checkpoint/Purpose/written``.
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
    /// Whether it computes the views that it reads itself.
    var hasCopies: Bool { setup.copies != nil }

    /// The names under which its progress is told, and its checkpoints are kept.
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
        // Imports begin again, and pass over what the checkpoint has.
        return tableRows.all == 0 && replay.step <= 1 || progress.done < known.done ? known : progress
    }

    /// True twice a second.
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

    /// Stops the steps if it can finish quickly, or never. Returns whether it has.
    mutating func endIfNear(_ head: EpochDriver.Committed, recordsMax: Int64, now: Instant) -> Bool {
        isEnding = aborted != nil || isNear(head, recordsMax: recordsMax, now: now)
        return isEnding
    }

    /// The main dataflow stands still during the last steps, and the previous step shows how long they will take.
    private func isNear(_ head: EpochDriver.Committed, recordsMax: Int64, now: Instant) -> Bool {
        if case .lastStop = end { return hasClosed }
        guard stops.isEmpty, replay.step > 0, tableRows.left == 0 else { return false }
        let lag: Int64 = replay.cursor.lag(to: head.frontier)
        // The changes that its imports have got meanwhile may take as long.
        guard lag > 0 else {
            return imports == nil || imported == head.epoch || now - replay.cursor.began <= Self.closingLimit
        }
        return lag <= recordsMax && replay.cursor.timeLeft(to: head.frontier, now: now) <= Double(Self.closingLimit)
    }

    func hasFewRecordsLeft(to head: EpochDriver.Committed) -> Bool {
        replay.step > 1 && tableRows.left == 0 && replay.cursor.lag(to: head.frontier) <= Delta.rowsMax
    }

    /// Whether it needs another step before its result can be used.
    func isBehind(_ head: EpochDriver.Committed) -> Bool {
        guard aborted == nil, case .head = end else { return false }
        return replay.cursor.lag(to: head.frontier) > 0 || hasCopies && replay.clock != head.clock
            || imports != nil && !hasClosed
    }
}
