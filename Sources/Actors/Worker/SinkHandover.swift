package import Dataflow
package import Log

/// Switches a running sink to another query without writing all rows again. When a user deploys a new version of a
/// view, a sink that reads the view must go from the old rows (one *input*) to the new rows (another). If the workers
/// hold the rows of both, the sink's external target need only receive the rows that differ. This type is the order to
/// switch, which each worker carries out between two *epochs* (numbered steps of the pipeline).
///
/// The new sink takes over the previous sink's unwritten changes, and gets the difference of the two inputs as a change
/// of the next epoch. Each worker computes that difference from its own part of the rows (its *shards*). Equal rows may
/// lie on different workers, so opposite changes in the next batch are cancelled before it is written.
package struct SinkHandover: Hashable, Sendable, Codable {
    /// The operators between a sink and the shards that it reads. None of them keeps state.
    package struct Path: Hashable, Sendable, Codable {
        package let sink: RelationID
        /// The operators in topological order, so the sink's own node is the last.
        package let nodes: [GraphNode]
        /// The nodes of the views and keyed tables that the path reads.
        package let inputs: [GraphNode]

        /// Finds the path to a sink's node. Returns nil if the sink reads anything but views and keyed tables, or reads
        /// through operators that are stateful or not its own.
        ///
        /// - Parameters:
        ///   - readsRecords: whether it may also read tables without a key, which have no shards.
        ///   - find: gives the node with an id.
        package init?(to last: GraphNode, readsRecords: Bool = false, find: (OperatorID) -> GraphNode?) {
            guard case .sink(let own) = last.kind, own.deadLetters == nil else { return nil }
            var (nodes, inputs, open): (Set<GraphNode>, Set<GraphNode>, [OperatorID]) = ([last], [], last.inputs)
            while let id: OperatorID = open.popLast() {
                guard let node: GraphNode = find(id) else { return nil }
                switch node.kind {
                case .view, .upsert: inputs.insert(node)
                case .source where readsRecords: inputs.insert(node)
                case .filter, .project, .unionAll, .exchange(_, nil):
                    guard node.owner == own.id else { return nil }
                    if nodes.insert(node).inserted { open += node.inputs }
                default: return nil
                }
            }
            (sink, self.nodes, self.inputs) = (own.id, nodes.sorted { $0.id < $1.id }, inputs.sorted { $0.id < $1.id })
        }
    }

    package var former: Path
    package var next: Path
    /// The last epoch that the workers have finished.
    package var epoch: Epoch
    /// true if it is proved that both inputs have the same rows, so that none is read. Otherwise nil.
    package var hasSameRows: Bool?

    package init(from former: Path, to next: Path, after epoch: Epoch) {
        (self.former, self.next, self.epoch) = (former, next, epoch)
    }
}

extension WorkerDataflow {
    /// Removes the former sink, lets `install` make the next one with `rowOutputs`, and adds the difference to its
    /// changes.
    func handOver(_ handover: SinkHandover, to rowOutputs: DataflowOutputs, _ install: () throws(GraphError) -> Void)
        throws(GraphError)
    {
        let (former, next): (SinkHandover.Path, SinkHandover.Path) = (handover.former, handover.next)
        guard let shard: ViewShard = shards.sinks[former.sink], case .sink(let sink)? = next.nodes.last?.kind else {
            throw GraphError("the dataflow has no pending changes of sink \(former.sink.label)")
        }
        if handover.hasSameRows == true {
            let errors: [Delta] = shards.errors[former.sink]?.assumeIsolated { $0.newestRows() } ?? []
            remove([former.sink], nodes: Set(former.nodes.map(\.id)))
            rowOutputs.inherited[next.sink] = shard
            try install()
            return errors.forEach(rowOutputs.errorOutput(owner: next.sink).consume)
        }
        var difference: Difference = Difference(types: former.nodes.last?.types ?? [])
        try pass(along: former, asOf: handover.epoch, to: difference, errors: nil)
        if shard.assumeIsolated({ $0.isReshaped(by: sink) }) {
            difference.add(to: shard, epoch: handover.epoch + 1)
            difference = Difference(types: next.nodes.last?.types ?? [])
        }
        remove([former.sink], nodes: Set(former.nodes.map(\.id)))
        rowOutputs.inherited[next.sink] = shard
        try install()
        difference.takesBack = false
        try pass(along: next, asOf: handover.epoch, to: difference, errors: rowOutputs.errorOutput(owner: next.sink))
        if next.inputs.contains(where: { shards.views[$0.owner]?.assumeIsolated { $0.hasPredecessors } == true }) {
            // The rows that both versions share cancel each other, but their errors stay.
            try pass(
                along: next, asOf: handover.epoch, to: DiscardOutput(),
                errors: rowOutputs.errorOutput(owner: next.sink),
                differ: false)
        }
        if let own: ViewShard = rowOutputs.shards.sinks[next.sink] {
            difference.add(to: own, epoch: handover.epoch + 1)
        }
    }

    /// Sends this worker's rows of a path's inputs through copies of its operators.
    private func pass(
        along path: SinkHandover.Path, asOf epoch: Epoch, to sink: any RowOutput, errors: (any RowOutput)?,
        differ: Bool = true
    )
        throws(GraphError)
    {
        let copy: Worker = Worker(index: 0, workerCount: 1)
        let sources: [GraphNode] = path.inputs.map {
            GraphNode(id: $0.id, kind: .source(table: $0.owner), inputs: [], types: $0.types, owner: $0.owner)
        }
        try copy.install(sources + path.nodes, rowOutputs: PathOutputs(sink: sink, errors: errors ?? DiscardOutput()))
        copy.beginEpoch(watermarks: [:])
        for input in path.inputs {
            guard let shard: ViewShard = shards.shard(.views, of: input.owner) else {
                throw GraphError("the dataflow has no rows of \(input.owner.label)")
            }
            let end: Int32 = shard.assumeIsolated { $0.extent.slotEnd }
            // Each part costs a scan of the shard's later changes, but there are none between two epochs.
            for start in stride(from: 0, to: end, by: Int(Self.partSlots)) {
                let rows: [Delta] = shard.assumeIsolated { shard in
                    shard.source.rows(
                        asOf: epoch.rawValue, slots: start..<start + min(Self.partSlots, end - start), needed: nil,
                        prefilter: RowPrefilter()
                    ).compactMap { shard.rows(of: $0, differingAfter: epoch, differ) }
                }
                for delta in rows where delta.count > 0 { copy.push(delta, source: input.id) }
            }
        }
        copy.finishSources()
    }

    private static let partSlots: Int32 = 1 << 16
}

/// Sums up the difference between two inputs. Its memory counts against the budget for backlogs.
private final class Difference: RowOutput {
    private let table: ViewTable
    var takesBack: Bool = true

    init(types: [DataType]) { table = ViewTable(types: types, key: [], in: .backlog) }

    func consume(_ delta: Delta) {
        table.apply(takesBack ? delta.negated() : delta, epoch: 0)
        table.forget(before: 0)
    }

    func add(to shard: ViewShard, epoch: Epoch) {
        let rows: [Delta] = table.backlog(asOf: 0)
        shard.assumeIsolated { $0.add(rows, epoch: epoch) }
    }
}

private struct PathOutputs: OutputProvider {
    let sink: any RowOutput
    let errors: any RowOutput

    func rowOutput(view: OperatorKind.View, types: [DataType]) -> any RowOutput { DiscardOutput() }
    func rowOutput(sink: OperatorKind.Sink, types: [DataType]) -> any RowOutput { self.sink }
    func errorOutput(owner: RelationID) -> any RowOutput { errors }
}
