internal import Dataflow
internal import Synchronization

/// Enforces the CPU limits of roles (database users and their groups) on this node, so that one role's queries and view
/// builds cannot starve those of others. A role's *share* is a percentage of the node's cores. A thread calls `charge`
/// with the time that it has just worked for a role, and learns how long it must pause (*rest*) to keep that role
/// within its share.
package enum CPUTime {
    /// For each role, the time until which it would have to rest so that its work so far fits its share.
    fileprivate static let evenAt = Mutex<[String: Int64]>([:])
    fileprivate static let cores = Atomic<Int>(1)
    /// Nanoseconds of unused share that a role keeps, so that a short query never rests.
    fileprivate static let savedMax: Int64 = 100_000_000

    /// Sets the number of cores that a share of 100 % stands for.
    package static func set(cores count: Int) { cores.store(max(count, 1), ordering: .relaxed) }
}

extension [RoleShare] {
    /// Charges nanoseconds of work to all these roles. Returns until when the worker must rest.
    ///
    /// - Parameter restMax: for work that cannot rest itself, the longest rest that it may impose on the roles' other
    ///   work.
    package func charge(_ work: Int64, restMax: Int64 = .max / 2, now: Int64 = MonotonicClock.nanoseconds) -> Int64 {
        let cores: Int = CPUTime.cores.load(ordering: .relaxed)
        return CPUTime.evenAt.withLock { evenAt in
            reduce(now) { end, share in
                guard let percent: Int = share.cpu else { return end }
                let before: Int64 = Swift.max(evenAt[share.role] ?? .min, now - work - CPUTime.savedMax)
                let after: Int64 = before + work * 100 / Int64(Swift.max(percent, 1) * cores)
                evenAt[share.role] = Swift.max(before, Swift.min(after, now + restMax))
                return Swift.max(end, after)
            }
        }
    }

    /// Charges the work, and rests unless the task is cancelled.
    func rest(after work: Int64) async {
        let time: Int64 = charge(work) - MonotonicClock.nanoseconds
        if time > 0 { await AsyncSignal().wait(atMost: .nanoseconds(time)) }
    }
}
