internal import Actors
package import Dataflow
package import Log
package import Synchronization

/// An earlier point that a client names.
package enum AsOf: Hashable, Sendable {
    case epoch(Epoch)
    /// Microseconds since 1970. It covers the records that were appended up to then.
    case time(Int64)
}

/// Where a read takes its rows from, if not from the newest epoch.
package enum ReadPoint: Sendable {
    case past(AsOf)
    case pinned(PinnedEpoch)
}

/// A prefix of the log. By the law, it determines the rows of all relations.
package struct Moment: Hashable, Sendable {
    /// `.min` for a prefix that was found by its time.
    package var epoch: Epoch
    package var frontier: Frontier
    /// The last tick below the frontier, in microseconds since 1970. nil if there is none.
    package var clock: Int64?

    package init(epoch: Epoch, frontier: Frontier, clock: Int64? = nil) {
        self.epoch = epoch
        self.frontier = frontier
        self.clock = clock
    }

    /// Whether the rows are the same, if both moments are parts for the same relations.
    package func hasInput(of other: Moment) -> Bool { frontier == other.frontier && clock == other.clock }
}

/// An epoch that stays readable while somebody has this.
package final class PinnedEpoch: Sendable {
    /// Outlives the pin, and tells the node that it has gone.
    package final class Lease: Sendable {
        package let isOver: Atomic<Bool> = Atomic(false)
    }

    package let moment: Moment
    /// What `now()` is in queries.
    package let time: Int64
    package let lease = Lease()

    /// The expectations that held views then.
    package let holds: [ViewHold]
    /// The relations that lacked the rows of their transaction then.
    package let incomplete: [RelationID]

    package init(_ moment: Moment, time: Int64, holds: [ViewHold] = [], incomplete: [RelationID] = []) {
        (self.moment, self.time, self.holds, self.incomplete) = (moment, time, holds, incomplete)
    }

    deinit { lease.isOver.store(true, ordering: .relaxed) }

    package var frontier: Frontier { moment.frontier }
}
