import Dataflow

/// Several workers in one thread: a seed decides batch boundaries, which worker reads what, and the order in which messages arrive.
///
/// One that moves starts again now and then from what its workers have written: see `Cluster+Moves.swift`.
final class Cluster {
    var workers: [Worker]
    var rng: EngineRandom
    var rowOutputs: [RowOutputs]
    private(set) var nodes: [GraphNode] = []
    var moves: Moves?
    /// The percentage of batches that get weights though all are 1.
    var needlessWeights = 30
    private var sourceTypes: [OperatorID: [DataType]] = [:]
    /// Rows of a source go to the worker that this key chooses, in order; nil spreads them.
    private var orderedBy: [OperatorID: [Int]] = [:]
    /// How many batches each worker's views had before the last epoch.
    private var marks: [[String: Int]] = []

    /// What one worker put out.
    final class RowOutputs: OutputProvider {
        var views: [String: [Delta]] = [:]
        var errors: [Delta] = []

        final class Collector: RowOutput {
            private let take: (Delta) -> Void
            init(_ take: @escaping (Delta) -> Void) { self.take = take }
            func consume(_ delta: Delta) { take(delta) }
        }

        func rowOutput(view: OperatorKind.View, types: [DataType]) -> any RowOutput {
            Collector { [unowned self] in views[view.id.rawValue, default: []].append($0) }
        }
        func rowOutput(sink: OperatorKind.Sink, types: [DataType]) -> any RowOutput {
            Collector { [unowned self] in views[sink.id.rawValue, default: []].append($0) }
        }
        func errorOutput(owner: RelationID) -> any RowOutput { Collector { [unowned self] in errors.append($0) } }
    }

    init(workers: Int, seed: UInt64, moves: Bool = false) {
        if moves { self.moves = Moves() }
        rng = EngineRandom(seed: seed)
        self.workers = (0..<workers).map { Worker(index: $0, workerCount: workers) }
        rowOutputs = (0..<workers).map { _ in RowOutputs() }
    }

    func install(_ nodes: [GraphNode], orderedBy: [OperatorID: [Int]] = [:]) throws {
        self.orderedBy.merge(orderedBy) { $1 }
        self.nodes += nodes
        for node in nodes {
            if case .source = node.kind { sourceTypes[node.id] = node.types }
        }
        for (worker, rowOutputs) in zip(workers, rowOutputs) { try worker.install(nodes, rowOutputs: rowOutputs) }
    }

    /// Runs one epoch over weighted rows per source; `seed` feeds rows of an output into new consumers first, on each worker.
    func run(
        _ input: [OperatorID: [(row: Row, weight: Int64)]], watermarks: [RelationID: Int64] = [:], clock: Int64? = nil,
        seeding: (Int, Worker) -> Void = { _, _ in }
    ) {
        if moves != nil { return runMoving(input, watermarks: watermarks, clock: clock) }
        runEpoch(input, watermarks: watermarks, clock: clock, seeding: seeding)
    }

    func runEpoch(
        _ input: [OperatorID: [(row: Row, weight: Int64)]], watermarks: [RelationID: Int64], clock: Int64?,
        seeding: (Int, Worker) -> Void = { _, _ in }
    ) {
        var pending = workers.map { _ in [(OperatorID, Delta)]() }
        for (source, rows) in input.sorted(by: { $0.key < $1.key }) {
            var shares = [[(row: Row, weight: Int64)]](repeating: [], count: workers.count)
            for entry in rows {
                if let key = orderedBy[source] {
                    shares[Values.key(key.map { entry.row[$0] }).utf8.reduce(0) { $0 + Int($1) } % workers.count]
                        .append(entry)
                } else {
                    shares[rng.below(workers.count)].append(entry)
                }
            }
            for (index, share) in shares.enumerated() {
                var rest = share[...]
                while !rest.isEmpty {
                    let part = rest.prefix(1 + rng.below(12))
                    rest = rest.dropFirst(part.count)
                    let weights =
                        part.contains { $0.weight != 1 } || rng.chance(needlessWeights) ? part.map(\.weight) : nil
                    pending[index].append(
                        (source, Values.delta(part.map(\.row), sourceTypes[source] ?? [], weights: weights)))
                }
            }
        }
        marks = rowOutputs.map { $0.views.mapValues(\.count) }
        let changed = Set(pending.joined().map(\.0))
        for worker in workers {
            worker.beginEpoch(watermarks: watermarks, clock: clock, changed: changed)
        }
        for (index, worker) in workers.enumerated() { seeding(index, worker) }
        exchange(&pending)
    }

