internal import Dataflow
internal import Log
internal import Synchronization

/// Merges what waits for slow subscribers. It does one merge at a time, so the node's other tasks keep their threads.
/// Subscribers that are equally far behind share the work and its result.
final class ChangeMerger: Sendable {
    private struct Job {
        let due: [ViewChanges]
        var subscribers: [Subscriber]
    }

    /// The first is in work.
    private let jobs: Mutex<[Job]> = Mutex([])
    private let memory: MemoryBudget

    init(in memory: MemoryBudget) { self.memory = memory }

    /// `due` has no gaps, so its first and last changes say what it has.
    func merge(_ due: [ViewChanges], for subscriber: Subscriber) {
        let wasIdle: Bool = jobs.withLock { jobs in
            if let place: Int = jobs.lastIndex(where: { $0.due.first === due.first && $0.due.last === due.last }) {
                jobs[place].subscribers.append(subscriber)
                return false
            }
            jobs.append(Job(due: due, subscribers: [subscriber]))
            return jobs.count == 1
        }
        if wasIdle { Task { await self.work() } }
    }

    private func work() async {
        var due: [ViewChanges] = jobs.withLock { $0[0].due }
        while let last: ViewChanges = due.last {
            let merged: ViewChanges = ViewChanges(due.flatMap(\.rows), epoch: last.epoch, token: last.token, in: memory)
            let waiting: [Subscriber]
            (waiting, due) = jobs.withLock { ($0.removeFirst().subscribers, $0.first?.due ?? []) }
            for subscriber in waiting { subscriber.goOn(with: merged) }
            await Task.yield()
        }
    }
}
