internal import Dataflow
internal import Glibc
internal import Log

/// One worker thread's share of a *dataflow*, a graph of operators that runs on all workers of the cluster. The main
/// dataflow keeps the active views up to date, and others build new views. This class has the worker's operators, the
/// *feeds* that read its partitions, and the *shards* that hold its results. It runs the dataflow's *steps*, each of
/// which processes a batch of records, and it *gives up* (stops computing) views that are too slow or too large.
///
/// ``WorkerActor`` owns it and uses it only on the worker's thread. For each step, the actor calls ``begin(_:)``, then
/// ``advance()`` until the step is complete, and then ``finish(_:)`` for the report. A step first feeds in *seeds*, the
/// existing rows of views that new operators read. Then it reads batches from the feeds in turn, and handles rows from
/// other workers between the batches. It is complete when all feeds have reached the step's end offsets, and all
/// workers have said that no more rows will come (with a *barrier*).
///
/// Steps run one at a time, in the order of their numbers. Messages for the next step wait until it begins here. After
/// a step has failed, the dataflow drops all messages.
final class WorkerDataflow {
    let id: DataflowID
    let worker: Worker
    let index: Int
    private let fabric: ExchangeFabric
    let service: ReadService

    var feeds: [TopicPartition: any SourceFeed] = [:]
    /// The tables on each topic of the log, also if this worker owns none of its partitions.
    var storedTables: [String: [SourceTable]] = [:]
    var shards = ShardSet() { didSet { copyFeed?.needsReview = true } }
    /// Sends the shards' changes to the node that keeps copies of them. nil if no node does.
    var copyFeed: CopyFeed?
    private let shardClock: ShardClock = ShardClock()
    var sinks: [RelationID: BlackholeOutput] = [:]
    /// Shards of views that were set aside. Queries see their last rows until the views are built again.
    private var lastRows: [RelationID: ViewShard] = [:]

    /// The views that this dataflow computes as copies of another dataflow's views. nil if there are none.
    var copies: DataflowSetup.Copies?
    var imports = DataflowImports()
    /// The rows that other dataflows are importing from this dataflow's operators.
    var lent: [ImportedRows] = []
    var limits = DataflowLimits()

    /// What a partial backfill has found to differ in the rows of views. The next step makes these changes.
    var corrections: [Correction] = []
    /// The table that takes its dead letters from its previous version. Checkpoints leave these dead letters out.
    var amended: RelationID?
    private var running: Running?
    /// The finished step's object, which the next step reuses to save allocations.
    private var ended: Running?
    /// See ``StepPlan/viewTime``.
    private var viewTime: Int64?
    /// The tables' watermarks, as the plans so far have them.
    private var planned: [RelationID: Int64] = [:]
    /// Where the last finished step ended, and the feed that is pushing rows now.
    private var reached = Frontier()
    private var pushing: (any SourceFeed)?
    /// The number of the last step that began.
    private(set) var step: Int64 = 0
    /// The epoch of the last finished step.
    private(set) var finishedEpoch: Epoch?
    /// Whether a source has failed. The dataflow then does nothing more.
    private var hasFailed = false
    /// Views that outgrew this node's memory, and the bytes that they kept here.
    private var overgrown: [RelationID: Int] = [:]
    /// The reasons for those views in `overgrown` that were not given up for the node's memory limit.
    private var faults: [RelationID: String] = [:]
    /// Nanoseconds for which the step has waited for functions in other processes.
    var outsideTime: Int64 = 0
    /// Views that have worked on the step for longer than they may, and when to look for such again, in nanoseconds.
    private var slow: Set<RelationID> = []
    private var looksForSlowAt = Int64.max
    /// The thread that runs the step, and its CPU time when it took the step over.
    private var cpuTime: (thread: pthread_t, start: Int64) = (0, 0)
    /// Relations that were given up but still hold memory.
    private var abandoned: Set<RelationID> = []
    /// Messages for other workers, in order, and the bytes of their rows.
    private var waiting: [OutboundMessage] = []
    private var waitingBytes = 0
    /// The snapshot of an earlier step that is still being written.
    var snapshot: (state: StateSnapshot, queue: SnapshotQueue, number: Int)?
    /// The highest row count of any snapshot since the last full one. Only rows beyond it count as growth.
    var savedRows = 0
    /// The operators and shards that have taken over the state of others since the last snapshot began.
    var renamedState: Set<String> = []
    /// See ``StepReport/lendersWithErrors``.
    var watchedLenders: Set<RelationID> = []
    /// The tables that begin to borrow rows when the main dataflow adopts them.
    var borrowingTables: [DataflowSetup.Table] = []

