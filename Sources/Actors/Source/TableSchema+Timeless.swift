package import Dataflow

// Variants of a table's schema that refuse no record as late. They are for decoding records apart from their partition,
// where the watermark that decides lateness is not known.

extension TableSchema {
    /// The same table without an event time, and without its rules for event times.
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
