internal import Synchronization

/// Runs jobs one after the other on a background thread. The thread exists only while there are jobs.
///
/// ``ColdDisk`` uses this queue to rewrite large files of state one at a time, without blocking the threads that
/// compute views.
final class BackgroundQueue: Sendable {
    /// The running job, followed by the waiting jobs.
    private let jobs = Mutex<[@Sendable () -> Void]>([])

    func add(_ job: @escaping @Sendable () -> Void) {
        let isFirst: Bool = jobs.withLock { all in
            all.append(job)
            return all.count == 1
        }
        guard isFirst else { return }
        SecondThread.detach { [self] in
            var hasMore = true
            while hasMore {
                jobs.withLock { $0[0] }()
                hasMore = jobs.withLock { all in
                    _ = all.removeFirst()
                    return !all.isEmpty
                }
            }
        }
    }
}