    /// Where the state is left for the next generation. nil on a node that never joins a cluster.
    var former: PreviousWorkers.Slot?
    /// The undo logs that lead back to the last two snapshots, the older first. The newer may never be committed.
    var undos: [StateUndo] = []
    var cold = DataflowDisk()
    var move = DataflowMove()
    let watched: WatchedDataflow
    /// Whether queued messages are being delivered. Later messages must not overtake them.
    var isReceiving: Bool = false
    /// Messages of a step that has not begun here, in order of arrival.
    private var early: [(from: Int, step: Int64, message: ExchangeMessage, bytes: Int)] = []

    private final class Running {
        private(set) var plan: StepPlan
        /// Feeds that have not reached their bound. The next one to ask is the first.
        var unfinished: [any SourceFeed] = []
        var bounds: [SourceBound] = []
        var shared: [OperatorID: SharedRead] = [:]
        var next = 0
        var hasFinishedSources = false
        /// The worker's own feeds that the step reads, in order, and how many bytes each had read before.
        var own: [(feed: any SourceFeed, bound: SourceBound, bytesBefore: Int)] = []
        var failures: [TopicPartition: SourceFailure] = [:]

        init(_ plan: StepPlan) { self.plan = plan }

        /// Reuses this object for another step. All feeds of the previous step must have finished.
        func restarted(with plan: StepPlan) -> Running {
            self.plan = plan
            next = 0
            hasFinishedSources = false
            return self
        }

        /// Lets go of the feeds, which may be removed before the next step.
        func end() {
            own.removeAll(keepingCapacity: true)
            shared = [:]
            failures = [:]
        }

        func sharedRead(of partition: TopicPartition) -> SharedRead? {
            shared.values.first { $0.feed.partition == partition }
        }
    }

    /// Whether a dataflow has more to do.
    enum Progress {
        case idle
        /// There is more to do now.
        case busy
        /// Only ``WorkerDataflow/finish(_:)`` is left of the step.
        case complete(StepPlan)
        case failed(StepFailure)
    }

    init(
        id: DataflowID, index: Int, fabric: ExchangeFabric, service: ReadService, owners: [Int32],
        activity: WorkerActivity
    ) {
        self.id = id
        self.index = index
        self.fabric = fabric
        self.service = service
        worker = Worker(
            index: index, workerCount: fabric.workerCount, owners: owners)
        watched = WatchedDataflow(activity, worker.readers, fabric.placement)
        worker.clock = { MonotonicClock.nanoseconds }
        worker.activity = activity
        worker.onOverrun { [weak self] in self?.hurry() }
        worker.refuse = { [weak self] in self?.suspendViewsAtWork($0) }
    }

    /// Whether the dataflow shares its thread with the main one. Replays on separate workers have negative ids.
    var isBesideMain: Bool { id > .main }
    var isRunning: Bool { running != nil }
    var workerCount: Int { fabric.workerCount }
    var owners: [Int32] { worker.owners }

    /// The record to write if the process crashes now. nil between two steps.
    var crash: CrashRecord? {
        guard var crash: CrashRecord = watched.crash(in: worker.relationsAtWork) else { return nil }
        crash.records = (pushing as? StoredFeed).map {
            CrashRecord.Records(partition: $0.partition, offsets: $0.decoding)
        }
        return crash
    }

