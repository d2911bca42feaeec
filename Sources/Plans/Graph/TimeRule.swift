/// A table refuses a record whose event time is too far behind earlier records (`lateness`) or too far ahead of the
/// clock (`skew`). A `TimeRule` stores these limits, the time column, and the log offsets from which they apply.
///
/// When a user changes the limits, the table adds a rule and keeps the old ones. So reading the log again judges each
/// record as the first reading did. Each rule ends where the next begins.
package struct TimeRule: Hashable, Sendable, Codable {
    /// A column that holds, or once held, a table's event time.
    package struct Column: Hashable, Sendable, Codable {
        /// The name by which control records in the log refer to the column. All versions of the table agree on it.
        package var name: String
        /// The column's place in this version of the table. nil if this version lacks the column.
        package var place: Int?
        /// If this version lacks the column: a version that has it as its event time, and so can read it from the
        /// records.
        package var reader: [TableSchema]?

        package init(name: String, place: Int) {
            self.name = name
            self.place = place
        }
    }

    /// nil if the table had no event time, so that the rule refuses nothing.
    package var column: Column?
    /// As in ``TableSchema/EventTime``.
    package var lateness: Int64 = 0
    package var skew: Int64?
    /// For each partition, the offset of the first record that the rule judges. A missing partition begins at 0.
    package var starts: [Int: Int64] = [:]
    /// For a rule with another column than the rule before it: the watermark with which each partition begins.
    package var watermarks: [Int: Int64]?
    /// Set in a version whose views had closed windows over this column when a rule with another column began. These
    /// windows cannot open again, so the records that belong into them stay late.
    package var closedColumn: Column?

    package init() {}
}
