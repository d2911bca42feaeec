/// Counts the work that one operator of a view or query, such as a filter or a join, has done, and the size of the
/// state that it keeps. Each worker reports these numbers for its own instance of the operator, and `+=` adds them up,
/// so that users can see where time and memory go.
package struct OperatorStatistics: Sendable, Codable, Hashable {
    package var id: OperatorID
    package var kind: String
    package var owner: RelationID
    package var rowsIn: Int64
    package var rowsOut: Int64
    package var stateEntries: Int
    package var stateBytes: Int
    /// Time of the worker's thread, without the operators that this one passed rows to; 0 if there is no clock.
    package var nanoseconds: Int64
    /// For a projection that computes several values, the nanoseconds spent on each column.
    package var parts: [Int64]?
    /// The most frequent key, if the operator is an exchange.
    package var hot: HotKey?
    /// The counts of NULLs, if the operator is a source.
    package var nulls: NullCounts?
    /// For a sink, the size of the rows that it has received.
    package var bytesIn: Int64?
    /// The size of its files, if its state has gone to disk.
    package var diskBytes: Int?
    /// For a join in memory, the number of pairs for which it has computed its condition.
    package var comparedPairs: Int64?
    /// For a gate that holds the rows of open windows, the watermark at which the last of these windows closes.
    package var lastClosing: Int64?

    /// Adds what the same operator did on another worker.
    package static func += (first: inout OperatorStatistics, second: OperatorStatistics) {
        first.rowsIn += second.rowsIn
        first.rowsOut += second.rowsOut
        first.stateEntries += second.stateEntries
        first.stateBytes += second.stateBytes
        first.nanoseconds += second.nanoseconds
        if let more: [Int64] = second.parts { first.parts = first.parts?.adding(more) ?? more }
        if let more: HotKey = second.hot { first.hot = first.hot?.merged(with: more) ?? more }
        if let more: NullCounts = second.nulls { first.nulls = first.nulls?.adding(more) ?? more }
        if let more: Int64 = second.bytesIn { first.bytesIn = (first.bytesIn ?? 0) + more }
        if let more: Int = second.diskBytes { first.diskBytes = (first.diskBytes ?? 0) + more }
        if let more: Int64 = second.comparedPairs { first.comparedPairs = (first.comparedPairs ?? 0) + more }
        if let more: Int64 = second.lastClosing { first.lastClosing = max(first.lastClosing ?? more, more) }
    }
}