    /// Makes a restored dataflow continue after `epoch`.
    func resume(at epoch: Epoch) { finishedEpoch = epoch }

    /// Connects each relation's row errors to its error shard. Call this after every change of the graph.
    func routeErrors() {
        worker.route { owner in shards.errors[owner].map { ShardOutput($0) } }
    }

    /// Takes over the shards of new relations. Queries at earlier epochs find nothing in them.
    func add(_ new: ShardSet) {
        if let finishedEpoch {
            for (name, shard) in new.views {
                for shard in [shard, new.errors[name]] { shard?.assumeIsolated { $0.begin(after: finishedEpoch) } }
            }
        }
        for shard in new.all { shard.assumeIsolated { [shardClock] in $0.follow(shardClock) } }
        shards.merge(new)
        for name in new.views.keys { lastRows[name] = nil }
    }

    /// Whether a partition belongs to this worker.
    func owns(_ partition: Int) -> Bool { partition % fabric.workerCount == index }

    func begin(_ plan: StepPlan) {
        precondition(running == nil, "dataflow \(id.rawValue) begins step \(plan.step) within step \(step)")
        precondition(plan.step == step + 1, "dataflow \(id.rawValue) begins step \(plan.step) after \(step)")
        step = plan.step
        takeLimits(of: plan)
        watched.begin(plan, from: reached)
        // If no restore has taken the previous generation's state by now, that state is useless. Free it.
        if step == 1 { _ = former?.take() }
        for part in plan.setAside ?? [] { setAside(part) }
        shardClock.begin(epoch: plan.epoch, forgetBefore: plan.forgetBefore)
        for shard in shards.sinks.values { shard.onOwnThread(with: ()) { shard, _ in _ = shard.catchUp() } }
        for (table, ends) in plan.deadBelow ?? [:] {
            shards.deadLetters[table]?.assumeIsolated { $0.dropDeadLetters(below: ends) }
        }
        for (table, offsets) in plan.dismissed ?? [:] {
            shards.deadLetters[table]?.assumeIsolated { $0.dismiss(offsets) }
        }
        if let borders = plan.borders { catchUp(withBorders: borders) }
        if let rules: [RelationID: [TimeRule]] = plan.timeRules { follow(timeRules: rules) }
        for rows in lent { rows.epoch = plan.epoch.rawValue }
        for stateImport in imports.rows { stateImport.rows.isSaved = plan.hasCheckpoints == true }
        if plan.copiesErrors == true { copyErrors() }
        var changed: Set<OperatorID>? = plan.changed
        for seed in plan.seeds { changed?.formUnion(seed.consumers) }
        if plan.isBrief == true {
            for (table, time) in plan.watermarks { planned[table] = time == .min ? nil : time }
        } else {
            planned = plan.watermarks
        }
        spill(before: plan)
        // Seeds are old rows. So the state that they must meet does not expire yet.
        worker.beginEpoch(watermarks: plan.seeds.isEmpty ? planned : [:], clock: plan.clock, changed: changed)
        for seed in plan.seeds { apply(seed) }
        correct()
        let current: Running = ended.take()?.restarted(with: plan) ?? Running(plan)
        for (partition, bound) in plan.bounds where owns(partition.partition) {
            if let feed: any SourceFeed = feeds[partition] { current.own.append((feed, bound, feed.bytesRead)) }
        }
        current.own.sort { $0.feed.partition < $1.feed.partition }
        for (feed, bound, _) in current.own {
            current.unfinished.append(feed)
            current.bounds.append(bound)
        }
        if workerCount > 1, plan.isSmall != true {
            current.shared = beginSharedReads(plan, from: reached, mailbox: fabric.mailbox(of: index))
        }
        for read in current.shared.values where !owns(read.feed.partition.partition) {
            guard let bound: SourceBound = plan.bounds[read.feed.partition] else { continue }
            current.unfinished.append(read.feed)
            current.bounds.append(bound)
        }
        running = current
        viewTime = plan.viewTime
        looksForSlowAt = plan.viewTime.map { MonotonicClock.nanoseconds + $0 * 10 * limits.cpu() } ?? .max
        cpuTime = (pthread_self(), ThreadClock.nanoseconds)
        outsideTime = 0
        var messages = exchange(&early, with: [])
        isReceiving = true
        defer { isReceiving = false }
        for (sender, step, message, bytes) in messages {
            receive(message, step: step, bytes: bytes, from: sender)
        }
        messages.removeAll(keepingCapacity: messages.count <= 256)
        if early.isEmpty { early = messages }
        flush(isWhole: true)
    }

