/// When a user changes a table's primary key, the table's existing rows are appended to the log again, as *copies*, and
/// the table reads on from those instead of its older records.
///
/// This value, which is stored with the table, keeps two things that are still needed afterwards. One is the former
/// definition, which can read the older records. The other serves views that were changed only for the records after
/// some log offset (their *start*): it says which offset among the copies corresponds to each start.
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

    /// The table's definition before the change, without its amendments. It can read the keys of the older records and
    /// of the copies, even if those columns are changed later.
    package var formerTable: TableSchema
    /// The mapped start offsets of the views that were changed only from some point on, and not for all history.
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

extension StartOffsets {
    /// Translates this start through all changes of the table's primary key. Returns nil if the rows were copied after
    /// the start, and no ``KeyChange`` says which copies lie before it.
    package func moved(in table: TableSchema) -> StartOffsets? {
        var start: StartOffsets = self
        for amendment in table.amendments ?? [] {
            guard let change: KeyChange = amendment.keyChange else { continue }
            if let known: KeyChange.MovedStart = change.movedStarts.first(where: { $0.former == start.offsets }) {
                start.offsets = known.present
                continue
            }
            for (partition, offset) in start.offsets.enumerated() {
                let ends = [amendment.void, amendment.admitted].compactMap { $0.ranges[partition]?.last?.upperBound }
                if offset < ends.max() ?? 0 { return nil }
            }
        }
        return start
    }
}
