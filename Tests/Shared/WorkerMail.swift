import Dataflow

/// The messages of an epoch that are in flight, in order for each sender and receiver.
struct WorkerMail {
    private let count: Int
    private var queues: [[ExchangeMessage]]
    /// By receiver and barrier, the next stages that have arrived.
    private var arrived: [[Int: [Int]]]
    /// The numbers of the barriers so far.
    private(set) var barriers: Set<Int> = []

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
        barriers.insert(number)
        let stages = arrived[worker.index][number, default: []] + [next]
        arrived[worker.index][number] = stages
        if stages.count == count { worker.receive(.barrier(number, next: stages.reduce(next, min))) }
    }
}
