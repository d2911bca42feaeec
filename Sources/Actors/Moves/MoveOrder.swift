package import Dataflow

/// What the workers of the main dataflow do for a move of vnodes, at the end of a step.
///
/// The rows of views leave one shard and enter another as changes of that epoch. So a query finds each row once, at any
/// epoch.
package struct MoveOrder: Hashable, Sendable, Codable {
    package enum Action: Hashable, Sendable, Codable {
        /// New workers get the tables that each worker has a copy of.
        case copy(from: Int, to: Set<Int>)
        /// The tables that this generation spreads put the rows of these parts where they belong. See ``StateMove``.
        case spread(Range<Int>)
        /// These workers work out, for more of their keys, which part each key belongs to.
        case prepare(Set<Int>)
        /// The keys have these owners from now on.
        case transfer(owners: KeyOwners, isLast: Bool)
        /// These workers give away some of the rows that belong to no vnode.
        case empty(Set<Int>)
        /// These workers give away all that they have left. The others keep their state for the next generation, and no
        /// step follows.
        case pause(leaving: Set<Int>)
    }

    package var action: Action
    /// About how many rows a worker handles, if the action leaves that open.
    package var rows: Int
    /// The workers that will have nothing left at the end of the move.
    package var leaving: Set<Int> = []

    package init(_ action: Action, rows: Int = 0) {
        self.action = action
        self.rows = rows
    }

    package var pauses: Bool { if case .pause = action { true } else { false } }
}

/// What a worker has done for a ``MoveOrder``.
package struct MoveReport: Hashable, Sendable, Codable {
    /// See ``StateSender/sentBytes``.
    package var sentBytes: Int = 0
    package var scannedBytes: Int = 0
    /// Whether the order must be repeated, because work is left.
    package var hasMore: Bool = false

    package init() {}
}
