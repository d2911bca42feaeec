internal import Actors
internal import Cluster
internal import Dataflow
internal import Log
internal import Synchronization

/// This node holds a part of every view's rows, its shards, and queries would have to wait for a recovery if it failed.
/// So this type keeps copies of the shards up to date on one other node (the holder), where queries can read them
/// (``FailoverReader``). A sender lasts for one generation, that is, one assignment of work to nodes.
///
/// The workers put their changes into `outbox`, and ``run(_:beside:)`` delivers them to the holder's ``CopyStore``.
/// Each step waits briefly for its delivery. Copies are best effort: if a delivery fails, the copy starts again, and
/// the pipeline goes on.
package final class CopySender: Sendable {
    private let origin: CopyMessage.Origin
    private let holder: NodeID
    private let membership: ClusterContext
    private let outbox = CopyOutbox()
    /// The number of the last entry that the holder has, and how many more bytes it takes.
    private let delivered = Atomic<Int64>(0)
    private let room = Atomic<Int>(0)
    /// True from a failed or late delivery until the next delivery that works.
    private let isBehind = Atomic<Bool>(false)
    /// Both signals are notified after each delivery.
    private let stepSignal = AsyncSignal()
    private let rowsSignal = AsyncSignal()

    /// How long a step waits for the delivery of its changes.
    private static let stepTimeout: Duration = .milliseconds(100)
    /// How often the sender looks for relations without a copy. `roomInterval` is how often it asks an idle holder for
    /// its room.
    private static let lookInterval: Duration = .milliseconds(500)
    private static let roomInterval: Duration = .seconds(10)

    init(_ origin: CopyMessage.Origin, to holder: NodeID, _ membership: ClusterContext) {
        self.origin = origin
        self.holder = holder
        self.membership = membership
    }

    /// Waits until the holder has a step's changes, so that it has each epoch before any query asks for it. A holder
    /// that is late delays only one step, and no further steps until it has caught up.
    func awaitDelivery(of reports: [StepReport]) async {
        let needed: Int64 = reports.compactMap(\.copied).max() ?? 0
        let deadline: ContinuousClock.Instant = .now + Self.stepTimeout
        while delivered.load(ordering: .acquiring) < needed, !isBehind.load(ordering: .relaxed), !Task.isCancelled {
            guard .now < deadline else { return isBehind.store(true, ordering: .relaxed) }
            await stepSignal.wait(atMost: deadline - .now)
        }
    }

    /// Runs until the task is cancelled. Call it once the generation serves queries.
    ///
    /// - Parameter store: this node's own copies of other nodes, which may have to give way meanwhile.
    @concurrent func run(_ pool: WorkerPool, beside store: CopyStore) async {
        await withDiscardingTaskGroup { group in
            group.addTask { await self.deliver() }
            let pause = AsyncSignal()
            while !Task.isCancelled {
                await store.giveWay()
                let began: ContinuousClock.Instant = .now
                guard !isBehind.load(ordering: .relaxed),
                    await pool.copyMore(to: outbox, room: room.load(ordering: .relaxed))
                else {
                    await pause.wait(atMost: Self.lookInterval)
                    continue
                }
                await rowsSignal.wait(atMost: Self.lookInterval)
                // The pause keeps the initial copying of rows to about a third of the time.
                await pause.wait(atMost: min((.now - began) * 2, Self.lookInterval))
            }
        }
    }

    private func deliver() async {
        var backoff = Backoff(first: .milliseconds(200), most: .seconds(30))
        var sentAt: ContinuousClock.Instant = .now
        while !Task.isCancelled {
            let batch: CopyBatch = outbox.take()
            guard !batch.bytes.isEmpty || .now - sentAt >= Self.roomInterval else {
                await outbox.updates.wait(atMost: Self.roomInterval)
                continue
            }
            sentAt = .now
            let spare: Int? = await send(.entries(origin, batch)).room
            room.store(spare ?? 0, ordering: .relaxed)
            if spare != nil { delivered.store(batch.last, ordering: .releasing) } else { outbox.reset() }
            isBehind.store(spare == nil, ordering: .relaxed)
            stepSignal.notify()
            rowsSignal.notify()
            if spare == nil { await AsyncSignal().wait(atMost: backoff.next()) }
        }
    }

    private func send(_ message: CopyMessage) async -> CopyMessage.Receipt {
        do throws(CoordinationError) {
            return CopyMessage.Receipt(try await membership.fetchRows(message.encoded(), holder, .seconds(10)))
        } catch {
            // Trouble with the holder is reported elsewhere. The copy starts again.
            return CopyMessage.Receipt(room: nil)
        }
    }
}
