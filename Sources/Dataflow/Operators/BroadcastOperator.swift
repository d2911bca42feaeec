/// A view is computed by several *workers* (threads, on any node), each of which has a share of the rows. This operator
/// sends every row to every worker, for a later operator that needs a full copy of its input on each of them. Local
/// rows and rows from other workers are passed on in the same way.
final class BroadcastOperator: Operator {
    private let index: Int
    private let workerCount: Int
    private let send: (Int, Delta) -> Void

    /// `send` sends a batch to another worker.
    init(index: Int, workerCount: Int, send: @escaping (Int, Delta) -> Void) {
        self.index = index
        self.workerCount = workerCount
        self.send = send
    }

    override var needsFlush: Bool { false }

    override func process(_ delta: Delta, port: Int, emit: (Delta) -> Void) {
        for target in 0..<workerCount where target != index { send(target, delta) }
        emit(delta)
    }
}
