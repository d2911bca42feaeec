internal import Actors
internal import Dataflow
internal import Log
internal import Logging

/// Makes `CREATE INDEX` and `DROP INDEX` take effect on this node. An index is kept by each shard, which is one
/// worker's share of a relation's rows. This type tells the node's shards which indexes to keep, whenever the catalog
/// changes or the node gets new workers. So an index is built before a query needs it, and a dropped index releases its
/// memory.
@NodeActor final class Indexes {
    let context: NodeContext
    private let control: ControlLog
    private let served: Served
    /// The indexes that the shards were last told to keep, and the generation (assignment of work) of those shards.
    private var told: (orders: [RelationID: [[SortKey]]], generation: Generation?) = ([:], nil)
    private var isDue: Bool = true
    private var work: Task<Void, Never>?

    nonisolated init(_ context: NodeContext, control: ControlLog, served: Served) {
        (self.context, self.control, self.served) = (context, control, served)
        control.accepted.listen(self) { indexes, accepted in
            if case .change = accepted.record { indexes.tell() }
        }
        served.relationsChanged.listen(self) { indexes, _ in indexes.isDue = true }
        served.committed.listen(self) { indexes, _ in
            if indexes.isDue || indexes.served.serving?.group.placement.generation != indexes.told.generation {
                indexes.tell()
            }
        }
    }

    private func tell() {
        guard let group: WorkerGroup = served.serving?.group else { return }
        var orders: [RelationID: [[SortKey]]] = told.orders.mapValues { _ in [] }
        for relation in control.state.catalog.relations(with: .indexes) where !relation.keptIndexes.isEmpty {
            orders[relation.id] = relation.keptIndexes.map(\.keys)
        }
        (told, isDue) = ((orders.filter { !$0.value.isEmpty }, group.placement.generation), false)
        guard !orders.isEmpty, let member: LocalMember = group.members.compactMap({ $0 as? LocalMember }).first else {
            return
        }
        let former: Task<Void, Never>? = work
        former?.cancel()
        work = Task { [orders, logger = context.logger] in
            await former?.value
            await member.keep(indexes: orders) { id in
                logger.warning(
                    "indexes do not fit in memory, so queries read all rows; drop some, or raise --memory",
                    metadata: ["relation": "\(id.label)"])
            }
        }
    }
}

extension LocalMember {
    fileprivate func keep(indexes: [RelationID: [[SortKey]]], whenReleased: @escaping @Sendable (RelationID) -> Void)
        async
    {
        await withDiscardingTaskGroup { group in
            for (id, orders) in indexes {
                for case let shard? in shards.map({ $0.shard(.views, of: id) }) {
                    group.addTask { await shard.keep(indexes: orders) { whenReleased(id) } }
                }
            }
        }
    }
}
