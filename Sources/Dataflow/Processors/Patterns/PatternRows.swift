/// The rows in which `MATCH_RECOGNIZE` searches during one call of a ``PatternProcessor``, and the encoding of a key's
/// state. The rows lie key after key: first the rows from the key's state, then its new rows.
///
/// A state has the number of matches, the number of rows before the search's start, and then each row's time and
/// values. Each value is preceded by its length, which is −1 for NULL.
final class PatternRows {
    struct Key {
        var rows: Range<Int>
        /// Where the search goes on.
        var start: Int
        var matches: Int64
    }

    enum Verdict {
        case yes, no, unknown
        /// The value is the index of the failure in ``PatternRows/reasons``.
        case failed(Int32)
    }

    private(set) var keys: [Key] = []
    private(set) var times: [Int64] = []
    /// The rows' columns. They have an extra row of NULLs at the end.
    private(set) var columns: [Column] = []
    /// A verdict for each variable and row.
    var verdicts: [Verdict] = []
    var reasons: [RowFailure] = []
    /// Whether some verdicts depend on the match.
    var readsMatch: Bool = false
    /// For each row, a bit for each step of the pattern that the search has already tried at that row.
    var visits: [UInt64] = []
    var matches: [(key: Int32, time: Int64)] = []
    var failures: [ProcessorAnswer.Failure] = []
    private var state: [UInt8] = []

    init(_ call: ProcessorCall, types: [DataType]) {
        let old: [ColumnBuilder] = types.map { ColumnBuilder(type: $0) }
        var order: [Int32] = []
        var next = Int32(call.times.count)
        for key in call.ends.indices {
            let first: Int = times.count
            var own: Key = call.states.withRaw(key) { read($0, into: old) }
            order += next..<next + Int32(times.count - first)
            next += Int32(times.count - first)
            let new: Range<Int32> = (key == 0 ? 0 : call.ends[key - 1])..<call.ends[key]
            order += new
            call.times.withValues(as: Int64.self) { times += $0[Int(new.lowerBound)..<Int(new.upperBound)] }
            own.rows = first..<times.count
            keys.append(own)
        }
        order.append(next)
        columns = zip(call.arguments, old).map { new, builder in
            builder.appendNull()
            return order.withUnsafeBufferPointer { Column.concatenating([new, builder.finish()]).gather($0) }
        }
        visits = Array(repeating: 0, count: times.count)
    }

    private func read(_ state: UnsafeRawBufferPointer, into builders: [ColumnBuilder]) -> Key {
        var key = Key(rows: 0..<0, start: times.count, matches: 0)
        guard !state.isEmpty else { return key }
        var position: Int = 0
        func take<Number: BitwiseCopyable>(_ type: Number.Type) -> Number {
            defer { position += MemoryLayout<Number>.size }
            return state.loadUnaligned(fromByteOffset: position, as: type)
        }
        key.matches = take(Int64.self)
        key.start += Int(take(Int32.self))
        while position < state.count {
            times.append(take(Int64.self))
            for builder in builders {
                let length = Int(take(Int32.self))
                builder.append(
                    raw: length < 0 ? nil : UnsafeRawBufferPointer(rebasing: state[position..<position + length]))
                position += max(length, 0)
            }
        }
        return key
    }

    func write(_ key: Key, to states: ColumnBuilder) {
        func put(_ number: some BitwiseCopyable) { withUnsafeBytes(of: number) { state.append(contentsOf: $0) } }
        state.removeAll(keepingCapacity: true)
        if !key.rows.isEmpty || key.matches > 0 {
            put(key.matches)
            put(Int32(key.start - key.rows.lowerBound))
        }
        for row in key.rows {
            put(times[row])
            for column in columns {
                guard !column.isNull(row) else {
                    put(Int32(-1))
                    continue
                }
                column.withRaw(row) { raw in
                    put(Int32(raw.count))
                    state.append(contentsOf: raw)
                }
            }
        }
        state.withUnsafeBufferPointer { states.append(utf8: $0) }
    }
}
