internal import Actors
internal import Coordination
internal import Dataflow
internal import Log

/// Rows as sums of terms. A term stands for all rows that a relation has at an offset.
struct Rows: Equatable {
    struct Term: Hashable {
        /// Relations with the same number have the same rows.
        var logic: Int
        /// The first record that they are made of, and the offset behind the last.
        var first: Int64
        var end: Int64
        /// Terms that differ only in this lie on different workers.
        var place = 0
    }

    private(set) var weights: [Term: Int] = [:]

    var count: Int64 { Int64(weights.values.reduce(0) { $0 + abs($1) }) }

    var netted: Rows {
        var net = Rows()
        for (term, weight) in weights { net.add(Term(logic: term.logic, first: term.first, end: term.end), weight) }
        return net
    }

    mutating func add(_ term: Term, _ weight: Int) {
        let sum = weights[term, default: 0] + weight
        weights[term] = sum == 0 ? nil : sum
    }

    mutating func add(_ other: Rows, _ sign: Int = 1) {
        for (term, weight) in other.weights { add(term, weight * sign) }
    }

    static func logic(of relation: RelationID) -> Int {
        relation == "t" ? 0 : 1 + Int(relation.rawValue.utf8.last ?? 0) % 3
    }
}

/// The changes of one sink on all workers together, as a `ViewShard` keeps them.
struct SinkShard {
    enum Feeding { case awaitsSeed, begins, flows }

    var node: OperatorID
    /// What its input gives, but for the end.
    var term: Rows.Term
    var feeding: Feeding
    private var changes: [(epoch: Epoch, rows: Rows)] = []
    private var taken: (upTo: Epoch, rows: Rows)?
    private var given = Rows()
    private var forgotten = Epoch.min

    init(node: OperatorID, term: Rows.Term, feeding: Feeding, after former: SinkShard?) {
        (self.node, self.term, self.feeding) = (node, term, feeding)
        if let former { (changes, taken) = (former.changes, former.taken) }
    }

    /// Between two steps, at an offset: the next epoch takes back the rows of the former input, and adds its own.
    mutating func takeOver(from former: SinkShard, at offset: Int64, epoch: Epoch) {
        // Before the first step, no view has rows.
        guard former.feeding == .flows else { return feeding = .begins }
        var (rows, old, new) = (Rows(), former.term, term)
        (old.end, new.end) = (offset, offset)
        rows.add(old, -1)
        rows.add(new, 1)
        changes.append((epoch, rows))
        (feeding, forgotten) = (.flows, former.forgotten)
    }

    /// A step from one offset to another. If it `isSpoiled`, the input was given up within it.
    mutating func run(_ plan: StepPlan, _ records: Range<Int64>, isSpoiled: Bool, remembersRows: Bool) {
        forgotten = max(forgotten, plan.forgetBefore)
        let settled = remove(upTo: forgotten)
        changes.insert((forgotten, settled), at: 0)
        var rows = Rows()
        func add(_ end: Int64, _ weight: Int) {
            var term = term
            term.end = end
            rows.add(term, weight)
        }
        let seed = plan.seeds.first { $0.consumers.contains(node) }
        if seed != nil || feeding == .begins {
            add(records.lowerBound, seed?.isNegated == true ? -1 : 1)
            feeding = .flows
        }
        if feeding == .flows {
            add(records.lowerBound, -1)
            add(isSpoiled ? -1 : records.upperBound, 1)
        }
        if remembersRows { given.add(rows) }
        if plan.departs == true, remembersRows { rows.add(given, -1) }
        changes.append((plan.epoch, rows))
        if plan.departs == true { settle() }
    }

    private mutating func remove(upTo end: Epoch) -> Rows {
        var rows = Rows()
        for change in changes where change.epoch <= end { rows.add(change.rows) }
        changes.removeAll { $0.epoch <= end }
        return rows
    }

    mutating func settle() {
        let all = remove(upTo: .max)
        changes = [(.min, all)]
    }

    mutating func cut(upTo end: Epoch) { taken = (end, remove(upTo: end)) }

    /// nil if the end was forgotten.
    mutating func take(after epoch: Epoch, upTo end: Epoch) -> Rows? {
        if let taken, epoch < taken.upTo {
            if end == taken.upTo { return taken.rows }
            changes.append((taken.upTo, taken.rows))
        }
        taken = nil
        guard epoch < end else { return Rows() }
        guard end >= forgotten else { return nil }
        cut(upTo: end)
        return taken?.rows
    }

    /// As new workers read it from a snapshot of this epoch.
    func saved(at epoch: Epoch) -> SinkShard {
        var saved = self
        let first = max(forgotten, taken.map { $0.upTo + 1 } ?? .min)
        saved.changes = (taken.map { [($0.upTo, $0.rows)] } ?? []) + changes.map { (max($0.epoch, first), $0.rows) }
        saved.taken = nil
        saved.forgotten = epoch
        return saved
    }
}