    private func apply(_ seed: StepPlan.Seed) {
        guard let shard = shards.shard(.views, of: seed.view) else {
            preconditionFailure("no shard of view \(seed.view.rawValue) to seed from")
        }
        guard let rows = shard.assumeIsolated({ $0.seed(asOf: seed.epoch) }) else {
            preconditionFailure(
                "view \(seed.view.rawValue) has forgotten epoch \(seed.epoch), which it is to seed from")
        }
        guard seed.isNegated == true else { return worker.seed(rows, output: seed.output, into: seed.consumers) }
        worker.seed(rows.map { $0.negated() }, output: seed.output, into: worker.withExchanges(seed.consumers))
    }

    func receive(_ message: ExchangeMessage, step: Int64, bytes: Int, from sender: Int) {
        if hasFailed {
            // The other workers keep sending until they learn of the failure.
            fabric.processed(bytes, from: sender, to: index)
            return
        }
        if running == nil || step > self.step {
            precondition(
                step == self.step + 1, "a message of step \(step) reached dataflow \(id.rawValue) at step \(self.step)")
            early.append((sender, step, message, bytes))
            return
        }
        precondition(
            step == self.step, "a message of step \(step) reached dataflow \(id.rawValue) at step \(self.step)")
        if DataflowMove.owns(message) {
            receiveMoved(message)
        } else if case .rows(let edge, let row) = message, let read: SharedRead = running?.shared[edge] {
            read.receive(row)
        } else {
            worker.receive(message)
        }
        fabric.processed(bytes, from: sender, to: index)
    }

    /// Drops the messages for a step that will never begin, and acknowledges their bytes to the senders.
    func dropEarly() {
        for message in exchange(&early, with: []) { fabric.processed(message.bytes, from: message.from, to: index) }
    }

    private func setAside(_ part: StepPlan.SetAside) {
        let views = shards.views.filter { part.names.contains($0.key) }
        for shard in views.values { shard.assumeIsolated { $0.restore(to: part.epoch) } }
        // Only a table whose lease has ended is set aside.
        if part.names.contains(where: { shards.tables[$0] != nil }) { stopReading(for: part.names) }
        remove(part.names, nodes: part.nodes)
        if part.epoch != nil { lastRows.merge(views) { $1 } }
    }

    /// Stops reading for these tables.
    func stopReading(for tables: Set<RelationID>) {
        for (partition, feed) in feeds where !feed.remove(tables) {
            feeds[partition] = nil
            reached[partition] = 0
        }
        for (topic, all) in storedTables {
            let left: [SourceTable] = all.filter { !tables.contains($0.schema.id) }
            storedTables[topic] = left.isEmpty ? nil : left
            if left.isEmpty { reached.remove([topic]) }
        }
    }

    /// Removes the operators, shards and sinks of relations. Operators that other relations share stay.
    func remove(_ names: Set<RelationID>, nodes: Set<OperatorID>) {
        // The undo logs would keep the removed operators' memory alive.
        if !nodes.isEmpty { undos = [] }
        worker.remove(nodes)
        worker.reown(names)
        shards.remove(names)
        abandoned.subtract(names)
        routeErrors()
        for name in names {
            sinks[name] = nil
            overgrown[name] = nil
            faults[name] = nil
            lastRows[name] = nil
        }
    }

