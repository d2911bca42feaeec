/// New records pass through a worker's graph of operators in numbered steps, called *epochs*. Some operators, such as
/// aggregates, hold their output back until they have all of the epoch's input, and then *flush* it. That input may
/// also come from other workers, through *exchanges*, the operators that send each row to the worker that owns its key.
///
/// This class decides in which order a worker's operators flush, and tracks how far the current epoch has come.
///
/// Rows pass through the graph as they arrive. An operator that holds rows back flushes in its *stage*, which is the
/// number of exchanges before it. Operators with no exchange after them share the last stage.
///
/// Between two stages, all workers meet at a barrier. There each worker names the first stage for which it has work or
/// to which it has sent rows, and all continue with the lowest of these stages. So operators and stages without rows
/// cost nothing in an epoch.
final class Schedule {
    /// The nodes that have begun the epoch.
    private(set) var active: [Worker.Node] = []
    /// The sources at which the epoch's rows can start, as bits of ``Worker/Node/origins``.
    var origins: UInt64 = 0
    /// All nodes before this ``Worker/Node/position`` have flushed.
    private(set) var position: Int64 = 0
    /// The indexes in ``active`` of the nodes that have still to flush, ordered by position.
    private var waiting = TimeHeap()
    /// The first stage that rows were sent to since the last barrier.
    private var sentStage: Int = ExchangeMessage.lastStage

    private static var rankBits: Int64 { 40 }

    static func position(stage: Int, rank: Int) -> Int64 { Int64(stage) << rankBits | Int64(rank) }

    /// Forgets the last epoch.
    func reset() {
        for node in active { node.place = nil }
        active.removeAll(keepingCapacity: true)
        origins = 0
        position = 0
        sentStage = ExchangeMessage.lastStage
    }

    func activate(_ node: Worker.Node) {
        node.place = Int32(active.count)
        active.append(node)
    }

    /// Queues an active node for its flush, if its operator needs one.
    func enqueue(_ node: Worker.Node) {
        guard !node.isWaiting, node.operation.needsFlush, let place = node.place else { return }
        precondition(node.position > position, "operator \(node.spec.id.rawValue) has got rows after its turn")
        node.isWaiting = true
        waiting.push(place, at: node.position)
    }

    /// The next node to flush. nil when the stage is done.
    func next(through stage: Int) -> Worker.Node? {
        let end = Self.position(stage: stage + 1, rank: 0)
        let item: TimeHeap.Item? = waiting.pop(through: end)
        position = item?.time ?? end
        let node: Worker.Node? = item.map { active[Int($0.number)] }
        node?.isWaiting = false
        return node
    }

    func noteRows(into exchange: Worker.Node) { sentStage = min(sentStage, exchange.stage) }

    /// The stage that this worker names at a barrier.
    func takeNextStage() -> Int {
        let own: Int = waiting.items.first.map { Int($0.time >> Self.rankBits) } ?? .max
        return min(own, exchange(&sentStage, with: ExchangeMessage.lastStage))
    }
}
