import Dataflow
import Dispatch
import Testing

/// Restarts that open a ``PreparedState`` as state on disk, and bring it into memory while further epochs run.
extension PipelineHarness {
    struct Preparation {
        /// As of the newest snapshot. nil if that one was passed over.
        var state: PreparedState?
        /// As of the last snapshot that was converted.
        var last: PreparedState?
        /// Counts the snapshots, to give their files names.
        var snapshotCount = 0
        var warmUps: [Opened] = []
        /// Has one signal for each round of a warm-up that has ended.
        let roundEnds = DispatchSemaphore(value: 0)
        var runningRounds = 0
    }

    /// What one worker has opened on disk.
    struct Opened {
        let worker: Worker
        let warmUp: WarmUp
        /// The views and the tables among it.
        let readable: [any ShardRows]
    }

    func open(_ units: [PreparedUnit], from state: PreparedState, on index: Int) -> Opened {
        let worker = workers[index]
        let views = viewTables(of: index)
        let tables = units.compactMap(\.node).compactMap(worker.rows(ofUpsert:))
        for table in tables { table.epochOfChange = { [outlets = outlets[index]] in outlets.epoch } }
        return Opened(
            worker: worker, warmUp: worker.open(units, from: state, views: views, on: Self.disk),
            readable: tables + units.flatMap(\.views.keys).compactMap { views[$0] })
    }

    /// Checks that queries at the last epochs get the same rows after `change` as before.
    private func keepingEpochs<Value>(of opened: Opened, _ change: () -> Value) -> Value {
        func read() -> [[String]] {
            opened.readable.flatMap { rows in
                (epoch - 2...epoch).map {
                    Canonical.rows(rows.rows(asOf: $0, slots: 0..<Int32.max, needed: nil, sieve: RowSieve()))
                }
            }
        }
        let before = read()
        defer { #expect(read() == before) }
        return change()
    }

    private func viewTables(of index: Int) -> [RelationID: ViewTable] {
        Dictionary(uniqueKeysWithValues: outlets[index].views.map { (RelationID($0.key), $0.value) })
    }

    private func preparableUnits(of index: Int) -> [PreparedUnit] {
        workers[index].preparableUnits(views: viewTables(of: index)) { "view \($0.rawValue)" }
    }

    /// Some of the units that a new worker can open.
    func preparableUnits(of index: Int, in state: PreparedState?, own: [Bool]) -> [PreparedUnit] {
        guard let state else { return [] }
        return preparableUnits(of: index).filter { state.has($0, own: own) && rng.chance(70) }
    }

    /// A snapshot was written. Most of the time, the prepared state goes on to it.
    func advancePreparedState() throws {
        guard var preparation = moves?.preparation, let files = moves?.files else { return }
        defer { moves?.preparation = preparation }
        preparation.snapshotCount += 1
        preparation.state = nil
        guard rng.chance(75) else { return }
        let chains = files.enumerated().map { worker, own in
            own.indices.map { "\(worker) \(preparation.snapshotCount - $0)" }
        }
        let blocks = Dictionary(uniqueKeysWithValues: zip(chains.joined(), files.joined()))
        let shares = Self.workerCounts.flatMap { count in
            (0..<count).map { own in Self.owners(count).map { $0 == own } }
        }
        let last = preparation.last ?? PreparedState(shares: shares, on: Self.disk)
        preparation.state = try last.advanced(to: chains, units: preparableUnits(of: 0)) { file, table in
            (blocks[file] ?? []).filter { $0.table == table }.map { block in
                PreparedState.Block(kind: block.kind, list: block.list, vnodes: block.vnodes) { [block.rows] }
            }
        }
        preparation.last = preparation.state
    }

    func advanceWarmUps() {
        guard var preparation = moves?.preparation else { return }
        // The rounds have run beside an epoch. Waiting for them makes the seed decide all that follows.
        for _ in 0..<exchange(&preparation.runningRounds, with: 0) { preparation.roundEnds.wait() }
        let running = preparation.warmUps
        let ends = preparation.roundEnds
        preparation.warmUps = running.filter { opened in
            guard rng.chance(70) else { return true }
            if keepingEpochs(of: opened, { opened.warmUp.advance(on: opened.worker) { ends.signal() } }) {
                return false
            }
            preparation.runningRounds += 1
            return true
        }
        moves?.preparation = preparation
    }

    func finishWarmUps() {
        for opened in moves?.preparation.warmUps ?? [] {
            keepingEpochs(of: opened) { opened.warmUp.finish(on: opened.worker) }
        }
        moves?.preparation.warmUps = []
    }
}