    /// How many bytes each of the dataflow's views keeps on this worker.
    var bytesByView: [RelationID: Int] {
        let operators = worker.bytesByRelation
        var bytes = operators.filter { shards.views[$0.key] != nil || sinks[$0.key] != nil }
        for (name, shard) in shards.views {
            bytes[name, default: 0] += shard.assumeIsolated { $0.size.bytes }
        }
        if !imports.rows.isEmpty, let first = shards.views.keys.min() {
            bytes[first, default: 0] += imports.backlogBytes
        }
        guard let copies else { return bytes }
        bytes[copies.account] = copies.views.reduce(0) { $0 + operators[$1, default: 0] }
        return copies.departure == nil ? bytes : [copies.account: bytes.values.reduce(0, +)]
    }

    /// How many bytes the last rows of each view that was set aside take, and the indexes of each relation. Both give
    /// way to views.
    var bytesOfLastRows: [RelationID: Int] {
        var bytes: [RelationID: Int] = lastRows.mapValues { $0.assumeIsolated { $0.usedBytes } }
        for (_, shard) in [shards.views, shards.tables].joined() {
            if let (account, own) = shard.assumeIsolated({ $0.indexMemory }) { bytes[account] = own }
        }
        return bytes
    }

    /// The bytes that operators and shards keep in memory on this worker.
    var bytes: Int {
        let lastRows = bytesOfLastRows.values.reduce(0, +)
        return [shards.views, shards.tables].joined().reduce(worker.stateBytes + lastRows) {
            $0 + $1.value.assumeIsolated { $0.size.bytes }
        }
    }

    /// The last rows of these views must make room for others.
    func releaseLastRows(of names: Set<RelationID>) {
        for name in names { lastRows.removeValue(forKey: name)?.assumeIsolated { $0.release() } }
        for (_, shard) in names.isEmpty ? [] : Array([shards.views, shards.tables].joined()) {
            shard.assumeIsolated {
                if let account = $0.indexMemory?.account, names.contains(account) { $0.releaseIndexes() }
            }
        }
    }

    /// This node has no memory for these views. The step continues without them, and its report names them.
    func outgrow(_ names: [RelationID: Int], reasons: [RelationID: String]) {
        var names = names
        if let copies, let bytes = names.removeValue(forKey: copies.account) { names[copies.payer] = bytes }
        let new = names.filter { overgrown[$0.key] == nil }
        guard !new.isEmpty else { return }
        overgrown.merge(new) { $1 }
        for name in new.keys { faults[name] = reasons[name] }
        giveUp(Set(new.keys))
        // A dataflow with copies is useless once any of its views is missing.
        if let copies { giveUp(copies.views.union(shards.views.keys).union(shards.sinks.keys)) }
    }

    /// Gives up the relations that need the operator which is at work.
    func suspendViewsAtWork(_ reason: String) { suspend(worker.relationsAtWork, reason) }

    func suspend(_ views: Set<RelationID>, _ reason: String) {
        let reasons = Dictionary(
            uniqueKeysWithValues: views.union([copies?.payer].compactMap { $0 }).map { ($0, reason) })
        outgrow(reasons.mapValues { _ in 0 }, reasons: reasons)
    }

    /// Limits views to half a second in this step. It is called when a loop is unlikely to end soon.
    private func hurry() {
        viewTime = viewTime.map { min($0, 500_000) }
        looksForSlowAt = .min
    }

    /// Gives up the views that have taken more than half a second of this step. Returns whether any was given up in it.
    func giveUpSlowSoon() -> Bool {
        let usual: Int64? = viewTime
        hurry()
        giveUpSlow()
        viewTime = usual
        return !slow.isEmpty
    }

