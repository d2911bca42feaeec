// Helpers for *updates*. In a stream of changes, an update is the retraction of a row that is directly followed by its
// replacement. Keeping the two together lets operators drop updates that change nothing, and skip the views that read
// none of the changed columns.

/// A set of a row's columns, such as those that an update changes. Columns beyond the first 128 share the bits of
/// earlier columns, so the set may claim to contain more columns than were inserted.
struct ColumnSet: Equatable {
    private var bits: UInt128

    static var empty: ColumnSet { ColumnSet(bits: 0) }
    /// All columns. As a description of a change, this also stands for rows that are inserted or removed.
    static var all: ColumnSet { ColumnSet(bits: .max) }

    func contains(_ column: Int) -> Bool { bits & 1 &<< UInt128(column) != 0 }

    mutating func insert(_ column: Int) { bits |= 1 &<< UInt128(column) }

    mutating func formUnion(_ other: ColumnSet) { bits |= other.bits }

    /// Whether a change of these columns matters to a reader of the columns in `read`.
    func concerns(_ read: ColumnSet) -> Bool { bits == .max || bits & read.bits != 0 }
}

extension Delta {
    /// Leaves out the updates whose two rows are the same. Returns nil if no row is left. Tables and aggregates emit
    /// each retraction directly before its replacement, and most operators keep that order.
    func withoutEmptyUpdates() -> Delta? {
        guard count > 1, let weights else { return self }
        return withUnsafeTemporaryAllocation(of: Bool.self, capacity: count - 1) { isSame in
            weights.withValues(as: Int64.self) { weights in
                for row in isSame.indices { isSame[row] = weights[row] < 0 && weights[row] == -weights[row + 1] }
            }
            for place in columns.indices {
                guard isSame.contains(true) else { return self }
                columns[place].compareEncodings(with: columns[place], from: 1, isSame)
            }
            let pairs = isSame.count { $0 }
            if pairs == 0 { return self }
            if 2 * pairs == count { return nil }
            return kept { !($0 < count - 1 && isSame[$0] || $0 > 0 && isSame[$0 - 1]) }
        }
    }

    /// Emits the rows whose numbers are in `changes`. An entry `~n` retracts row n of `old`.
    ///
    /// A few changes are emitted in their order, in one batch. That needs a slow copy value by value, so many changes
    /// are emitted as one batch of retractions and one of insertions.
    func emit(_ changes: UnsafeBufferPointer<Int32>, old: Delta, _ emit: (Delta) -> Void) {
        let retractions = changes.count { $0 < 0 }
        if retractions > 0, retractions < changes.count, old.count <= 256, old.byteCount + byteCount <= 1 << 16 {
            let weights = Column(type: .bigint, count: changes.count) { (out: UnsafeMutableBufferPointer<Int64>) in
                for row in changes.indices { out[row] = changes[row] < 0 ? -1 : 1 }
            }
            let both: [Column] = Column.list(columns.count, rows: changes.count) {
                columns[$0].gather(changes, old: old.columns[$0])
            }
            return emit(Delta(columns: both, weights: weights, count: changes.count))
        }
        withUnsafeTemporaryAllocation(of: Int32.self, capacity: changes.count) { rows in
            var gone: Int = 0
            var new: Int = retractions
            for change in changes {
                rows[change < 0 ? gone : new] = change < 0 ? ~change : change
                if change < 0 { gone += 1 } else { new += 1 }
            }
            if gone > 0 { emit(old.gather(UnsafeBufferPointer(rebasing: rows[..<gone])).negated()) }
            guard new > gone else { return }
            emit(new - gone == count ? self : gather(UnsafeBufferPointer(rebasing: rows[gone..<new])))
        }
    }
}
