import Dataflow

/// The messages of an epoch that are in flight, in order for each sender and receiver.
struct WorkerMail {
    private let count: Int
    private var queues: [[ExchangeMessage]]
    /// By receiver and barrier, the next stages that have arrived.
    private var arrived: [[Int: [Int]]]

    init(workers: Int) {
        count = workers
        queues = Array(repeating: [], count: workers * workers)
        arrived = Array(repeating: [:], count: workers)
    }

    var isEmpty: Bool { queues.allSatisfy(\.isEmpty) }

    func senders(to receiver: Int) -> [Int] { (0..<count).filter { !queues[$0 * count + receiver].isEmpty } }

    mutating func collect(from worker: Worker) {
        worker.drainOutbox { outbound in
            precondition(outbound.target != worker.index, "a worker sent rows to itself")
            for target in 0..<count where [target, OutboundMessage.everyone].contains(outbound.target) {
                queues[worker.index * count + target].append(outbound.message)
            }
        }
    }

    mutating func deliver(from sender: Int, to worker: Worker) {
        let message = queues[sender * count + worker.index].removeFirst()
        guard case .barrier(let number, let next) = message else { return worker.receive(message) }
        let stages = arrived[worker.index][number, default: []] + [next]
        arrived[worker.index][number] = stages
        if stages.count == count { worker.receive(.barrier(number, next: stages.reduce(next, min))) }
    }
}

extension [Worker] {
    /// Splits a vnode that has got many rows, so that some of them are likely to move.
    private func splitting(_ below: (Int) -> Int) -> KeyOwners {
        let rows = reduce([Int](repeating: 0, count: VNode.count)) { zip($0, $1.rowsByVNode).map(+) }
        let vnode = rows.indices.sorted { rows[$0] > rows[$1] }[below(3)]
        let taker = (Int(self[0].owners[vnode]) + 1) % count
        let end = vnode * VNode.partsEach + 1 + below(VNode.partsEach - 1)
        return KeyOwners(self[0].owners, split: VNode.Split(end: end, taker: Int32(taker)))
    }

    /// Runs an epoch while a vnode is split, and then moves the rest of it.
    func whileSplit(_ below: (Int) -> Int, views: (Int) -> [StateTable] = { _ in [] }, epoch: () throws -> Void) throws
    {
        var owners = splitting(below)
        try transfer(to: owners, views: views)
        try epoch()
        if let split = owners.split.take() { owners.vnodes[split.vnode] = split.taker }
        try transfer(to: owners, views: views)
    }

    /// Gives the keys other owners, between two epochs.
    func transfer(to new: KeyOwners, views: (Int) -> [StateTable] = { _ in [] }) throws {
        var mail: [(rows: Delta, table: String, list: Int, target: Int)] = []
        let sender = StateSender { mail.append(($0, $1, $2, $3)) }
        func forEach(_ index: Int, _ body: ([StateTable]) throws -> Void) throws {
            try body(views(index))
            var failure: (any Error)?
            for own in self[index].movingOperators {
                self[index].work(on: own.id) { do { try body(own.tables) } catch { failure = error } }
            }
            if let failure { throw failure }
        }
        for index in indices {
            let targets = self[index].targets(for: new)
            try forEach(index) { try sender.send($0) { $0.place.isByVNode ? .keys(targets) : nil } }
        }
        for (index, worker) in enumerated() {
            let renewed = worker.changeOwners(to: new)
            try forEach(index) { tables in
                for sent in mail where sent.target == index {
                    try tables.first { $0.name == sent.table }?.receive(sent.rows, list: sent.list)
                }
            }
            worker.settle(renewed)
        }
    }
}
