/// Computes the values that the conditions and measures of SQL's `MATCH_RECOGNIZE` read from a match, such as
/// `FIRST(a.price)` or `sum(b.amount)`. Computing them match by match would be slow. So this class first notes which
/// rows each match refers to, and then produces the values for all matches at once, as columns.
final class PatternValues {
    private final class Part {
        /// The row to read, or nil unless the part reads a single row.
        var place: RowPattern.Position?
        var state: AggregateState?
        let read: RowPattern.Read
        var rows: [Int32] = []
        /// For an aggregate, the match that each row belongs to.
        var slots: [Int32] = []
        var numbers: [Int64] = []

        init(_ read: RowPattern.Read) { self.read = read }
    }

    private let parts: [Part]
    private var count: Int = 0

    init(_ reads: [RowPattern.Read], types: [DataType]) throws(GraphError) {
        parts = try reads.map { read throws(GraphError) in
            let part = Part(read)
            if case .value(_, let place) = read { part.place = place }
            if case .aggregate(var call, _) = read {
                // An ordered aggregate sorts by the rows' positions, which are a column after the others.
                if call.function.isOrdered {
                    call.orderBy = [SortKey(column: types.count, descending: false, nullsFirst: false)]
                }
                part.state = try AggregateState.make(call, inputTypes: types + [.bigint], isAppendOnly: true)
            }
            return part
        }
    }

    func note(_ search: PatternSearch, _ rows: PatternRows) {
        for part in parts {
            if let place: RowPattern.Position = part.place {
                part.rows.append(Int32(search.row(at: place) ?? rows.times.count))
                continue
            }
            guard case .aggregate(let call, let variable) = part.read else {
                part.numbers.append(
                    part.read == .number ? search.matches + 1 : Int64(search.matched.last?.variable ?? -1))
                continue
            }
            let values: Column? = call.function.argumentsChecked == 0 ? nil : call.argument.map { rows.columns[$0] }
            for (row, own) in zip(search.start..., search.matched)
            where own.variable == variable ?? own.variable && values?.isNull(row) != true {
                part.rows.append(Int32(row))
                part.slots.append(Int32(count))
            }
            if part.rows.count > Delta.rowsMax { update(part, rows) }
        }
        count += 1
        if count & 0xFF == 0 { checkSize(rows) }
    }

    /// Refuses the work if the matches take too much memory, because the matches of one call cannot be emitted in
    /// chunks.
    private func checkSize(_ rows: PatternRows) {
        let bytes: Int = parts.reduce(32 * count) { sum, part in
            guard case .value(let column, _) = part.read else { return sum + 8 * count + (part.state?.byteCount ?? 0) }
            return sum + count * (4 + rows.columns[column].byteCount / rows.columns[column].count)
        }
        guard bytes > 16 << 20, bytes > (ProcessMemory.bytesMax ?? 4 << 30) / 8 else { return }
        _ = LongWork.refuse(
            "the matches of MATCH_RECOGNIZE take more than \(bytes >> 20) MB at once; let them overlap less, or measure less"
        )
    }

    /// Notes each row as if it were the last row of a match. Returns false, and does nothing, if the expressions read
    /// more of a match than the position of its last row.
    func noteAll(_ rows: PatternRows) -> Bool {
        let places: [RowPattern.Position] = parts.compactMap(\.place).filter {
            $0.variable == nil && !$0.isFirst && $0.offset == 0
        }
        guard places.count == parts.count else { return false }
        count = rows.times.count
        for (part, place) in zip(parts, places) {
            for key in rows.keys {
                for row in key.rows {
                    part.rows.append(Int32(row - place.back < key.rows.lowerBound ? count : row - place.back))
                }
            }
        }
        return true
    }

    private func update(_ part: Part, _ rows: PatternRows) {
        guard case .aggregate(let call, _) = part.read else { return }
        part.state?.grow(to: count + 1)
        guard !part.rows.isEmpty else { return }
        var columns: [Column] = part.rows.withUnsafeBufferPointer { own in
            call.arguments.map { rows.columns[$0].gather(own) }
        }
        if call.function.isOrdered { columns.append(Column.bigints(part.rows.map { Int64($0) })) }
        part.slots.withUnsafeBufferPointer { part.state?.update($0, columns, nil) }
        part.rows.removeAll(keepingCapacity: true)
        part.slots.removeAll(keepingCapacity: true)
    }

    /// Returns a row for each match that was noted, and forgets the matches.
    func take(_ rows: PatternRows, _ errors: inout [RowError]) -> Delta {
        defer { count = 0 }
        let columns: [Column] = parts.map { part in
            if case .value(let column, _) = part.read {
                defer { part.rows.removeAll(keepingCapacity: true) }
                return part.rows.withUnsafeBufferPointer { rows.columns[column].gather($0) }
            }
            guard let state: AggregateState = part.state else {
                return Column.bigints(exchange(&part.numbers, with: []))
            }
            update(part, rows)
            let slots: [Int32] = RowPrefilter.all(0..<Int32(count))
            defer { slots.forEach(state.clear) }
            return slots.withUnsafeBufferPointer { state.results($0, &errors) }
        }
        return Delta(columns: columns, count: count)
    }
}