/// The shards of all sinks in the dataflows of one generation.
struct SinkShards {
    private struct WorkerDataflow {
        var position: Int64
        var shards: [RelationID: SinkShard] = [:]
        var remembersRows = false
    }

    private var dataflows: [DataflowID: WorkerDataflow] = [:]
    private var departed: [DataflowID: SinkShard] = [:]
    private var installs = 0
    /// What the last step with a snapshot has put out.
    private(set) var saved: [RelationID: SinkShard] = [:]

    mutating func take(_ sink: RelationID, after epoch: Epoch, upTo end: Epoch) -> Rows? {
        dataflows[.main]?.shards[sink]?.take(after: epoch, upTo: end)
    }

    /// Returns what is wrong with it, if anything is.
    ///
    /// - Parameters:
    ///   - inputs: the relation of each node.
    ///   - snapshot: what a restore reads.
    mutating func carryOut(
        _ command: EpochDriver.Command, _ dataflow: DataflowID, inputs: [OperatorID: RelationID],
        spoiled: Set<RelationID>,
        snapshot: [RelationID: SinkShard]
    ) -> String? {
        switch command {
        case .install(let setup, let isNew):
            let start = setup.sources.flatMap(\.tables).map { $0.start[0] ?? 0 }.min() ?? 0
            if isNew { dataflows[dataflow] = WorkerDataflow(position: start) }
            dataflows[dataflow]?.remembersRows = setup.copies?.departure?.remembersRows == true
            installs += 1
            for node in setup.nodes {
                guard case .sink(let sink) = node.kind, let input = inputs[node.inputs[0]] else { continue }
                let former = setup.inherited?[sink.id].map { departed.removeValue(forKey: $0) }
                if case .some(nil) = former { return "no dataflow has left changes for \(sink.id.rawValue)" }
                let isFed = setup.nodes.contains {
                    if case .view(let view) = $0.kind { view.id == input } else { false }
                }
                let term = Rows.Term(
                    logic: Rows.logic(of: input), first: input == "t" ? start : 0, end: 0, place: installs)
                if let handover = setup.handover {
                    guard let old = dataflows[dataflow]?.shards.removeValue(forKey: handover.former.sink) else {
                        return "the main dataflow has no changes of \(handover.former.sink.rawValue)"
                    }
                    var shard = SinkShard(node: node.id, term: term, feeding: .flows, after: old)
                    shard.takeOver(from: old, at: dataflows[dataflow]?.position ?? 0, epoch: handover.epoch + 1)
                    dataflows[dataflow]?.shards[sink.id] = shard
                    continue
                }
                dataflows[dataflow]?.shards[sink.id] = SinkShard(
                    node: node.id, term: term, feeding: isFed || input == "t" ? .begins : .awaitsSeed,
                    after: former ?? nil)
            }
        case .restore(let source):
            for sink in (dataflows[dataflow]?.shards ?? [:]).keys.sorted() {
                guard var shard = snapshot[sink] else { return "snapshot \(source.epoch) lacks \(sink.rawValue)" }
                for epoch in (source.cuts[sink] ?? []).sorted() { shard.cut(upTo: epoch) }
                if dataflow != .main { shard.settle() }
                dataflows[dataflow]?.shards[sink] = shard
            }
        case .run(let plan): run(plan, spoiled: spoiled)
        case .adopt(_, _, let other):
            let shards = dataflows.removeValue(forKey: other)?.shards ?? [:]
            dataflows[.main]?.shards.merge(shards) { $1 }
        case .remove(let ids, _, _): for id in ids { dataflows[.main]?.shards[id] = nil }
        case .close(let other), .joinSlice(_, let other): dataflows[other] = nil
        }
        return nil
    }

    private mutating func run(_ plan: StepPlan, spoiled: Set<RelationID>) {
        guard var dataflow = dataflows.removeValue(forKey: plan.dataflow) else { return }
        for id in (plan.setAside ?? []).flatMap(\.names) { dataflow.shards[id] = nil }
        let records = dataflow.position..<max(dataflow.position, plan.bounds[World.input]?.end ?? 0)
        dataflow.position = records.upperBound
        for id in Array(dataflow.shards.keys) {
            dataflow.shards[id]?.run(
                plan, records, isSpoiled: spoiled.contains(id), remembersRows: dataflow.remembersRows)
            if let epoch = plan.cuts?[id] { dataflow.shards[id]?.cut(upTo: epoch) }
        }
        if plan.departs == true { departed[plan.dataflow] = dataflow.shards.values.first }
        if plan.snapshot != nil || plan.move?.pauses == true {
            saved = dataflow.shards.mapValues { $0.saved(at: plan.epoch) }
        }
        dataflows[plan.dataflow] = dataflow
    }
}
