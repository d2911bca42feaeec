internal import Synchronization

/// Divides the memory that a node may use, so that a large query cannot take memory from the materialized views. Views
/// have a part of their own. Queries, answers and buffers share the other part, and each of them reports its size
/// through a reservation (``Share``).
///
/// When the shared part is exceeded, a reservation that holds more than an equal share of that part is refused further
/// memory.
package final class MemoryBudget: Sendable {
    package enum Kind: String, Sendable, Hashable, CaseIterable {
        /// The rows that queries read, and what their operators keep.
        case queries
        /// Rows that clients have not taken yet.
        case answers
        /// Data on its way into the log.
        case buffers
    }

    /// Bytes that views may keep.
    package let views: Int
    /// Bytes that queries, answers and buffers may hold together.
    package let others: Int
    /// The cache of columns, which gets the memory that views and all others leave free.
    package let columns: ColumnCache = ColumnCache()

    private struct State {
        var held: [Kind: Int] = [:]
        var holders = 0
        /// The bytes that were given back since `whenQuiet` was last called.
        var freed = 0
    }

    private let state = Mutex(State())
    private let whenQuiet: @Sendable () -> Void
    /// `whenQuiet` is not called for fewer freed bytes, because the kernel's work for new pages would cost more than
    /// the memory is worth.
    private static let freedMin = 512 << 20

    /// Calls `whenQuiet` when much was given back and nobody holds anything any more.
    package init(views: Int = .max, others: Int = .max, whenQuiet: @escaping @Sendable () -> Void = {}) {
        self.views = views
        self.others = others
        self.whenQuiet = whenQuiet
    }

    package func held(_ kind: Kind) -> Int { state.withLock { $0.held[kind, default: 0] } }

    /// Creates an empty reservation for one query, answer or buffer.
    package func share(_ kind: Kind) -> Share { Share(self, kind) }

    /// Changes the size of one reservation. Returns false if the new size is more than the holder may have.
    private func change(_ kind: Kind, from before: Int, to bytes: Int) -> Bool {
        let (mayHold, isQuiet, total) = state.withLock { state in
            state.held[kind, default: 0] += bytes - before
            state.holders += (bytes > 0 ? 1 : 0) - (before > 0 ? 1 : 0)
            state.freed += max(0, before - bytes)
            let isQuiet = state.holders == 0 && state.freed >= Self.freedMin
            if isQuiet { state.freed = 0 }
            let total: Int = state.held.values.reduce(0, +)
            return (bytes <= before || total <= others || bytes <= others / max(state.holders, 1), isQuiet, total)
        }
        // The cache of columns never has more than half of `others`, so it must shrink only beyond that.
        if bytes > before, total > others / 2 { columns.shrink(to: others - total) }
        if isQuiet { whenQuiet() }
        return mayHold
    }

    private func move(_ bytes: Int, from kind: Kind, to other: Kind) {
        state.withLock { state in
            state.held[kind, default: 0] -= bytes
            state.held[other, default: 0] += bytes
        }
    }

    /// A reservation of bytes in the budget, which is released with its last reference.
    package final class Share: Sendable {
        private let budget: MemoryBudget
        private let state: Mutex<(kind: Kind, bytes: Int)>

        fileprivate init(_ budget: MemoryBudget, _ kind: Kind) {
            self.budget = budget
            state = Mutex((kind, 0))
        }

        deinit { set(0) }

        package var bytes: Int { state.withLock { $0.bytes } }

        /// Sets the reservation's size. Returns false if that is more than allowed. The bytes count all the same until
        /// the size is reduced.
        @discardableResult
        package func set(_ bytes: Int) -> Bool {
            state.withLock { state in
                defer { state.bytes = bytes }
                return budget.change(state.kind, from: state.bytes, to: bytes)
            }
        }

        /// The message that explains why `what` cannot have this reservation.
        package func refusal(_ what: String) -> String { budget.refusal(what, bytes) }

        /// The error of a query that cannot have this reservation.
        package var queryError: QueryError { budget.queryError(bytes) }

        /// Counts the reservation under another kind from now on.
        package func become(_ kind: Kind) {
            state.withLock { state in
                budget.move(state.bytes, from: state.kind, to: kind)
                state.kind = kind
            }
        }
    }

    /// The message that explains why `what` cannot have this number of bytes.
    package func refusal(_ what: String, _ bytes: Int) -> String {
        let limit = "the \(others >> 20) MiB that this node's queries, answers and buffers may hold together"
        guard bytes <= others else { return "\(what) needs more than \(limit)" }
        // These bytes alone would fit. Their owner may hold other shares too, such as the rows that a query has read.
        return "\(what) needs more memory than is left of \(limit)"
    }

    /// The error of a query that cannot have this number of bytes.
    package func queryError(_ bytes: Int) -> QueryError {
        QueryRunner.tooMuchMemory(bytes, limit: others)
            ?? QueryError(code: .outOfMemory, message: refusal("the query", bytes) + "; try again, or read fewer rows")
    }
}
