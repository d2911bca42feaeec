import Dataflow

/// Clusters whose workers write what they keep while an epoch runs, and that start again from there, with another
/// number of workers. Between epochs, vnodes also move among the running workers.
///
/// What has come out must stay right, and nothing may come out twice.
extension Cluster {
    struct Moves {
        /// Per worker its files, the newest first; empty before the first epoch.
        var files: [[[StateBlock]]] = []
        /// Snapshots being written, per worker.
        var running: [StateSnapshot]?
        var spread: Set<OperatorID> = []
        /// The last tick of the clock.
        var clock: Int64?
        /// Rows that the files have in all.
        var rowsWritten = 0
        var isFirst = true
        /// The ways back to the last two snapshots, per worker.
        var undos: [[StateUndo]] = []
        /// The epoch ends unfinished after so many more steps.
        var stepsLeft: Int?
        /// Tables that new workers have taken over from former ones.
        var inherited = 0
        /// Blocks with changed rows of large keys that were read.
        var changesRead = 0
    }

    /// What one snapshot has got so far.
    private final class File {
        var blocks: [StateBlock] = []
    }

    func runMoving(_ input: [OperatorID: [(row: Row, weight: Int64)]], watermarks: [RelationID: Int64], clock: Int64?) {
        guard moves?.isFirst == false else {
            moves?.isFirst = false
            moves?.clock = clock
            return runEpoch(input, watermarks: watermarks, clock: clock)
        }
        if rng.chance(20), StateMove(nodes).spread.isSubset(of: moves?.spread ?? []) {
            moves?.undos = []
            if let clock { moves?.clock = clock }
            do {
                return try workers.whileSplit(
                    { rng.below($0) }, epoch: { runEpoch(input, watermarks: watermarks, clock: clock) })
            } catch { preconditionFailure("a vnode cannot move in parts: \(error)") }
        }
        let files = workers.map { _ in File() }
        let largeRows = rng.pick([nil, 0, 0, 0, 0, 3, 3, StateSnapshot.largeRows])
        let snapshots = workers.enumerated().map { index, worker in
            let file = files[index]
            return StateSnapshot(worker.stateTables, worker: index, largeRows: largeRows) {
                file.blocks.append(Self.copy($0))
            }
        }
        let before = rowOutputs.map { (views: $0.views, errors: $0.errors) }
        moves?.running = snapshots
        let undos = (moves?.undos.suffix(1) ?? []) + [workers.map { StateUndo($0.stateTables, of: $0) }]
        moves?.undos = Array(undos)
        let isMoving = rng.chance(40)
        if isMoving, rng.chance(50) { moves?.stepsLeft = rng.below(60) }
        runEpoch(input, watermarks: watermarks, clock: clock)
        moves?.running = nil
        moves?.stepsLeft = nil
        for snapshot in snapshots { while snapshot.advance() {} }
        if moves?.files.isEmpty == true { moves?.files = workers.map { _ in [] } }
        for (index, file) in files.enumerated() {
            moves?.files[index].insert(file.blocks, at: 0)
            moves?.rowsWritten += file.blocks.reduce(0) { $0 + ($1.kind.hasRows ? $1.rows.count : 0) }
        }
        if isMoving {
            move(to: rng.pick([1, 2, 3, 4, 7]), before)
            runEpoch(input, watermarks: watermarks, clock: clock)
        }
        if rng.chance(50), StateMove(nodes).spread.isSubset(of: moves?.spread ?? []) {
            moves?.undos = []
            do {
                try workers.transfer(
                    to: KeyOwners(workers[0].owners.map { rng.chance(40) ? Int32(rng.below(workers.count)) : $0 }))
            } catch { preconditionFailure("vnodes cannot move: \(error)") }
        }
        if let clock { moves?.clock = clock }
    }

    /// As it comes back from a file.
    private static func copy(_ block: StateBlock) -> StateBlock {
        var (block, bytes) = (block, [UInt8]())
        DeltaCodec.encode(block.rows, to: &bytes)
        do {
            block.rows = try DeltaCodec.decodeAll(bytes)[0]
        } catch {
            preconditionFailure("\(error)")
        }
        return block
    }

    private func move(to count: Int, _ before: [(views: [String: [Delta]], errors: [Delta])]) {
        guard var moves else { return }
        if count != workers.count || workers[0].owners != Self.owners(count) {
            let move = StateMove(nodes)
            precondition(move.bound.isEmpty, "state that cannot move: \(move.bound)")
            moves.spread.formUnion(move.spread)
        }
        let former = workers[0].owners
        let owners = Self.owners(count)
        for undo in moves.undos.joined() { undo.end() }
        // Any of them may have died, and the others may get other numbers.
        var left = zip(workers, moves.undos.last ?? []).filter { _ in rng.chance(70) }[...]
        moves.undos = []
        workers = (0..<count).map { Worker(index: $0, workerCount: count) }
        rowOutputs = workers.map { _ in RowOutputs() }
        // What had come out by then.
        for (views, errors) in before {
            rowOutputs[0].views.merge(views) { $0 + $1 }
            rowOutputs[0].errors += errors
        }
        do {
            for (index, worker) in workers.enumerated() {
                try worker.install(nodes, spread: moves.spread, rowOutputs: rowOutputs[index])
                let heritage = left.popFirst().map { (names: worker.inherit($0, $1), undo: $1) }
                moves.inherited += heritage?.names.count ?? 0
                try worker.restore(clock: moves.clock) { tables in
                    let loader = StateLoader(tables, worker: index, workerCount: count, owners: owners)
                    if let heritage { loader.skip(heritage.names, restoredBy: heritage.undo) }
                    for (number, files) in moves.files.enumerated() {
                        loader.begin(former: number, owners: former)
                        for (age, blocks) in files.enumerated() {
                            if age > 0 { loader.beginFile() }
                            for table in tables {
                                for block in blocks where block.table == table.name { try loader.take(block) }
                            }
                        }
                        try loader.endFiles()
                    }
                }
            }
        } catch {
            preconditionFailure("a snapshot cannot be taken back: \(error)")
        }
        moves.changesRead += moves.files.joined().joined().count { $0.kind == .changed }
        moves.files = []
        self.moves = moves
    }

    private static func owners(_ count: Int) -> [Int32] {
        (0..<VNode.count).map { Int32(Worker.owner(ofVNode: $0, workerCount: count)) }
    }
}
