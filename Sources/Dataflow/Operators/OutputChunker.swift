/// Cuts an operator's output into batches of bounded size. An operator that copies rows, such as a join, could
/// otherwise fill the memory with one batch that has many copies of a long value.
///
/// It also refuses single results that are too large for memory. The extensions below measure, split, concatenate and
/// pad batches of rows (``Delta``).
enum OutputChunker {
    /// The most bytes that a chunk's values of variable size may take. A chunk with a single row may have more.
    static var bytesMax: Int { 2 << 20 }

    /// Cuts `count` rows into chunks, each with at most ``Delta/rowsMax`` rows.
    ///
    /// - Parameter longest: an upper bound for a row's bytes. `bytes` is called only if that bound allows too large a
    /// chunk.
    @inline(__always)
    static func forEach(of count: Int, longest: Int, bytes: (_ row: Int) -> Int, _ body: (Range<Int>) -> Void) {
        var start: Int = 0
        while start < count {
            var end: Int = min(start + Delta.rowsMax, count)
            if longest > bytesMax / (end - start) {
                var sum: Int = 0
                let last: Int? = (start..<end).first { row in
                    sum += bytes(row)
                    return sum >= bytesMax
                }
                end = last.map { $0 + 1 } ?? end
            }
            body(start..<end)
            start = end
        }
    }

    /// Whether the running operator may make results of this size, which cannot be cut. If not, its views or its query
    /// are ended with an error.
    static func admits(_ bytes: Int, of what: String) -> Bool {
        guard bytes > bytesMax else { return true }
        // The results are copied a few times, and a column must have less than 4 GiB.
        let most: Int = min(ProcessMemory.bytesMax ?? .max, 2 << 30)
        guard bytes > most else { return true }
        return !LongWork.refuse(
            "the results of \(what) need more than \(most >> 20) MB at once; give it fewer or shorter values")
    }
}

extension RowStore {
    /// Whether a full batch may be more than one chunk.
    var hasLongRows: Bool { longestText > OutputChunker.bytesMax / Delta.rowsMax }

    /// Cuts a list of rows into chunks, as ``OutputChunker`` does.
    func forEachChunk(of numbers: [Int32], _ body: (Range<Int>) -> Void) {
        OutputChunker.forEach(of: numbers.count, longest: longestText, bytes: { textBytes(of: numbers[$0]) }, body)
    }
}

extension Delta {
    /// Whether the batch is so small that an operator spends more on starting it than on its rows.
    var isSmall: Bool { count <= 64 }

    /// Concatenates batches. There must be at least one.
    package init(joining parts: [Delta]) {
        let count: Int = parts.reduce(0) { $0 + $1.count }
        let columns: [Column] = Column.list(parts[0].columns.count, rows: count) { index in
            .concatenating(Column.list(parts.count, rows: count) { parts[$0].columns[index] })
        }
        self.init(columns: columns, count: count)
        guard parts.contains(where: { $0.weights != nil }) else { return }
        weights = Column(type: .bigint, count: count) { (out: UnsafeMutableBufferPointer<Int64>) in
            var first: Int = 0
            for part in parts {
                for row in 0..<part.count { out[first + row] = part.weight(at: row) }
                first += part.count
            }
        }
    }

    /// The rows with NULLs of these types behind their columns, or else before them.
    func padded(with types: [DataType], behind: Bool) -> Delta {
        let (own, nulls): (Int, Int) = behind ? (0, columns.count) : (types.count, 0)
        let all: [Column] = Column.list(columns.count + types.count, rows: count) { index in
            columns.indices.contains(index - own)
                ? columns[index - own] : Column(nulls: count, of: types[index - nulls])
        }
        return Delta(columns: all, weights: weights, count: count)
    }

    /// Splits the rows into batches of at most ``Delta/rowsMax`` rows and a few megabytes.
    func forEachBatch(_ body: (Delta) -> Void) {
        let isSmall: Bool = count < 2 || byteCount <= 2 * OutputChunker.bytesMax
        OutputChunker.forEach(of: count, longest: isSmall ? 0 : longestText, bytes: textBytes) {
            body($0.count == count ? self : neighbours($0))
        }
    }

    /// The bytes of a row's values that have no fixed size.
    func textBytes(at row: Int) -> Int {
        columns.reduce(0) { sum, column in
            sum + (column.type.storage == .bytes ? column.withText { ends, _ in Int(ends[row + 1] - ends[row]) } : 0)
        }
    }

    /// An upper bound for ``textBytes(at:)`` over all rows.
    var longestText: Int {
        columns.reduce(0) { sum, column in
            guard column.type.storage == .bytes else { return sum }
            var longest = 0
            column.withText { ends, _ in
                for row in 0..<column.count { longest = max(longest, Int(ends[row &+ 1] &- ends[row])) }
            }
            return sum + longest
        }
    }
}
