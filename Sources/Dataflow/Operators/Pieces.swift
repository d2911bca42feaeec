/// Cuts the output of an operator that copies rows, so that no batch has many copies of long values.
enum Pieces {
    /// Of the values that have no fixed size. A piece with one row may have more.
    static var bytesMax: Int { 2 << 20 }

    /// - Parameter longest: no row has more bytes. `bytes` is asked only if that allows too many.
    @inline(__always)
    static func forEach(of count: Int, longest: Int, bytes: (_ row: Int) -> Int, _ body: (Range<Int>) -> Void) {
        guard longest * count > bytesMax else { return body(0..<count) }
        var start: Int = 0
        var sum: Int = 0
        for row in 0..<count {
            sum += bytes(row)
            guard sum >= bytesMax || row == count - 1 else { continue }
            body(start..<row + 1)
            start = row + 1
            sum = 0
        }
    }
}

extension Delta {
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
            return sum
                + column.withText { ends, _ in Int((0..<column.count).reduce(0) { max($0, ends[$1 &+ 1] &- ends[$1]) })
                }
        }
    }
}
