import SQL
import Dataflow
import Reading

/// Snapshots, and pipelines that start from them.
///
/// Before each epoch every worker begins to write what it keeps, and writes on while the epoch runs. After some epochs
/// the pipeline is made anew from all that was written, with another number of workers, and runs the epoch again. Its
/// rows must be those of a pipeline that does nothing of the kind: this finds state that a snapshot lacks, has twice or
/// as it became later, and rows that go where nothing looks for them.
extension PipelineHarness {
    struct Moves {
        /// Relations came since the last epoch: their operators have not seen one.
        var isNew = true
        /// Per worker its files, the newest first.
        var files: [[[StateBlock]]] = []
        /// Snapshots being written, per worker.
        var running: [StateSnapshot]?
        /// What has been spread by earlier moves.
        var spread: Set<OperatorID> = []
    }

    /// What one snapshot has got so far.
    private final class File {
        var blocks: [StateBlock] = []
    }

    /// What a pipeline is besides its workers' state.
    private struct Point {
        var epoch: Int64
        var offsets: [String: [Int64]]
        var times: [String: [Int64?]]
        var refusals: [String]
        var errors: [Delta]
        var spread: Set<OperatorID>
        var owners: [Int32]
    }

    func runMoving(_ records: [TopicRecord]) throws {
        guard moves?.isNew == false else {
            moves?.isNew = false
            moves?.files = []
            // What was written before lacks the new relations, so that all is written anew.
            for (index, worker) in workers.enumerated() {
                for table in tables(of: worker, index) { table.forgetSnapshots() }
            }
            return try runEpoch(records)
        }
        if rng.chance(25), StateMove(catalog.nodes).spread.isSubset(of: moves?.spread ?? []) {
            return try workers.whileSplit(
                { rng.pick(Array(0..<$0)) }, views: { views(of: workers[$0], $0, changingIn: epoch) },
                epoch: { try runEpoch(records) })
        }
        let point = Point(
            epoch: epoch, offsets: offsets, times: decoders.mapValues { $0.map(\.origins.watermark) },
            refusals: refusals, errors: errors, spread: moves?.spread ?? [], owners: workers[0].owners)
        let files = workers.map { _ in File() }
        let snapshots = workers.enumerated().map { index, worker in
            let file = files[index]
            return StateSnapshot(tables(of: worker, index), worker: index, largeRows: index) { file.blocks.append($0) }
        }
        moves?.running = snapshots
        var undos = workers.enumerated().map { StateUndo(tables(of: $1, $0), of: $1) }
        // The ways back to a later snapshot, which is never committed.
        let later = rng.chance(50) ? workers.enumerated().map { StateUndo(tables(of: $1, $0), of: $1) } : []
        try runEpoch(records)
        moves?.running = nil
        for snapshot in snapshots { while snapshot.advance(isBusy: epoch % 2 == 0) {} }
        if moves?.files.isEmpty == true { moves?.files = workers.map { _ in [] } }
        for (index, file) in files.enumerated() { moves?.files[index].insert(file.blocks, at: 0) }
        for undo in undos + later { undo.end() }
        guard rng.chance(45) else { return try transfer() }
        // Nodes may come and go again before there is another snapshot.
        var isRestart: Bool
        repeat {
            isRestart = rng.chance(40)
            let count = isRestart ? files.count : rng.pick([1, 2, 3, 4, 7])
            undos = try move(
                to: count, owners: isRestart ? point.owners : Self.owners(count), at: point, undos, isRestart)
            try runEpoch(records)
            for undo in undos { undo.end() }
        } while rng.chance(40)
        if !isRestart { moves?.files = [] }
    }

    /// Moves random vnodes among the running workers. The next snapshot adds to those before.
    private func transfer() throws {
        guard StateMove(catalog.nodes).spread.isSubset(of: moves?.spread ?? []) else { return }
        try workers.transfer(
            to: KeyOwners(workers[0].owners.map { rng.chance(40) ? Int32(rng.pick(Array(workers.indices))) : $0 })
        ) { views(of: workers[$0], $0, changingIn: epoch) }
    }

    /// What a worker keeps, its views among it.
    private func tables(of worker: Worker, _ index: Int) -> [StateTable] {
        worker.stateTables + views(of: worker, index)
    }

