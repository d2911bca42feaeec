internal import Actors
package import Dataflow
package import Log
package import Synchronization

// A query usually reads the newest epoch (a numbered step of the pipeline). But a client may ask for the rows as of an
// earlier epoch or time, or may pin an epoch so that several reads see the same rows. This file has the types that name
// such a point. The rows of all views follow from a prefix of the log, so such a point is enough to find or to
// recompute them.

/// An earlier point that a client names.
package enum AsOf: Hashable, Sendable {
    case epoch(Epoch)
    /// Microseconds since 1970. It covers the records that were appended up to then.
    case time(Int64)
}

extension AsOf {
    /// Reads an epoch, a time, or `-5 minutes` or `5 minutes ago`.
    package init?(_ text: String) {
        if let number: Int64 = Int64(text) {
            guard number > 0 else { return nil }
            self = .epoch(Epoch(number))
        } else if text.hasPrefix("-") || text.hasSuffix(" ago") {
            let length: Substring = text.hasPrefix("-") ? text.dropFirst() : text.dropLast(4)
            guard let age: Int64 = OptionType.microseconds(String(length)) else { return nil }
            self = .time(max(WallClock.microseconds - age, 0))
        } else {
            do throws(RowError) {
                guard case .timestamptz(let time) = try TextFormat.parse(text, as: .timestamptz), time < 1 << 60 else {
                    return nil
                }
                self = .time(max(time, 0))
            } catch { return nil }
        }
    }

    package static let forms: String = "It is an epoch, a time such as '2026-01-31 12:00:00+00', or '-5 minutes'."

    /// The text that SHOW returns.
    package var text: String {
        switch self {
        case .epoch(let epoch): epoch.description
        case .time(let time): TextFormat.string(.timestamptz(time))
        }
    }
}

/// Where a read takes its rows from, if not from the newest epoch.
package enum ReadPoint: Sendable {
    case past(AsOf)
    case pinned(PinnedEpoch)
}

/// A prefix of the log. It determines the rows of all relations, because the same records always give the same rows.
package struct LogPosition: Hashable, Sendable {
    /// The epoch that ends here, or `.min` for a prefix that was found by its time.
    package var epoch: Epoch
    package var frontier: Frontier
    /// The last tick below the frontier, in microseconds since 1970. nil if there is none.
    package var clock: Int64?

    package init(epoch: Epoch, frontier: Frontier, clock: Int64? = nil) {
        self.epoch = epoch
        self.frontier = frontier
        self.clock = clock
    }

    /// Whether both positions cover the same input, and so give the same rows. Both must have been limited to the
    /// topics of the same relations.
    package func hasInput(of other: LogPosition) -> Bool { frontier == other.frontier && clock == other.clock }
}

/// Keeps an epoch readable for as long as somebody holds a reference to this object.
package final class PinnedEpoch: Sendable {
    /// Outlives the pin, and tells the node when the pin is gone.
    package final class Lease: Sendable {
        package let isOver: Atomic<Bool> = Atomic(false)
    }

    package let logPosition: LogPosition
    /// The value of `now()` in queries at this epoch.
    package let time: Int64
    package let lease = Lease()

    /// The expectations that held views then.
    package let holds: [ViewHold]
    /// The relations that lacked the rows of their transaction then.
    package let incomplete: [RelationID]

    /// Whether a read may compute the rows from a snapshot and the log, once the shards have forgotten the epoch.
    package let allowsReplay: Bool

    package init(
        _ logPosition: LogPosition, time: Int64, holds: [ViewHold] = [], incomplete: [RelationID] = [],
        allowsReplay: Bool = true
    ) {
        self.allowsReplay = allowsReplay
        self.logPosition = logPosition
        self.time = time
        self.holds = holds
        self.incomplete = incomplete
    }

    deinit { lease.isOver.store(true, ordering: .relaxed) }

    package var frontier: Frontier { logPosition.frontier }
}
