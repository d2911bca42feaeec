internal import Dataflow
internal import Log

// A worker's side of moving state to other workers between two epochs, as when a node joins or is drained. State moves
// by vnode (a fixed share of all keys), and its rows travel through the ordinary exchange, so no snapshot is needed.

/// A dataflow's progress in moving the state of vnodes between workers. See ``MoveOrder``.
struct DataflowMove {
    enum Phase {
        /// This worker's operators have not finished the step. Messages from workers that have finished wait in
        /// `early`.
        case waiting(early: [ExchangeMessage])
        /// This worker has sent its rows, and is receiving those of the others. The tables are keyed by their codes.
        case receiving([Int: (node: OperatorID?, table: StateTable)], renewed: [OperatorID])
        case done
    }

    var phase: Phase = .waiting(early: [])
    var report = MoveReport()
    var failure: String?
    /// The tables that this generation spreads, and the nodes that were spread before.
    var spreading: (tables: Set<String>, done: Set<OperatorID>) = ([], [])
    /// The changes that sinks had not written when the dataflow paused. They are copied, because the shards still
    /// change.
    var unwritten: [(table: String, rows: Delta)]?
    /// Set when the load of the vnodes was asked for during a step. It is measured at the step's end.
    var wantsLoad: Bool = false
    var load: VNodeLoad?

    /// Moved rows travel like the rows of an exchange, followed by a barrier with this number. Their edge's number
    /// identifies the state table and the list in it.
    static let barrier: Int = 1 << 30
    static let firstCode: Int = 1 << 62
    static let listsMax: Int = 1 << 12

    /// Identifies a state table by the FNV-1a hash of its name. Tables cannot simply be numbered, because workers may
    /// have given up different ones.
    static func code(of table: String) -> Int {
        let hash: UInt64 = FNV1a.hash64(table.utf8)
        return firstCode + Int(hash & (1 << 50 - 1)) * listsMax
    }

    static func owns(_ message: ExchangeMessage) -> Bool {
        switch message {
        case .rows(let edge, _): edge.rawValue >= firstCode
        case .barrier(let number, _): number == barrier
        }
    }
}

/// Carries out a ``MoveOrder``, once the operators have finished the step.
extension WorkerDataflow {
    /// Sends this worker's rows on the first call. Returns true once the rows of all other workers have arrived.
    func advance(_ order: MoveOrder, in epoch: Epoch) -> Bool {
        if case .waiting(let early) = move.phase {
            // Neither the undo logs nor an unfinished snapshot can track a move.
            undos = []
            while snapshot?.state.advance() == true {}
            let renewed: [OperatorID] = send(order, in: epoch)
            var tables: [Int: (node: OperatorID?, table: StateTable)] = [:]
            for (node, own) in movingTables(in: epoch) {
                for table in own { tables[DataflowMove.code(of: table.name)] = (node, table) }
            }
            for table in order.pauses ? sinkTables : [] {
                let stash = StateTable(
                    name: table.name, place: .anywhere, types: [], write: { _ in },
                    read: { [unowned self] rows, _ in move.unwritten?.append((table.name, rows)) })
                tables[DataflowMove.code(of: table.name)] = (nil, stash)
            }
            move.phase = .receiving(tables, renewed: renewed)
            post(.barrier(DataflowMove.barrier, next: ExchangeMessage.lastStage), to: OutboundMessage.everyone)
            flush(isWhole: true)
            early.forEach(receiveMoved)
        }
        guard case .done = move.phase else { return false }
        move.phase = .waiting(early: [])
        return true
    }

    func receiveMoved(_ message: ExchangeMessage) {
        switch (move.phase, message) {
        case (.waiting(let early), _): move.phase = .waiting(early: early + [message])
        case (.receiving(let tables, _), .rows(let edge, let rows)):
            let list: Int = edge.rawValue % DataflowMove.listsMax
            // This worker has given the operator up, so its views are built again or dropped.
            guard let (node, table) = tables[edge.rawValue - list] else { return }
            attempt(on: node) { () throws(StateError) in try table.receive(rows, list: list) }
        case (.receiving(_, let renewed), .barrier):
            worker.settle(renewed)
            move.phase = .done
        case (.done, _): preconditionFailure("rows of a move have come after its barrier")
        }
    }

    private func attempt(on node: OperatorID?, _ body: () throws(StateError) -> Void) {
        withoutActuallyEscaping(body) { body in
            func run() { do throws(StateError) { try body() } catch { move.failure = error.message } }
            if let node { worker.work(on: node, run) } else { run() }
        }
    }

