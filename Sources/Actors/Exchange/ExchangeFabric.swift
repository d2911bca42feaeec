internal import Synchronization

/// The connection to the workers of other nodes.
///
/// Messages from one worker to another arrive in order and once. If that fails, the link is broken, and with it the
/// generation.
package protocol ExchangeLink: AnyObject, Sendable {
    /// Sends messages and never waits. When their bytes have left for good, the link reports it
    /// (``ExchangeFabric/drained(_:from:to:)``).
    func send(_ messages: [WorkerMessage], from sender: Int, to receiver: Int)
    /// A worker of this node has processed `bytes` from a worker of another node. So that worker may send as much
    /// again.
    func processed(_ bytes: Int, from sender: Int, to receiver: Int)
}

/// The exchange edges of one node's workers. Each worker has a mailbox, and a link leads to workers of other nodes. For
/// each local sender and each receiver, an account counts the bytes that were sent but not yet processed. For a
/// receiver on another node, it counts the bytes that the link has not yet taken.
///
/// A sender never waits while it sends. If an account exceeds the limit, the sender stops reading sources
/// (``isCongested(from:)``) but still receives. The receiver wakes it when the account falls below half the limit. The
/// limit is soft, because the output of a barrier is always sent as a whole.
package final class ExchangeFabric: Sendable {
    private final class Account: Sendable {
        let bytes = Atomic<Int>(0)
    }

    package let placement: Placement
    /// The workers of this node.
    package let local: Range<Int>
    package let workerCount: Int
    private let mailboxes: [Mailbox]
    /// By local sender, then by receiver.
    private let accounts: [Account]
    private let edgeBytesMax: Int
    private let link = Mutex<(any ExchangeLink)?>(nil)

    package init(placement: Placement, local: Range<Int>, executors: [WorkerExecutor], edgeBytesMax: Int) {
        precondition(executors.count == local.count)
        self.placement = placement
        self.local = local
        workerCount = placement.workerCount
        mailboxes = executors.map { Mailbox(executor: $0) }
        accounts = (0..<local.count * workerCount).map { _ in Account() }
        self.edgeBytesMax = edgeBytesMax
    }

    /// Sets the link to other nodes' workers. Call it before the first step.
    package func attach(_ link: any ExchangeLink) { self.link.withLock { $0 = link } }

    /// The queue of a worker of this node.
    package func mailbox(of worker: Int) -> Mailbox { mailboxes[worker - local.lowerBound] }

    private func account(from sender: Int, to receiver: Int) -> Account {
        accounts[(sender - local.lowerBound) * workerCount + receiver]
    }

    func send(_ messages: [WorkerMessage], bytes: Int, from sender: Int, to receiver: Int) {
        account(from: sender, to: receiver).bytes.add(bytes, ordering: .relaxed)
        if local.contains(receiver) {
            mailbox(of: receiver).post(messages)
        } else {
            guard let link = link.withLock({ $0 }) else {
                preconditionFailure("worker \(sender) has no way to worker \(receiver)")
            }
            link.send(messages, from: sender, to: receiver)
        }
    }

    /// Whether any outgoing edge holds more than the limit.
    func isCongested(from sender: Int) -> Bool {
        for receiver in 0..<workerCount
        where account(from: sender, to: receiver).bytes.load(ordering: .relaxed) > edgeBytesMax {
            return true
        }
        return false
    }

    /// The receiver, a worker of this node, has processed `bytes` from `sender`.
    func processed(_ bytes: Int, from sender: Int, to receiver: Int) {
        if local.contains(sender) {
            drained(bytes, from: sender, to: receiver)
        } else {
            link.withLock { $0 }?.processed(bytes, from: sender, to: receiver)
        }
    }

    /// These `bytes` of an edge that begins here no longer count.
    package func drained(_ bytes: Int, from sender: Int, to receiver: Int) {
        let (old, new) = account(from: sender, to: receiver).bytes.subtract(bytes, ordering: .relaxed)
        if old > edgeBytesMax / 2 && new <= edgeBytesMax / 2 { mailbox(of: sender).wake() }
    }

    /// How many bytes wait on all edges from workers of this node to `receiver`.
    package func pendingBytes(to receiver: Int) -> Int {
        local.reduce(0) { $0 + account(from: $1, to: receiver).bytes.load(ordering: .relaxed) }
    }
}
