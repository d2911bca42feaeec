package import Dataflow
internal import Synchronization

// The exchange between workers: rows travel to the worker that owns their key, on this node or on another. A barrier is
// a message which says that all rows of a stage have been sent, and a member is a node that has workers.
// `ExchangeFabric` routes both kinds of message, and applies back pressure.

/// The connection to the workers of other nodes.
///
/// What one node sends to another arrives in order and once. If that fails, the link is broken, and with it the
/// generation. Sending never waits. The link tells the fabric which bytes it holds: see
/// ``ExchangeFabric/queued(_:from:to:)``.
package protocol ExchangeLink: AnyObject, Sendable {
    /// The member that collects barriers: see ``BarrierTally``.
    var collector: Int { get }
    /// Sends a worker's messages to workers of one other member.
    func send(_ messages: [OutboundMessage], dataflow: DataflowID, step: Int64, from sender: Int, toMember member: Int)
    func send(_ notes: [BarrierTally.Note], toMember member: Int)
    /// A worker of this node has processed `bytes` from a worker of another node. So that node may send as much again.
    func processed(_ bytes: Int, from sender: Int, to receiver: Int)
}

/// Carries rows and barriers between workers, and slows a sender down when its receivers fall behind.
///
/// Each worker of this node has a mailbox, and a link leads to the workers of other nodes. Each local sender has an
/// account for each local receiver, with the bytes that were sent but not yet processed. It also has an account for
/// each other node, with the bytes that the link holds.
///
/// A sender never waits while it sends. If an account exceeds the limit, the sender stops reading sources
/// (``isCongested(from:)``) but still receives. It is woken when the account falls below half the limit. The limit is
/// soft, because the output of a barrier is always sent as a whole.
package final class ExchangeFabric: Sendable {
    private final class Account: Sendable {
        let bytes = Atomic<Int>(0)
    }

    /// The lowest limit that an account may have. It leaves room for a few batches.
    package static let edgeBytesMin: Int = 256 << 10

    package let placement: Placement
    /// The workers of this node.
    package let local: Range<Int>
    package let workerCount: Int
    /// The limit of an account.
    package let edgeBytesMax: Int
    /// The member that runs each worker.
    package let members: [Int]
    private let mailboxes: [Mailbox]
    /// The accounts of each local sender: first one for each local receiver, then one for each member.
    private let accounts: [[Account]]
    private let link = Mutex<(any ExchangeLink)?>(nil)
    /// The tally and a buffer for its effects. The buffer is empty between updates, and is kept to save allocations.
    private let barriers: Mutex<(tally: BarrierTally, effects: BarrierTally.Effects)>

    package init(placement: Placement, local: Range<Int>, executors: [WorkerExecutor], edgeBytesMax: Int) {
        precondition(executors.count == local.count)
        self.placement = placement
        self.local = local
        workerCount = placement.workerCount
        members = placement.members.enumerated().flatMap { repeatElement($0.offset, count: $0.element.workers) }
        mailboxes = executors.map { Mailbox(executor: $0) }
        accounts = local.map { _ in (0..<local.count + placement.members.count).map { _ in Account() } }
        self.edgeBytesMax = max(edgeBytesMax, Self.edgeBytesMin)
        barriers = Mutex((BarrierTally(node: 0, of: 1, collector: 0, workers: local.count), BarrierTally.Effects()))
    }

    /// Sets the link to other nodes' workers. Call it before a dataflow is opened.
    package func attach(_ link: any ExchangeLink) {
        self.link.withLock { $0 = link }
        barriers.withLock {
            $0.tally = BarrierTally(
                node: members[local.lowerBound], of: placement.members.count, collector: link.collector,
                workers: local.count)
        }
    }

    func open(_ dataflow: DataflowID) { barriers.withLock { $0.tally.open(dataflow) } }

    func close(_ dataflow: DataflowID) { barriers.withLock { $0.tally.close(dataflow) } }

    /// The queue of a worker of this node.
    package func mailbox(of worker: Int) -> Mailbox { mailboxes[worker - local.lowerBound] }

    private func account(from sender: Int, to receiver: Int) -> Account {
        let place: Int = local.contains(receiver) ? receiver - local.lowerBound : local.count + members[receiver]
        return accounts[sender - local.lowerBound][place]
    }

    /// Sends what a worker has in its outbox: one batch of messages for each local worker and each other node.
    func send(_ outbox: [OutboundMessage], dataflow: DataflowID, step: Int64, from sender: Int) {
        var far: [Int: [OutboundMessage]] = [:]
        var hasBarrier: Bool = false
        for entry in outbox {
            guard case .rows(_, let delta) = entry.message else {
                hasBarrier = true
                continue
            }
            guard local.contains(entry.target) else {
                far[members[entry.target], default: []].append(entry)
                continue
            }
            let bytes: Int = delta.byteCount
            queued(bytes, from: sender, to: entry.target)
            mailbox(of: entry.target).add(
                .exchange(from: sender, dataflow: dataflow, step: step, message: entry.message, bytes: bytes))
        }
        for worker in local where outbox.contains(where: { $0.target == worker }) { mailbox(of: worker).wake() }
        for (member, messages) in far {
            attached.send(messages, dataflow: dataflow, step: step, from: sender, toMember: member)
        }
        guard hasBarrier || !far.isEmpty else { return }
        // The rows are on their way before the tally hears of them, so no barrier can overtake them.
        update { tally, effects in
            for (member, messages) in far {
                for entry in messages where entry.barrier != OutboundMessage.noBarrier {
                    tally.sentRows(BarrierTally.Edge(dataflow: dataflow, step: step, number: entry.barrier), to: member)
                }
            }
            for case .barrier(let number, let next) in outbox.lazy.map(\.message) {
                tally.finished(
                    BarrierTally.Edge(dataflow: dataflow, step: step, number: number), next: next, into: &effects)
            }
        }
    }

    /// Takes notes of another member. The rows that it sent before them must be in the mailboxes.
    package func take(_ notes: [BarrierTally.Note], fromMember member: Int) {
        update { tally, effects in
            for note in notes { tally.take(note, from: member, into: &effects) }
        }
    }

    private func update(_ body: (inout BarrierTally, inout BarrierTally.Effects) -> Void) {
        let (notes, hasCompleted): ([Int: [BarrierTally.Note]], Bool) = barriers.withLock { state in
            body(&state.tally, &state.effects)
            defer { state.effects.complete.removeAll(keepingCapacity: true) }
            for (edge, next) in state.effects.complete {
                let barrier: ExchangeMessage = .barrier(edge.number, next: next)
                for worker in local {
                    mailbox(of: worker).add(
                        .exchange(from: worker, dataflow: edge.dataflow, step: edge.step, message: barrier, bytes: 0))
                }
            }
            return (exchange(&state.effects.notes, with: [:]), !state.effects.complete.isEmpty)
        }
        for (member, own) in notes { attached.send(own, toMember: member) }
        for worker in local where hasCompleted { mailbox(of: worker).wake() }
    }

    private var attached: any ExchangeLink {
        guard let link = link.withLock({ $0 }) else { preconditionFailure("workers \(local) have no way to others") }
        return link
    }

    /// Whether any account of the sender exceeds the limit.
    func isCongested(from sender: Int) -> Bool {
        accounts[sender - local.lowerBound].contains { $0.bytes.load(ordering: .relaxed) > edgeBytesMax }
    }

    /// Notes that the receiver, a worker of this node, has processed `bytes` from `sender`.
    package func processed(_ bytes: Int, from sender: Int, to receiver: Int) {
        guard bytes > 0 else { return }
        if local.contains(sender) {
            drained(bytes, from: sender, to: receiver)
        } else {
            link.withLock { $0 }?.processed(bytes, from: sender, to: receiver)
        }
    }

    /// Adds `bytes` to the account of a local sender. They count until ``drained(_:from:to:)`` is called.
    package func queued(_ bytes: Int, from sender: Int, to receiver: Int) {
        account(from: sender, to: receiver).bytes.add(bytes, ordering: .relaxed)
    }

    package func drained(_ bytes: Int, from sender: Int, to receiver: Int) {
        let (old, new) = account(from: sender, to: receiver).bytes.subtract(bytes, ordering: .relaxed)
        if old > edgeBytesMax / 2 && new <= edgeBytesMax / 2 { mailbox(of: sender).wake() }
    }

    func pendingBytes(from sender: Int) -> Int {
        accounts[sender - local.lowerBound].reduce(0) { $0 + $1.bytes.load(ordering: .relaxed) }
    }

    /// How many bytes wait on all edges from workers of this node to `receiver`, or to its node if that is another.
    package func pendingBytes(to receiver: Int) -> Int {
        local.reduce(0) { $0 + account(from: $1, to: receiver).bytes.load(ordering: .relaxed) }
    }
}
