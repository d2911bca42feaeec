internal import Glibc

/// `approx_count_distinct` and approximate percentiles save memory by mapping many values to few. The SQL compiler
/// rewrites these aggregates with the internal functions in this file. The results depend neither on the order of rows
/// nor on how the rows are divided among threads.
///
/// Distinct values are counted with Flajolet and Martin's sketch, a grid of cells. `sketch_cell` hashes a value to one
/// of 2^*bits* rows, and in that row to one of 32 cells, each half as likely as the one before. `sketch_count`
/// estimates the number of values from the number of cells that were hit. For percentiles, `sketch_round` rounds each
/// value, so that few distinct values remain.
package enum SketchFunctions {
    package static let cell: String = "sketch_cell"
    package static let count: String = "sketch_count"
    /// The name of the function that rounds a double to a given number of bits after its leading bit.
    package static let round: String = "sketch_round"

    static let all: [ScalarFunction] = [
        RowKernels.value(cell, [.bigint, .integer], .integer, "") { (row) throws(RowFailure) -> Int32? in
            cell(of: UInt64(truncatingIfNeeded: row.bigint(0)), bits: row.integer(1))
        },
        RowKernels.value(cell, [.text, .integer], .integer, "") { (row) throws(RowFailure) -> Int32? in
            cell(
                of: FNV1a.hash64(row.text(0)),
                bits: row.integer(1))
        },
        RowKernels.value(count, [.bigint, .integer], .bigint, "") { (row) throws(RowFailure) -> Int64? in
            values(hitting: Double(row.bigint(0)), rows: Double(1 << row.integer(1)))
        },
        RowKernels.value(round, [.double, .integer], .double, "") { (row) throws(RowFailure) -> Double? in
            let unit: UInt64 = 1 << (52 - row.integer(1))
            let rounded = Double(bitPattern: (row.double(0).bitPattern &+ unit / 2) & ~(unit - 1))
            return row.double(0).isNormal && rounded.isFinite ? rounded : row.double(0)
        },
    ]

    private static func cell(of value: UInt64, bits: Int) -> Int32 {
        var hash: UInt64 = value &+ 0x9E37_79B9_7F4A_7C15
        hash = (hash ^ hash >> 30) &* 0xBF58_476D_1CE4_E5B9
        hash = (hash ^ hash >> 27) &* 0x94D0_49BB_1331_11EB
        hash ^= hash >> 31
        return Int32(min(hash.trailingZeroBitCount, 31) << bits | Int(hash >> (64 - bits)))
    }

    /// Estimates how many distinct values hit this many cells, by Newton's method from below.
    private static func values(hitting cells: Double, rows: Double) -> Int64 {
        var count: Double = cells
        for _ in 0..<100 {
            var expected: Double = 0
            var slope: Double = 0
            for column in 1...32 {
                let chance: Double = 1 / Double(1 << min(column, 31))
                let hit: Double = -expm1(-count * chance / rows)
                expected += rows * hit
                slope += chance * (1 - hit)
            }
            guard slope > 0, case let more = (cells - expected) / slope, more > 0.01, count + more < 1e18 else { break }
            count += more
        }
        return Int64(count.rounded())
    }
}
