// Some logic must see the rows of each key in the order of time, for example to detect three failed log-ins in a row.
// Users write it as a `MATCH_RECOGNIZE` pattern, or as a *processor*: their own function, in a plug-in, that keeps
// state and timers for each key. One operator runs both, and this file has the settings that a plan stores for it.

extension OperatorKind {
    /// Gives the rows of each partition to a processor, in the order of their times. See `KeyedProcessor`.
    ///
    /// Input 0 has the rows. In a view, input 1 has the rows of a ``OperatorKind/watermark(tables:)`` of all workers.
    ///
    /// Output: the input's columns, of which only the key and the time are not NULL. Then the number of the row among
    /// those of its key and time, as bigint. Then the processor's columns.
    package struct Process: Hashable, Sendable, Codable {
        /// Names the processor and its version.
        package var key: String
        package var partitionBy: [Int]
        /// A timestamp column.
        package var time: Int
        /// The columns that the processor gets.
        package var arguments: [Int]
        /// The order of rows with the same key and time.
        package var tieBy: [SortKey] = []
        /// The types of the processor's columns.
        package var types: [DataType]
        /// A time is final once the watermark is so many microseconds past it. nil in a query, where all is final at
        /// the end.
        package var delay: Int64?
        /// Set if no plug-in does the work. Its key is then empty.
        package var pattern: RowPattern?
        /// true if a key gives no rows from the time of its first failure on. nil if the key goes on without the failed
        /// row.
        package var stopsFailedKeys: Bool?
        /// A boolean column that is true for rows that have failed in an earlier step. The processor does not get these
        /// rows: they only stop their keys. nil if no row can have failed.
        package var failedMark: Int?

        package init(key: String, partitionBy: [Int], time: Int, arguments: [Int], types: [DataType]) {
            (self.key, self.partitionBy, self.time) = (key, partitionBy, time)
            (self.arguments, self.types) = (arguments, types)
        }
    }
}
