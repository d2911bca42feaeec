/// Statistics about a relation's rows, estimated from a sample. The planner uses them to estimate the size of
/// intermediate results.
package struct RowStatistics: Sendable {
    package struct Values: Sendable {
        /// The estimated number of distinct values, not counting NULL.
        package var distinct: Double
        package var nullShare: Double
        /// The share of all rows that each frequent value has.
        package var frequent: [Datum: Double]

        /// The share of all pairs of rows that have equal values.
        package func share(equalTo other: Values) -> Double {
            let own: (share: Double, count: Double) = rest
            let theirs: (share: Double, count: Double) = other.rest
            let common: [Double] =
                frequent.map { $1 * (other.frequent[$0] ?? theirs.share / theirs.count) }
                + other.frequent.map { frequent[$0] == nil ? $1 * own.share / own.count : 0 }
            return common.sorted().reduce(own.share * theirs.share / max(own.count, theirs.count), +)
        }

        private var rest: (share: Double, count: Double) {
            (max(0, frequent.values.sorted().reduce(1 - nullShare, -)), max(1, distinct - Double(frequent.count)))
        }
    }

    package let rows: Double
    /// The sampled rows, without weights.
    package let sample: Delta
    package let columns: [Values]

    /// The approximate number of rows that are sampled from each shard or partition.
    package static let sampleRows: Int = 512

    /// One batch of rows that are spread evenly over these, without weights. nil if there are none.
    package static func sample(of parts: [Delta]) -> Delta? {
        let count: Int = parts.reduce(0) { $0 + $1.count }
        guard count > 0 else { return nil }
        let step: Int = max(count / (2 * sampleRows), parts.reduce(0) { $0 + $1.byteCount } >> 20, 1)
        let columns: [Column] = parts[0].columns.indices.map { column in
            Column.concatenating(parts.map { $0.columns[column] })
        }
        return Array(stride(from: 0, to: Int32(count), by: step)).withUnsafeBufferPointer(
            Delta(columns: columns, count: count).gather)
    }

    /// A value is frequent if the sample has it at least this many times, and in at least one of fifty rows.
    private static let frequentMin: Int = 5

    package init(rows: Double, sample: Delta) {
        self.rows = rows
        self.sample = sample
        let size = Double(max(sample.count, 1))
        columns = sample.columns.map { column in
            var counts: [Datum: Int] = [:]
            for row in 0..<sample.count { counts[column.datum(at: row), default: 0] += 1 }
            let nulls = Double(counts.removeValue(forKey: .null) ?? 0)
            // The estimator of Haas and Stokes: values that were seen once stand for those that were not.
            let singles = Double(counts.values.count { $0 == 1 })
            let seen: Double = 1 - singles / max(size - nulls, 1) * (1 - size / max(rows, size))
            return Values(
                distinct: Double(counts.count) / seen, nullShare: nulls / size,
                frequent: counts.filter { $1 >= max(Self.frequentMin, sample.count / 50) }.mapValues {
                    Double($0) / size
                })
        }
    }
}