    private func views(of worker: Worker, _ index: Int, changingIn epoch: Int64? = nil) -> [StateTable] {
        let places = worker.outputPlaces
        let derived = worker.derivedViews.map(\.id)
        return rowOutputs[index].views.sorted { $0.key < $1.key }.map { name, view in
            var table = view.stateTable(
                name: "view \(name)", place: places[RelationID(name)] ?? .unmovable, epoch: epoch)
            table.isDerived = derived.contains(RelationID(name))
            return table
        }
    }

    /// Returns the new workers' ways back to the same snapshot.
    /// After a restart, the next snapshot adds to that one.
    private func move(to count: Int, owners: [Int32], at point: Point, _ undos: [StateUndo], _ isRestart: Bool) throws
        -> [StateUndo]
    {
        guard var moves else { return [] }
        moves.spread = point.spread
        if owners != point.owners || count != moves.files.count {
            let move = StateMove(catalog.nodes)
            guard move.bound.isEmpty else { throw OracleError(message: "state that cannot move: \(move.bound)") }
            moves.spread.formUnion(move.spread)
        }
        let former = point.owners
        // Any of them may have died. The others leave their tables to new workers.
        var left = workers.indices.filter { _ in !isRestart && rng.chance(70) }.map {
            (workers[$0], rowOutputs[$0].views, undos[$0])
        }[
            ...]
        workers = (0..<count).map { Worker(index: $0, workerCount: count, owners: owners) }
        rowOutputs = workers.map { _ in RowOutputs() }
        (epoch, offsets, refusals, rowOutputs[0].errors) = (point.epoch, point.offsets, point.refusals, point.errors)
        for (index, worker) in workers.enumerated() {
            try worker.install(catalog.nodes, spread: moves.spread, rowOutputs: rowOutputs[index])
            let heritage = left.popFirst().map { former, views, undo in
                var names = worker.inherit(former, undo)
                for (name, place) in worker.successors(after: names) {
                    guard let old = views[name.rawValue], let new = rowOutputs[index].views[name.rawValue] else {
                        continue
                    }
                    if new.inherit(old, name: "view \(name.rawValue)", place: place, undo, on: worker) {
                        names.insert("view \(name.rawValue)")
                    }
                }
                return (names, undo)
            }
            let views = views(of: worker, index)
            // Cold state stays in its files, or is read into memory.
            let keepsFiles = spills && rng.chance(70)
            let hot = moves.files.map { $0.map { $0.filter { !keepsFiles || $0.kind != .cold } } }
            try worker.restore(clock: nil) { tables in
                try worker.fillDerivedViews(
                    { name in views.first { $0.name == "view \(name.rawValue)" } }, inherited: heritage?.0 ?? []
                ) {
                    try load(hot, former, tables + views.filter { !$0.isDerived }, index, count, heritage)
                }
            }
            guard keepsFiles else { continue }
            let cold = moves.files.map { [$0[0].filter { $0.kind == .cold }] }
            spill(Set(cold.joined().joined().map(\.table)), of: index)
            try load(cold, former, tables(of: worker, index), index, count, heritage)
        }
        for (table, times) in point.times {
            guard case .table(let schema) = catalog[named: table]?.kind else { continue }
            decoders[table] = times.enumerated().map {
                SourceDecoder(schema: schema, partition: $0.offset, origins: Origins(highest: $0.element))
            }
        }
        self.moves = moves
        return workers.enumerated().map { index, worker in
            if isRestart { for table in tables(of: worker, index) { _ = table.continueLoadedFiles() } }
            let moved = worker.tablesMoved(since: point.spread) { "view \($0.rawValue)" }
            return StateUndo(tables(of: worker, index).filter { !moved.contains($0.name) }, of: worker)
        }
    }

    private static func owners(_ count: Int) -> [Int32] {
        (0..<VNode.count).map { Int32(Worker.owner(ofVNode: $0, workerCount: count)) }
    }

    private func load(
        _ files: [[[StateBlock]]], _ former: [Int32], _ tables: [StateTable], _ worker: Int, _ count: Int,
        _ heritage: (Set<String>, StateUndo)?
    ) throws {
        let loader = StateLoader(tables, worker: worker, workerCount: count, owners: workers[worker].owners)
        if let (names, undo) = heritage { loader.skip(names, restoredBy: undo) }
        for (number, files) in files.enumerated() {
            loader.begin(former: number, owners: former)
            for (age, blocks) in files.enumerated() {
                if age > 0 { loader.beginFile() }
                for table in tables { for block in blocks where block.table == table.name { try loader.take(block) } }
            }
            try loader.endFiles()
        }
    }
}
