/// What a table remembers of the time before it got another primary key, and began with copies of its rows.
package struct KeyChange: Hashable, Sendable, Codable {
    /// A point of the table's topic, and the same point among the copies.
    package struct MovedStart: Hashable, Sendable, Codable {
        /// For each partition, the offset of the first record that counted as later.
        package var former: [Int64]
        /// The copies of all earlier rows lie below these offsets, and no copy of a later row does.
        package var present: [Int64]

        package init(former: [Int64], present: [Int64]) {
            self.former = former
            self.present = present
        }
    }

    /// The version that has read the earlier records, without its amendments. It can read their keys and the keys of the
    /// copies, whatever becomes of these columns later.
    package var formerTable: TableSchema
    /// The starts of the views that had changed from now on.
    package var movedStarts: [MovedStart] = []

    package init(after table: TableSchema) {
        formerTable = table
        formerTable.amendments = nil
    }
}

extension Amendment {
    /// nil unless its kind is `rekey`.
    package var keyChange: KeyChange? {
        get { keyChanges?.first }
        set { keyChanges = newValue.map { [$0] } }
    }
}