    /// Returns the state tables that may move. The changes of sinks stay, because a sink may take them at any time.
    private func movingTables(in epoch: Epoch) -> [(node: OperatorID?, tables: [StateTable])] {
        rowTables(changingIn: epoch).map { (nil, [$0]) } + worker.movingOperators.map { ($0.id, $0.tables) }
    }

    /// Sends the rows that the order takes from this worker. Returns the operators that had to be recreated.
    private func send(_ order: MoveOrder, in epoch: Epoch) -> [OperatorID] {
        let all = movingTables(in: epoch)
        for table in all.flatMap(\.tables) { table.prepareMove(isLeaving: order.leaving.contains(index)) }
        let sender = StateSender { [self] rows, table, list, target in
            post(.rows(edge: OperatorID(DataflowMove.code(of: table) + list), rows), to: target)
            flush(isWhole: false)
        }
        func send(_ route: @escaping (StateTable) -> StateSender.Route?) {
            for (node, tables) in all {
                attempt(on: node) { () throws(StateError) in try sender.send(tables, by: route) }
            }
        }
        var renewed: [OperatorID] = []
        var keysLeft: Int = 8 * order.rows + 1
        switch order.action {
        case .copy(let source, let targets):
            if source == index { send { $0.place == .everywhere ? .copy(to: targets) : nil } }
        case .spread(let parts):
            let targets: KeyTargets = worker.spread(parts, but: move.spreading.done)
            send { [names = move.spreading.tables] in names.contains($0.name) ? .keys(targets) : nil }
        case .prepare(let workers):
            for table in workers.contains(index) ? all.flatMap(\.tables) : [] {
                keysLeft -= table.findParts(keysMax: keysLeft)
            }
        case .transfer(let new, let isLast):
            if let table = all.flatMap(\.tables).first(where: { $0.place == .unmovable }) {
                move.failure = "the rows of \(table.name) name no vnode"
            }
            let targets: KeyTargets = worker.targets(for: new)
            send { $0.place.isByVNode ? .keys(targets) : nil }
            renewed = worker.changeOwners(to: new)
            for table in isLast ? all.flatMap(\.tables) : [] { table.forgetParts() }
        case .empty(let leaving), .pause(let leaving):
            let staying: [Int] = (0..<workerCount).filter { !leaving.contains($0) }
            let successor: Int? = leaving.contains(index) ? staying[(index + Int(step)) % staying.count] : nil
            if let successor {
                send { $0.place == .anywhere ? .portion(order.pauses ? .max : order.rows, to: successor) : nil }
            }
            if order.pauses { keepUnwritten(on: successor) }
        }
        move.report.sentBytes = sender.sentBytes
        move.report.scannedBytes = sender.scannedBytes
        move.report.hasMore = sender.hasMore || keysLeft == 0
        return renewed
    }

    private func keepUnwritten(on successor: Int?) {
        move.unwritten = []
        for table in sinkTables {
            table.forEachPart { _, rows in
                if let successor {
                    post(.rows(edge: OperatorID(DataflowMove.code(of: table.name)), rows), to: successor)
                } else {
                    move.unwritten?.append((table.name, rows))
                }
            }
        }
    }

    /// Takes over the state of a paused dataflow, before the first step. The shards were already taken over when the
    /// graph was installed.
    ///
    /// - Parameter paused: nil on a node that is joining.
    func takeOver(_ paused: WorkerDataflow?, _ source: SnapshotSource) throws(StateError) {
        worker.restore(clock: source.clock) { _ in }
        for shard in paused == nil ? shards.all : Array(shards.sinks.values) {
            shard.assumeIsolated { $0.resume(at: source.epoch) }
        }
        if let paused {
            try worker.takeOver(paused.worker)
            savedRows = paused.savedRows
            let tables = Dictionary(sinkTables.map { ($0.name, $0) }) { $1 }
            for (name, rows) in paused.move.unwritten ?? [] { try tables[name]?.receive(rows, list: 0) }
        }
        cutSinks(source)
        resume(at: source.epoch)
        guard source.isSpreadFurther == true else { return }
        let done = Set(source.spread ?? [])
        move.spreading = (worker.tablesMoved(since: done, table: Self.table), done)
        _ = worker.spread(0..<0, but: done)
        for table in stateTables where move.spreading.tables.contains(table.name) { table.forgetSnapshots() }
    }

    /// Measures the state and the rows of each vnode. Call it between two steps.
    func measureLoad() {
        var load = VNodeLoad()
        let own: [Int] = owners.indices.filter { owners[$0] == index }
        for table in worker.stateTables + rowTables().prefix(shards.views.count) {
            DecimalScratch.scoped { load.add(table, own: own) }
        }
        load.rows = worker.rowsByVNode
        move.load = load
        move.wantsLoad = false
    }
}
