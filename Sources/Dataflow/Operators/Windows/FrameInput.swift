/// Reads the arguments and the FILTER of an aggregate with `OVER (…)` from stored rows, for ``FrameAggregate`` and
/// ``FrameExtreme``. It also recognizes changes that cannot alter the results of other rows, such as a new row with a
/// NULL argument, or an update of an unrelated column. These results then need not be computed again.
struct FrameInput {
    private let store: RowStore
    private let arguments: [Int]
    /// A row with a NULL in one of these columns does not count.
    private let checked: [Int]
    private let filter: Int?
    private let function: AggregateCall.Function
    private let picksRow: Bool

    /// In a partition with fewer rows, it is cheaper to compute all results that a change may affect than to narrow
    /// them down.
    private static var rowsMin: Int { 32 }

    init(_ call: AggregateCall, _ store: RowStore) {
        self.store = store
        arguments = call.arguments
        checked = Array(call.arguments.prefix(call.function.argumentsChecked))
        filter = call.filter
        function = call.function
        picksRow = function.picksRow
    }

    func counts(_ row: Int32) -> Bool {
        !checked.contains { store.isNull(column: $0, row: row) }
            && filter.map { store.integer(column: $0, row: row) ?? 0 } != 0
    }

    /// Compares two rows for a function that picks a row, such as min. Among equal values, the smallest encoding is the
    /// best.
    func isBetter(_ row: Int32, than other: Int32) -> Bool {
        guard counts(row) else { return false }
        guard counts(other) else { return true }
        let order: Int = store.compare(column: arguments[0], row, other)
        return order == 0
            ? store.compareEncoding(column: arguments[0], row, other) < 0
            : (order > 0) == (function == .max || function == .boolOr)
    }

    private func isSame(_ a: Int32, _ b: Int32) -> Bool {
        counts(b) && arguments.allSatisfy { store.compareWhole(a, b, columns: $0..<$0 + 1) == 0 }
    }

    /// Works like ``WindowCall/reach(of:_:)``. `narrow` may shrink the range of rows whose frames contain a change.
    func reach(
        of changes: [WindowPartition.Change], _ frame: Frame, _ partition: WindowPartition,
        _ ranges: inout [Range<Int>],
        narrow: (WindowPartition.Change, Range<Int>) -> Range<Int> = { $1 }
    ) {
        guard partition.count >= Self.rowsMin, frame.isSteady else {
            for change in changes { ranges.append(frame.reach(of: change, in: partition)) }
            return
        }
        var rest: ArraySlice<WindowPartition.Change> = changes[...]
        while let change: WindowPartition.Change = rest.popFirst() {
            guard counts(change.entry.row) else { continue }
            let all: Range<Int> = frame.reach(of: change, in: partition)
            // An update of other columns matters only to the frames that have one of its two rows.
            if let next = rest.first, next.weight == -change.weight, isSame(change.entry.row, next.entry.row),
                !function.isOrdered, !picksRow || next.position <= change.removed.upperBound
            {
                let other: Range<Int> = frame.reach(of: rest.removeFirst(), in: partition)
                ranges.append(min(all.lowerBound, other.lowerBound)..<max(all.lowerBound, other.lowerBound))
                ranges.append(min(all.upperBound, other.upperBound)..<max(all.upperBound, other.upperBound))
            } else {
                ranges.append(all.count < Self.rowsMin ? all : narrow(change, all))
            }
        }
    }
}

extension AggregateCall.Function {
    /// Whether its result is the least or the greatest of its values.
    var picksRow: Bool { [.min, .max, .boolAnd, .boolOr].contains(self) }
}
