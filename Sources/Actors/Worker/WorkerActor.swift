package import Dataflow
internal import Glibc
internal import Log
internal import Synchronization

/// One of the threads with which a node computes views. Each *worker* has a share of all keys, and runs its part of
/// every *dataflow* (graph of operators): the main one for the active views, and one for each *backfill* that builds
/// new views. Its operators and *shards* (its rows of each view) stay on one thread, and need no locks.
///
/// ``WorkerPool`` creates new workers for each *generation* (assignment of work to nodes). It opens a dataflow,
/// installs operators, restores their state and then runs *steps*, each over a batch of records. These are actor calls,
/// and a graph changes only between its steps. Steps, exchanged rows and finished reads arrive in the ``Mailbox``. The
/// executor calls ``step()`` to handle them, so no batch of rows suspends a task.
///
/// An operator that works for long pauses now and then. Queries and other dataflows run inside that pause, higher up on
/// the same stack. So a method may find a dataflow in the middle of a step.
package actor WorkerActor {
    package nonisolated let index: Int
    private nonisolated let executor: WorkerExecutor
    private let shared: SharedThread
    private let fabric: ExchangeFabric
    private let collector: StepCollector
    private let service: ReadService
    /// The queue for the blocks that this worker writes for a snapshot.
    nonisolated let snapshots: SnapshotQueue
    /// The node's memory budget for views. nil if memory is not limited.
    private let memory: ViewMemory?
    private let former: PreviousWorkers.Slot?
    /// The paused dataflow of the previous generation. It is kept until the main dataflow has taken over its state.
    private var paused: WorkerDataflow?
    /// Sorted by id, so the main dataflow comes first.
    private var dataflows: [WorkerDataflow] = []
    /// The changes of sinks that have left an input, until the next one is installed.
    private var departed: [DataflowID: (sink: RelationID, shard: ViewShard)] = [:]
    /// The messages that were taken from the mailbox and are not handled yet. The oldest is last.
    private var mail = Mail()
    /// The array that is swapped with the mailbox's, to save allocations. It is empty outside `takeMail`.
    private var arrived: [WorkerMessage] = []
    /// When the current slice of work began, or when others last had a time slice.
    private nonisolated let timeSlice = TimeSlice()
    /// The main dataflow is at work further down on this thread's stack.
    private var isMainWorking = false
    /// The dataflows whose work is interrupted further down on this thread's stack.
    private var interrupted: [DataflowID] = []
    /// The dataflows that are being restored from a snapshot. Nothing may read their state meanwhile.
    private var restoring: Set<DataflowID> = []
    private var readable: [WorkerDataflow] {
        restoring.isEmpty ? dataflows : dataflows.filter { !restoring.contains($0.id) }
    }
    private var countsAgainAt: Int64 = 0
    private var isSmallUntil: Int64 = 0
    private var wakesAt: Int64 = 0
    /// The generation is over: calls that were under way change nothing, and the next step fails.
    private var isClosed = false
    /// Memory for the next generation's copies of views. A closed worker allocates it while it waits for that
    /// generation.
    private weak var spare: SpareMemory?
    /// Tells a running restore that the generation is over. A restore accepts no actor calls until it is done.
    nonisolated let isEnding = Atomic(false)
    nonisolated let activity = WorkerActivity()

    package nonisolated var unownedExecutor: UnownedSerialExecutor { executor.asUnownedSerialExecutor() }

    init(
        index: Int, executor: WorkerExecutor, shared: SharedThread, fabric: ExchangeFabric, collector: StepCollector,
        service: ReadService,
        memory: ViewMemory?, former: PreviousWorkers.Slot?
    ) {
        self.former = former
        self.memory = memory
        self.index = index
        self.executor = executor
        self.shared = shared
        self.fabric = fabric
        self.collector = collector
        self.service = service
        snapshots = SnapshotQueue { [executor] in executor.wake() }
    }

    /// Handles the mailbox, then does one slice of every running dataflow. Returns whether there is more to do now.
    ///
    /// Dataflows take turns after each slice, so a view that is being built takes at most half of a busy worker. See
    /// also ``interrupt(_:)``.
    func step() -> Bool {
        if isClosed { return spare?.advance() == true }
        timeSlice.begin()
        takeMail(isWithinStep: false)
        handleMail(ofMain: true)
        handleMail(ofMain: false)
        var isBusy = false
        for dataflow in dataflows where dataflows.contains(where: { $0 === dataflow }) {
            dataflow.giveUpSlow()
            if !rests(dataflow), advance(dataflow) { isBusy = true }
        }
        for dataflow in dataflows where dataflow.writeOn(besideWork: isBusy) { isBusy = true }
        countMemory()
        return isBusy
    }

    /// Whether a backfill must wait because its roles have used up their CPU share. A timer then wakes the thread.
    private func rests(_ dataflow: WorkerDataflow) -> Bool {
        let end: Int64 = dataflow.limits.restsUntil
        guard end > 0, case let now = MonotonicClock.nanoseconds, end > now else { return false }
        guard wakesAt <= now || end < wakesAt else { return true }
        wakesAt = end
        Task { @concurrent [executor] in
            await AsyncSignal().wait(atMost: .nanoseconds(end - now) + .milliseconds(1))
            executor.wake()
        }
        return true
    }

    /// Runs `body`, and attributes its memory, its CPU time and any crash to the dataflow's views.
    private func work<Value>(_ dataflow: WorkerDataflow, _ body: () -> Value) -> Value {
        dataflow.limits.beginWork()
        defer { dataflow.limits.chargeWork() }
        return CrashFile.blaming(dataflow) { dataflow.worker.countingBatches(body) }
    }

    /// Does one slice of a dataflow's step. Returns whether there is more to do now.
    private func advance(_ dataflow: WorkerDataflow) -> Bool {
        switch work(dataflow, dataflow.advance) {
        case .idle: return false
        case .busy: return true
        case .complete(let plan):
            // A view's own limit holds however short the step was.
            if dataflow.limits.countsBytes { countMemory(of: dataflow) }
            let report = dataflow.finish(plan)
            if plan.departs == true, let copies = dataflow.copies, let shard = dataflow.shards.sinks.values.first {
                shard.assumeIsolated { $0.leaveInput() }
                departed[dataflow.id] = (copies.payer, shard)
            }
            if let order = plan.snapshot { dataflow.beginSnapshot(order, to: snapshots) }
            collector.report(dataflow.id, .success(report))
        case .failed(let failure): collector.report(dataflow.id, .failure(failure))
        }
        return false
    }

    /// Lets other work run in the middle of a dataflow's long slice: queries, control calls and, unless the main
    /// dataflow is the interrupted one, the other dataflows.
    ///
    /// So a view that is slow to build delays nothing else, even if one batch takes minutes. A backfill also waits here
    /// when its roles have used up their CPU share.
    private func interrupt(_ id: DataflowID) {
        shared.releaseWorkers()
        // An operator may still run, and pause, after its dataflow was closed.
        guard let dataflow = dataflows.first(where: { $0.id == id }), dataflow.isBesideMain || !restoring.contains(id)
        else {
            return
        }
        let wasMainWorking = isMainWorking
        if id == .main { isMainWorking = true }
        interrupted.append(id)
        let isCharged: Bool = dataflow.limits.chargeWork()
        var drained: (to: Int, at: Int64) = (.max, 0)
        var waits: Bool = false
        repeat {
            dataflow.worker.interrupted {
                if waits { poll(nil, 0, 1) }
                // Other workers may be waiting for a barrier that came before this work.
                dataflow.flush(isWhole: true)
                dataflow.giveUpSlow()
                CrashFile.blaming(nil, executor.runWaitingJobs)
                takeMail(isWithinStep: true)
                letMainWork()
                if dataflow.isBesideMain { letOtherBuildsWork() }
                countMemory()
            }
            timeSlice.begin()
            receiveWithinWork(dataflow)
            waits =
                waitsForReceivers(dataflow, &drained)
                || dataflow.limits.restsUntil > MonotonicClock.nanoseconds && !isClosed
        } while waits
        if isCharged { dataflow.limits.beginWork() }
        interrupted.removeLast()
        isMainWorking = wasMainWorking
        timeSlice.begin()
    }

    /// While memory is short, delivers rows to the operators downstream of the paused one. Otherwise workers that all
    /// multiply rows would pile them up in each other's mailboxes.
    private func receiveWithinWork(_ dataflow: WorkerDataflow) {
        guard dataflow.isRunning, !dataflow.isReceiving, !isClosed, ProcessMemory.isShort else { return }
        dataflow.isReceiving = true
        defer { dataflow.isReceiving = false }
        var due: [(sender: Int, message: ExchangeMessage, bytes: Int)] = []
        let path: WritableKeyPath<Mail, [WorkerMessage]> = dataflow.id == .main ? \.main : \.aside
        mail[keyPath: path].removeAll { entry in
            guard case .exchange(let sender, dataflow.id, dataflow.step, let message, let bytes) = entry,
                case .rows(let edge, _) = message, dataflow.worker.takesInPause(edge)
            else { return false }
            due.append((sender, message, bytes))
            return true
        }
        // The mail has the oldest last.
        while let (sender, message, bytes) = due.popLast() {
            dataflow.receive(message, step: dataflow.step, bytes: bytes, from: sender)
        }
    }

    /// Whether the paused operator should wait for other workers to process its rows, because memory is short. The wait
    /// ends if they make no progress, since they may be waiting for this worker.
    private func waitsForReceivers(_ dataflow: WorkerDataflow, _ drained: inout (to: Int, at: Int64)) -> Bool {
        let bytes: Int = fabric.pendingBytes(from: index)
        guard bytes > 2 * dataflow.limits.stuckBytes + 4 * fabric.edgeBytesMax, ProcessMemory.isShort, !isClosed else {
            return false
        }
        if bytes < drained.to { drained = (bytes, MonotonicClock.nanoseconds) }
        if MonotonicClock.nanoseconds - drained.at < Self.timeout { return true }
        dataflow.limits.stuckBytes = bytes
        return false
    }

    /// The nanoseconds for which a worker waits for receivers that make no progress.
    private static let timeout: Int64 = 100_000_000

    /// Lets the main dataflow work in the middle of a long job, such as a query with an expensive row.
    func yieldTimeSlice() {
        takeMail(isWithinStep: true)
        letMainWork()
        timeSlice.begin()
    }

    /// Runs the main dataflow for one time slice, unless it is already running further down on the stack.
    private func letMainWork() {
        guard !isMainWorking, !isClosed else { return }
        timeSlice.begin()
        let end = MonotonicClock.nanoseconds + TimeSlice.length
        var isBusy = true
        while isBusy, MonotonicClock.nanoseconds < end, let main = dataflows.first, main.id == .main {
            handleMail(ofMain: true)
            isBusy = advance(main)
            takeMail(isWithinStep: true)
        }
    }

    /// The most dataflows that may be interrupted at once. Each keeps its frames on the thread's stack.
    private static let interruptedMax: Int = 4

    /// Gives a short time slice to each backfill that is not interrupted, and to the writing of snapshots.
    private func letOtherBuildsWork() {
        guard !isMainWorking, interrupted.count < Self.interruptedMax else { return }
        for dataflow in readable where !interrupted.contains(dataflow.id) {
            timeSlice.begin()
            let end: Int64 = MonotonicClock.nanoseconds + TimeSlice.length / 8
            while dataflow.isBesideMain, isOpen(dataflow), MonotonicClock.nanoseconds < end {
                if let place: Int = mail.aside.lastIndex(where: { $0.dataflow == dataflow.id }) {
                    handle(mail.aside.remove(at: place))
                } else if rests(dataflow) || !advance(dataflow) {
                    break
                }
            }
            if isOpen(dataflow) { _ = dataflow.writeOn(besideWork: true) }
        }
    }

    private func isOpen(_ dataflow: WorkerDataflow) -> Bool { !isClosed && readable.contains { $0 === dataflow } }

    /// Moves new messages from the mailbox to `mail`. Within a step, rows for other dataflows are acknowledged at once,
    /// so that a busy backfill does not congest the sender's main dataflow.
    private func takeMail(isWithinStep: Bool) {
        fabric.mailbox(of: index).drain(into: &arrived)
        guard !arrived.isEmpty else { return }
        var messages: [WorkerMessage] = exchange(&arrived, with: [])
        mail.main.insert(contentsOf: messages.reversed().lazy.filter { $0.dataflow == .main }, at: 0)
        var aside: [WorkerMessage] = []
        defer {
            if !aside.isEmpty { mail.aside.insert(contentsOf: aside.reversed(), at: 0) }
            messages.removeAll(keepingCapacity: messages.count <= 256)
            arrived = messages
        }
        for message in messages where message.dataflow != .main {
            if case .giveUp(let names, let nodes) = message {
                // What a sink has written is still needed when the view that it came from goes.
                for dataflow in readable where dataflow.copies?.departure == nil { dataflow.giveUp(names, only: nodes) }
            } else if isWithinStep, case .exchange(let sender, let dataflow, let step, let content, let bytes) = message
            {
                fabric.processed(bytes, from: sender, to: index)
                aside.append(.exchange(from: sender, dataflow: dataflow, step: step, message: content, bytes: 0))
            } else {
                aside.append(message)
            }
        }
    }

    private struct Mail {
        var main: [WorkerMessage] = []
        var aside: [WorkerMessage] = []
    }

    private func handleMail(ofMain isMain: Bool) {
        for _ in isMain ? mail.main.indices : mail.aside.indices {
            guard let message: WorkerMessage = isMain ? mail.main.popLast() : mail.aside.popLast() else { return }
            handle(message)
        }
    }

    /// Measures the views once the process is large or a view has a limit. Then spills state to disk, and gives up the
    /// views that do not fit.
    private func countMemory() {
        guard let memory, MonotonicClock.nanoseconds >= countsAgainAt else { return }
        let isLarge = isProcessLarge(beyond: memory.hotBytesMax / 2)
        guard isLarge || dataflows.contains(where: \.limits.countsBytes) else {
            return countsAgainAt = MonotonicClock.nanoseconds + Self.countInterval
        }
        for dataflow in readable where isLarge && memory.disk != nil {
            dataflow.cold.surplus = memory.surplus(
                of: dataflow.bytes, at: ViewMemory.Slot(worker: index, dataflow: dataflow.id))
            dataflow.spillSurplus { pauseSpill(of: dataflow) }
        }
        let began: Int64 = ThreadClock.nanoseconds
        for dataflow in readable where isLarge || dataflow.isRunning && dataflow.limits.countsBytes {
            countMemory(of: dataflow)
        }
        let took: Int64 = ThreadClock.nanoseconds - began
        countsAgainAt = MonotonicClock.nanoseconds + max(Self.countInterval, Self.countShare * took)
    }

    /// Lets queries and the main dataflow run while a backfill spills. That is safe, as nothing else reads its rows.
    private func pauseSpill(of dataflow: WorkerDataflow) {
        guard dataflow.isBesideMain, dataflow.isRunning, timeSlice.isOver(after: TimeSlice.length) else { return }
        let before: Int64 = exchange(&countsAgainAt, with: .max)
        interrupted.append(dataflow.id)
        defer {
            countsAgainAt = before
            interrupted.removeLast()
        }
        shared.releaseWorkers()
        CrashFile.blaming(nil, executor.runWaitingJobs)
        yieldTimeSlice()
    }

    /// Whether the process uses more than `limit` bytes. Asking the kernel costs a tenth of a small epoch, so the next
    /// check waits until the process could have reached the limit, at a few bytes a nanosecond.
    private func isProcessLarge(beyond limit: Int) -> Bool {
        let now = MonotonicClock.nanoseconds
        guard now >= isSmallUntil else { return false }
        let room = limit - ProcessMemory.residentBytes - ProcessMemory.overflowBytes
        isSmallUntil = now + Int64(min(room / (4 * fabric.local.count), 500_000_000))
        return room < 0
    }

    private func countMemory(of dataflow: WorkerDataflow) {
        guard let memory else { return }
        let place = ViewMemory.Slot(worker: index, dataflow: dataflow.id)
        // Between two steps, a limit may have been raised.
        let verdict = memory.note(
            dataflow.bytesByView, lastRows: dataflow.bytesOfLastRows,
            onDisk: dataflow.limits.countsBytes ? dataflow.diskBytesByView : [:],
            limits: dataflow.isRunning ? dataflow.limits.memory : [:],
            shares: dataflow.isRunning ? dataflow.limits.shares : [],
            at: place)
        dataflow.releaseLastRows(of: verdict.lastRows)
        // A backfill may be adopted without another step, and then no report would name the view.
        if dataflow.id == .main || dataflow.isRunning { dataflow.outgrow(verdict.overgrown, reasons: verdict.reasons) }
        dataflow.limitOverflow()
        dataflow.limitDeadLetters(workers: fabric.local.count)
    }

    /// The pause between two memory counts is `countInterval` nanoseconds, or `countShare` times the last count's
    /// duration if that is longer.
    private static let (countInterval, countShare): (Int64, Int64) = (20_000_000, 50)

    private func handle(_ message: WorkerMessage) {
        switch message {
        case .giveUp: break
        case .begin(let plan):
            let dataflow = dataflow(plan.dataflow)
            work(dataflow) { dataflow.begin(plan) }
        case .exchange(let sender, let id, let step, let message, let bytes):
            // After a failure, messages for a closed dataflow may still arrive.
            guard let dataflow = dataflows.first(where: { $0.id == id }) else {
                fabric.processed(bytes, from: sender, to: index)
                return
            }
            work(dataflow) { dataflow.receive(message, step: step, bytes: bytes, from: sender) }
        case .fetched(let id, let partition, let result):
            dataflows.first { $0.id == id }?.receive(result, of: partition)
        }
    }

    private func dataflow(_ id: DataflowID) -> WorkerDataflow {
        guard let dataflow = dataflows.first(where: { $0.id == id }) else {
            preconditionFailure("the worker has no dataflow \(id.rawValue)")
        }
        return dataflow
    }

    // MARK: Control, between steps

    func openDataflow(_ id: DataflowID) {
        if isClosed { return }
        precondition(!dataflows.contains { $0.id == id }, "dataflow \(id.rawValue) is already open")
        let dataflow = WorkerDataflow(
            id: id, index: index, fabric: fabric, service: service,
            owners: dataflows.first?.owners ?? fabric.placement.owners, activity: activity)
        if id == .main { dataflow.former = former }
        dataflow.cold.disk = memory?.disk
        dataflow.worker.pause = { [unowned self, timeSlice] in
            if timeSlice.isOver(after: id > .main ? TimeSlice.length / 8 : TimeSlice.length) {
                self.assumeIsolated { $0.interrupt(id) }
            }
        }
        dataflows.append(dataflow)
        dataflows.sort { $0.id < $1.id }
    }

    func closeDataflow(_ id: DataflowID) {
        // Its work may still be running further down on this thread's stack.
        if let dataflow = dataflows.first(where: { $0.id == id }) {
            dataflow.worker.end()
            dataflow.dropEarly()
            dataflows.first?.release(dataflow.imports)
        }
        dataflows.removeAll { $0.id == id }
        memory?.forget(ViewMemory.Slot(worker: index, dataflow: id))
    }

    /// Stops the worker from starting new work. Returns whether ``close()`` can follow without losing reusable state.
    func halt() -> Bool {
        isClosed = true
        return !isMainWorking || dataflows.first?.undos.isEmpty != false
    }

    /// Records the name of the latest snapshot, by which the next generation finds the matching undo log.
    func nameSnapshot(_ name: String) {
        if let undo = dataflows.first?.undos.last, undo.name == nil { undo.name = name }
    }

    /// Ends all work for good, and releases the state or leaves it to the next generation. The shards can still answer.
    func close() {
        isClosed = true
        for dataflow in dataflows {
            dataflow.copyFeed.take()?.endSending()
            if dataflow.move.unwritten != nil, !dataflow.isRunning {
                former?.leave(PreviousWorkers.Paused(dataflow: dataflow))
            } else if dataflow.id == .main, !isMainWorking {
                spare = dataflow.leave()
            } else {
                dataflow.worker.end()
            }
        }
        dataflows = []
        departed = [:]
        paused = nil
        snapshots.cut()
    }

    /// Installs operators and feeds. Returns the new shards.
    func install(_ setup: DataflowSetup, into id: DataflowID) throws(GraphError) -> ShardSet {
        if isClosed { return ShardSet() }
        let dataflow = dataflow(id)
        precondition(!dataflow.isRunning, "installing into dataflow \(id.rawValue) within a step")
        var inherited: [RelationID: ViewShard] = [:]
        for (sink, former) in setup.inherited ?? [:] {
            inherited[sink] = departed.removeValue(forKey: former)?.shard
            if inherited[sink] == nil { throw GraphError("no dataflow has left changes for sink \(sink.label)") }
        }
        // Changes that are still kept for these sinks come from builds that were given up.
        let names = Set(setup.nodes.compactMap { if case .sink(let sink) = $0.kind { sink.id } else { nil } })
        departed = departed.filter { !names.contains($0.value.sink) }
        dataflow.copies = setup.copies
        dataflow.worker.looksUpCountedRows = setup.looksUpCountedRows
        dataflow.copyFeed?.needsReview = true
        let rowOutputs = DataflowOutputs(
            worker: index, executor: executor, copies: setup.copies?.views ?? [], inherited: inherited)
        if id == .main, let left: WorkerDataflow = former?.takePaused()?.dataflow, setup.kind == .takeover {
            paused = left
            rowOutputs.paused = left.shards
        }
        if setup.replay?.hasCheckpoints == true { dataflow.placeStandIns(of: setup, asIn: self.dataflow(.main)) }
        let install: () throws(GraphError) -> Void = { () throws(GraphError) in
            try dataflow.worker.install(setup.nodes, spread: setup.spread ?? [], rowOutputs: rowOutputs)
        }
        switch setup.kind {
        case .handover(let handover): try dataflow.handOver(handover, to: rowOutputs, install)
        case .leaseChange(let leaseChange): try dataflow.lend(leaseChange, rowOutputs, install)
        case .live, .takeover, .replay: try install()
        }
        if setup.imports != nil { try dataflow.importState(self.dataflow(.main), for: setup) }
        if let cut: VNodeSlice = setup.cut { dataflow.worker.keep(only: cut) }
        // A backfill also has copies of the main dataflow's tables. Only the tables that it builds get shards.
        let own: Set<RelationID> = Set(setup.sources.flatMap(\.tables).filter(\.keepsDeadLetters).map(\.schema.id))
        // A sink that departs takes the rows of these copies back.
        for node in setup.nodes where id == .main || own.contains(node.owner) || setup.copies?.departure != nil {
            if let rows: TableRows = dataflow.worker.rows(ofUpsert: node.id) { rowOutputs.keep(rows, of: node.owner) }
        }
        for source in setup.sources {
            // New feeds may have records to read that earlier epochs have covered.
            dataflow.worker.wake(source.tables.map(\.node))
            let dead = source.tables.map { $0.keepsDeadLetters ? rowOutputs.deadLetters(of: $0.schema.id) : nil }
            if source.topic.origin.isStored {
                dataflow.storedTables[source.name, default: []] += zip(source.tables, dead).map {
                    SourceTable(schema: $0.schema, node: $0.node, start: 0, dead: $1)
                }
            }
            for partition in 0..<source.partitionCount where dataflow.owns(partition) {
                let key = TopicPartition(source.name, partition)
                let tables = zip(source.tables, dead).map { dataflow.sourceTable($0, in: key, dead: $1) }
                let feed = makeFeed(source, partition: partition, tables: tables, dataflow: id)
                (feed as? StoredFeed)?.suspects = (setup.suspects ?? []).filter { $0.partition == key }.map(\.offsets)
                if let existing = dataflow.feeds[key] {
                    existing.adopt(Set(tables.map(\.schema.id)), from: feed)
                } else {
                    dataflow.feeds[key] = feed
                }
            }
        }
        let (shards, sinks) = rowOutputs.take()
        if let partialBackfill: PartialBackfill = setup.partialBackfill {
            let tables: [TableSchema] = setup.sources.flatMap(\.tables).map(\.schema)
            try dataflow.narrow(to: partialBackfill, beside: self.dataflow(.main), new: shards, tables: tables)
        }
        if let copies = setup.copies, let departure = copies.departure {
            if departure.remembersRows {
                shards.sinks[departure.sink]?.assumeIsolated {
                    $0.rememberRows(areNew: departure.onlyTakesBack != true)
                }
            }
            memory?.admit([copies.account])
        } else {
            memory?.admit(Set(shards.views.keys).union(setup.copies.map { [$0.account] } ?? []))
        }
        dataflow.add(shards)
        dataflow.succeed(with: setup.sources.flatMap(\.tables))
        dataflow.sinks.merge(sinks) { $1 }
        dataflow.routeErrors()
        return shards
    }

    private func makeFeed(
        _ source: DataflowSetup.Source, partition: Int, tables: [SourceTable], dataflow: DataflowID
    ) -> any SourceFeed {
        let key = TopicPartition(source.name, partition)
        let start = tables.map(\.start).min() ?? 0
        if let topic = source.topic.origin.computed {
            return ComputedFeed(partition: key, start: start, topic: topic, tables: tables)
        }
        return StoredFeed(
            dataflow: dataflow, partition: key, start: start, tables: tables, mailbox: fabric.mailbox(of: index),
            service: service, outside: source.topic.origin.outside)
    }

    /// Loads a dataflow's state from a snapshot. Call it after installing the operators and before the first step.
    /// Epochs continue while a dataflow other than the main one is restored.
    func restore(_ source: SnapshotSource, from fetched: SnapshotStore.Fetched, coldBytes: Int)
        async throws(SnapshotError)
    {
        // The main dataflow cannot go on while it is further down on this thread's stack.
        while isMainWorking { await Task.yield() }
        let id: DataflowID = source.only?.dataflow ?? source.dataflow ?? .main
        guard !isClosed, let dataflow: WorkerDataflow = dataflows.first(where: { $0.id == id }) else { return }
        // In memory, state takes several times as much as in its files.
        dataflow.cold.keepsFiles = dataflow.cold.disk != nil && coldBytes > (memory?.hotBytesMax ?? 0) / 8
        restoring.insert(id)
        defer { restoring.remove(id) }
        do throws(SnapshotError) {
            try dataflow.restore(source, from: fetched) {
                self.isEnding.load(ordering: .relaxed)
            }
        } catch {
            // A restore that was stopped by the end of the generation does not mean that the snapshot is damaged.
            guard isEnding.load(ordering: .relaxed) else { throw error }
            isClosed = true
        }
    }

    /// Takes over the state that a paused dataflow has left in memory. See ``SnapshotSource/isInMemory``.
    func takeOver(_ source: SnapshotSource) throws(StateError) {
        guard !isClosed else { return }
        guard paused != nil || !dataflow(.main).owners.contains(Int32(index)) else {
            throw StateError("worker \(index) has not kept its state")
        }
        restoring.insert(.main)
        defer { restoring.remove(.main) }
        try dataflow(.main).takeOver(paused.take(), source)
    }

    /// Removes the operators, shards and sinks of relations, and stops reading for removed tables.
    func remove(_ names: Set<RelationID>, nodes: Set<OperatorID>, from id: DataflowID) {
        guard let dataflow = dataflows.first(where: { $0.id == id }) else { return }
        precondition(!dataflow.isRunning, "removing from dataflow \(id.rawValue) within a step")
        // A `giveUp` message for them may still be in the mailbox. Later it would hit operators that reuse their ids.
        takeMail(isWithinStep: true)
        dataflow.remove(names, nodes: nodes)
        departed = departed.filter { !names.contains($0.value.sink) }
        dataflow.stopReading(for: names)
    }

    /// Moves operators with their state, shards and sinks from another dataflow to the main dataflow, and closes the
    /// other dataflow. Both dataflows must have reached the same frontier. The feeds of `tables` continue in the main
    /// dataflow. Other feeds end.
    func adopt(_ nodes: Set<OperatorID>, tables: Set<RelationID>, from id: DataflowID) {
        if isClosed { return }
        let main = dataflow(.main)
        let other = dataflow(id)
        precondition(!main.isRunning && !other.isRunning, "adopting within a step")
        // The main dataflow's snapshots lack what the backfill's checkpoints hold, so all of it is saved again.
        for table in other.stateTables { table.forgetSnapshots() }
        main.worker.adopt(nodes, from: other.worker)
        main.add(other.shards)
        main.succeed(with: other.borrowingTables)
        main.sinks.merge(other.sinks) { $1 }
        main.routeErrors()
        main.storedTables.merge(other.storedTables) { own, new in own + new.filter { tables.contains($0.schema.id) } }
        for (partition, feed) in other.feeds {
            if let existing = main.feeds[partition] {
                existing.adopt(tables, from: feed)
            } else {
                feed.move(to: .main)
                main.feeds[partition] = feed
            }
        }
        closeDataflow(id)
    }

    /// Merges the rows that a partial backfill has built, in the dataflow `id`, with the rest of the views' rows.
    func mergeSlice(_ partialBackfill: PartialBackfill, from id: DataflowID) throws(GraphError) -> StepReport {
        var report: StepReport = StepReport(worker: index, sources: [], bytesRead: [:])
        guard !isClosed else { return report }
        precondition(!dataflow(.main).isRunning && !dataflow(id).isRunning, "merging a partial backfill within a step")
        dataflow(.main).copyFeed?.dropAll()
        report.spliced = try dataflow(.main).mergeSlice(partialBackfill, from: dataflow(id))
        return report
    }

    /// How long one dataflow may work before others have a time slice.
    private final class TimeSlice: Sendable {
        /// The slice's length in nanoseconds. While a view is being built, a query or a new row waits no longer than
        /// this.
        static let length: Int64 = 4_000_000
        private let began = Atomic<Int64>(0)

        func isOver(after length: Int64) -> Bool {
            MonotonicClock.nanoseconds - began.load(ordering: .relaxed) >= length
        }

        func begin() { began.store(MonotonicClock.nanoseconds, ordering: .relaxed) }
    }

    /// Sends a chunk of the rows that the node's copy lacks. From the first call on, steps send their changes. Returns
    /// false if no chunk is due.
    func copyMore(to outbox: CopyOutbox, room: Int) -> Bool {
        guard !isClosed, let main: WorkerDataflow = readable.first, main.id == .main,
            let epoch: Epoch = main.finishedEpoch
        else {
            return false
        }
        if main.copyFeed == nil { main.copyFeed = CopyFeed(outbox, worker: index) }
        return main.copyFeed?.sendMore(of: main.shards, asOf: epoch, room: room) == true
    }

    package func sinkTotals() -> [RelationID: SinkTotals] {
        guard let dataflow = dataflows.first(where: { $0.id == .main }) else { return [:] }
        return dataflow.sinks.mapValues { SinkTotals(rows: $0.rowCount, checksum: $0.checksum) }
    }

    package func statistics(of id: DataflowID = .main) -> [OperatorStatistics] {
        readable.first { $0.id == id }?.worker.statistics() ?? []
    }

    func sample() -> WorkerSample {
        var sample: WorkerSample = WorkerSample(operators: statistics())
        sample.aside = readable.filter { $0.id != .main }.flatMap { $0.worker.statistics() }
        guard let set: ShardSet = dataflows.first(where: { $0.id == .main })?.shards else { return sample }
        sample.views = set.views.mapValues { $0.assumeIsolated { $0.size } }
        sample.tables = set.tables.mapValues { $0.assumeIsolated { $0.size } }
        let any: ViewShard? = (set.views.first ?? set.deadLetters.first ?? set.sinks.first)?.value
        sample.backlogs = any?.assumeIsolated { $0.backlogs(of: set) } ?? [:]
        return sample
    }

    /// Returns the load of this worker's vnodes. Returns nil while a step runs; ask again after the step.
    func load() -> VNodeLoad? {
        guard let main: WorkerDataflow = readable.first, main.id == .main else { return VNodeLoad() }
        if !main.isRunning, main.move.load == nil { main.measureLoad() }
        main.move.wantsLoad = main.move.load == nil
        return main.move.load.take()
    }

    /// The memory and the disk that each view takes while it is being built. It has no rows yet.
    func sizesOfBuilds() -> [RelationID: ViewShard.Size] {
        var sizes: [RelationID: ViewShard.Size] = [:]
        for dataflow in readable where dataflow.isBesideMain && dataflow.copies == nil {
            let onDisk: [RelationID: Int] = dataflow.diskBytesByView
            for (id, bytes) in dataflow.bytesByView {
                sizes[id, default: ViewShard.Size()].bytes += bytes
                sizes[id]?.diskBytes = onDisk[id]
            }
        }
        return sizes
    }

    /// The bytes of state that all dataflows keep in memory on this worker.
    var viewBytes: Int { readable.reduce(0) { $0 + $1.bytes } }
}
