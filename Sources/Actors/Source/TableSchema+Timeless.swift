package import Dataflow

extension TableSchema {
    /// The same table without an event time, and without the rules by which it has judged times so far.
    package var timeless: TableSchema {
        var table: TableSchema = self
        table.eventTime = nil
        table.timeRules = nil
        return table
    }

    /// The same table for records that are never late. Their event times must still be valid.
    package var withoutLateness: TableSchema {
        var table: TableSchema = self
        table.eventTime?.lateness = .max
        table.timeRules = nil
        return table
    }
}
