/// The matches that a join has found for a batch of incoming rows. They are kept as row numbers, so that values are
/// copied only when the joined rows are built. Each pair consists of a row of the batch, a stored row of the other
/// side, and the stored row's *weight*, its number of copies.
struct Pairs {
    var batch: UnsafeBufferPointer<Int32>
    var stored: UnsafeBufferPointer<Int32>
    var weights: UnsafeBufferPointer<Int64>
    /// The store with the other side's rows. `columns` selects some of its columns, or is nil for all.
    let store: RowStore
    let columns: [Int]?

    /// This limit on weights leaves room to add them up without overflow.
    private static var weightMax: UInt64 { 1 << 50 }

    func gather(column: Int) -> Column { store.gather(column: columns?[column] ?? column, stored) }

    /// Splits the pairs into chunks whose joined rows have a bounded size. `longest` is the batch's
    /// ``Delta/longestText``.
    func forEachChunk(with rows: Delta, longest: Int, _ body: (Pairs) -> Void) {
        OutputChunker.forEach(of: batch.count, longest: longest + store.longestText) {
            rows.textBytes(at: Int(batch[$0])) + store.textBytes(of: stored[$0])
        } _: { chunk in
            body(
                Pairs(
                    batch: .init(rebasing: batch[chunk]), stored: .init(rebasing: stored[chunk]),
                    weights: .init(rebasing: weights[chunk]), store: store, columns: columns))
        }
    }

    /// Builds the joined rows. The columns of the batch come first if the batch arrived on port 0.
    func joined(to rows: Delta, port: Int, _ stop: StopFlag?) -> Delta {
        let own: Delta = batch.elementsEqual(0..<Int32(rows.count)) ? rows : rows.gather(batch)
        let width: Int = columns?.count ?? store.types.count
        let (first, second): (Int, Int) = port == 0 ? (0, own.columns.count) : (width, 0)
        let both: [Column] = Column.list(own.columns.count + width, rows: own.count) { index in
            own.columns.indices.contains(index - first) ? own.columns[index - first] : gather(column: index - second)
        }
        var result = Delta(columns: both, count: own.count)
        guard own.weights != nil || weights.contains(where: { $0 != 1 }) else { return result }
        var isTooMany: Bool = false
        result.weights = Column(type: .bigint, count: own.count) { (out: UnsafeMutableBufferPointer<Int64>) in
            for row in 0..<own.count {
                let (weight, overflows) = own.weight(at: row).multipliedReportingOverflow(by: weights[row])
                if overflows || weight.magnitude > Self.weightMax { isTooMany = true }
                out[row] = isTooMany ? 1 : weight
            }
        }
        if isTooMany {
            _ = stop?.end(
                because: "a join gives one row more than \(Self.weightMax) times; remove duplicates before it")
            precondition(stop?.endsWork() == true, "a weight is too large")
        }
        return result
    }
}
