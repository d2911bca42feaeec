package import Dataflow
internal import Glibc
internal import Log
internal import Synchronization

/// One worker of a node. It runs the whole dataflow for its vnodes, on its own thread.
///
/// Control calls (lanes, graphs) are actor calls between steps. Steps, exchanged rows and finished reads arrive in the
/// mailbox. ``step()`` handles them, and the executor calls it without a hop. No batch causes a suspension.
package actor Processor {
    package nonisolated let index: Int
    private nonisolated let executor: WorkerExecutor
    private let shared: SharedThread
    private let fabric: ExchangeFabric
    private let collector: StepCollector
    private let service: ReadService
    /// Takes what the main lane writes for snapshots.
    nonisolated let snapshots: SnapshotQueue
    /// How much the views of this node may keep. nil if nobody counts.
    private let memory: ViewMemory?
    private let former: FormerWorkers.Place?
    /// The lane of the last generation that this one goes on with, until it has its state.
    private var paused: Lane?
    /// Sorted by id, so the main lane comes first.
    private var lanes: [Lane] = []
    /// The changes of sinks that have left an input, until the next one is installed.
    private var departed: [LaneID: (sink: RelationID, shard: ViewShard)] = [:]
    /// Messages for the main lane and for the others, the oldest last.
    private var mail = Mail()
    /// The spare array for the mailbox. It is empty between two looks.
    private var arrived: [WorkerMessage] = []
    /// When the current slice of work began, or when others last had a turn.
    private nonisolated let turn = Turn()
    /// The main lane is at work further down on this thread's stack.
    private var isMainWorking = false
    /// The lanes whose work is interrupted further down on this thread's stack.
    private var interrupted: [LaneID] = []
    /// The lanes that read a snapshot. Nothing may look at their state meanwhile.
    private var restoring: Set<LaneID> = []
    private var readable: [Lane] { restoring.isEmpty ? lanes : lanes.filter { !restoring.contains($0.id) } }
    private var countsAgainAt: Int64 = 0
    private var isSmallUntil: Int64 = 0
    private var wakesAt: Int64 = 0
    /// The generation is over: calls that were under way change nothing, and the next step fails.
    private var isClosed = false
    /// For the next generation's copies of views. After a failure, there is time to get it before that one begins.
    private weak var spare: SpareMemory?
    /// Tells the same to a restore, which takes no calls until it is done.
    nonisolated let isEnding = Atomic(false)
    nonisolated let sign: WorkSign = WorkSign()

    package nonisolated var unownedExecutor: UnownedSerialExecutor { executor.asUnownedSerialExecutor() }

    init(
        index: Int, executor: WorkerExecutor, shared: SharedThread, fabric: ExchangeFabric, collector: StepCollector,
        service: ReadService,
        memory: ViewMemory?, former: FormerWorkers.Place?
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

    /// Handles the mailbox, then does one slice of every running lane. Returns whether there is more to do now.
    ///
    /// Lanes take turns after each slice, so a view that is being built takes at most half of a busy worker. See also
    /// ``interrupt(_:)``.
    func step() -> Bool {
        if isClosed { return spare?.advance() == true }
        turn.begin()
        takeMail(isWithinStep: false)
        handleMail(ofMain: true)
        handleMail(ofMain: false)
        var isBusy = false
        for lane in lanes where lanes.contains(where: { $0 === lane }) {
            lane.giveUpSlow()
            if !rests(lane), advance(lane) { isBusy = true }
        }
        for lane in lanes where lane.writeOn(besideWork: isBusy) { isBusy = true }
        countMemory()
        return isBusy
    }

    /// Whether a backfill is ahead of its roles' processor time. The thread is woken when it may go on.
    private func rests(_ lane: Lane) -> Bool {
        let end: Int64 = lane.limits.restsUntil
        guard end > 0, case let now = MonotonicClock.nanoseconds, end > now else { return false }
        guard wakesAt <= now || end < wakesAt else { return true }
        wakesAt = end
        Task { @concurrent [executor] in
            await Doorbell().wait(atMost: .nanoseconds(end - now) + .milliseconds(1))
            executor.wake()
        }
        return true
    }

    /// Runs work of a lane, so that its views answer for the memory, the time and the traps of it.
    private func work<Value>(_ lane: Lane, _ body: () -> Value) -> Value {
        lane.limits.beginWork()
        defer { lane.limits.chargeWork() }
        return TrapFile.blaming(lane) { lane.worker.countingBatches(body) }
    }

    /// Does one slice of a lane's step. Returns whether there is more to do now.
    private func advance(_ lane: Lane) -> Bool {
        switch work(lane, lane.advance) {
        case .idle: return false
        case .busy: return true
        case .complete(let plan):
            // A view's own limit holds however short the step was.
            if lane.limits.countsBytes { countMemory(of: lane) }
            let report = lane.finish(plan)
            if plan.departs == true, let copies = lane.copies, let shard = lane.shards.sinks.values.first {
                shard.assumeIsolated { $0.leaveInput() }
                departed[lane.id] = (copies.payer, shard)
            }
            if let order = plan.snapshot { lane.beginSnapshot(order, to: snapshots) }
            collector.report(lane.id, .success(report))
        case .failed(let failure): collector.report(lane.id, .failure(failure))
        }
        return false
    }

    /// Gives others a turn during a lane's long slice: queries, control calls, and all other lanes unless it is the main one.
    ///
    /// So a view that is slow to build holds up nobody, even if one batch of its rows takes minutes. It also rests here for its
    /// roles' share of the processor.
    private func interrupt(_ id: LaneID) {
        shared.releaseWorkers()
        // Its work goes to its end, or nearly, after the lane was closed.
        guard let lane = lanes.first(where: { $0.id == id }), lane.isBesideMain || !restoring.contains(id) else {
            return
        }
        let wasMainWorking = isMainWorking
        if id == .main { isMainWorking = true }
        interrupted.append(id)
        let isCharged: Bool = lane.limits.chargeWork()
        var drained: (to: Int, at: Int64) = (.max, 0)
        var waits: Bool = false
        repeat {
            lane.worker.interrupted {
                if waits { poll(nil, 0, 1) }
                // Other workers may be waiting for a barrier that came before this work.
                lane.flush(isWhole: true)
                lane.giveUpSlow()
                TrapFile.blaming(nil, executor.runWaitingJobs)
                takeMail(isWithinStep: true)
                letMainWork()
                if lane.isBesideMain { letOtherBuildsWork() }
                countMemory()
            }
            turn.begin()
            receiveWithinWork(lane)
            waits =
                waitsForReceivers(lane, &drained) || lane.limits.restsUntil > MonotonicClock.nanoseconds && !isClosed
        } while waits
        if isCharged { lane.limits.beginWork() }
        interrupted.removeLast()
        isMainWorking = wasMainWorking
        turn.begin()
    }

    /// Takes the rows for operators behind the one at work. Otherwise, workers that all multiply rows would pile them
    /// up for each other.
    private func receiveWithinWork(_ lane: Lane) {
        guard lane.isRunning, !lane.isReceiving, !isClosed, ProcessMemory.isShort else { return }
        lane.isReceiving = true
        defer { lane.isReceiving = false }
        var due: [(sender: Int, message: ExchangeMessage, bytes: Int)] = []
        let path: WritableKeyPath<Mail, [WorkerMessage]> = lane.id == .main ? \.main : \.aside
        mail[keyPath: path].removeAll { entry in
            guard case .exchange(let sender, lane.id, lane.step, let message, let bytes) = entry,
                case .rows(let edge, _) = message, lane.worker.takesInPause(edge)
            else { return false }
            due.append((sender, message, bytes))
            return true
        }
        // The mail has the oldest last.
        while let (sender, message, bytes) = due.popLast() {
            lane.receive(message, step: lane.step, bytes: bytes, from: sender)
        }
    }

    /// While memory is short, an operator waits for the workers that get its rows. It goes on if they take none, because
    /// they may be waiting for this one.
    private func waitsForReceivers(_ lane: Lane, _ drained: inout (to: Int, at: Int64)) -> Bool {
        let bytes: Int = fabric.pendingBytes(from: index)
        guard bytes > 2 * lane.limits.stuckBytes + 4 * fabric.edgeBytesMax, ProcessMemory.isShort, !isClosed else {
            return false
        }
        if bytes < drained.to { drained = (bytes, MonotonicClock.nanoseconds) }
        if MonotonicClock.nanoseconds - drained.at < Self.patience { return true }
        lane.limits.stuckBytes = bytes
        return false
    }

    /// In nanoseconds.
    private static let patience: Int64 = 100_000_000

    /// Lets the main lane go on within a job that takes long: a query, say, one of whose rows does.
    func giveTurn() {
        takeMail(isWithinStep: true)
        letMainWork()
        turn.begin()
    }

    /// Has the main lane work for the time of a turn, unless it is at it.
    private func letMainWork() {
        guard !isMainWorking, !isClosed else { return }
        turn.begin()
        let end = MonotonicClock.nanoseconds + Turn.length
        var isBusy = true
        while isBusy, MonotonicClock.nanoseconds < end, let main = lanes.first, main.id == .main {
            handleMail(ofMain: true)
            isBusy = advance(main)
            takeMail(isWithinStep: true)
        }
    }

    /// Each interrupted lane keeps its frames on the stack.
    private static let interruptedMax: Int = 4

    /// Gives a short turn to each lane beside the main one that is not interrupted, and to the writing of snapshots.
    private func letOtherBuildsWork() {
        guard !isMainWorking, interrupted.count < Self.interruptedMax else { return }
        for lane in readable where !interrupted.contains(lane.id) {
            turn.begin()
            let end: Int64 = MonotonicClock.nanoseconds + Turn.length / 8
            while lane.isBesideMain, isOpen(lane), MonotonicClock.nanoseconds < end {
                if let place: Int = mail.aside.lastIndex(where: { $0.lane == lane.id }) {
                    handle(mail.aside.remove(at: place))
                } else if rests(lane) || !advance(lane) {
                    break
                }
            }
            if isOpen(lane) { _ = lane.writeOn(besideWork: true) }
        }
    }

    private func isOpen(_ lane: Lane) -> Bool { !isClosed && readable.contains { $0 === lane } }

    /// Sorts new messages. If a lane is busy and cannot take a message yet, it must not hold up its sender's main lane.
    private func takeMail(isWithinStep: Bool) {
        fabric.mailbox(of: index).drain(into: &arrived)
        guard !arrived.isEmpty else { return }
        var messages: [WorkerMessage] = exchange(&arrived, with: [])
        mail.main.insert(contentsOf: messages.reversed().lazy.filter { $0.lane == .main }, at: 0)
        var aside: [WorkerMessage] = []
        defer {
            if !aside.isEmpty { mail.aside.insert(contentsOf: aside.reversed(), at: 0) }
            messages.removeAll(keepingCapacity: messages.count <= 256)
            arrived = messages
        }
        for message in messages where message.lane != .main {
            if case .giveUp(let names, let nodes) = message {
                // What a sink has written is still needed when the view that it came from goes.
                for lane in readable where lane.copies?.departure == nil { lane.giveUp(names, only: nodes) }
            } else if isWithinStep, case .exchange(let sender, let lane, let step, let content, let bytes) = message {
                fabric.processed(bytes, from: sender, to: index)
                aside.append(.exchange(from: sender, lane: lane, step: step, message: content, bytes: 0))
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

    /// Measures the views' memory once the process is large, and gives up views that have no room.
    private func countMemory() {
        guard let memory, MonotonicClock.nanoseconds >= countsAgainAt else { return }
        let isLarge = isProcessLarge(beyond: memory.hotBytesMax / 2)
        guard isLarge || lanes.contains(where: \.limits.countsBytes) else {
            return countsAgainAt = MonotonicClock.nanoseconds + Self.countInterval
        }
        for lane in readable where isLarge && memory.disk != nil {
            lane.cold.surplus = memory.surplus(of: lane.bytes, at: ViewMemory.Place(worker: index, lane: lane.id))
            lane.spillSurplus { pauseSpill(of: lane) }
        }
        let began: Int64 = ThreadClock.nanoseconds
        for lane in readable where isLarge || lane.isRunning && lane.limits.countsBytes { countMemory(of: lane) }
        let took: Int64 = ThreadClock.nanoseconds - began
        countsAgainAt = MonotonicClock.nanoseconds + max(Self.countInterval, Self.countShare * took)
    }

    /// Nothing but the spill reads the rows of a view that is being built. So queries and the main lane can go on meanwhile.
    private func pauseSpill(of lane: Lane) {
        guard lane.isBesideMain, lane.isRunning, turn.isOver(after: Turn.length) else { return }
        let before: Int64 = exchange(&countsAgainAt, with: .max)
        interrupted.append(lane.id)
        defer {
            countsAgainAt = before
            interrupted.removeLast()
        }
        shared.releaseWorkers()
        TrapFile.blaming(nil, executor.runWaitingJobs)
        giveTurn()
    }

    /// Asking the kernel costs a tenth of a small epoch. So it waits until the process could have grown that much, at a
    /// few bytes a nanosecond.
    private func isProcessLarge(beyond limit: Int) -> Bool {
        let now = MonotonicClock.nanoseconds
        guard now >= isSmallUntil else { return false }
        let room = limit - ProcessMemory.residentBytes - ProcessMemory.overflowBytes
        isSmallUntil = now + Int64(min(room / (4 * fabric.local.count), 500_000_000))
        return room < 0
    }

    private func countMemory(of lane: Lane) {
        guard let memory else { return }
        let place: ViewMemory.Place = ViewMemory.Place(worker: index, lane: lane.id)
        // Between two steps, a limit may have been raised.
        let verdict = memory.note(
            lane.bytesByView, lastRows: lane.bytesOfLastRows,
            onDisk: lane.limits.countsBytes ? lane.diskBytesByView : [:],
            limits: lane.isRunning ? lane.limits.memory : [:], shares: lane.isRunning ? lane.limits.shares : [],
            at: place)
        lane.releaseLastRows(of: verdict.lastRows)
        // Another lane may be taken over without a further step, so nothing would report it.
        if lane.id == .main || lane.isRunning { lane.outgrow(verdict.overgrown, reasons: verdict.reasons) }
        lane.limitOverflow()
        lane.limitDeadLetters(workers: fabric.local.count)
    }

    /// Nanoseconds between two counts; where there are many views, so many times what the last one took.
    private static let (countInterval, countShare): (Int64, Int64) = (20_000_000, 50)

    private func handle(_ message: WorkerMessage) {
        switch message {
        case .giveUp: break
        case .begin(let plan):
            let lane = lane(plan.lane)
            work(lane) { lane.begin(plan) }
        case .exchange(let sender, let id, let step, let message, let bytes):
            // After a failure, messages for a closed lane may still arrive.
            guard let lane = lanes.first(where: { $0.id == id }) else {
                fabric.processed(bytes, from: sender, to: index)
                return
            }
            work(lane) { lane.receive(message, step: step, bytes: bytes, from: sender) }
        case .fetched(let id, let partition, let result):
            lanes.first { $0.id == id }?.receive(result, of: partition)
        }
    }

    private func lane(_ id: LaneID) -> Lane {
        guard let lane = lanes.first(where: { $0.id == id }) else { preconditionFailure("no lane \(id.rawValue)") }
        return lane
    }

    // MARK: Control, between steps

    func openLane(_ id: LaneID) {
        if isClosed { return }
        precondition(!lanes.contains { $0.id == id }, "lane \(id.rawValue) is open")
        let lane = Lane(
            id: id, index: index, fabric: fabric, service: service,
            owners: lanes.first?.owners ?? fabric.placement.owners, sign: sign)
        if id == .main { lane.former = former }
        lane.cold.disk = memory?.disk
        lane.worker.pause = { [unowned self, turn] in
            if turn.isOver(after: id > .main ? Turn.length / 8 : Turn.length) {
                self.assumeIsolated { $0.interrupt(id) }
            }
        }
        lanes.append(lane)
        lanes.sort { $0.id < $1.id }
    }

    func closeLane(_ id: LaneID) {
        // Its work may still be running further down on this thread's stack.
        if let lane = lanes.first(where: { $0.id == id }) {
            lane.worker.end()
            lane.dropEarly()
            lanes.first?.release(lane.taps)
        }
        lanes.removeAll { $0.id == id }
        memory?.forget(ViewMemory.Place(worker: index, lane: id))
    }

    /// Begins no more work. Returns whether the main lane has come to rest, or need not.
    func halt() -> Bool {
        isClosed = true
        return !isMainWorking || lanes.first?.undos.isEmpty != false
    }

    /// Names the snapshot that has begun last.
    func nameSnapshot(_ name: String) {
        if let undo = lanes.first?.undos.last, undo.name == nil { undo.name = name }
    }

    /// Ends all work for good, and releases the state or leaves it to the next generation. The shards can still answer.
    func close() {
        isClosed = true
        for lane in lanes {
            lane.copyFeed.take()?.endSending()
            if lane.move.unwritten != nil, !lane.isRunning {
                former?.leave(FormerWorkers.Paused(lane: lane))
            } else if lane.id == .main, !isMainWorking {
                spare = lane.leave()
            } else {
                lane.worker.end()
            }
        }
        (lanes, departed) = ([], [:])
        paused = nil
        snapshots.cut()
    }

    /// Installs operators and feeds. Returns the new shards.
    func install(_ setup: LaneSetup, into id: LaneID) throws(GraphError) -> ShardSet {
        if isClosed { return ShardSet() }
        let lane = lane(id)
        precondition(!lane.isRunning, "installing into lane \(id.rawValue) within a step")
        var inherited: [RelationID: ViewShard] = [:]
        for (sink, former) in setup.inherited ?? [:] {
            inherited[sink] = departed.removeValue(forKey: former)?.shard
            if inherited[sink] == nil { throw GraphError("no lane has left changes for sink \(sink.label)") }
        }
        // What is left of the same sinks comes from builds that were given up.
        let names = Set(setup.nodes.compactMap { if case .sink(let sink) = $0.kind { sink.id } else { nil } })
        departed = departed.filter { !names.contains($0.value.sink) }
        lane.copies = setup.copies
        lane.worker.looksUpCountedRows = setup.looksUpCountedRows
        lane.copyFeed?.needsReview = true
        let outlets = LaneOutlets(
            worker: index, executor: executor, copies: setup.copies?.views ?? [], inherited: inherited)
        if id == .main, let left: Lane = former?.takePaused()?.lane, setup.kind == .takeover {
            paused = left
            outlets.paused = left.shards
        }
        if setup.replay?.hasCheckpoints == true { lane.placeStandIns(of: setup, asIn: self.lane(.main)) }
        let install: () throws(GraphError) -> Void = { () throws(GraphError) in
            try lane.worker.install(setup.nodes, spread: setup.spread ?? [], outlets: outlets)
        }
        switch setup.kind {
        case .handover(let handover): try lane.handOver(handover, to: outlets, install)
        case .lending(let lending): try lane.lend(lending, outlets, install)
        case .live, .takeover, .replay: try install()
        }
        if setup.taps != nil { try lane.tap(self.lane(.main), for: setup) }
        if let cut: VNodeCut = setup.cut { lane.worker.keep(only: cut) }
        // Other lanes also have copies of the main lane's tables.
        let own: Set<RelationID> = Set(setup.sources.flatMap(\.tables).filter(\.keepsDeadLetters).map(\.schema.id))
        // A sink that departs takes the rows of these copies back.
        for node in setup.nodes where id == .main || own.contains(node.owner) || setup.copies?.departure != nil {
            if let rows: TableRows = lane.worker.rows(ofUpsert: node.id) { outlets.keep(rows, of: node.owner) }
        }
        for source in setup.sources {
            // New feeds may have records to read that earlier epochs have covered.
            lane.worker.wake(source.tables.map(\.node))
            let dead = source.tables.map { $0.keepsDeadLetters ? outlets.deadLetters(of: $0.schema.id) : nil }
            if source.topic.origin.isStored {
                lane.storedTables[source.name, default: []] += zip(source.tables, dead).map {
                    SourceTable(schema: $0.schema, node: $0.node, start: 0, dead: $1)
                }
            }
            for partition in 0..<source.partitionCount where lane.owns(partition) {
                let key = TopicPartition(source.name, partition)
                let tables = zip(source.tables, dead).map { lane.sourceTable($0, in: key, dead: $1) }
                let feed = makeFeed(source, partition: partition, tables: tables, lane: id)
                (feed as? StoredFeed)?.suspects = (setup.suspects ?? []).filter { $0.partition == key }.map(\.offsets)
                if let existing = lane.feeds[key] {
                    existing.adopt(Set(tables.map(\.schema.id)), from: feed)
                } else {
                    lane.feeds[key] = feed
                }
            }
        }
        let (shards, sinks) = outlets.take()
        if let splice: Splice = setup.splice {
            let tables: [TableSchema] = setup.sources.flatMap(\.tables).map(\.schema)
            try lane.narrow(to: splice, beside: self.lane(.main), new: shards, tables: tables)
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
        lane.add(shards)
        lane.succeed(with: setup.sources.flatMap(\.tables))
        lane.sinks.merge(sinks) { $1 }
        lane.routeErrors()
        return shards
    }

    private func makeFeed(
        _ source: LaneSetup.Source, partition: Int, tables: [SourceTable], lane: LaneID
    ) -> any SourceFeed {
        let key = TopicPartition(source.name, partition)
        let start = tables.map(\.start).min() ?? 0
        if let topic = source.topic.origin.computed {
            return ComputedFeed(partition: key, start: start, topic: topic, tables: tables)
        }
        return StoredFeed(
            lane: lane, partition: key, start: start, tables: tables, mailbox: fabric.mailbox(of: index),
            service: service, outside: source.topic.origin.outside)
    }

    /// Before the first step of a lane, once everything is installed: takes back what former workers kept. Epochs go on
    /// meanwhile, if it is not the main lane.
    func restore(_ source: SnapshotSource, from fetched: SnapshotStore.Fetched, coldBytes: Int)
        async throws(SnapshotError)
    {
        // The main lane cannot go on while it is further down on this thread's stack.
        while isMainWorking { await Task.yield() }
        let id: LaneID = source.only?.lane ?? source.lane ?? .main
        guard !isClosed, let lane: Lane = lanes.first(where: { $0.id == id }) else { return }
        // In memory, state takes several times as much as in its files.
        lane.cold.keepsFiles = lane.cold.disk != nil && coldBytes > (memory?.hotBytesMax ?? 0) / 8
        restoring.insert(id)
        defer { restoring.remove(id) }
        do throws(SnapshotError) {
            try lane.restore(source, from: fetched) {
                self.isEnding.load(ordering: .relaxed)
            }
        } catch {
            // That says nothing about the snapshot.
            guard isEnding.load(ordering: .relaxed) else { throw error }
            isClosed = true
        }
    }

    /// The same for a source that ``SnapshotSource/isInMemory``.
    func takeOver(_ source: SnapshotSource) throws(StateError) {
        guard !isClosed else { return }
        guard paused != nil || !lane(.main).owners.contains(Int32(index)) else {
            throw StateError("worker \(index) has not kept its state")
        }
        restoring.insert(.main)
        defer { restoring.remove(.main) }
        try lane(.main).takeOver(paused.take(), source)
    }

    /// Removes the operators, shards and sinks of relations, and stops reading for removed tables.
    func remove(_ names: Set<RelationID>, nodes: Set<OperatorID>, from id: LaneID) {
        guard let lane = lanes.first(where: { $0.id == id }) else { return }
        precondition(!lane.isRunning, "removing from lane \(id.rawValue) within a step")
        // The message that gives them up may still wait. Later, it would hit whatever has their ids by then.
        takeMail(isWithinStep: true)
        lane.remove(names, nodes: nodes)
        departed = departed.filter { !names.contains($0.value.sink) }
        lane.stopReading(for: names)
    }

    /// Moves operators with their state, shards and sinks from another lane to the main lane, and closes the other
    /// lane. Both lanes must have reached the same frontier. The feeds of `tables` continue in the main lane. Other
    /// feeds end.
    func adopt(_ nodes: Set<OperatorID>, tables: Set<RelationID>, from id: LaneID) {
        if isClosed { return }
        let main = lane(.main)
        let other = lane(id)
        precondition(!main.isRunning && !other.isRunning, "adopting within a step")
        // The main lane's snapshots do not have what this one's checkpoints have.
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
        closeLane(id)
    }

    /// Joins a slice with the rest. It was built in another lane, or by new versions in the main lane.
    func splice(_ splice: Splice, from id: LaneID) throws(GraphError) -> StepReport {
        var report: StepReport = StepReport(worker: index, sources: [], bytesRead: [:])
        guard !isClosed else { return report }
        precondition(!lane(.main).isRunning && !lane(id).isRunning, "splicing within a step")
        lane(.main).copyFeed?.dropAll()
        report.spliced = try lane(.main).splice(splice, from: lane(id))
        return report
    }

    /// How long one lane may work before others have a turn.
    private final class Turn: Sendable {
        /// In nanoseconds. While a view is being built, a query or a new row waits no longer than this.
        static let length: Int64 = 4_000_000
        private let began = Atomic<Int64>(0)

        func isOver(after length: Int64) -> Bool {
            MonotonicClock.nanoseconds - began.load(ordering: .relaxed) >= length
        }

        func begin() { began.store(MonotonicClock.nanoseconds, ordering: .relaxed) }
    }

    /// Sends a piece of the rows that the node's copy lacks. From the first call on, steps send their changes. Returns false if
    /// no piece is due.
    func copyMore(to outbox: CopyOutbox, room: Int) -> Bool {
        guard !isClosed, let main: Lane = readable.first, main.id == .main, let epoch: Epoch = main.finishedEpoch else {
            return false
        }
        if main.copyFeed == nil { main.copyFeed = CopyFeed(outbox, worker: index) }
        return main.copyFeed?.sendMore(of: main.shards, asOf: epoch, room: room) == true
    }

    // MARK: Status

    package func sinkTotals() -> [RelationID: SinkTotals] {
        guard let lane = lanes.first(where: { $0.id == .main }) else { return [:] }
        return lane.sinks.mapValues { SinkTotals(rows: $0.rowCount, checksum: $0.checksum) }
    }

    package func statistics(of id: LaneID = .main) -> [OperatorStatistics] {
        readable.first { $0.id == id }?.worker.statistics() ?? []
    }

    func sample() -> WorkerSample {
        var sample: WorkerSample = WorkerSample(operators: statistics())
        sample.aside = readable.filter { $0.id != .main }.flatMap { $0.worker.statistics() }
        guard let set: ShardSet = lanes.first(where: { $0.id == .main })?.shards else { return sample }
        sample.views = set.views.mapValues { $0.assumeIsolated { $0.size } }
        sample.tables = set.tables.mapValues { $0.assumeIsolated { $0.size } }
        let any: ViewShard? = (set.views.first ?? set.deadLetters.first ?? set.sinks.first)?.value
        sample.backlogs = any?.assumeIsolated { $0.backlogs(of: set) } ?? [:]
        return sample
    }

    /// nil while a step runs. Ask again after its end.
    func load() -> VNodeLoad? {
        guard let main: Lane = readable.first, main.id == .main else { return VNodeLoad() }
        if !main.isRunning, main.move.load == nil { main.measureLoad() }
        main.move.wantsLoad = main.move.load == nil
        return main.move.load.take()
    }

    /// The memory and the disk that each view takes while it is being built. It has no rows yet.
    func sizesOfBuilds() -> [RelationID: ViewShard.Size] {
        var sizes: [RelationID: ViewShard.Size] = [:]
        for lane in readable where lane.isBesideMain && lane.copies == nil {
            let onDisk: [RelationID: Int] = lane.diskBytesByView
            for (id, bytes) in lane.bytesByView {
                sizes[id, default: ViewShard.Size()].bytes += bytes
                sizes[id]?.diskBytes = onDisk[id]
            }
        }
        return sizes
    }

    /// What all lanes keep.
    var viewBytes: Int { readable.reduce(0) { $0 + $1.bytes } }
}