    private func exchange(_ pending: inout [[(OperatorID, Delta)]]) {
        let count = workers.count
        var mail = WorkerMail(workers: count)
        var finished = [Bool](repeating: false, count: count)
        while !workers.allSatisfy(\.isEpochComplete) {
            if moves?.stepsLeft == 0 { return }
            moves?.stepsLeft? -= 1
            let index = rng.below(count)
            if let snapshots = moves?.running, rng.chance(20) { _ = snapshots[index].advance() }
            let senders = mail.senders(to: index)
            if !senders.isEmpty, rng.chance(50) || finished[index] {
                mail.deliver(from: rng.pick(senders), to: workers[index])
            } else if let (source, delta) = pending[index].first {
                pending[index].removeFirst()
                workers[index].push(delta, source: source)
            } else if !finished[index] {
                finished[index] = true
                workers[index].finishSources()
            } else {
                continue
            }
            mail.collect(from: workers[index])
        }
        precondition(mail.isEmpty, "the epoch ended with messages in flight")
    }

    /// What a view has got on one worker so far.
    func deltas(_ view: String, worker: Int) -> [Delta] { rowOutputs[worker].views[view] ?? [] }

    /// All rows that a view or sink has got so far.
    func rows(_ view: String) -> Bag {
        var bag = Bag()
        for rowOutputs in rowOutputs { bag.add(rowOutputs.views[view] ?? []) }
        return bag
    }

    /// The batches that a view has got in the last epoch.
    func lastBatches(_ view: String) -> [Delta] {
        zip(rowOutputs, marks).flatMap { rowOutputs, marks in (rowOutputs.views[view] ?? []).dropFirst(marks[view] ?? 0)
        }
    }

    var errors: Bag {
        var bag = Bag()
        for rowOutputs in rowOutputs { bag.add(rowOutputs.errors) }
        return bag
    }

    var stateEntries: Int { workers.reduce(0) { $0 + $1.statistics().reduce(0) { $0 + $1.stateEntries } } }
}

/// A table's rows that come, go and come back: each epoch's changes, also pairs that cancel, in random order.
struct Changes {
    let types: [DataType]
    let isAppendOnly: Bool
    private(set) var current = Bag()
    private var rng: EngineRandom

    init(_ types: [DataType], isAppendOnly: Bool, seed: UInt64) {
        self.types = types
        self.isAppendOnly = isAppendOnly
        rng = EngineRandom(seed: seed)
    }

    mutating func epoch(_ size: Int) -> [(row: Row, weight: Int64)] {
        var changes: [(row: Row, weight: Int64)] = []
        let old = current.entries.sorted { $0.key < $1.key }.map(\.value)
        for _ in 0..<rng.below(size + 1) {
            let row = types.map { Values.random($0, using: &rng) }
            let weight: Int64 = rng.chance(85) ? 1 : Int64(1 + rng.below(3))
            changes.append((row, weight))
            current.add(row, weight)
            if !isAppendOnly, rng.chance(15) {
                // Something that comes and goes within the epoch.
                let passing = types.map { Values.random($0, using: &rng) }
                changes.append((passing, 1))
                changes.append((passing, -1))
            }
        }
        if !isAppendOnly {
            // Now and then everything goes.
            let everything = rng.chance(10)
            for entry in old where everything || rng.chance(25) {
                let weight = everything || rng.chance(60) ? entry.weight : Int64(1 + rng.below(Int(entry.weight)))
                changes.append((entry.row, -weight))
                current.add(entry.row, -weight)
            }
        }
        changes.shuffle(using: &rng)
        return changes
    }
}
