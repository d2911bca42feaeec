/// Cuts the output of an operator that copies rows, so that no batch has many copies of long values.
enum OutputChunker {
    /// The most bytes that a chunk's values of variable size may take. A chunk with a single row may have more.
    static var bytesMax: Int { 2 << 20 }

    /// Each chunk has at most ``Delta/rowsMax`` rows.
    ///
    /// - Parameter longest: no row has more bytes. `bytes` is asked only if that allows too many.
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

    /// Whether the operator at work may make results that cannot be cut. If not, its views or its query have ended.
    static func admits(_ bytes: Int, of what: String) -> Bool {
        guard bytes > bytesMax else { return true }
        // They are copied a few times, and a column has less than 4 GiB.
        let most: Int = min(ProcessMemory.bytesMax ?? .max, 2 << 30)
        guard bytes > most else { return true }
        return !LongWork.refuse(
            "the results of \(what) need more than \(most >> 20) MB at once; give it fewer or shorter values")
    }
}

extension RowStore {
    /// Whether a full batch may be more than one chunk.
    var hasLongRows: Bool { longestText > OutputChunker.bytesMax / Delta.rowsMax }

    /// Cuts a list of rows into ``OutputChunker``.
    func forEachChunk(of numbers: [Int32], _ body: (Range<Int>) -> Void) {
        OutputChunker.forEach(of: numbers.count, longest: longestText, bytes: { textBytes(of: numbers[$0]) }, body)
    }
}

extension Delta {
    /// An operator spends more on starting such a batch than on its rows.
    var isSmall: Bool { count <= 64 }

    /// There must be at least one part.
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

    /// No row has more of these.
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
