/// Records that a table's primary key was changed. After such a change, the table starts again from copies of its rows,
/// which are appended to its topic. This value keeps the former definition, which can read the older records, and maps
/// offsets among those records to offsets among the copies.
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

    /// The version that has read the earlier records, without its amendments. It can read their keys and the keys of
    /// the copies, whatever becomes of these columns later.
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
    /// The same point among the records that a table reads now. nil if the table has begun with copies of its rows
    /// since, and these do not tell which rows were earlier.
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