    /// Gives up the views that have exceeded ``StepPlan/viewTime``. The step continues without them, and its report
    /// names them. This may be called from within an operator. The last view stays, because it delays no other.
    func giveUpSlow() {
        if isRunning, cpuTime.thread != pthread_self() {
            cpuTime = (pthread_self(), ThreadClock.nanoseconds)
        }
        guard looksForSlowAt < .max, MonotonicClock.nanoseconds >= looksForSlowAt,
            isRunning, let limit = viewTime
        else { return }
        // Each check costs time for every view, so checks are spaced out.
        looksForSlowAt = MonotonicClock.nanoseconds + limit * 10 * limits.cpu() / 8
        // Only CPU time counts, so that a view is not blamed when other processes starve the node.
        guard ThreadClock.nanoseconds + outsideTime - cpuTime.start >= limit * 10 * limits.cpu() else { return }
        let before = worker.dependents(of: slow.union(overgrown.keys))
        // The pace of epochs soon adapts to the disk, so a view whose state was there already may take three times as
        // long.
        let onDisk: [RelationID: Int] = cold.spilledInStep == step ? [:] : diskBytesByView
        let times = limits.stretched(worker.timeByRelation).filter {
            $0.value >= limit * (onDisk[$0.key] == nil ? 1_000 : 3_000) && shards.views[$0.key] != nil
                && !before.contains($0.key)
        }
        var new: Set<RelationID> = []
        for (name, _) in times.sorted(by: { ($1.value, $0.key) < ($0.value, $1.key) }) {
            let gone = worker.dependents(of: new.union([name]))
            let isRead = gone.contains { sinks[$0] != nil || shards.sinks[$0] != nil }
            let all: [RelationID] = Array(shards.views.keys) + Array(sinks.keys) + Array(shards.sinks.keys)
            let others: Bool = all.contains { !gone.contains($0) && !before.contains($0) }
            if others, !isRead || running?.plan.resumesSinks == true { new.insert(name) }
        }
        // Operators that are shared with a sink or a remaining view keep running. So a view is given up only if that
        // saves enough time without them.
        var count = 0
        repeat {
            count = new.count
            let spared = limits.stretched(worker.timeByRelation(givingUp: before.union(worker.dependents(of: new))))
            new = new.filter { spared[$0, default: 0] >= limit * 1_000 }
        } while new.count < count
        guard !new.isEmpty else { return }
        slow.formUnion(new)
        giveUp(new)
    }

    /// Stops work for these relations and their readers: see ``Worker/giveUp(_:only:)``. It may be called from within
    /// the work of an operator.
    func giveUp(_ names: Set<RelationID>, only nodes: Set<OperatorID>? = nil) {
        abandoned.formUnion(worker.giveUp(names, only: nodes))
    }

    /// Releases what was given up. Committed rows stay.
    private func release() {
        guard !abandoned.isEmpty else { return }
        undos = []
        worker.releaseGivenUp()
        // Between two steps, the last one may not be committed.
        guard isRunning else { return }
        let epoch = finishedEpoch
        for name in abandoned { shards.views[name]?.assumeIsolated { $0.restore(to: epoch) } }
        abandoned = []
    }

    func receive(_ result: FetchResult, of partition: TopicPartition) {
        // A feed that was removed meanwhile does not need the result.
        (feeds[partition] ?? running?.sharedRead(of: partition)?.feed)?.receive(result)
    }

