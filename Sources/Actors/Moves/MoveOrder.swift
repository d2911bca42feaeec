package import Dataflow

/// One instruction to all workers during a move of state between them, as when a node joins the cluster or is drained.
/// State moves by *vnode*, a fixed hash range of keys, while the pipeline keeps running. So a move is a series of small
/// orders, each of which the workers carry out at the end of an *epoch* (a numbered step of the pipeline), and answer
/// with a ``MoveReport``. A *table* here is a piece of an operator's state.
///
/// The rows of a view leave one worker and enter another as changes of the same epoch. So a query finds each row once,
/// at any epoch.
package struct MoveOrder: Hashable, Sendable, Codable {
    package enum Action: Hashable, Sendable, Codable {
        /// The worker `from` sends the new workers the tables that every worker holds in full.
        case copy(from: Int, to: Set<Int>)
        /// Some tables hold rows on arbitrary workers, and must first be placed by the rows' contents. This sends their
        /// rows in these parts of the hash range to the right workers. See ``StateMove``.
        case spread(Range<Int>)
        /// These workers compute, for more of their keys, the part of the hash range that each key belongs to.
        case prepare(Set<Int>)
        /// The keys have these owners from now on.
        case transfer(owners: KeyOwners, isLast: Bool)
        /// These workers give away some of the rows that belong to no vnode.
        case empty(Set<Int>)
        /// These workers give away all that they have left. The others keep their state in memory for the cluster's
        /// next assignment of work, and no step follows.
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
