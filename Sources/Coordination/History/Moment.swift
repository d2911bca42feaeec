internal import Actors
package import Dataflow
package import Log
internal import Synchronization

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
struct Moment: Hashable, Sendable {
    /// `.min` for a prefix that was found by its time.
    var epoch: Epoch
    var frontier: Frontier
    /// The last tick below the frontier, in microseconds since 1970. nil if there is none.
    var clock: Int64?

    /// Whether the rows are the same, if both moments are parts for the same relations.
    func hasInput(of other: Moment) -> Bool { frontier == other.frontier && clock == other.clock }
}

extension Serving {
    var moment: Moment { Moment(epoch: epoch, frontier: frontier, clock: clock) }

    /// Whether these workers have computed that epoch of a relation. They may have forgotten it since.
    func hasSeen(_ epoch: Epoch, of id: RelationID) -> Bool {
        epoch <= self.epoch && stale[id] == nil && activeSince[id].map { $0 <= epoch } == true
    }
}

/// What the rows of some relations depend on.
struct Lineage: Sendable {
    let topics: [ControlState.Topic]
    let readsClock: Bool
    private let names: Set<String>

    init(of relations: [RelationID], _ state: ControlState) {
        let read: Set<String> = Set(relations.flatMap { state.tables(under: $0) }.map(\.topic))
        topics = read.sorted().compactMap { state.topics[$0] }
        readsClock = !state.clockReaders.isDisjoint(with: relations)
        names = Set(topics.map(\.frontierName) + (readsClock ? [PlatformTopic.clock.topic] : []))
    }

    /// The part of a moment that matters to these relations.
    func part(of moment: Moment) -> Moment {
        Moment(
            epoch: moment.epoch, frontier: moment.frontier.part(of: names),
            clock: readsClock ? moment.clock : nil)
    }
}

/// An epoch that stays readable while somebody has this.
package final class PinnedEpoch: Sendable {
    /// Outlives the pin, and tells the node that it has gone.
    final class Lease: Sendable {
        let isOver: Atomic<Bool> = Atomic(false)
    }

    let moment: Moment
    /// What `now()` is in queries.
    let time: Int64
    let lease: Lease = Lease()

    /// The expectations that held views then.
    let holds: [ViewHold]
    /// The relations that lacked the rows of their transaction then.
    package let incomplete: [RelationID]

    init(_ moment: Moment, time: Int64, holds: [ViewHold] = [], incomplete: [RelationID] = []) {
        (self.moment, self.time, self.holds, self.incomplete) = (moment, time, holds, incomplete)
    }

    deinit { lease.isOver.store(true, ordering: .relaxed) }

    package var frontier: Frontier { moment.frontier }
}