    /// Does one slice of the running step: at most one batch of one feed.
    func advance() -> Progress {
        release()
        guard let current = running else {
            if shardClock.isBehind { shardClock.catchUp() }
            return shardClock.isBehind ? .busy : .idle
        }
        var isBusy = false
        if running?.hasFinishedSources == false {
            if let last: Epoch = current.plan.importedUpTo,
                fabric.isCongested(from: index) || advanceImports(upTo: last, atMost: current.plan.importTime)
            {
                isBusy = !fabric.isCongested(from: index)
            } else if running?.unfinished.isEmpty == true {
                running?.hasFinishedSources = true
                worker.finishSources { current.plan.awaitsSeeds == true ? [:] : watermarks }
            } else if !fabric.isCongested(from: index) {
                switch advanceFeeds() {
                case .success(let hasAdvanced): isBusy = hasAdvanced
                case .failure(let failure):
                    return fail(failure)
                }
            }
        }
        // If no source continues, no more rows will come that could be sent along.
        flush(isWhole: !isBusy || running?.hasFinishedSources == true)
        guard running?.hasFinishedSources == true, worker.isEpochComplete else { return isBusy ? .busy : .idle }
        if let order: MoveOrder = current.plan.move {
            looksForSlowAt = .max
            guard advance(order, in: current.plan.epoch) else { return .idle }
            if let failure: String = move.failure {
                return fail(StepFailure(partition: nil, message: "state cannot move: \(failure)"))
            }
        }
        return .complete(current.plan)
    }

    private func fail(_ failure: StepFailure) -> Progress {
        running = nil
        hasFailed = true
        watched.end()
        return .failed(failure)
    }

    /// For each table, the least watermark of the partitions that this worker reads.
    private var watermarks: [RelationID: Int64] {
        Dictionary(feeds.values.flatMap(\.reports).map { ($0.table, $0.operatorWatermark ?? .min) }) { min($0, $1) }
    }

    /// Lets the next feed advance that can. Returns true if one did, or if the last one finished.
    private func advanceFeeds() -> Result<Bool, StepFailure> {
        guard let current = running else { return .success(false) }
        var tries = current.unfinished.count
        var hasAdvanced = false
        while tries > 0 && !hasAdvanced && !current.unfinished.isEmpty {
            tries -= 1
            if current.next >= current.unfinished.count { current.next = 0 }
            let feed = current.unfinished[current.next]
            pushing = feed
            defer { pushing = nil }
            let bound: SourceBound = current.bounds[current.next]
            switch current.sharedRead(of: feed.partition)?.advance(to: bound, into: worker)
                ?? feed.advance(to: bound, into: worker)
            {
            case .advanced:
                hasAdvanced = true
                current.next += 1
            case .waiting:
                current.next += 1
            case .done:
                current.unfinished.remove(at: current.next)
                current.bounds.remove(at: current.next)
            case .failed(let message, let alone):
                guard alone else { return .failure(StepFailure(partition: feed.partition, message: message)) }
                current.failures[feed.partition] = SourceFailure(message: message, isShort: true)
                current.unfinished.remove(at: current.next)
                current.bounds.remove(at: current.next)
            }
        }
        let isDone = current.unfinished.isEmpty
        return .success(hasAdvanced || isDone)
    }

    /// Rows are held back until there are this many bytes, because one message costs as much as some hundred rows.
    private var sentBytesMin: Int { max(1, fabric.placement.members.count - 1) * (64 << 10) }

    /// Queues a message that comes from the dataflow and not from an operator. The next flush sends it.
    func post(_ message: ExchangeMessage, to target: Int, before barrier: Int = DataflowMove.barrier) {
        if case .rows(_, let rows) = message { waitingBytes += rows.byteCount }
        waiting.append(OutboundMessage(target: target, message: message, barrier: barrier))
    }

    /// Sends the worker's rows for others, one batch of messages per receiver. Unless `isWhole`, a few rows wait for
    /// more.
    func flush(isWhole: Bool) {
        worker.drainOutbox { given in
            var entry: OutboundMessage = given
            if case .rows(let edge, let delta) = entry.message, let kept: Delta = cold.outbound?.keep(delta) {
                entry.message = .rows(edge: edge, kept)
            }
            if case .rows(_, let delta) = entry.message { waitingBytes += delta.byteCount }
            waiting.append(entry)
        }
        guard !waiting.isEmpty, isWhole || waitingBytes >= sentBytesMin else { return }
        var outbox: [OutboundMessage] = exchange(&waiting, with: [])
        waitingBytes = 0
        fabric.send(outbox, dataflow: id, step: step, from: index)
        outbox.removeAll(keepingCapacity: true)
        if waiting.isEmpty { waiting = outbox }
    }

