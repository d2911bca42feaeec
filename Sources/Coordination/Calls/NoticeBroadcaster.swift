internal import Actors
internal import Cluster
internal import Synchronization

/// Only one node, the driver, knows which step of the pipeline (epoch) is committed, but queries on every node must
/// read that epoch. This type sends the driver's newest ``CommitNotice``, which names the epoch, to the other nodes.
///
/// ``post(_:)`` never waits. ``run()`` serves each node at its own pace, so a slow node skips notices and delays
/// nobody.
final class NoticeBroadcaster: Sendable {
    private let latest = Mutex<CommitNotice?>(nil)
    private let readers: [(member: RemoteMember, signal: AsyncSignal)]

    init(_ members: [RemoteMember]) { readers = members.map { ($0, AsyncSignal()) } }

    var isEmpty: Bool { readers.isEmpty }

    var last: CommitNotice? { latest.withLock { $0 } }

    func tells(_ node: NodeID) -> Bool { readers.contains { $0.member.node == node } }

    func post(_ notice: CommitNotice) {
        latest.withLock { $0 = notice }
        for reader in readers { reader.signal.notify() }
    }

    /// Sends until the task is cancelled.
    func run() async {
        await withDiscardingTaskGroup { group in
            for reader in readers {
                group.addTask { await self.run(reader.member, reader.signal) }
            }
        }
    }

    private func run(_ member: RemoteMember, _ signal: AsyncSignal) async {
        var sent: CommitNotice?
        var backoff = Backoff(first: .milliseconds(10), most: .milliseconds(500))
        while !Task.isCancelled {
            guard let notice = latest.withLock({ $0 }), notice != sent else {
                await signal.wait()
                continue
            }
            let told: CommitNotice = sent.map { notice.brief(after: $0) } ?? notice
            sent = nil
            do throws(CoordinationError) {
                try await member.tell(told)
                sent = notice
                backoff.reset()
            } catch {
                // A failed call does not mean that the node is gone. The notice is sent again as long as this
                // broadcaster runs.
                await signal.wait(atMost: backoff.next())
            }
        }
    }
}
