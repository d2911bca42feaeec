/// Computes the window functions `lag`, `lead`, `first_value`, `last_value` and `nth_value` with `IGNORE NULLS`. They
/// count only rows with a value, so they must search for the wanted row instead of computing its position.
final class NonNullCall: ValueCall {
    private let frame: Frame
    /// A row with a value is better than one without, so a search passes over NULLs quickly.
    private let rows: BestEntries
    /// The most values that any row has asked to count backwards, and forwards.
    private var before: Int = 0
    private var after: Int = 0

    init(_ spec: OverCall, _ frame: Frame, _ partition: WindowPartition) {
        self.frame = frame
        rows = BestEntries(partition.rows.lists) { [store = partition.store, column = spec.arguments[0]] in
            !store.isNull(column: column, row: $0.row) && store.isNull(column: column, row: $1.row)
        }
        super.init(spec, partition, column: spec.arguments[0])
    }

    override var byteCount: Int { rows.byteCount }

    private var hasFrame: Bool { spec.function != .lag && spec.function != .lead }

    private func hasValue(_ entry: Entry) -> Bool { !partition.store.isNull(column: spec.arguments[0], row: entry.row) }

    /// Returns n if the row wants the nth value. The number is negative if the values are counted backwards.
    private func number(for row: Int32) -> Int? {
        let given: Int64? = spec.arguments.count > 1 ? partition.store.integer(column: spec.arguments[1], row: row) : 1
        return given.map { spec.function == .lag || spec.function == .lastValue ? -Int($0) : Int($0) }
    }

    /// Finds the position of the `number`th non-NULL value in these ranges.
    private func find(_ number: Int, in parts: Range<Int>...) -> Int? { find(number, in: parts) }

    private func find(_ number: Int, in parts: [Range<Int>]) -> Int? {
        var left: Int = abs(number)
        var found: Int?
        for part in number < 0 ? parts.reversed() : parts where left > 0 && !part.isEmpty {
            rows.forEach(partition.rows.slot, part, isReversed: number < 0, where: hasValue) { _, position in
                left -= 1
                if left == 0 { found = position }
                return left > 0
            }
        }
        return found
    }

    override func note(_ rows: [Entry]) {
        for entry in rows {
            before = max(before, -(number(for: entry.row) ?? 0))
            after = max(after, number(for: entry.row) ?? 0)
        }
    }

    /// A changed value affects the rows between it and the nth value on either side. The value at which such a search
    /// ends may be removed too. But that is a separate change, whose own range reaches further.
    override func reach(of changes: [Change], _ ranges: inout [Range<Int>]) {
        for change in changes {
            let all: Range<Int> = hasFrame ? frame.reach(of: change, in: partition) : 0..<partition.count
            guard !hasFrame || frame.isSteady && frame.hasCurrentRow else {
                ranges.append(all)
                continue
            }
            guard hasValue(change.entry) else { continue }
            let earlier: Int? = after == 0 ? change.position : find(-after, in: 0..<change.position)
            let end: Int = change.removed.upperBound
            let later: Int? = before == 0 ? end : find(before, in: end..<partition.count)
            if !hasFrame {
                ranges.append((earlier ?? 0)..<(later ?? partition.count) + 1)
            } else if spec.function == .lastValue {
                if later != nil, frame.isOpenAfter { continue }
                ranges.append(all.clamped(to: 0..<(later ?? partition.count)))
            } else if earlier == nil || !frame.isOpenBefore {
                ranges.append(all.clamped(to: (earlier ?? 0)..<partition.count))
            }
        }
    }

    override func ask(_ positions: Range<Int>) {
        var place = Frame.Position(positions.lowerBound)
        for position in positions {
            let own: Range<Int>? = hasFrame ? frame.rows(of: position, in: partition, after: &place) : nil
            picks.append(
                number(for: partition.rows.row(at: position)).map { pick($0, for: position, in: own) } ?? Self.null)
        }
    }

    private func pick(_ number: Int, for position: Int, in own: Range<Int>?) -> Int32 {
        if spec.function == .nthValue, number <= 0 { return Self.failure }
        let range: Range<Int> = own ?? (number < 0 ? 0..<position : position + 1..<partition.count)
        let parts: [Range<Int>] = frame.excludes ? frame.parts(of: range, for: position, in: partition) : [range]
        let found: Int? = number == 0 ? position : find(number, in: parts)
        return found.map { partition.rows.row(at: $0) } ?? (spec.arguments.count > 2 ? Self.standard : Self.null)
    }
}