    /// Suspends the views that were told to retract rows they never had, if an impure plugin function can be the cause.
    private func suspendViewsThatLackRows() {
        for name in exchange(&shardClock.lacking, with: [])
        where shards.views[name]?.assumeIsolated({ $0.lacksRows }) == true {
            let plugins: [String] = worker.plugins(behind: name)
            if !plugins.isEmpty { suspend([name], PluginPurity.refusal(of: plugins)) }
        }
    }

    func finish(_ plan: StepPlan) -> StepReport {
        if !shardClock.lacking.isEmpty { suspendViewsThatLackRows() }
        release()
        cold.outbound = nil
        exchange(&cold.onTrial, with: []).forEach(worker.reloadIfSmall)
        for (name, epoch) in plan.cuts ?? [:] { shards.sinks[name]?.assumeIsolated { $0.cut(upTo: epoch) } }
        var bytesRead: [TopicPartition: Int] = [:]
        var firstRead: [TopicPartition: ReadRecord] = [:]
        var sources: [SourceReport] = []
        var failures = running?.failures ?? [:]
        func note(_ feed: any SourceFeed) {
            if sources.isEmpty { sources = feed.reports } else { sources += feed.reports }
            guard let failure: String = feed.failure, failures[feed.partition] == nil else { return }
            failures[feed.partition] = SourceFailure(message: failure, isShort: false)
        }
        let isBrief: Bool = plan.isBrief == true && !plan.keepsState
        for (feed, _, before) in running?.own ?? [] {
            firstRead[feed.partition] = (feed as? StoredFeed)?.firstRead.take()
            bytesRead[feed.partition] = feed.bytesRead - before
            if isBrief { note(feed) }
        }
        for (_, feed) in isBrief ? [] : feeds.sorted(by: { $0.key < $1.key }) { note(feed) }
        running?.end()
        ended = running
        running = nil
        looksForSlowAt = .max
        watched.end()
        chargeViews()
        finishedEpoch = plan.epoch
        if plan.isBrief != true { reached = Frontier() }
        for (partition, bound) in plan.bounds { reached[partition] = bound.end }
        for (place, source) in sources.enumerated() where plan.keepsState {
            sources[place].map = (feeds[source.partition] as? StoredFeed)?.map(of: source.table)
        }
        var report = StepReport(worker: index, sources: sources, bytesRead: bytesRead, failures: failures)
        if id == .main, !firstRead.isEmpty { report.firstRead = firstRead }
        if !overgrown.isEmpty { report.overgrown = overgrown }
        if !faults.isEmpty { report.faults = faults }
        if !slow.isEmpty { report.slow = slow }
        report.violated = plan.watched?.filter { id in
            shards.views[id]?.assumeIsolated { $0.size.rows > 0 } == true
                || shards.errors[id]?.assumeIsolated { $0.sizeOfErrors.rows > 0 } == true
        }
        for id in plan.watchedLetters ?? [] {
            guard let holds: Set<FailureHold> = shards.errors[id]?.assumeIsolated({ $0.errorCounts.holds }),
                !holds.isEmpty
            else { continue }
            report.holdingLetters = (report.holdingLetters ?? [:]).merging([id: holds]) { $1 }
        }
        if !watchedLenders.isEmpty { report.lendersWithErrors = findLendersWithErrors() }
        if imports.pausesAt.take() != nil { report.tapped = imports.tableRows }
        if imports.donorsErr { report.donorsErr = true }
        if plan.move != nil { report.moved = move.report }
        if move.wantsLoad { measureLoad() }
        report.copied = copyFeed?.finish(plan, bytesRead: bytesRead.values.reduce(0, +), shards)
        slow = []
        return report
    }
}
